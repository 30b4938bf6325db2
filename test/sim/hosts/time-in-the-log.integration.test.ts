/** Embedded hosts whose log or state machine is the bottleneck, in situations that the drawn workloads do not cover. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { RequestResult } from "../../../nodehost/engine/index.js";
import { type App, type CallOptions, type NodeHost, noOpSession } from "../../../nodehost/index.js";
import { pause } from "../../../shared/env/env.js";
import { SHARD, SimCluster } from "./sim-cluster.js";

const SEGMENTS = { firstBytes: 16 * 1024 * 1024, maxBytes: 16 * 1024 * 1024 };
const SLOW_BYTES_PER_MS = 300;

/** Hosts with a state machine that counts commands. The first byte of a command or query is its cost in milliseconds. */
async function open(hosts: number, shards = 1) {
  const cluster = await SimCluster.open({ hosts, rttMs: 100, segmentSizes: SEGMENTS });
  const { world, env } = cluster;
  const applied = new Array<number>(hosts).fill(0);
  const batch = { ms: 0 };
  const create = (_: number, replicaId: number) => ({
    async update(entries: readonly { readonly cmd: Uint8Array }[]) {
      const waitMs = entries.reduce((sum, { cmd }) => sum + (cmd[0] ?? 0), batch.ms);
      if (waitMs > 0) await pause(env.timers, waitMs);
      applied[replicaId - 1] = (applied[replicaId - 1] ?? 0) + entries.length;
      return entries.map(() => ({ value: 0 }));
    },
    lookup: (costMs: unknown) => cluster.machine(replicaId - 1).block(Number(costMs)),
    prepareSnapshot() {},
    async saveSnapshot() {},
    async recoverFromSnapshot() {},
    close() {},
  });
  const app: App = { name: "counter", kind: "concurrent", create };
  const starts = cluster.machines.flatMap(({ number }) =>
    Array.from({ length: shards }, (_, i) =>
      cluster.host(number).startApp(cluster.members(hosts), false, app, { shardId: i + 1, replicaId: number + 1 }),
    ),
  );
  await world.until(Promise.all(starts));
  await world.run(3_000);
  const leader = await cluster.leader();
  return { cluster, world, batch, leader, host: cluster.host(leader), applied: () => applied[leader] ?? 0 };
}

function write(host: NodeHost, { costMs = 0, bytes = 1, shardId = SHARD }, options?: CallOptions) {
  return host.propose(noOpSession(shardId), Buffer.alloc(bytes, costMs), options).completed;
}

/** Starts calls at a fixed rate, and resolves to their results when all have ended. */
async function offer<T>({ env }: SimCluster, perSecond: number, forMs: number, call: (i: number) => Promise<T>) {
  const calls: Promise<T>[] = [];
  for (let ms = 20; ms <= forMs; ms += 20) {
    while (calls.length < (ms * perSecond) / 1_000) calls.push(call(calls.length));
    await pause(env.timers, 20);
  }
  return await Promise.all(calls);
}

function countCompleted(results: readonly RequestResult[]): number {
  return results.filter(({ code }) => code === "completed").length;
}

test("a host that has served light traffic accepts a large burst", async () => {
  const { cluster, world, host } = await open(1);
  await world.until(offer(cluster, 50, 1_000, () => write(host, {})));
  const burst = await world.until(Promise.all(Array.from({ length: 5_000 }, () => write(host, {}))));
  assert.equal(countCompleted(burst), 5_000);
});

for (const flushMs of [200, 300]) {
  test(`flushes that suddenly take ${flushMs} ms fail no write with a timeout of one second`, async () => {
    const { cluster, world, host } = await open(1);
    const load = offer(cluster, 300, 6_000, () => write(host, {}, { timeoutMs: 1_000 }));
    await world.run(1_000);
    cluster.machine(0).disk.durableWriteMs = () => flushMs;
    assert.equal(countCompleted(await world.until(load)), 1_800);
  });
}

test("commits that suddenly take half of a short timeout fail no write", async () => {
  const { cluster, world, host } = await open(3);
  const load = offer(cluster, 200, 8_000, () => write(host, {}, { timeoutMs: 300 }));
  await world.run(1_000);
  cluster.network.setKnobs({ delayMinMs: 74, delayMaxMs: 75 });
  assert.equal(countCompleted(await world.until(load)), 1_600);
});

test("batches that suddenly take 700 ms fail no write with a timeout of two seconds", async () => {
  const { cluster, world, host, batch } = await open(1);
  const load = offer(cluster, 60, 8_000, () => write(host, {}, { timeoutMs: 2_000 }));
  await world.run(1_000);
  batch.ms = 700;
  assert.equal(countCompleted(await world.until(load)), 480);
});

test("a lasting overload of callers with a short timeout regains its goodput", async () => {
  const { cluster, world, host } = await open(1);
  const call = () => write(host, { costMs: 5 }, { timeoutMs: 500 });
  const lasting = (await world.until(offer(cluster, 600, 10_000, call))).slice(-3_000);
  assert.ok(countCompleted(lasting) >= 0.8 * 1_000, `${countCompleted(lasting)} writes succeeded`);
});

test("a burst that takes longer to write than the log's deadline does not stop the host", async () => {
  const { cluster, world, host } = await open(1);
  cluster.machine(0).disk.durableWriteMs = (bytes) => bytes / SLOW_BYTES_PER_MS;
  const burst = Array.from({ length: 12 }, () => write(host, { bytes: 500_000 }, { timeoutMs: 30_000 }));
  assert.equal(countCompleted(await world.until(Promise.all(burst))), 12);
  assert.deepEqual(cluster.machine(0).fatal, []);
});

test("many shards that overload their common log waste no work, although each has only a few commands open", async () => {
  const shards = 400;
  const { cluster, world, host, applied } = await open(1, shards);
  cluster.machine(0).disk.durableWriteMs = (bytes) => bytes / SLOW_BYTES_PER_MS;
  const call = (i: number) => write(host, { bytes: 6_000, shardId: 1 + (i % shards) }, { timeoutMs: 4_000 });
  const load = offer(cluster, 150, 14_000, call);
  await world.run(14_000);
  assert.notEqual(host.slicer.calls.meter.overload(), undefined);
  const completed = countCompleted(await world.until(load));
  await world.run(20_000);
  assert.ok(completed >= 0.9 * 50 * 14, `${completed} writes succeeded`);
  assert.ok(completed >= 0.99 * applied(), `${completed} of ${applied()} applied writes succeeded`);
});

test("a quiet shard and a membership change get through while a hot shard overloads the log", async () => {
  const { cluster, world, host } = await open(1, 2);
  cluster.machine(0).disk.durableWriteMs = (bytes) => bytes / SLOW_BYTES_PER_MS;
  const hot = offer(cluster, 150, 14_000, () => write(host, { bytes: 6_000 }, { timeoutMs: 5_000 }));
  // The overload begins like a burst, which may fill the disk's queue for most of its callers' timeout.
  await world.run(4_000);
  const quiet = offer(cluster, 2, 10_000, () => write(host, { shardId: 2 }, { timeoutMs: 2_500 }));
  await world.run(8_000);
  await world.until(host.syncRequestAddNonVoting(SHARD, 2, cluster.spare.address, 0, { timeoutMs: 2_500 }));
  assert.ok((await world.until(hot)).some(({ error }) => error?.reason === "overloaded"));
  assert.equal(countCompleted(await world.until(quiet)), 20);
});

test("a leader whose disk alone is too slow for the load hands over, although the window keeps its appends short", async () => {
  const { cluster, world, host, leader } = await open(3);
  cluster.machine(leader).disk.durableWriteMs = (bytes) => bytes / SLOW_BYTES_PER_MS;
  void offer(cluster, 75, 10_000, () => write(host, { bytes: 6_000 }, { timeoutMs: 2_000 }));
  await world.when("another host leads", () => ![-1, leader].includes(cluster.leaderNow()), 10_000);
});

test("proposals that a follower has lost on their way hold up later ones only briefly", async () => {
  const { cluster, world, leader } = await open(3);
  const follower = cluster.host((leader + 1) % 3);
  await world.until(write(follower, {}));
  cluster.network.setKnobs({ dropRate: 1 });
  const lost = Array.from({ length: 100 }, () => write(follower, {}, { timeoutMs: 30_000 }));
  await world.run(50);
  cluster.network.setKnobs({ dropRate: 0 });
  await world.run(1_500);
  const later = await world.until(offer(cluster, 100, 1_000, () => write(follower, {}, { timeoutMs: 2_000 })));
  assert.equal(countCompleted(later), 100);
  assert.equal(countCompleted(await world.until(Promise.all(lost))), 0);
});

test("writes behind a log that hangs time out without effect, and are not reported as overload", async () => {
  const { cluster, world, host } = await open(1);
  await world.until(write(host, {}));
  cluster.machine(0).disk.durableWriteMs = () => 9_000;
  const results = await world.until(offer(cluster, 50, 6_000, () => write(host, {}, { timeoutMs: 2_000 })));
  assert.deepEqual(new Set(results.map(({ error }) => error?.code)), new Set(["DL_ERR_TIMEOUT"]));
  // The first 101 writes arrive before the oldest one has timed out.
  assert.deepEqual(new Set(results.slice(101).map(({ error }) => error?.outcome)), new Set(["rejected"]));
  assert.equal(host.slicer.calls.meter.rejected.host, 0);
});

test("callers that wait only for the commit pass a slow update, until its backlog is long", async () => {
  const { cluster, world, host } = await open(1);
  const options = { notifyCommit: true, timeoutMs: 60_000 };
  const commit = () => host.propose(noOpSession(SHARD), Uint8Array.of(20), options).committed;
  const startMs = world.nowMs;
  await world.until(offer(cluster, 200, 4_000, commit));
  assert.ok(world.nowMs - startMs < 4_100);
  void offer(cluster, 400, 10_000, commit);
  await world.run(10_000);
  const { commitIndex, appliedIndex } = host.stats(SHARD);
  assert.ok(commitIndex - appliedIndex < 1_100, `${commitIndex - appliedIndex} commands are not applied`);
});

test("reads without a timeout of their own complete as a burst of any length, and are rejected as a lasting overload", async () => {
  const { cluster, world, host } = await open(1);
  await world.until(Promise.all(Array.from({ length: 150 }, () => host.syncRead(SHARD, 100))));
  const read = (): Promise<boolean> =>
    host.syncRead(SHARD, 100).then(
      () => true,
      () => false,
    );
  const startMs = world.nowMs;
  const results = await world.until(offer(cluster, 30, 30_000, read), 600_000);
  assert.ok(results.includes(false));
  assert.ok(results.filter(Boolean).length >= (0.9 * (world.nowMs - startMs)) / 100);
});

test("cheap reads that arrive behind a backlog of expensive ones are not judged by the cost of those", async () => {
  const { world, host } = await open(1);
  const reads = (count: number, costMs: number) =>
    Array.from({ length: count }, () => host.syncRead(SHARD, costMs, { timeoutMs: 10_000 }));
  const expensive = reads(140, 50);
  await world.run(6_000);
  const cheap = reads(200, 0.1);
  await world.run(200);
  await world.until(Promise.all([...expensive, ...cheap, ...reads(1_000, 0.1)]));
});
