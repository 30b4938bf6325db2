/** Tests masters that may only observe: they record what they see, and send no requests. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { World } from "../../test/sim/planner/planner-world.js";
import { type PlannedAction, runPlanningPass } from "./index.js";
import { describeWaitReasons } from "./pass/wait-text.js";

function isRestart(action: PlannedAction): boolean {
  return action.kind === "request" && action.request.action.kind === "restart";
}

test("hosts get no requests, no operation opens; reports of hosts and leaders are still recorded", () => {
  const world = World.ready(4, [{}, {}]);
  assert.ok(world.runUntil(() => world.whole, 240_000));
  // There is a replica to restart, a member to replace, and a host that has changed.
  world.kill(1);
  world.start(1);
  world.commit({ kind: "drainHosts", hostIds: ["h2"], draining: true, reason: "test", atMs: world.nowMs });
  const planWith = (observeOnly: string) => {
    const view = { ...world.view(), observeOnly };
    return runPlanningPass(view, view.detector.effectiveMs, 1);
  };
  assert.ok(
    world.runUntil(() => planWith("").actions.some(isRestart), 60_000),
    "it would do something",
  );
  const { actions, notDone } = planWith("shard 0 was rebuilt");
  const kinds = new Set(
    actions.map((a) => (a.kind === "commit" ? a.command.kind : `request ${a.request.action.kind}`)),
  );
  for (const kind of ["registerHost", "confirmMembership", "observeReplicaIds"] as const) kinds.delete(kind);
  assert.deepEqual([...kinds], []);
  assert.ok(notDone.some((reason) => describeWaitReasons(reason.waits) === "shard 0 was rebuilt"));
});
