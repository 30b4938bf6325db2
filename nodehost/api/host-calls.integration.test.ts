/** Calls of a host other than proposals and reads, on whole hosts and virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { APPS, KV, kvPut, SHARD, SimCluster } from "../../test/sim/hosts/sim-cluster.js";
import { decodeKvAnswer, encodeKvQuery, encodeKvText } from "../apps/index.js";
import { type HostEvent, type HostEventType, isTempError, noOpSession, OpError } from "../index.js";
import type { App, StateMachine } from "../rsm/index.js";

async function fill(cluster: SimCluster, at: number, count: number): Promise<void> {
  for (let i = 0; i < count; i++) await cluster.put(at, `k${i}`, "x");
}

test("events of a host from open to close, in order, for listeners and observers alike", async () => {
  const seen: HostEventType[] = [];
  const note = (event: HostEvent): void => void seen.push(event.type);
  const listeners = {
    replicaReady: note,
    replicaUnloaded: note,
    replicaDeleted: note,
    membershipChanged: note,
    snapshotCreated: note,
    snapshotCompacted: note,
    logCompacted: note,
    hostShuttingDown: note,
  };
  const cluster = await SimCluster.open({ hosts: 2, hostOptions: ({ number }) => (number === 0 ? { listeners } : {}) });
  const { world } = cluster;
  const host = cluster.host(0);
  const observed = host.observe({ filter: ({ type }) => type in listeners });
  const connections = host.observe({ types: ["connectionEstablished", "connectionFailed"] });
  await cluster.startKv(1, { compactionOverhead: 1 });
  await cluster.put(0, "a", "1");
  await world.until(host.syncRequestSnapshot(SHARD));
  await world.run(50);
  await world.until(host.syncRequestAddNonVoting(SHARD, 2, cluster.machine(1).address, 0));
  await world.run(500);
  await world.until(host.stopReplica(SHARD, 1));
  await world.until(host.removeData(SHARD, 1));
  cluster.crash(1);
  await world.run(2_000);
  await world.until(host.close());
  cluster.machine(0).host = undefined;
  const expected: HostEventType[] = ["replicaReady", "membershipChanged", "snapshotCreated", "logCompacted"];
  expected.push("snapshotCompacted", "membershipChanged", "replicaUnloaded", "replicaDeleted", "hostShuttingDown");
  assert.deepEqual(seen, expected);
  const read: HostEventType[] = [];
  for await (const { type } of observed) read.push(type);
  assert.deepEqual(read, expected);
  assert.equal(observed.dropped, 0);
  const first = (await connections.next()).value;
  assert.ok(first?.type === "connectionEstablished" && first.target === cluster.machine(1).address);
});

test("with notifyCommit, a commit is reported before the machine has applied it", async () => {
  const release: (() => void)[] = [];
  const slow: App = {
    name: "slow",
    kind: "memory",
    create: (): StateMachine => ({
      update: () => new Promise((resolve) => release.push(() => resolve({ value: 1 }))),
      lookup: () => 1,
      saveSnapshot: () => Promise.resolve(),
      recoverFromSnapshot: () => Promise.resolve(),
      close: () => {},
    }),
  };
  for (const notifyCommit of [true, false]) {
    release.length = 0;
    const cluster = await SimCluster.open({ hostOptions: () => ({ notifyCommit }) });
    const { world } = cluster;
    await cluster.startKv(3, {}, SHARD, slow);
    const at = await cluster.leader();
    for (const number of [at, (at + 1) % 3]) {
      const host = cluster.host(number);
      await world.until(host.waitReady(SHARD));
      const one = host.propose(noOpSession(SHARD), kvPut("a", "1"));
      const batch = host.proposeBatch(noOpSession(SHARD), [kvPut("b", "1"), kvPut("c", "1")]);
      const reported: string[] = [];
      for (const request of [one, batch]) {
        void request.committed.then(({ code, index }) => reported.push(`${request.kind} ${code} ${index > 0}`));
      }
      await world.run(500);
      assert.equal(one.settled || batch.settled, false, "the machine has not answered");
      const expected = ["propose committed true", "proposeBatch committed true"];
      assert.deepEqual(reported, notifyCommit ? expected : []);
      while (!batch.settled) {
        for (const go of release.splice(0)) go();
        await world.run(20);
      }
      const late = await one.committed;
      assert.equal(late.code, notifyCommit ? "committed" : "completed");
      assert.equal((await batch.completed).code, "completed");
    }
    const refused = cluster.host(at).propose(noOpSession(9), kvPut("a", "1"));
    assert.equal((await refused.committed).error?.code, "DL_ERR_SHARD_NOT_FOUND");
    for (let i = 0; i < 50; i++) {
      for (const go of release.splice(0)) go();
      await world.run(20);
    }
    await cluster.close();
  }
});

test("requestCompaction removes entries covered by snapshots, of running and of stopped replicas; once", async () => {
  const cluster = await SimCluster.open({});
  const { world } = cluster;
  await cluster.startKv(3, { compactionOverhead: 5, disableAutoCompaction: true });
  const at = await cluster.leader();
  const host = cluster.host(at);
  const replicaId = at + 1;
  await fill(cluster, at, 20);
  const none = await world.until(host.requestCompaction(SHARD, replicaId).completed);
  assert.deepEqual([none.code, none.error?.code], ["rejected", "DL_ERR_REJECTED"], "there is no snapshot");
  const index = await world.until(host.syncRequestSnapshot(SHARD));
  assert.equal(host.stats(SHARD).firstIndex, 1, "the snapshot left the log as it was");
  const observer = host.observe({ types: ["logCompacted", "logDbCompacted"] });
  assert.equal(await world.until(host.syncRequestCompaction(SHARD, replicaId)), index - 5);
  assert.equal(host.stats(SHARD).firstIndex, index - 4);
  await assert.rejects(world.until(host.syncRequestCompaction(SHARD, replicaId)), { code: "DL_ERR_REJECTED" });
  assert.deepEqual(
    [(await observer.next()).value?.type, (await observer.next()).value?.type],
    ["logCompacted", "logDbCompacted"],
  );
  const wrong = await world.until(host.requestCompaction(SHARD, 77).completed);
  assert.equal(wrong.error?.code, "DL_ERR_SHARD_NOT_FOUND");
  const other = (at + 1) % 3;
  await cluster.put(other, "z", "1");
  const otherIndex = await world.until(cluster.host(other).syncRequestSnapshot(SHARD));
  await world.until(cluster.host(other).stopShard(SHARD));
  assert.equal(await world.until(cluster.host(other).syncRequestCompaction(SHARD, other + 1)), otherIndex - 5);
  await assert.rejects(world.until(cluster.host(other).syncRequestCompaction(SHARD, other + 1)), {
    code: "DL_ERR_REJECTED",
  });
  await world.until(cluster.host(other).restartReplica(SHARD, other + 1, APPS));
  assert.equal(cluster.host(other).stats(SHARD).firstIndex, otherIndex - 4);
  assert.equal(await cluster.get(other, "k3"), "x");
  const canceled = host.requestCompaction(SHARD, replicaId, { signal: AbortSignal.abort() });
  assert.equal(canceled.outcome?.code, "aborted");
  await cluster.close();
});

test("reloadConfig: snapshots and membership changes use the new values; invalid ones change nothing", async () => {
  const cluster = await SimCluster.open({});
  const { world } = cluster;
  await cluster.startKv(3, { snapshotEntries: 0, compactionOverhead: 3 });
  const at = await cluster.leader();
  const host = cluster.host(at);
  await fill(cluster, at, 30);
  const created = host.observe({ types: ["snapshotCreated"] });
  assert.equal(created.observed, 0);
  host.reloadConfig(SHARD, { snapshotEntries: 10 });
  await fill(cluster, at, 15);
  await world.run(100);
  assert.ok(created.observed >= 1, "automatic snapshots are on");
  host.reloadConfig(SHARD, { snapshotEntries: 0 });
  const { observed } = created;
  await fill(cluster, at, 40);
  await world.run(100);
  assert.equal(created.observed, observed, "and off");
  host.reloadConfig(SHARD, { orderedConfigChange: true });
  const change = host.requestAddNonVoting(SHARD, 9, "h:1", 0);
  assert.equal((await world.until(change.completed)).error?.code, "DL_ERR_INVALID_ARGUMENT");
  const { configChangeIndex } = host.stats(SHARD);
  await world.until(host.syncRequestAddNonVoting(SHARD, 9, "h:1", configChangeIndex));
  const leaseRead: object = { snapshotEntries: 1, leaseRead: true };
  for (const changes of [{ compactionOverhead: -1 }, { snapshotEntries: 1, electionTicks: 2 }, leaseRead]) {
    assert.throws(() => host.reloadConfig(SHARD, changes), { code: "DL_ERR_INVALID_CONFIG" });
  }
  await fill(cluster, at, 15);
  await world.run(100);
  assert.equal(created.observed, observed, "all or nothing");
  assert.throws(() => host.reloadConfig(7, {}), { code: "DL_ERR_SHARD_NOT_FOUND" });
  await cluster.close();
});

test("reloadConfig: the protocol uses the new values, except where leases were granted with the old ones", async () => {
  const cluster = await SimCluster.open({});
  const { world } = cluster;
  await cluster.startKv(3, { quiesce: false });
  const at = await cluster.leader();
  const others = [0, 1, 2].filter((i) => i !== at);
  for (const i of others) cluster.host(i).reloadConfig(SHARD, { electionTicks: 1_000 });
  cluster.crash(at);
  await world.run(5_000);
  assert.equal(cluster.leaderNow(), -1, "nobody campaigns yet");
  for (const i of others) cluster.host(i).reloadConfig(SHARD, { electionTicks: 10 });
  await world.run(3_000);
  assert.notEqual(cluster.leaderNow(), -1);
  await cluster.close();

  const leased = await SimCluster.open({ hosts: 1 });
  await leased.startKv(1, { leaseRead: true });
  const host = leased.host(0);
  host.reloadConfig(SHARD, { heartbeatTicks: 2 });
  for (const changes of [{ electionTicks: 20 }, { checkQuorum: false }]) {
    assert.throws(() => host.reloadConfig(SHARD, changes), { code: "DL_ERR_INVALID_CONFIG" });
  }
  await leased.close();
});

test("drain: a host leads no shard that others can lead, until undrain", async () => {
  const cluster = await SimCluster.open({});
  const { world } = cluster;
  await cluster.startKv(3);
  const at = await cluster.leader();
  const host = cluster.host(at);
  assert.equal(host.drained, false);
  assert.deepEqual(await world.until(host.drain()), { moved: 1, steppedDown: 0 });
  assert.equal(host.drained, true);
  const next = await cluster.leader();
  assert.notEqual(next, at);
  const back = cluster.host(next).requestLeaderTransfer(SHARD, at + 1);
  assert.equal((await world.until(back.completed)).code, "aborted");
  const members = cluster.members(3);
  for (const shardId of [11, 12, 13, 14, 15, 16]) {
    for (const i of [0, 1, 2]) {
      await world.until(cluster.host(i).startApp(members, false, KV, { shardId, replicaId: i + 1 }));
    }
  }
  await world.run(3_000);
  for (const shardId of [SHARD, 11, 12, 13, 14, 15, 16]) {
    const leaderId = host.getLeaderId(shardId)?.leaderId;
    assert.ok(leaderId !== undefined && leaderId !== at + 1, `shard ${shardId} is led by ${leaderId}`);
  }
  const canceled = new AbortController();
  host.undrain();
  await world.until(cluster.host(next).syncRequestLeaderTransfer(SHARD, at + 1));
  canceled.abort();
  await world.until(host.drain({ signal: canceled.signal }));
  assert.equal(host.drained, false, "a drain that was canceled is taken back");
  await cluster.close();
});

test("waitReady: resolves when a read can be served; permanent obstacles reject immediately", async () => {
  const cluster = await SimCluster.open({});
  const { world, network } = cluster;
  const members = cluster.members(3);
  const host = cluster.host(0);
  await assert.rejects(host.waitReady(SHARD), { code: "DL_ERR_SHARD_NOT_FOUND" });
  await world.until(host.startApp(members, false, KV, { shardId: SHARD, replicaId: 1 }));
  const alone = host.waitReady(SHARD, { timeoutMs: 1_000 });
  await assert.rejects(world.until(alone), { code: "DL_ERR_TIMEOUT", outcome: "rejected" });
  const controller = new AbortController();
  const canceled = host.waitReady(SHARD, { signal: controller.signal });
  const refusal = assert.rejects(
    canceled,
    (error: unknown) => error instanceof OpError && error.outcome === "rejected",
  );
  await world.run(100);
  controller.abort();
  await world.run(100);
  await refusal;
  const waiting = host.waitReady(SHARD, { timeoutMs: 60_000 });
  for (const i of [1, 2]) {
    await world.until(cluster.host(i).startApp(members, false, KV, { shardId: SHARD, replicaId: i + 1 }));
  }
  await world.until(waiting);
  assert.equal(await cluster.get(0, "nothing"), undefined);
  const at = await cluster.leader();
  const behind = (at + 1) % 3;
  const own = cluster.machine(behind).address;
  network.partition(
    [own],
    cluster.machines.map(({ address }) => address).filter((address) => address !== own),
  );
  await cluster.put(at, "late", "1");
  const caughtUp = cluster.host(behind).waitReady(SHARD, { timeoutMs: 60_000 });
  await world.run(1_000);
  network.heal();
  await world.until(caughtUp);
  const answer = cluster.host(behind).staleRead(SHARD, encodeKvQuery({ op: "get", key: encodeKvText("late") }));
  assert.ok(answer instanceof Uint8Array && decodeKvAnswer(answer).found);
  await cluster.close();
});

test("a node user serves one start of a replica, and reports when that has ended", async () => {
  const cluster = await SimCluster.open({}, 3);
  const { world } = cluster;
  const at = await cluster.leader();
  const host = cluster.host(at);
  assert.throws(() => host.getNodeUser(9), { code: "DL_ERR_SHARD_NOT_FOUND" });
  const user = host.getNodeUser(SHARD);
  assert.deepEqual([user.shardId, user.replicaId], [SHARD, at + 1]);
  await world.until(user.syncPropose(undefined, kvPut("a", "1")));
  assert.equal((await world.until(user.proposeBatch([kvPut("b", "1")]).completed)).code, "completed");
  const session = await world.until(host.syncGetSession(SHARD));
  await world.until(user.syncPropose(session, kvPut("c", "1")));
  const query = encodeKvQuery({ op: "get", key: encodeKvText("b") });
  const answer = await world.until(user.syncRead(query));
  assert.ok(answer instanceof Uint8Array && decodeKvAnswer(answer).found);
  assert.ok(user.staleRead(query) instanceof Uint8Array);
  const read = user.readIndex();
  assert.throws(() => user.readLocalNode(read, query), { code: "DL_ERR_INVALID_OPERATION" });
  await world.until(read.completed);
  assert.ok(user.readLocalNode(read, query) instanceof Uint8Array);
  const other = user.propose(noOpSession(2), kvPut("a", "1"));
  assert.equal(other.outcome?.error?.code, "DL_ERR_SHARD_NOT_FOUND");
  await world.until(host.stopReplica(SHARD, at + 1));
  await world.until(host.restartReplica(SHARD, at + 1, APPS));
  const late = user.propose(undefined, kvPut("a", "2"));
  assert.deepEqual([late.outcome?.error?.code, late.outcome?.error?.outcome], ["DL_ERR_SHARD_CLOSED", "rejected"]);
  assert.throws(() => user.staleRead(query), { code: "DL_ERR_SHARD_CLOSED" });
  await cluster.close();
});

test("syncRemoveData waits for a stop in progress; removeData does not", async () => {
  const cluster = await SimCluster.open({ hosts: 1 }, 1);
  const { world } = cluster;
  const host = cluster.host(0);
  await cluster.put(0, "a", "1");
  await assert.rejects(world.until(host.syncRemoveData(SHARD, 1)), { code: "DL_ERR_SHARD_NOT_STOPPED" });
  const stopping = host.stopReplica(SHARD, 1);
  await assert.rejects(host.removeData(SHARD, 1), { code: "DL_ERR_SHARD_NOT_STOPPED" });
  const removed = host.syncRemoveData(SHARD, 1);
  await world.until(Promise.all([stopping, removed]));
  assert.equal(host.hasNodeInfo(SHARD, 1), false);
  await cluster.close();
});

test("starts and stops have deadline and signal: a canceled start leaves nothing, a stop continues", async () => {
  const cluster = await SimCluster.open({ hosts: 1 }, 1);
  const { world } = cluster;
  const host = cluster.host(0);
  await cluster.put(0, "a", "1");
  await world.until(host.syncRequestSnapshot(SHARD));
  const early = host.stopReplica(SHARD, 1, { signal: AbortSignal.abort() });
  await assert.rejects(early, { code: "DL_ERR_CANCELED", outcome: "rejected" });
  await cluster.put(0, "a", "2");
  const controller = new AbortController();
  const stopping = host.stopShard(SHARD, { signal: controller.signal });
  controller.abort();
  await assert.rejects(stopping, { code: "DL_ERR_CANCELED", outcome: "unknown" });
  await world.run(100);
  assert.throws(() => host.stats(SHARD), { code: "DL_ERR_SHARD_NOT_FOUND" });
  const start = host.restartReplica(SHARD, 1, APPS, { timeoutMs: 0.001 });
  await assert.rejects(world.until(start), { code: "DL_ERR_TIMEOUT", outcome: "rejected" });
  const aborted = new AbortController();
  const restart = host.restartReplica(SHARD, 1, APPS, { signal: aborted.signal });
  aborted.abort();
  await assert.rejects(world.until(restart), { code: "DL_ERR_CANCELED", outcome: "rejected" });
  assert.deepEqual(host.getNodeHostInfo().clusterInfo, [], "nothing runs, nothing counts as damaged");
  assert.throws(() => host.stats(SHARD), { code: "DL_ERR_SHARD_NOT_FOUND" });
  await assert.rejects(host.stopReplica(SHARD, 1, { timeoutMs: -1 }), { code: "DL_ERR_INVALID_CONFIG" });
  await world.until(host.restartReplica(SHARD, 1, APPS, { timeoutMs: 10_000 }));
  assert.equal(await cluster.get(0, "a"), "2");
  await cluster.close();
});

test("isTempError: true for requests that can be repeated unchanged", () => {
  for (const code of ["DL_ERR_SYSTEM_BUSY", "DL_ERR_SHARD_NOT_READY", "DL_ERR_TIMEOUT", "DL_ERR_CLOSED"] as const) {
    assert.equal(isTempError(new OpError(code)), true, code);
  }
  for (const other of [new OpError("DL_ERR_INVALID_TARGET"), new OpError("DL_ERR_REJECTED"), new Error("x"), 1]) {
    assert.equal(isTempError(other), false);
  }
});
