import assert from "node:assert/strict";
import { test } from "node:test";
import { noMetrics, silentLogger } from "../../../shared/env/env.js";
import { DISK_SHARD_OBJECT_CACHE, MEMORY_USE } from "../../../shared/types/heap.js";
import { HeapMonitor } from "./heap-monitor.js";
import type { CapacityGuardDeps, CapacityGuardReplica } from "./ports.js";
import { WriteBudget } from "./write-budget.js";

const MIB = 2 ** 20;

test("large writes wait while the entries of another leader, once applied, would fill the heap", () => {
  let [nowMs, usedBytes] = [0, 0];
  const replicaOf = (heapBytes: () => number) => ({
    raft: { memoryBytes: 0 },
    rsm: { machine: { [MEMORY_USE]: () => ({ heapBytes: heapBytes(), gapBytes: 0, outsideBytes: 0 }) } },
  });
  const [led, followed] = [replicaOf(() => 0), replicaOf(() => usedBytes)];
  const heap = { limitBytes: () => 256 * MIB, usedBytes: () => usedBytes };
  const env = { heap, metrics: noMetrics, logger: silentLogger, now: () => nowMs };
  const monitor = new HeapMonitor({
    env,
    replicas: new Map([led, followed].entries()),
  } as unknown as CapacityGuardDeps);
  const budget = new WriteBudget(monitor);
  const passing = (): number[] => {
    nowMs += 1_000;
    monitor.tick(nowMs);
    return [100, MIB].filter((bytes) => budget.hasRoom(led as unknown as CapacityGuardReplica, bytes));
  };

  usedBytes = 100 * MIB;
  followed.raft.memoryBytes = 40 * MIB;
  monitor.onWritten(MIB);
  assert.deepEqual(passing(), [100, MIB]);
  usedBytes = 190 * MIB;
  monitor.onWritten(MIB);
  assert.deepEqual(passing(), [100]);
  // The entries have only replaced values.
  followed.raft.memoryBytes = 0;
  assert.deepEqual(passing(), [100, MIB]);
});

test("the cache of shards on disk keeps its bound, yields to a full heap, and is tidied", (t) => {
  const cache = { bytes: 0, bytesMax: 64 * MIB, boundBytes: 64 * MIB, tidy: t.mock.fn() };
  const onCollected = t.mock.fn((_: (liveBytes: number) => void) => {});
  const env = {
    heap: { limitBytes: () => 200 * MIB, onCollected },
    metrics: noMetrics,
    logger: silentLogger,
    now: () => 0,
  };
  const monitor = new HeapMonitor({ env, replicas: new Map() } as unknown as CapacityGuardDeps);
  monitor.start();
  monitor.started({
    rsm: { onDisk: true, machine: { [DISK_SHARD_OBJECT_CACHE]: cache } },
  } as unknown as CapacityGuardReplica);
  const budgetAt = (liveMiB: number): number => {
    onCollected.mock.calls[0]?.arguments[0](liveMiB * MIB);
    return cache.bytesMax / MIB;
  };
  assert.deepEqual([10, 100, 170, 10].map(budgetAt), [64, 20, 0, 64]);
  monitor.tick(0);
  assert.equal(cache.tidy.mock.callCount(), 1);
});

test("blocks that grow unseen by V8 are compacted, and cause a collection each time half of the free heap is used", (t) => {
  let [nowMs, otherBytes] = [0, 10 * MIB];
  const [blocks, collectedAt] = [{ bytes: 0, compact: t.mock.fn() }, [] as number[]];
  const onCollected = t.mock.fn((_: (liveBytes: number) => void) => {});
  const usedBytes = (): number => blocks.bytes + otherBytes;
  const collect = (): void => {
    collectedAt.push(usedBytes() / MIB);
    onCollected.mock.calls[0]?.arguments[0](usedBytes());
  };
  const heap = { limitBytes: () => 1_000 * MIB, usedBytes, blocks, onCollected, collect };
  const env = { heap, metrics: noMetrics, logger: silentLogger, now: () => nowMs };
  const monitor = new HeapMonitor({ env, replicas: new Map() } as unknown as CapacityGuardDeps);
  const tick = (): void => {
    nowMs += 100;
    monitor.tick(nowMs);
  };
  monitor.start();
  // V8 looks after a heap without blocks by itself.
  otherBytes = 800 * MIB;
  tick();
  // A replica that is restoring a snapshot is not among `replicas` yet.
  for (otherBytes = 10 * MIB; usedBytes() <= 930 * MIB; blocks.bytes += 10 * MIB) tick();
  assert.deepEqual(collectedAt, [700, 850, 930]);
  assert.equal(blocks.compact.mock.callCount(), nowMs / 100);
});
