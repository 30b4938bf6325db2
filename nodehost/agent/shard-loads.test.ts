/** The load of shards: rates are measured over whole windows, and small changes are not reported. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ShardLoad } from "../../shared/types/replica-report.js";
import { SPLIT_COST_FACTORS_METHOD } from "../../shared/types/replica-report.js";
import { ESTIMATE_STATE_BYTES } from "../../shared/types/storage.js";
import { type MeteredReplica, ShardLoadMeter } from "./shard-loads.js";

function rig(onDisk = false) {
  const now = { ms: 0 };
  const raft = { role: "leader" as MeteredReplica["raft"]["role"], commit: 0 };
  const rsm = { enqueuedBytes: 0, queries: 0, onDisk };
  const newest: { meta: MeteredReplica["snapshotter"]["newest"] } = { meta: undefined };
  const snapshotter = {
    logBytes: 0,
    get newest() {
      return newest.meta;
    },
  };
  const replica = { shardId: 7, replicaId: 1, working: true, raft, rsm, snapshotter };
  const sizes = { of: () => 123_456, refresh: async () => {} };
  const loads = new ShardLoadMeter({
    env: { now: () => now.ms },
    replicas: () => [replica],
    sizes,
    heap: { limitBytes: 0, bytesOf: () => 0 },
  });
  /** Measures one window in which the leader has this load. */
  const window = async (writes: number, reads = 0, eachBytes = 100): Promise<ShardLoad | undefined> => {
    now.ms += 5_000;
    raft.commit += writes;
    rsm.enqueuedBytes += writes * eachBytes;
    rsm.queries += reads;
    await loads.measure();
    return loads.of(7);
  };
  return { now, raft, rsm, replica, newest, sizes, loads, window };
}

const NO_RATES = { writesPerSecond: 0, readsPerSecond: 0, bytesPerSecond: 0 };

test("a shard is reported as full, and as no longer full, although its size has hardly changed", async () => {
  const { replica, window } = rig();
  const reported = [];
  for (const isFull of [false, true, false]) {
    Object.assign(replica, { limiter: { isFull: () => isFull } });
    reported.push((await window(0))?.isFull);
  }
  assert.deepEqual(reported, [undefined, true, undefined]);
});

test("rates are means of a window, and the size is that of the log before the first snapshot", async () => {
  const { window } = rig();
  assert.deepEqual(await window(1_000), { ...NO_RATES, sizeBytes: 100_000 });
  assert.deepEqual(await window(500, 5_000), {
    writesPerSecond: 100,
    readsPerSecond: 1_000,
    bytesPerSecond: 10_000,
    sizeBytes: 150_000,
  });
});

test("the load stays the same object while its values vary a little, and ends when the shard is idle", async () => {
  const { window } = rig(true);
  await window(0);
  const first = await window(500);
  assert.equal(first?.writesPerSecond, 100);
  for (const writes of [480, 560, 430, 600]) assert.equal(await window(writes), first);
  assert.equal((await window(1_000))?.writesPerSecond, 200);
  const idle = await window(0);
  assert.deepEqual(idle, { ...NO_RATES, sizeBytes: 123_456 });
  for (const writes of [0, 1, 0, 3, 0, 0]) assert.equal(await window(writes), idle, "a quiet shard stays quiet");
});

test("a small rate does not stay when the shard becomes idle", async () => {
  const { window } = rig();
  await window(0);
  assert.equal((await window(5, 500))?.writesPerSecond, 1);
  assert.equal((await window(0))?.writesPerSecond, 0);
});

test("a replica that was started again, or leads again, has no rate from the time between", async () => {
  const { window, raft, rsm } = rig();
  await window(1_000, 1_000);
  rsm.enqueuedBytes = 0;
  rsm.queries = 0;
  assert.deepEqual(await window(500, 500), { ...NO_RATES, sizeBytes: 50_000 }, "its counters begin again");
  raft.role = "follower";
  assert.equal(await window(5_000), undefined);
  raft.role = "leader";
  assert.equal((await window(5_000))?.writesPerSecond, 0);
});

test("a follower reports its reads, and nothing while nobody reads from it", async () => {
  const { window, raft } = rig();
  raft.role = "follower";
  assert.equal(await window(500), undefined);
  await window(500, 1);
  assert.deepEqual(await window(500, 5_000), { ...NO_RATES, readsPerSecond: 1_000, sizeBytes: 0 });
  assert.deepEqual(await window(500), { ...NO_RATES, sizeBytes: 0 });
});

test("objects in memory have the size that their machine estimates, however long the log is", async () => {
  const { rsm, window } = rig();
  const machine = { bytes: 700, [ESTIMATE_STATE_BYTES]: (): number => machine.bytes };
  Object.assign(rsm, { machine });
  assert.equal((await window(1_000_000))?.sizeBytes, 700);
  machine.bytes = 5_000;
  assert.equal((await window(0))?.sizeBytes, 5_000);
});

test("a shard of objects reports what a split depends on from its first report, and early during an import", async () => {
  const { now, rsm, sizes, loads, window } = rig(true);
  const split = { items: 10, workBytes: 300, copiedBytes: 200 };
  Object.assign(rsm, { machine: { [ESTIMATE_STATE_BYTES]: () => 700, [SPLIT_COST_FACTORS_METHOD]: () => split } });
  sizes.of = () => 0;
  assert.deepEqual(await window(0), { ...NO_RATES, sizeBytes: 700, ...split });
  split.items = 60_000;
  rsm.enqueuedBytes += 3_000_000;
  now.ms += 1_000;
  await loads.measure();
  assert.equal(loads.of(7)?.items, 60_000);
  await window(0);
  split.copiedBytes = 2_000_000;
  assert.equal((await window(0))?.copiedBytes, 2_000_000);
});

test("a new leader of a shard on disk reports its size as soon as it has read it", async () => {
  const { now, sizes, loads } = rig(true);
  sizes.of = () => 0;
  await loads.measure();
  sizes.of = () => 9_000;
  now.ms += 1_000;
  await loads.measure();
  assert.equal(loads.of(7)?.sizeBytes, 9_000);
});

test("the log that a new replica needs is reported from 128 KiB on, unless a current snapshot is sent instead", async () => {
  for (const onDisk of [false, true]) {
    const { replica, newest, window } = rig(onDisk);
    const reported = async (logBytes: number): Promise<number | undefined> => {
      replica.snapshotter.logBytes = logBytes;
      return (await window(0))?.logBytes;
    };
    assert.deepEqual(
      [await reported(100_000), await reported(2_000_000), await reported(2_100_000)],
      [undefined, 2e6, 2e6],
    );
    newest.meta = { sizeBytes: 1 } as typeof newest.meta;
    assert.equal(await reported(4_000_000), onDisk ? undefined : 4e6);
  }
});
