/**
 * Tests changes of the masters: one is replaced after losing its disk, all are lost and restored, a second bootstrap is
 * refused.
 */
import assert from "node:assert/strict";
import { rm } from "node:fs/promises";
import { describe, it } from "node:test";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import { exportedIds, importSnapshot } from "../../nodehost/index.js";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import { codeIs, Deployment } from "../../test/kit/deployment.js";
import { eventually } from "../../test/kit/wait.js";

const NEW = { app: "kv", voters: 3 };

async function newAddress(): Promise<string> {
  const [port = 0] = await freePortTriples(1);
  return `127.0.0.1:${port}`;
}

/** Opens a master that must detect that it cannot take part. Resolves to the reported error. */
async function faultOf(d: Deployment, directory: string, raftAddress: string): Promise<unknown> {
  const faults: unknown[] = [];
  const master = await d.openMasterAt(directory, raftAddress, (error) => void faults.push(error));
  const [fault] = await eventually("it learns that it may not", () => (faults.length > 0 ? faults : undefined));
  await d.closeMaster(master.replicaId);
  return fault;
}

/** Retries, because a host that was slow on a busy machine gets no replicas for a moment. */
async function created(d: Deployment, key: string, count = 1): Promise<readonly number[]> {
  const { shardIds } = await eventually("shards are created", () =>
    d.call(MASTER_SERVICE.createShard, { ...NEW, key, count }),
  );
  await d.allHealthy();
  return shardIds;
}

async function roles(d: Deployment): Promise<Record<string, string>> {
  const { masters } = await d.status();
  return Object.fromEntries(masters.map((m) => [String(m.replicaId), m.role ?? ""]));
}

describe("membership of the masters", () => {
  it("a master whose disk is lost is detected, and replaced at its address", async (t) => {
    const d = await Deployment.open(t, 3);
    const leader = await d.leaderId();
    const lost = (leader % 3) + 1;
    const { raftAddress = "" } = d.members[lost - 1] ?? {};
    await d.closeMaster(lost);
    await rm(d.pathOf(`m${lost}`), { recursive: true });
    // The master voted on the lost disk, so it must not vote again under the same id.
    assert.ok(codeIs("DL_ERR_DATA_LOST")(await faultOf(d, `m${lost}`, raftAddress)));

    const request = { raftAddress, reason: "new disk", by: "test" };
    const planned = await d.call(MASTER_SERVICE.changeMasters, { ...request, action: "remove", dryRun: true });
    assert.deepEqual([planned.changed, planned.replicaId], [false, lost]);
    const removed = await d.call(MASTER_SERVICE.changeMasters, { ...request, action: "remove" });
    assert.deepEqual([removed.changed, removed.replicaId], [true, lost]);
    // Repeating the command has no effect.
    assert.equal((await d.call(MASTER_SERVICE.changeMasters, { ...request, action: "remove" })).changed, false);
    const added = await d.call(MASTER_SERVICE.changeMasters, { ...request, action: "add" });
    assert.deepEqual([added.changed, added.replicaId], [true, 4]);
    assert.deepEqual((await d.call(MASTER_SERVICE.changeMasters, { ...request, action: "add" })).replicaId, 4);
    assert.equal((await roles(d))["4"], "nonVoting");

    // The directory contains what the refused start left behind.
    const master = await d.openMasterAt(`m${lost}`, raftAddress);
    assert.equal(master.replicaId, 4);
    await eventually("it votes", async () => (await roles(d))["4"] === "voter");
    // Two of three masters are a quorum, so the new one is needed.
    const other = [1, 2, 3].find((id) => id !== leader && id !== lost) ?? 0;
    await d.closeMaster(other);
    await created(d, "after");
    // After removing another live master, only one of the remaining two would be live, which is no quorum.
    const last = d.members[leader - 1]?.raftAddress ?? "";
    const lastRequest = { ...request, raftAddress: last, action: "remove", dryRun: true };
    const refusal = await eventually("the silence of the other one is noticed", () => {
      return d.call(MASTER_SERVICE.changeMasters, lastRequest).then(
        () => undefined,
        (error: unknown) => error,
      );
    });
    assert.ok(codeIs("DL_ERR_UNSAFE")(refusal));
  });

  it("a leading master transfers leadership before it is removed, and is notified", async (t) => {
    const d = await Deployment.open(t, 0);
    const leader = await d.leaderId();
    const { raftAddress = "" } = d.members[leader - 1] ?? {};
    const request = { raftAddress, action: "remove", reason: "", by: "test" };
    await eventually(
      "it is taken out",
      async () => (await d.call(MASTER_SERVICE.changeMasters, request)).replicaId === 0,
    );
    assert.deepEqual(Object.keys(await roles(d)).length, 2);
    const { store } = d.masters.get(leader)?.master ?? assert.fail("it runs");
    await eventually("it knows", () => store.fault() !== undefined);
    assert.ok(codeIs("DL_ERR_REPLICA_REMOVED")(store.fault()));
  });

  it("all masters lost: rebuilt from a backup and reports, observing only until an operator confirms", async (t) => {
    const d = await Deployment.open(t, 4);
    assert.deepEqual(await created(d, "early", 2), [1, 2]);
    const made = await d.call(MASTER_SERVICE.runBackup, { directory: d.pathOf("backups"), mastersOnly: true });
    const backup = `${made.directory}/shard-0`;
    assert.deepEqual(await created(d, "late"), [3]);
    await d.put(3, "key", "made after the backup");
    for (const id of [1, 2, 3]) await d.closeMaster(id);
    for (const id of [1, 2, 3]) await rm(d.pathOf(`m${id}`), { recursive: true });

    const raftAddress = await newAddress();
    const replicaId = Math.max(...(await exportedIds(backup))) + 1_000;
    const members = new Map([[replicaId, raftAddress]]);
    await importSnapshot({ from: backup, dataDir: d.pathOf("rebuilt"), replicaId, members });
    const master = await d.openMasterAt("rebuilt", raftAddress);
    assert.equal(master.replicaId, replicaId);
    const status = await eventually("it watches", async () => {
      const now = await d.status();
      return now.mode === "observeOnly" ? now : undefined;
    });
    assert.match(status.reason, /shard 0 was rebuilt \(lineage 1\)/);
    assert.equal(status.lineage, 1);
    // The next shard id is in use by a shard that was created after the backup.
    const request = { app: "kv", voters: 3, key: "bob" };
    await assert.rejects(d.call(MASTER_SERVICE.createShard, request), codeIs("DL_ERR_REJECTED"));
    await assert.rejects(d.call(MASTER_SERVICE.deleteShard, { shardId: 1, by: "test" }), codeIs("DL_ERR_REJECTED"));
    // No request is sent to hosts, although one must be drained.
    const hostId = d.hosts.get(0)?.hostId ?? "";
    await d.call(MASTER_SERVICE.setHostState, { hostId, wanted: "draining", force: true, by: "test" });
    const { actions } = await d.call(MASTER_SERVICE.getPlan, {});
    assert.deepEqual(
      actions.filter((a) => a.hostId !== ""),
      [],
    );
    assert.deepEqual((await d.call(MASTER_SERVICE.listOperations, { includeFinished: false })).operations, []);

    const preview = await eventually("the shard that is not known is seen", async () => {
      const now = await d.call(MASTER_SERVICE.confirmRecovery, { dryRun: true });
      return now.plan.some((line) => line.startsWith("shard 3 (kv) is not known: taken over")) ? now : undefined;
    });
    const { deploymentId, lineage } = preview;
    const wrong = d.call(MASTER_SERVICE.confirmRecovery, { deploymentId: deploymentId + 1, lineage });
    await assert.rejects(wrong, codeIs("DL_ERR_REJECTED"));
    await eventually("it is confirmed", async () => {
      return (await d.call(MASTER_SERVICE.confirmRecovery, { deploymentId, lineage })).confirmed;
    });
    await eventually("every shard is well on the other hosts, the one made after the backup too", async () => {
      const { shards } = await d.call(MASTER_SERVICE.listShards, {});
      const well = shards.filter((s) => s.state === "healthy" && s.replicas?.every((r) => r.hostId !== hostId));
      return shards.length === 3 && well.length === 3;
    });
    assert.equal(await d.get(3, "key"), "made after the backup");
    assert.deepEqual(await created(d, "new"), [4]);

    // Adds a second master with an empty directory.
    const next = await newAddress();
    const add = { action: "add", raftAddress: next, reason: "", by: "test" };
    const added = await d.call(MASTER_SERVICE.changeMasters, add);
    const second = await d.openMasterAt("second", next);
    assert.equal(second.replicaId, added.replicaId);
    await eventually("it votes", async () => (await roles(d))[String(added.replicaId)] === "voter");
  });

  it("masters rebuilt while a host is silent skip the ids that its shards may use", async (t) => {
    const d = await Deployment.open(t, 4);
    assert.deepEqual(await created(d, "early"), [1]);
    const { directory } = await d.call(MASTER_SERVICE.runBackup, { directory: d.pathOf("backups"), mastersOnly: true });
    for (const id of [1, 2, 3]) await d.closeMaster(id);
    await d.closeHost(3);

    const raftAddress = await newAddress();
    const from = `${directory}/shard-0`;
    const replicaId = Math.max(...(await exportedIds(from))) + 1_000;
    const members = new Map([[replicaId, raftAddress]]);
    await importSnapshot({ from, dataDir: d.pathOf("rebuilt"), replicaId, members });
    await d.openMasterAt("rebuilt", raftAddress);
    await eventually("it is confirmed", async () => {
      const { deploymentId, lineage } = await d.call(MASTER_SERVICE.confirmRecovery, { dryRun: true });
      return (await d.call(MASTER_SERVICE.confirmRecovery, { deploymentId, lineage })).confirmed;
    });
    assert.deepEqual(await created(d, "new"), [1_000_002]);
  });

  it("a second bootstrap is refused, both while masters run and afterwards", async (t) => {
    const d = await Deployment.open(t, 3);
    await created(d, "k");
    // This master asks the running ones, and is not a member.
    const stranger = d.openMasterAt("stranger", await newAddress());
    await assert.rejects(stranger, codeIs("DL_ERR_ALREADY_BOOTSTRAPPED"));

    // This master has its own list, and shares only the bus with the others.
    const rival = await d.openAlone(71, "rival", await newAddress());
    const reason = () => rival.loop.view()?.observeOnly ?? "";
    await eventually("it hears them", () => /refused: deployment \d+ has masters already/.test(reason()));
    assert.equal(rival.store.view().deploymentId, 0);
    for (const id of [1, 2, 3]) await d.closeMaster(id);
    await d.closeMaster(rival.replicaId);

    // No other master runs any more, but the hosts know that there were some.
    const late = await d.openAlone(72, "late", await newAddress());
    const lateReason = () => late.loop.view()?.observeOnly ?? "";
    await eventually("it hears hosts", () => /refused: host \S+ has obeyed masters/.test(lateReason()));
    assert.equal(late.store.view().deploymentId, 0);
    assert.deepEqual([...late.store.view().hosts.values()], []);
  });
});
