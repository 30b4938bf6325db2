/** Tests the control plane through its public API, see test/kit/deployment.ts. */
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { isOpError, type OpError } from "../../shared/errors.js";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import { codeIs, Deployment } from "../../test/kit/deployment.js";
import { eventually } from "../../test/kit/wait.js";

const NEW = { key: "", app: "kv", voters: 3 };

/** The leading master may still wait for the hosts' reports. */
const isWarmingUp = (error: unknown): boolean => isOpError(error) && error.code === "DL_ERR_WARMING_UP";

describe("admin service", () => {
  it("creates shards, repairs them when a host dies, and explains each state", async (t) => {
    const d = await Deployment.open(t, 4);
    await d.allReached();
    const made = await d.call(MASTER_SERVICE.createShard, { ...NEW, key: "first", count: 6, name: "s" });
    assert.deepEqual(made.shardIds, [1, 2, 3, 4, 5, 6]);
    assert.equal(made.created, true);
    await d.allHealthy();
    const { shards } = await d.call(MASTER_SERVICE.listShards, {});
    assert.deepEqual(
      shards.map((s) => s.name),
      ["s-1", "s-2", "s-3", "s-4", "s-5", "s-6"],
    );
    const perHost = new Map<string, number>();
    for (const { replicas } of shards) {
      assert.equal(new Set(replicas?.map((r) => r.hostId)).size, 3, "one replica per host");
      for (const { hostId } of replicas ?? []) perHost.set(hostId ?? "", (perHost.get(hostId ?? "") ?? 0) + 1);
    }
    // 18 replicas on 4 hosts: each placement took the earlier ones into account.
    assert.deepEqual([...perHost.values()].sort(), [4, 4, 5, 5]);
    await Promise.all(shards.map((s) => d.put(s.shardId ?? 0, "key", `value ${s.shardId}`)));

    const lostId = d.hosts.get(0)?.hostId ?? "";
    const hurt = (await d.call(MASTER_SERVICE.listShards, { hostId: lostId })).shards.map((s) => s.shardId ?? 0);
    assert.ok(hurt.length > 0);
    await d.closeHost(0);
    await eventually("the loss is told with its reason", async () => {
      const { shards: unhealthy } = await d.call(MASTER_SERVICE.listShards, { unhealthyOnly: true });
      return unhealthy.length === hurt.length && unhealthy.every((s) => s.reason?.includes(lostId));
    });
    await eventually("the host is Down", async () => {
      const { hosts } = await d.call(MASTER_SERVICE.listHosts, {});
      const host = hosts.find((h) => h.hostId === lostId);
      return host?.state === "down" && host.reason?.includes("leaders cannot reach it");
    });
    await eventually("every shard is fully replicated on the other hosts", async () => {
      const all = (await d.call(MASTER_SERVICE.listShards, {})).shards;
      return all.every((s) => s.state === "healthy" && s.replicas?.every((r) => r.running && r.hostId !== lostId));
    });
    for (const shardId of hurt) {
      assert.equal(await d.get(shardId, "key"), `value ${shardId}`);
      const { operations } = await d.call(MASTER_SERVICE.listOperations, { includeFinished: true, shardId });
      assert.deepEqual(
        operations.map((o) => [o.kind, o.state]),
        [
          ["create", "done"],
          ["replace", "done"],
        ],
      );
      assert.match(operations[1]?.reason ?? "", /lost replica \d+ on .* \(down\)/);
    }
    // On a busy machine the leadership may have moved, and the new leader is warming up.
    const status = await eventually("the master plans", async () => {
      const now = await d.call(MASTER_SERVICE.status, {});
      return now.mode === "running" ? now : undefined;
    });
    assert.deepEqual(status.hosts, { up: 3, down: 1 });
    assert.equal(status.shards, 6);
    assert.equal(status.shardsDegraded + status.shardsUnavailable + status.operationsOpen, 0);
  });

  it("operations outlive the master that opened them, under the same ids", async (t) => {
    const d = await Deployment.open(t, 4);
    await d.call(MASTER_SERVICE.createShard, { ...NEW, key: "k", count: 8 });
    await d.allHealthy();
    const lostId = d.hosts.get(1)?.hostId ?? "";
    await d.closeHost(1);
    const open = await eventually("repairs are open", async () => {
      const { operations } = await d.call(MASTER_SERVICE.listOperations, {});
      return operations.length > 0 ? operations : undefined;
    });
    const leaderId = await d.leaderId();
    await d.closeMaster(leaderId);
    await eventually("every shard is fully replicated again", async () => {
      const all = (await d.call(MASTER_SERVICE.listShards, {})).shards;
      return all.every((s) => s.state === "healthy" && s.replicas?.every((r) => r.running && r.hostId !== lostId));
    });
    const { operations } = await d.call(MASTER_SERVICE.listOperations, { includeFinished: true });
    for (const { operationId } of open) {
      assert.equal(operations.find((o) => o.operationId === operationId)?.state, "done");
    }
    const replaced = operations.filter((o) => o.kind === "replace").map((o) => o.shardId);
    assert.equal(new Set(replaced).size, replaced.length, "no shard was repaired twice");
    assert.notEqual(await d.leaderId(), leaderId);
  });

  it("every master answers by asking the leader; without a leader it says so", async (t) => {
    const d = await Deployment.open(t, 3);
    await d.call(MASTER_SERVICE.createShard, { ...NEW, key: "k" });
    const leaderId = await d.leaderId();
    for (const id of [1, 2, 3]) {
      const status = await d.callAt(id, MASTER_SERVICE.status, {});
      assert.equal(status.replicaId, leaderId);
      assert.equal(status.leaderId, leaderId);
      assert.deepEqual(
        status.masters.map((m) => [m.replicaId, m.isLeader ?? false]),
        [1, 2, 3].map((m) => [m, m === leaderId]),
      );
      assert.deepEqual((await d.callAt(id, MASTER_SERVICE.listShards, {})).shards.length, 1);
      // The same key returns the same shard on every master.
      const again = await d.callAt(id, MASTER_SERVICE.createShard, { ...NEW, key: "k" });
      assert.deepEqual([again.shardIds, again.created], [[1], false]);
    }
    const [left, gone] = [1, 2, 3].filter((id) => id !== leaderId) as [number, number];
    await d.closeMaster(gone);
    await d.closeMaster(leaderId);
    await assert.rejects(
      eventually("the remaining master notices", async () => {
        try {
          await d.callAt(left, MASTER_SERVICE.listShards, {});
        } catch (error) {
          return { error: error as OpError };
        }
        return undefined;
      }).then(({ error }) => Promise.reject(error)),
      codeIs("DL_ERR_NOT_LEADER"),
    );
    const status = await d.callAt(left, MASTER_SERVICE.status, {});
    assert.equal(status.replicaId, left);
    assert.equal(status.mode, "following");
    assert.notEqual(status.reason, "");
  });

  it("refuses impossible requests, and names the valid values", async (t) => {
    const d = await Deployment.open(t, 3);
    const create = (request: object) => () => d.call(MASTER_SERVICE.createShard, { ...NEW, ...request });
    await assert.rejects(create({ voters: 0 }), codeIs("DL_ERR_INVALID_ARGUMENT", /voters is 0, expected 1 to 7/));
    await assert.rejects(create({ voters: 8 }), codeIs("DL_ERR_INVALID_ARGUMENT", /expected 1 to 7/));
    await assert.rejects(create({ count: 1_001 }), codeIs("DL_ERR_INVALID_ARGUMENT", /count/));
    await assert.rejects(create({ name: "no spaces" }), codeIs("DL_ERR_INVALID_ARGUMENT", /name/));
    await assert.rejects(create({ app: "" }), codeIs("DL_ERR_INVALID_ARGUMENT", /app/));
    await assert.rejects(create({ app: "absent" }), codeIs("DL_ERR_APP_UNKNOWN", /absent, the hosts have kv/));
    const refusal = (): Promise<unknown> => create({ voters: 5 })().catch((error: unknown) => error);
    await eventually("hosts are heard", async () => !isWarmingUp(await refusal()) || undefined);
    await assert.rejects(create({ voters: 5 }), codeIs("DL_ERR_NOT_PLACEABLE", /3 of 5 voters placed/));
    await assert.rejects(create({ witnesses: 3 }), codeIs("DL_ERR_INVALID_ARGUMENT", /0 to 2 beside 3 voters/));
    await assert.rejects(
      create({ settings: { electionTicks: 3, heartbeatTicks: 2 } }),
      codeIs("DL_ERR_INVALID_ARGUMENT"),
    );
    const { plan, shardIds } = await create({ dryRun: true, count: 2 })();
    assert.deepEqual([plan.length, shardIds.length], [2, 0]);
    assert.equal((await d.call(MASTER_SERVICE.listShards, {})).shards.length, 0, "nothing was made");

    await create({ key: "a", name: "one" })();
    await assert.rejects(create({ key: "b", name: "one" }), codeIs("DL_ERR_SHARD_EXISTS", /shard 1 has the name one/));
    await assert.rejects(create({ key: "a", name: "two" }), codeIs("DL_ERR_SHARD_EXISTS", /another spec/));
    await assert.rejects(
      create({ key: "a", count: 2 }),
      codeIs("DL_ERR_SHARD_EXISTS", /was used for 1 shard, now for 2/),
    );
    await assert.rejects(() => d.call(MASTER_SERVICE.getShard, { shardId: 9 }), codeIs("DL_ERR_SHARD_NOT_FOUND"));
    await d.allHealthy();
    const { reason } = await d.call(MASTER_SERVICE.getShard, { shardId: 1 });
    assert.match(reason, /shard 1 \(one\) of app kv: healthy, wanted 3 voters/);
  });
});
