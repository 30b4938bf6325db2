/** Tests that a dead host without replicas delays no repair, and when `removeDownAfter` removes it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CONFIG } from "../../../test/sim/planner/planner-data-plane.js";
import { TIMING, World } from "../../../test/sim/planner/planner-world.js";
import { runPlanningPass } from "../plan.js";

const REMOVE_MS = 4 * TIMING.downMs;
const REMOVING = { ...CONFIG, removeDownMs: REMOVE_MS };
const THIRDS = (i: number): Record<string, string> => ({ zone: `z${i % 3}` });

function isEmpty(world: World, i: number): boolean {
  return !world.state.view().placedCounts.get(`h${i}`);
}

function removed(world: World): string[] {
  return [...world.state.hosts.values()].flatMap((host) => (host.removed ? host.hostId : []));
}

/** Kills a host with replicas, and returns how long their replacement takes. */
function repairMs(world: World, i: number): number {
  assert.ok(!isEmpty(world, i));
  const fromMs = world.nowMs;
  world.kill(i);
  assert.ok(world.runUntil(() => isEmpty(world, i) && world.whole, 2 * TIMING.zoneHoldMs));
  return world.nowMs - fromMs;
}

test("a replaced host does not make the next death in its zone look like a zone outage", () => {
  const world = World.ready(9, [{}, {}, {}, {}], THIRDS);
  const holder = (): number => [3, 6, 9].find((i) => !isEmpty(world, i)) ?? assert.fail();
  const [firstMs, secondMs] = [repairMs(world, holder()), repairMs(world, holder())];
  assert.ok(secondMs < firstMs + TIMING.downMs / 2, `${firstMs} ms, then ${secondMs} ms`);
});

test("a dead host without replicas does not lengthen the warm-up of a new leading master", () => {
  const warmUpMs = (isDead: boolean): number => {
    const world = World.ready(4);
    if (isDead) world.kill(4);
    world.run(2 * TIMING.outageWindowMs);
    world.failover(1);
    const fromMs = world.nowMs;
    while (world.view().detector.mode === "warming") {
      world.master().detector.onCoverage(0, 0, true);
      world.step();
    }
    return world.nowMs - fromMs;
  };
  assert.equal(warmUpMs(true), warmUpMs(false));
});

test("without removeDownAfter a dead host stays; with it, the time begins when the host is empty", () => {
  for (const config of [CONFIG, REMOVING]) {
    const world = World.ready(4, [{}, {}, {}, {}], undefined, config);
    repairMs(world, 1);
    world.run(REMOVE_MS - 2_000);
    assert.deepEqual(removed(world), []);
    world.run(4_000);
    assert.deepEqual(removed(world), config === REMOVING ? ["h1"] : []);
  }
});

test("a dead host stays while its replica cannot be replaced", () => {
  const world = World.ready(3, [{}], undefined, REMOVING);
  world.kill(1);
  world.run(3 * REMOVE_MS);
  assert.deepEqual([world.view().detector.hosts.get("h1")?.state, removed(world)], ["Down", []]);
});

test("a dead host stays during a large outage, and while its whole zone is silent", () => {
  for (const others of [[1, 2, 4], [6]]) {
    const world = World.ready(6, [{}, {}, {}, {}], THIRDS, REMOVING);
    repairMs(world, 3);
    for (const i of others) world.kill(i);
    world.run(3 * REMOVE_MS);
    assert.deepEqual(removed(world), []);
    for (const i of others) world.start(i);
    assert.ok(world.runUntil(() => removed(world).length > 0, 3 * REMOVE_MS));
    assert.deepEqual(removed(world), ["h3"]);
  }
});

test("masters whose recovery is not confirmed remove no host", () => {
  const world = World.ready(4, [{}, {}, {}, {}], undefined, REMOVING);
  repairMs(world, 1);
  world.run(1_000);
  const removes = (masterLineage: number): boolean => {
    const view = { ...world.view(), masterLineage };
    const { actions } = runPlanningPass(view, view.detector.effectiveMs + REMOVE_MS, 1);
    return actions.some((action) => action.kind === "commit" && action.command.kind === "removeHost");
  };
  assert.deepEqual([removes(0), removes(1)], [true, false]);
});
