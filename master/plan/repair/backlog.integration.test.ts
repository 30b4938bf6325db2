/** Tests that many small shards move together, and that the shards which wait meanwhile cost no work. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { join, many, settled } from "../../../test/sim/planner/balance-kit.js";
import { STEP_MS, TIMING, World } from "../../../test/sim/planner/planner-world.js";
import { DEFAULT_MASTER_LIMITS } from "../../db/index.js";

const MIB = 1024 * 1024;

/** Three hosts that each hold every shard. */
function threeHosts(shards: number, load: { sizeBytes: number; heapBytes?: number }): World {
  const world = World.ready(3, many(shards));
  for (const shard of world.shards.values()) Object.assign(shard, { writesPerSecond: 0, ...load });
  return world;
}

function drain(world: World): void {
  world.commit({ kind: "setDraining", hostId: "h1", draining: true, atMs: world.nowMs });
}

/** Adds a fourth host, and returns the number of operations that start together. */
function firstBatch(world: World): number {
  join(world, 4);
  assert.ok(world.runUntil(() => world.state.operations.size > 0, 60_000));
  return world.state.operations.size;
}

for (const [name, load, limits, expected] of [
  ["tiny shards", { sizeBytes: 1_000 }, {}, 40],
  ["shards of 8 MiB", { sizeBytes: 8 * MIB }, {}, 32],
  ["shards of unknown size", { sizeBytes: 0 }, {}, 8],
  ["shards that have outgrown their snapshots", { sizeBytes: 1_000, heapBytes: 50 * MIB }, {}, 8],
  ["tiny shards under an operator's limit per host", { sizeBytes: 1_000 }, { repairsPerHostMax: 3 }, 3],
  ["tiny shards under an operator's total limit", { sizeBytes: 1_000 }, { repairsMax: 5 }, 5],
] as const) {
  test(`of 40 ${name}, ${expected} are copied to one host at a time`, () => {
    const world = threeHosts(40, load);
    world.commit({ kind: "setLimits", limits: { ...DEFAULT_MASTER_LIMITS, ...limits } });
    drain(world);
    assert.equal(firstBatch(world), expected);
  });
}

test("a new host gets its whole share of small shards in one round", () => {
  assert.equal(firstBatch(threeHosts(40, { sizeBytes: 1_000 })), 29);
});

test("queued shards are skipped, but stay in the status, keep their place, and take each free slot", () => {
  const world = threeHosts(100, { sizeBytes: 0 });
  world.balanceUntilMs = 0;
  drain(world);
  world.run(2_000);
  firstBatch(world);
  const placeOfLast = () => world.lastPlan?.waiting?.get(100)?.place?.sinceMs;
  const queuedMs = placeOfLast() ?? assert.fail("the last shard is not queued");
  let skipped = 0;
  while (world.state.history.filter(({ kind }) => kind === "replace").length < 16) {
    const { waiting = new Map(), shards, unhealthyShards, actions } = world.step();
    const ages = [...waiting.values()].map(({ checkedMs }) => world.view().detector.effectiveMs - checkedMs);
    skipped = Math.max(skipped, ages.filter((ageMs) => ageMs > 0).length);
    assert.ok(Math.max(...ages) < TIMING.reportIntervalMs);
    assert.equal(unhealthyShards, shards.filter(({ health }) => health !== "healthy").length);
    assert.equal(placeOfLast(), queuedMs);
    const ended = actions.filter((action) => action.kind === "commit" && action.command.kind === "finishOperation");
    assert.equal(world.state.operations.size + ended.length, DEFAULT_MASTER_LIMITS.repairsPerHostMax);
  }
  // A report interval has two steps here, so half of the 92 queued shards may be due in each.
  assert.ok(skipped >= 46, `${skipped} shards were skipped`);
});

test("the timers of skipped shards keep running", () => {
  const world = threeHosts(80, { sizeBytes: 1_000 });
  drain(world);
  firstBatch(world);
  assert.ok(world.runUntil(() => world.state.operations.size === 0, 60_000));
  world.run(4 * STEP_MS);
  assert.equal(world.lastPlan?.waiting?.size, 80, "the data of the removed replicas is kept for a while");
  assert.ok(world.runUntil(() => world.host(1).replicas.size === 0, TIMING.zombieHoldMs));
  settled(world);
});
