/** Replicas whose state machines hang or are slow, without masters. Real engine, virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeKvQuery, encodeKvText } from "../../../nodehost/apps/index.js";
import { noOpSession, type ReplicaConfig } from "../../../nodehost/index.js";
import { diskKvApp } from "./disk-kv.js";
import { seededRun } from "./seeded-run.js";
import { APPS, KV, kvPut, SHARD, SimCluster, type SimClusterOptions } from "./sim-cluster.js";

const HANGS = Number.POSITIVE_INFINITY;
const REMOTE = { isRemote: true };

async function started(config: Partial<ReplicaConfig> = {}, options: SimClusterOptions & { onDisk?: boolean } = {}) {
  const cluster = await SimCluster.open({ seed: 3, rttMs: 50, ...options });
  for (const machine of cluster.machines) {
    machine.app = machine.appFaults.wrap(options.onDisk === true ? diskKvApp(machine.disk) : KV);
  }
  await cluster.startKv(Math.min(3, cluster.machines.length), config);
  const leader = await cluster.leader();
  await cluster.put(leader, "a", "1");
  const info = (number: number) => cluster.host(number).getShardInfo(SHARD);
  const write = (number: number, more = {}, value = "2") =>
    cluster.host(number).propose(noOpSession(SHARD), kvPut("a", value), { timeoutMs: 60_000, ...more });
  /** One client writes through the leader for a while. Returns the time of its last write. */
  const load = async (forMs: number): Promise<number> => {
    let tookMs = 0;
    for (const endMs = cluster.world.nowMs + forMs; cluster.world.nowMs < endMs; await cluster.world.run(50)) {
      const startMs = cluster.world.nowMs;
      await cluster.put(await cluster.leader(), "a", "3");
      tookMs = cluster.world.nowMs - startMs;
    }
    return tookMs;
  };
  const leaderFaults = cluster.machine(leader).appFaults;
  return { cluster, world: cluster.world, leader, follower: (leader + 1) % 2, leaderFaults, info, write, load };
}

test("a leader whose update hangs transfers leadership within 4 s, and ends the calls of remote clients only", async () => {
  const { cluster, world, leader, leaderFaults, info, write } = await started();
  const host = cluster.host(leader);
  const watch = host.watch(SHARD, encodeKvQuery({ op: "get", key: encodeKvText("a") }))[Symbol.asyncIterator]();
  await world.until(watch.next());
  const watchEnded = assert.rejects(watch.next(), { code: "DL_ERR_SHARD_NOT_READY", message: /stalled at entr/ });
  leaderFaults.updateMs = HANGS;
  const index = info(leader).applied + 1;
  const [remote, local] = [write(leader, REMOTE), write(leader)];
  await world.run(100);
  const read = host.readIndex(SHARD, REMOTE);
  await world.run(3_900);
  assert.notEqual(cluster.leaderNow(), leader);
  assert.deepEqual(info(leader).trouble, { kind: "stalled", index, lastIndex: index + 1, canRestart: true });
  assert.match(host.writeHealthMetrics(), /^drumline_replicas_stalled 1$/m);
  assert.equal(remote.outcome?.error?.outcome, "unknown");
  assert.equal(read.outcome?.error?.outcome, "rejected");
  assert.equal(write(leader, REMOTE).outcome?.error?.outcome, "rejected");
  assert.equal(host.readIndex(SHARD, REMOTE).outcome?.error?.code, "DL_ERR_SHARD_NOT_READY");
  await world.until(watchEnded, 0);
  assert.equal(local.settled, false);

  const back = cluster.host(await cluster.leader()).syncRequestLeaderTransfer(SHARD, leader + 1);
  await world.until(assert.rejects(back, { code: "DL_ERR_TIMEOUT" }));
  leaderFaults.clear();
  await world.run(1_000);
  assert.equal(local.outcome?.code, "completed");
  assert.deepEqual([info(leader).trouble, info(leader).waiting], [undefined, ""]);
  await cluster.close();
});

test("a stalled leader that cannot transfer, because it has a membership change to apply, steps down", async () => {
  const { cluster, world, leader, leaderFaults, write } = await started({}, { hosts: 4 });
  leaderFaults.updateMs = HANGS;
  write(leader);
  cluster.host(leader).requestAddNonVoting(SHARD, 4, cluster.machine(3).address, 0);
  await world.when("another leader", () => ![-1, leader].includes(cluster.leaderNow()), 5_000);
  await cluster.put(cluster.leaderNow(), "b", "1");
  await cluster.close();
});

test("a stalled leader stays while no other voter has its whole log", async () => {
  const { cluster, world, leader, follower, leaderFaults, info, write } = await started(
    { checkQuorum: false },
    { hosts: 2 },
  );
  leaderFaults.updateMs = HANGS;
  write(leader);
  await world.run(1_500);
  cluster.machine(follower).disk.fault = ({ path }) => (path.startsWith("/wal") ? "stuck" : undefined);
  write(leader);
  const { term } = info(leader);
  for (let i = 0; i < 200; i++) {
    await world.run(50);
    assert.deepEqual([info(leader).isLeader, info(leader).term], [true, term]);
  }
  assert.equal(info(leader).trouble?.kind, "stalled");
});

test("a hanging follower is found in a shard that quiesces, and wakes nobody", async () => {
  const { cluster, world, leader, follower, info } = await started({ quiesceTicks: 2 });
  cluster.machine(follower).appFaults.updateMs = HANGS;
  await cluster.put(leader, "a", "2");
  await world.run(10_000);
  assert.equal(info(follower).trouble?.kind, "stalled");
  assert.equal(cluster.host(leader).stats(SHARD).resting, true);
  await cluster.close();
});

test("a follower whose log hangs is stalled, and cannot be helped by a restart", async () => {
  const { cluster, follower, info, load } = await started();
  cluster.machine(follower).disk.fault = ({ path }) => (path.startsWith("/wal") ? "stuck" : undefined);
  await load(5_000);
  assert.deepEqual([info(follower).trouble?.kind, info(follower).trouble?.canRestart], ["stalled", false]);
});

test("a leader with a hanging update counts as stalled even while a snapshot waits for that update", async () => {
  const { cluster, world, leader, leaderFaults, info, write } = await started();
  leaderFaults.updateMs = HANGS;
  write(leader);
  await world.run(100);
  cluster.host(leader).requestSnapshot(SHARD, {});
  await world.run(4_000);
  assert.equal(info(leader).trouble?.kind, "stalled");
  await cluster.close();
});

test("a command that hangs on all replicas moves nothing, and each replica names the entry", async () => {
  const { cluster, world, leader, info, write } = await started();
  for (const { appFaults } of cluster.machines) appFaults.hangsOn = (cmd) => Buffer.from(cmd).includes("poison");
  // The leader gets the last good command in one batch with the bad one, and the followers by itself.
  cluster.machine(leader).appFaults.updateMs = 90;
  const { term, applied } = info(leader);
  for (const value of ["good", "good", "poison"]) {
    write(leader, {}, value);
    await world.run(30);
  }
  await world.run(60_000);
  for (const { number } of cluster.machines) {
    assert.deepEqual([info(number).term, info(number).trouble?.kind], [term, "stuck"]);
    const entries = number === leader ? `entries ${applied + 2} to ${applied + 3}` : `entry ${applied + 3}`;
    assert.match(info(number).waiting, new RegExp(`stuck at ${entries}:`));
  }
});

test("a long command that ends a little later on the leader is no stall", async () => {
  const { cluster, world, leader, leaderFaults, info, write } = await started();
  for (const { appFaults } of cluster.machines) appFaults.updateMs = 20_000;
  leaderFaults.updateMs = 21_500;
  const { term } = info(leader);
  assert.equal((await world.until(write(leader, REMOTE).completed)).code, "completed");
  assert.equal(info(leader).term, term);
  await cluster.close();
});

test("a slow leader transfers leadership, stays slow while entries come, and is healthy again once it is fast", async () => {
  const { cluster, leader, leaderFaults, info, load } = await started();
  leaderFaults.updateMs = 300;
  assert.ok((await load(6_000)) < 20);
  assert.notEqual(cluster.leaderNow(), leader);
  await load(30_000);
  assert.equal(info(leader).trouble?.kind, "slow");
  leaderFaults.clear();
  await load(2_000);
  assert.equal(info(leader).trouble, undefined);
  await cluster.close();
});

test("leadership stays if all replicas are equally slow, and if only a follower is a little slow", async () => {
  const { cluster, leader, follower, info, load } = await started();
  const { term } = info(leader);
  cluster.machine(follower).appFaults.updateMs = 300;
  await load(20_000);
  assert.equal(info(follower).trouble, undefined);
  for (const { appFaults, number } of cluster.machines) appFaults.updateMs = number === leader ? 400 : 300;
  await load(60_000);
  assert.equal(info(leader).term, term);
  for (const { number } of cluster.machines) assert.equal(info(number).trouble, undefined);
  await cluster.close();
});

test("a follower that is stuck in an entry that it got during an earlier update does not count as faster", async () => {
  const { cluster, world, leader, info, load, write } = await started();
  const { term } = info(leader);
  for (const { appFaults } of cluster.machines) appFaults.updateMs = 300;
  await load(20_000);
  await world.run(400);
  // The second command is committed when the leader has applied the first one, and the followers have not.
  cluster.machine(leader).appFaults.updateMs = 100;
  write(leader);
  await world.run(200);
  for (const { appFaults } of cluster.machines) appFaults.updateMs = 4_000;
  const slow = write(leader);
  await world.run(6_000);
  assert.equal(slow.outcome?.code, "completed");
  assert.equal(info(leader).term, term);
  for (const { appFaults } of cluster.machines) appFaults.clear();
  await cluster.close();
});

test("leadership does not circle if leading is what makes a replica slow", async () => {
  const { cluster, world, leader, info, load } = await started();
  const { term } = info(leader);
  const follow = cluster.env.timers.every(50, () => {
    const at = cluster.leaderNow();
    for (const { appFaults, number } of cluster.machines) appFaults.updateMs = number === at ? 300 : 0;
  });
  await load(55_000);
  assert.equal(info(leader).term, term + 2);
  assert.equal(info(cluster.leaderNow()).trouble, undefined);
  follow.cancel();
  await world.run(1_000);
  await cluster.close();
});

test("a follower whose every update takes seconds reports trouble continuously", async () => {
  const { cluster, follower, info, load } = await started();
  cluster.machine(follower).appFaults.updateMs = 3_500;
  await load(20_000);
  for (let i = 0; i < 40; i++) {
    await load(250);
    assert.notEqual(info(follower).trouble, undefined);
  }
});

test("a stalled replica stops without its state machine, and starts again with a new one", async () => {
  const { cluster, world, leader, leaderFaults, info, write } = await started();
  leaderFaults.updateMs = HANGS;
  write(leader);
  await world.run(4_000);
  const host = cluster.host(leader);
  await world.until(host.stopReplica(SHARD, leader + 1), 1_000);
  await world.until(host.restartReplica(SHARD, leader + 1, APPS));
  await world.run(1_000);
  assert.equal(await cluster.get(leader, "a"), "2");
  assert.equal(info(leader).trouble, undefined);
  await cluster.close();
});

test("the directory of an on-disk machine is not opened again before its hanging update has ended", async () => {
  const { cluster, world, leader, leaderFaults, info, write } = await started({}, { onDisk: true });
  leaderFaults.updateMs = HANGS;
  write(leader);
  await world.run(4_000);
  assert.equal(info(leader).trouble?.canRestart, false);
  const host = cluster.host(leader);
  const app = cluster.appOf(leader);
  const restart = () => host.restartReplica(SHARD, leader + 1, new Map([[app.name, app]]));
  await world.until(host.stopReplica(SHARD, leader + 1), 1_000);
  await world.until(assert.rejects(restart(), { code: "DL_ERR_SYSTEM_BUSY", message: /restart the process/ }));
  assert.equal(leaderFaults.created, 1);
  leaderFaults.clear();
  await world.run(100);
  await world.until(restart());
  assert.equal(await cluster.get(leader, "a"), "2");
  await cluster.close();
});

test("of two voters, the one with a slow disk stays the leader: every commit needs its disk anyway", async () => {
  const slow = { host: -1 };
  const diskLatencyMs: SimClusterOptions["diskLatencyMs"] = (host, { path }) =>
    host === slow.host && path.startsWith("/wal") ? 900 : 0.2;
  const { cluster, leader, info, load } = await started({}, { hosts: 2, diskLatencyMs });
  const { term } = info(leader);
  slow.host = leader;
  await load(20_000);
  assert.deepEqual([cluster.leaderNow(), info(leader).term], [leader, term]);
});

test("seeded clusters with an unhealthy host serve again, and satisfy every invariant", async () => {
  for (let seed = 1; seed <= 4; seed++) {
    const result = await seededRun({ seed, faults: ["sickHost", "crash", "replaceMember", "snapshot", "badLinks"] });
    assert.deepEqual(result.problems, [], `seed ${seed}\n${result.log.join("\n")}`);
  }
});
