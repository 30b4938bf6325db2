/**
 * Tests shards that permanently lost their quorum, on real hosts: a survivor continues, the shard is repaired, and old
 * members stay removed.
 */
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { describe, it } from "node:test";
import { runCli } from "../../deploy/cli/program/program.js";
import { MasterClient } from "../../shared/client/index.js";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import { runCaptured } from "../../test/kit/backups.js";
import { codeIs, Deployment } from "../../test/kit/deployment.js";
import { eventually } from "../../test/kit/wait.js";

const WHO = { by: "ann@ops", reason: "fire" };
const COUNT = 2;
/**
 * After a delay on a busy machine the masters avoid a host for a while, and data is removed only after the hold time.
 */
const TIMEOUT_MS = 60_000;

async function withShards(d: Deployment): Promise<number[]> {
  const request = { app: "kv", voters: 3, key: "k", count: COUNT };
  const { shardIds } = await eventually("shards are created", () => d.call(MASTER_SERVICE.createShard, request));
  await d.allHealthy();
  for (const shardId of shardIds) await d.put(shardId, "key", `value ${shardId}`);
  // Otherwise acknowledged writes might exist only on the lost hosts.
  await eventually("all replicas have all", () =>
    shardIds.every((id) => new Set([...d.hosts.values()].map((h) => h.getShardInfo(id).applied)).size === 1),
  );
  return [...shardIds];
}

describe("recovery of lost quorums", () => {
  it("a shard that is left without a quorum fails the command", async (t) => {
    const d = await Deployment.open(t, 0);
    const notNow = [{ shardId: 1, text: "shard 1: a host may come back" }];
    const plan = { shards: [], notNow, lostHosts: [], plan: [], planHash: "abc", begun: false };
    t.mock.method(MasterClient.prototype, "recoverShards", async () => plan);
    const run = (...args: string[]) => runCaptured("--master", d.members[0]?.apiAddress ?? "", "recover", ...args);
    const confirmed = await run("--yes", "abc");
    assert.deepEqual([confirmed.code, confirmed.out], [1, "not now: shard 1: a host may come back\n"]);
    const planned = await run("--dry-run");
    assert.deepEqual([planned.code, planned.out.endsWith(" abc\n")], [0, true]);
    notNow.pop();
    assert.equal((await run("--yes", "abc")).code, 0);
  });

  it("two of three hosts are lost: one command recovers all shards; a returning host is cleaned up", async (t) => {
    const d = await Deployment.open(t, 3);
    const shardIds = await withShards(d);
    const submit = (more: object = {}) => d.call(MASTER_SERVICE.recoverShards, { ...WHO, ...more });
    await assert.rejects(submit({ shards: [{ shardId: 1 }], dryRun: true }), codeIs("DL_ERR_REJECTED", /has a leader/));
    await assert.rejects(submit({ shards: [{ shardId: 99 }] }), codeIs("DL_ERR_SHARD_NOT_FOUND"));
    assert.deepEqual((await submit()).shards, []);

    const lost = [0, 1].map((i) => d.hosts.get(i)?.hostId ?? "");
    await d.closeHost(0);
    await d.closeHost(1);
    const plan = await eventually("all shards are known to be lost", async () => {
      const preview = await submit({ dryRun: true });
      return preview.shards.length === COUNT ? preview : undefined;
    });
    assert.deepEqual([...plan.lostHosts].sort(), [...lost].sort());
    assert.ok(plan.shards.every((s) => s.mayLose && s.knownLost === 0 && s.lost?.length === 2));
    assert.ok(plan.plan.some((line) => line.includes("MAY BE LOST")));
    assert.ok(plan.plan.some((line) => line.includes("Make sure that they are off")));
    await assert.rejects(submit({ planHash: "0123456789abcdef" }), codeIs("DL_ERR_CHANGED_MEANWHILE"));
    const other = [{ shardId: 1, replicaId: 77 }];
    await assert.rejects(submit({ shards: other }), codeIs("DL_ERR_INVALID_ARGUMENT", /not a survivor with data/));

    const file = d.pathOf("plan.json");
    const command = (...args: string[]) =>
      runCli(["--master", d.members.map((m) => m.apiAddress).join(","), "--timeout", "60s", "recover", ...args]);
    assert.notEqual(await command("--dry-run", "--give-up", "host-0,nobody"), 0);
    assert.equal(await command("--give-up", "host-0,host-1", "--out", file), 0);
    const { planHash } = plan;
    assert.equal(JSON.parse(await readFile(file, "utf8")).planHash, planHash);
    assert.notEqual(await command("--plan", file, "--yes", "0123456789abcdef"), 0);
    assert.notEqual(await command("--plan", file), 0, "no terminal to confirm at");
    assert.equal(await command("--plan", file, "--yes", planHash, "--reason", "fire"), 0);
    assert.notEqual(await command("--plan", file, "--yes", planHash), 0, "it is done");
    for (const shardId of shardIds) {
      assert.equal(await d.get(shardId, "key"), `value ${shardId}`);
      await d.put(shardId, "after", "1");
    }

    await Promise.all([d.openHost(3), d.openHost(4)]);
    const shards = await eventually(
      "masters repair them",
      async () => {
        const { shards: all } = await d.call(MASTER_SERVICE.listShards, {});
        const unhealthy = all.find((s) => s.state !== "healthy");
        if (unhealthy !== undefined) throw new Error(`shard ${unhealthy.shardId}: ${unhealthy.reason}`);
        return all;
      },
      TIMEOUT_MS,
    );
    assert.ok(shards.every((s) => s.lineage === 1 && s.replicas?.length === 3));

    const old = await d.openHost(0);
    // The old host returns after the repair. nodehost/tools/shrink.integration.test.ts tests an earlier return.
    const cleared = (): boolean => {
      const { clusterInfo, logInfo } = old.getNodeHostInfo();
      assert.ok(clusterInfo.every((c) => !c.isLeader));
      return logInfo.length === 0;
    };
    await eventually("its old data is cleared away", cleared, TIMEOUT_MS);
    for (const shardId of shardIds) assert.equal(await d.get(shardId, "after"), "1");
  });
});
