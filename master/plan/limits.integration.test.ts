/** Tests that the limits which operators change while the masters run also hold for moves. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { apart, counts, join, LONG_MS, many, quiet, settled } from "../../test/sim/planner/balance-kit.js";
import { World } from "../../test/sim/planner/planner-world.js";
import { describeWaitReasons } from "./pass/wait-text.js";

test("with a limit of one snapshot transfer, balancing moves one replica at a time; without it, several", () => {
  for (const repairsMax of [1, 64]) {
    const world = World.ready(3, many(10));
    settled(world);
    quiet(world);
    world.commit({ kind: "setLimits", limits: { ...world.state.limits, repairsMax } });
    join(world, 4);
    let most = 0;
    const even = (): boolean => {
      most = Math.max(most, world.state.operations.size);
      return apart(counts(world)) <= 2;
    };
    assert.ok(world.runUntil(even, 4 * LONG_MS));
    assert.equal(most > 1, repairsMax > 1, `${most} at a time`);
  }
});

test("the plan says how many repairs wait for which limit, and about how long all will take", () => {
  for (const [limits, named] of [
    [{ repairsMax: 2 }, "--copies)"],
    [{ repairsPerHostMax: 1 }, "--copies-per-host)"],
  ] as const) {
    const world = World.ready(4, many(24));
    settled(world);
    world.commit({ kind: "setLimits", limits: { ...world.state.limits, ...limits } });
    world.kill(1);
    const note = (): string =>
      describeWaitReasons(
        world.lastPlan?.notDone.find(({ waits }) => /^\d+ repairs? wait/.test(describeWaitReasons(waits)))?.waits ?? [],
      );
    assert.ok(world.runUntil(() => note() !== "", LONG_MS));
    assert.ok(note().includes(`${named}; an estimate follows when the first repair has finished`), note());
    assert.ok(world.runUntil(() => note().includes("in about"), LONG_MS));
    const estimateMs = 1_000 * Number(/about (\d+) s$/.exec(note())?.[1]);
    const sinceMs = world.view().wallClockMs;
    assert.ok(world.runUntil(() => (world.view().db.placedCounts.get("h1") ?? 0) === 0, LONG_MS));
    const tookMs = world.view().wallClockMs - sinceMs;
    assert.ok(tookMs < 2 * estimateMs && estimateMs < 2 * tookMs, `${estimateMs} ms estimated, ${tookMs} ms taken`);
  }
});
