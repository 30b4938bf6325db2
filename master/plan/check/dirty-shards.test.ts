/** Tests which shards are checked again. Every plan of planner-world.ts checks that none is missed. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { World } from "../../../test/sim/planner/planner-world.js";
import type { HostState } from "../../detect/index.js";
import { DirtyShards, type PlanView, runPlanningPass } from "../index.js";

const SHARDS = 10;

function withState(view: PlanView, state: HostState): PlanView {
  const hosts = new Map([...view.detector.hosts].map(([hostId, host]) => [hostId, { ...host, state }]));
  return { ...view, detector: { ...view.detector, hosts } };
}

test("settled shards are skipped when hosts return from a silence, but not when hosts are suspected to be clones", () => {
  const world = World.ready(4);
  for (let n = 0; n < SHARDS; n++) world.createShard();
  world.run(60_000);
  const dirtyShards = new DirtyShards(0);
  const view = world.view();
  const nothing = new Set<number>();
  assert.equal(dirtyShards.shardsToCheck(view, nothing), undefined, "at first everything");
  const all = runPlanningPass(view, view.detector.effectiveMs, 1);
  dirtyShards.settle(all);
  assert.deepEqual(all.open, []);
  const checked = (["Suspect", "Up", "Refused"] as const).map((state) => {
    const shardsToCheck = dirtyShards.shardsToCheck(withState(view, state), nothing);
    dirtyShards.settle({ ...all, open: [] });
    return shardsToCheck?.length;
  });
  assert.deepEqual(checked, [0, 0, SHARDS]);
});

test("all shards are checked in turn, whatever happened", () => {
  const world = World.ready(4);
  for (let n = 0; n < SHARDS; n++) world.createShard();
  world.run(60_000);
  const dirtyShards = new DirtyShards();
  const view = world.view();
  dirtyShards.shardsToCheck(view, new Set());
  dirtyShards.settle({ ...runPlanningPass(view, view.detector.effectiveMs, 1), open: [] });
  assert.equal(dirtyShards.shardsToCheck(view, new Set())?.length, SHARDS);
});
