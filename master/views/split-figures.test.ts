/** The figures on which the alerts about splits are based. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { specOf, World } from "../../test/sim/planner/planner-world.js";
import { type KeyspaceGrowth, keyspaceGrowthOf } from "../db/index.js";
import { collectShardWarnings } from "./shard-views.js";
import { collectSplitMetrics } from "./split-figures.js";

test("a split is open until its shard runs again, and failures count while the keyspace should grow", () => {
  const world = World.ready(3);
  const { state, nowMs } = world;
  world.commit({ kind: "createKeyspace", spec: specOf({ name: "main" }), shardIds: [0, 0], atMs: nowMs });
  assert.ok(world.runUntil(() => state.shards.size === 2, 20_000));
  for (const [at, stage] of (["done", "undone", "aborted", "preparing"] as const).entries()) {
    const times = { pauseMaxMs: 1, begunAtMs: world.nowMs - 1_000 * (4 - at), changedAtMs: nowMs };
    state.splits.set(at + 1, { shardId: at + 1, splitId: at + 1, keyspace: "", stage, children: [], ...times });
  }
  const keyspace = state.keyspaces.get("main") ?? assert.fail();
  const figures = (wanted: KeyspaceGrowth["wanted"]) => {
    state.keyspaces.set("main", { ...keyspace, growth: { ...keyspaceGrowthOf(keyspace), wanted, failures: 3 } });
    return collectSplitMetrics(world.view());
  };
  assert.deepEqual(figures("auto"), { open: 2, oldestMs: 2_000, failures: 3, oversized: 0, large: 0, retired: 1 });
  assert.deepEqual([figures(3).failures, figures(2).failures], [3, 0]);
});

test("a shard is oversized if only its pause keeps auto from splitting it", () => {
  const world = World.ready(3);
  world.commit({ kind: "createKeyspace", spec: specOf({ name: "main" }), shardIds: [0, 0], atMs: world.nowMs });
  assert.ok(world.runUntil(() => world.whole && world.shards.size === 2, 20_000));
  const keyspace = world.state.keyspaces.get("main") ?? assert.fail();
  const oversized = (wanted: KeyspaceGrowth["wanted"], ...megabytes: number[]): number => {
    for (const [at, size] of megabytes.entries())
      Object.assign(world.shards.get(at + 1) ?? {}, { writesPerSecond: 1, sizeBytes: size * 1e6 });
    world.run(5_000);
    world.state.keyspaces.set("main", { ...keyspace, growth: { ...keyspaceGrowthOf(keyspace), wanted } });
    return collectSplitMetrics(world.view()).oversized;
  };
  assert.deepEqual([oversized("auto", 140, 60), oversized("auto", 140, 1), oversized(2, 140, 60)], [1, 0, 0]);
});

test("a keyspace with a fixed number of shards is warned before a split needs consent, unless no split helps", () => {
  const world = World.ready(3);
  world.commit({ kind: "createKeyspace", spec: specOf({ name: "main" }), shardIds: [0, 0], atMs: world.nowMs });
  assert.ok(world.runUntil(() => world.whole && world.shards.size === 2, 20_000));
  const warned = (...mebibytes: number[]): [number, string | undefined] => {
    for (const [at, size] of mebibytes.entries())
      Object.assign(world.shards.get(at + 1) ?? {}, { writesPerSecond: 1, items: 1, sizeBytes: size * 2 ** 20 });
    world.run(5_000);
    const { shardNotes } = collectShardWarnings({ view: world.view(), plan: world.lastPlan ?? assert.fail() });
    return [collectSplitMetrics(world.view()).large, /drumline .*/.exec(shardNotes.join())?.[0]];
  };
  assert.deepEqual(warned(63, 63), [0, undefined]);
  assert.deepEqual(warned(63, 64), [1, "drumline shard split 2"]);
  assert.deepEqual(warned(140, 64), [2, "drumline shard split 1 --allow-pause"]);
  assert.deepEqual(warned(140, 1), [0, undefined]);
});
