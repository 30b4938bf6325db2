/** Replicas that have not caught up since their start, or are unchecked after a crash. Real engine, virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type App, noOpSession, type RequestState } from "../../../nodehost/index.js";
import { pause, silentLogger } from "../../../shared/env/env.js";
import { seedsOf } from "../../kit/volume.js";
import { diskKvApp } from "./disk-kv.js";
import { kvPut, SHARD, SimCluster } from "./sim-cluster.js";

const ELECTION_MS = 1_000;
const UPDATE_MS = 25;
const REMOTE = { isRemote: true, anyReplica: true };
const SHORT_LOG = { snapshotEntries: 20, compactionOverhead: 5 };
const RESTORE_MS = 10_000;
const SEEDS = seedsOf(2, 20);

/** Three hosts with a shard whose commands take `UPDATE_MS` each, or with an on-disk shard. */
async function started(seed: number, { onDisk = false, compacts = false } = {}) {
  const cluster = await SimCluster.open({ seed, rttMs: 50 });
  const { world } = cluster;
  const config = { shardId: SHARD, electionTicks: ELECTION_MS / 50, ...(compacts && SHORT_LOG) };
  const pace = { updateMs: UPDATE_MS };
  const unchecked = new Set<number>();
  const { timers } = world.hostEnv(silentLogger).env;
  const slow: App = {
    name: "slow",
    kind: "memory",
    create: () => ({
      update: () => pause(timers, pace.updateMs).then(() => ({ value: 1 })),
      lookup: () => undefined,
      saveSnapshot: async () => assert.ok(compacts, "no snapshot is due"),
      recoverFromSnapshot: () => pause(timers, RESTORE_MS).then(() => assert.ok(compacts, "no snapshot is due")),
      close() {},
    }),
  };
  for (const machine of cluster.machines) {
    const get = () => unchecked.has(machine.number);
    machine.app = onDisk
      ? diskKvApp(machine.disk, (kv) => Object.defineProperty(kv, "awaitsDataCheck", { get }))
      : slow;
  }
  await cluster.startKv(3, config);
  const leader = await cluster.leader();
  const write = (number: number) => cluster.host(number).propose(noOpSession(SHARD), kvPut("a", "1"));
  return {
    cluster,
    world,
    leader,
    follower: (leader + 1) % 3,
    third: (leader + 2) % 3,
    pace,
    unchecked,
    write,
    info: (number: number) => cluster.host(number).getShardInfo(SHARD),
    async restart(number: number): Promise<void> {
      const host = await world.until(cluster.openHost(number));
      await world.until(host.startApp(new Map(), false, cluster.appOf(number), { ...config, replicaId: number + 1 }));
    },
    /** Writes at half the capacity of the shard. */
    async load(forMs: number): Promise<void> {
      for (const endMs = world.nowMs + forMs; world.nowMs < endMs; await world.run(2 * UPDATE_MS)) write(leader);
    },
    async read(number: number, options: object = REMOTE) {
      const startMs = world.nowMs;
      const { error } = await world.until(cluster.host(number).readIndex(SHARD, options).completed);
      return { code: error?.code, tookMs: world.nowMs - startMs };
    },
  };
}

test("a restarted replica leaves remote reads and the leadership to others, until it has applied its backlog", async () => {
  const { cluster, world, leader, follower, info, restart, load, read } = await started(1);
  cluster.crash(follower);
  await load(10_000);
  await restart(follower);
  const host = cluster.host(follower);
  await world.when("it knows its leader", () => info(follower).leaderId !== 0);
  const early = await read(follower);
  assert.ok(early.code === "DL_ERR_SHARD_NOT_READY" && early.tookMs > 0 && early.tookMs < 250, JSON.stringify(early));
  const local = host.readIndex(SHARD, { timeoutMs: 60_000 });
  await load(1_000);
  assert.deepEqual(await read(follower), { code: "DL_ERR_SHARD_NOT_READY", tookMs: 0 });
  assert.equal(info(follower).catchingUp, true);
  assert.match(host.writeHealthMetrics(), /^drumline_replicas_catching_up 1$/m);
  const transfer = cluster.host(leader).syncRequestLeaderTransfer(SHARD, follower + 1);
  await world.until(assert.rejects(transfer, { code: "DL_ERR_TIMEOUT" }));

  // The host is not ready when it has applied what it had missed, but when it has also applied the writes since then.
  while (host.whyNotReady() !== "") await load(50);
  assert.equal(local.outcome?.code, "completed");
  assert.equal(info(follower).catchingUp, undefined);
  const late = await read(follower);
  assert.ok(late.code === undefined && late.tookMs < 250, JSON.stringify(late));
  await world.until(cluster.host(leader).syncRequestLeaderTransfer(SHARD, follower + 1));
  await cluster.close();
});

test("a replica that was cut off leaves remote reads to others while it restores a snapshot", async () => {
  const { cluster, world, leader, follower, third, info, load, read } = await started(1, { compacts: true });
  const others = [leader, third].map((number) => cluster.machine(number).address);
  cluster.network.partition([cluster.machine(follower).address], others);
  await load(10_000);
  cluster.network.heal();
  await load(RESTORE_MS / 2);
  assert.deepEqual(await read(follower), { code: "DL_ERR_SHARD_NOT_READY", tookMs: 0 });
  await world.when("it has caught up", () => info(follower).catchingUp === undefined, 2 * RESTORE_MS);
  assert.equal((await read(follower)).code, undefined);
  await cluster.close();
});

test("a replica that has caught up once keeps answering reads in an overload", async () => {
  const { cluster, world, leader, follower, info, restart, write, read } = await started(1);
  cluster.crash(follower);
  await restart(follower);
  await world.when("it has caught up", () => info(follower).catchingUp === undefined);
  for (let n = 0; n < 100; n++) write(leader);
  await world.run(1_000);
  assert.ok(info(follower).applied < info(follower).commit);
  assert.equal((await read(follower)).code, undefined);
  await cluster.close();
});

test("a replica that has just restarted is no evidence that the others are slow", async () => {
  const { cluster, world, leader, follower, third, pace, info, restart, write } = await started(1);
  cluster.crash(follower);
  // Both remaining voters lag alike. The restarted replica gets no entries yet, so it measures no delay.
  pace.updateMs = 2_500;
  for (let n = 0; n < 10; n++, await world.run(2_000)) write(leader);
  cluster.network.partition([cluster.machine(follower).address], [cluster.machine(leader).address]);
  await restart(follower);
  for (let ms = 0; ms < 3_000; ms += 100, await world.run(100))
    assert.deepEqual([info(leader).trouble, info(third).trouble], [undefined, undefined]);
  await cluster.close();
});

test("a replica that is catching up acknowledges entries", async () => {
  const { cluster, world, leader, follower, third, info, restart, load, write } = await started(1);
  cluster.crash(follower);
  await load(10_000);
  await restart(follower);
  await world.run(1_000);
  cluster.crash(third);
  assert.equal((await world.until(write(leader).completed)).code, "completed");
  assert.equal(info(follower).catchingUp, true);
  await cluster.close();
});

for (const onDisk of [false, true]) {
  const state = onDisk ? "unchecked" : "with a backlog";

  test(`after a crash of all hosts, replicas ${state} elect a leader promptly, and answer reads`, async () => {
    for (const seed of SEEDS) {
      const { cluster, world, unchecked, restart, load, read } = await started(seed, { onDisk });
      await load(10_000);
      for (const number of [0, 1, 2]) cluster.crash(number);
      for (const number of [0, 1, 2]) await restart(number).then(() => unchecked.add(number));
      await world.when(`a leader with seed ${seed}`, () => cluster.leaderNow() !== -1, 2.5 * ELECTION_MS);
      const isReady = () => [0, 1, 2].every((number) => cluster.host(number).whyNotReady() === "");
      await world.when("all hosts are ready", isReady, 10_000);
      for (const number of [0, 1, 2]) assert.equal((await read(number)).code, undefined);
      await cluster.close();
    }
  });

  test(`a restarted replica ${state} is elected promptly if only it has the newest log, and then hands over`, async () => {
    for (const seed of SEEDS) {
      const { cluster, world, leader, follower, third, unchecked, restart, load } = await started(seed, { onDisk });
      await load(20_000);
      await world.run(500);
      cluster.network.partition([cluster.machine(third).address], [cluster.machine(leader).address]);
      await cluster.put(leader, "a", "2");
      for (const number of [leader, follower]) cluster.crash(number);
      await world.run(2 * ELECTION_MS);
      unchecked.add(follower);
      await restart(follower);
      await world.when(`it leads with seed ${seed}`, () => cluster.leaderNow() === follower, 2.5 * ELECTION_MS);
      await world.when("the ready voter leads", () => cluster.leaderNow() === third, ELECTION_MS);
      await cluster.close();
    }
  });
}

test("the ready voter succeeds a failed leader, if it has the whole log", async () => {
  for (const seed of seedsOf(4, 20)) {
    const { cluster, world, leader, follower, third, restart, load } = await started(seed);
    cluster.crash(follower);
    await load(20_000);
    await restart(follower);
    await world.run(1_000);
    cluster.crash(leader);
    await world.when(`a leader with seed ${seed}`, () => cluster.leaderNow() !== -1, 2.5 * ELECTION_MS);
    assert.equal(cluster.leaderNow(), third);
    await cluster.close();
  }
});

test("an unchecked replica answers remote reads only while no checked voter is available", async () => {
  const { cluster, world, leader, follower, third, unchecked, restart, read } = await started(1, { onDisk: true });
  await cluster.put(leader, "a", "1");
  cluster.crash(follower);
  unchecked.add(follower);
  await restart(follower);
  const host = cluster.host(follower);
  host.whyNotReady();
  const first: RequestState[] = [];
  for (; first.length < 100; await world.run(5)) first.push(host.readIndex(SHARD, REMOTE));
  assert.ok(first.every(({ outcome }) => outcome?.code !== "completed"));
  await world.run(2_000);
  assert.equal((await read(follower, {})).code, undefined);
  for (const options of [REMOTE, { ...REMOTE, maxAgeMs: 60_000 }])
    assert.equal((await read(follower, options)).code, "DL_ERR_SHARD_NOT_READY");
  const watch = host.watch(SHARD, new Uint8Array(1), { isRemote: true })[Symbol.asyncIterator]();
  await world.until(assert.rejects(watch.next(), { code: "DL_ERR_SHARD_NOT_READY" }));
  assert.match(host.whyNotReady(), /is being checked after a crash/);

  unchecked.add(leader).add(third);
  await world.run(1_000);
  assert.equal((await read(follower)).code, undefined);
  assert.equal(host.whyNotReady(), "");
  await cluster.close();
});

test("an unchecked replica that turns out to be damaged answers no remote read in between", async () => {
  const { cluster, world, leader, follower, unchecked, info, restart, read } = await started(1, { onDisk: true });
  await cluster.put(leader, "a", "1");
  cluster.crash(follower);
  const machine = cluster.machine(follower);
  machine.app = machine.appFaults.wrap(cluster.appOf(follower));
  unchecked.add(follower);
  await restart(follower);
  await world.run(2_000);
  machine.appFaults.damage(SHARD);
  assert.throws(() => cluster.host(follower).staleRead(SHARD, new Uint8Array(1)), { message: /damaged/ });
  for (; info(follower).trouble === undefined; await world.run(50))
    assert.equal((await read(follower)).code, "DL_ERR_SHARD_NOT_READY");
  await cluster.close();
});
