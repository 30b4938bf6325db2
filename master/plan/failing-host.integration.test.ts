/** Tests that a host that fails repeatedly waits longer each time before it gets replicas again. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { TIMING, World } from "../../test/sim/planner/planner-world.js";

const UP_MS = 12 * TIMING.downMs;

/** Number of operations that add a replica to the host, from `world.commands[from]` on. */
function joins(world: World, from: number, hostId: string): number {
  let count = 0;
  for (const command of world.commands.slice(from)) {
    if (command.kind !== "openOperation") continue;
    if (command.steps.some((s) => s.kind === "join" && s.targets.some((t) => t.hostId === hostId))) count += 1;
  }
  return count;
}

function fail(world: World): void {
  world.kill(1);
  const isLeft = (): boolean => world.master().detector.view().hosts.get("h1")?.state === "Down" && world.whole;
  assert.ok(world.runUntil(isLeft, 240_000));
  world.start(1);
}

function reason(world: World): string {
  return world.master().detector.view().hosts.get("h1")?.reason ?? "";
}

test("a host that fails repeatedly is avoided longer each time, and gets its share when it stays healthy", () => {
  const world = World.ready(
    5,
    Array.from({ length: 10 }, () => ({})),
  );
  world.run(20_000);
  const brought: number[] = [];
  for (let n = 1; n <= 5; n++) {
    fail(world);
    const before = world.commands.length;
    world.run(1_000);
    if (n > 1)
      assert.match(reason(world), new RegExp(`failed ${n} times in a row: it gets no replicas for \\d+ s more`));
    world.run(UP_MS);
    brought.push(joins(world, before, "h1"));
  }
  assert.ok((brought[0] ?? 0) > 0, `${brought}`);
  assert.deepEqual(brought.slice(2), [0, 0, 0], `${brought}`);
  const before = world.commands.length;
  world.run(TIMING.failCoolMaxMs + UP_MS);
  assert.ok(joins(world, before, "h1") > 0);
  assert.deepEqual(world.violations, []);
});

test("the end of a maintenance resets the failures, because an operator looked after the host", () => {
  const world = World.ready(5, [{}, {}]);
  for (let n = 1; n <= 4; n++) {
    fail(world);
    world.run(1_000);
  }
  assert.equal(world.master().detector.view().hosts.get("h1")?.state, "Failing");
  assert.match(reason(world), /failed 4 times/);
  const maintenance = { kind: "setMaintenance", hostId: "h1", reason: "new memory", atMs: 0 } as const;
  world.commit({ ...maintenance, untilMs: world.nowMs + 60_000 });
  world.run(1_000);
  world.commit({ ...maintenance, untilMs: 0 });
  world.run(1_000);
  assert.equal(world.master().detector.view().hosts.get("h1")?.state, "Up");
});
