/** Tests which steps of an operation the dashboard draws. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LONG_MS, settled } from "../../../test/sim/planner/balance-kit.js";
import { World } from "../../../test/sim/planner/planner-world.js";
import { getOperationPanel } from "./dashboard-operations.js";

/** The operation that replaces a lost voter of a shard with so many non-voting members. */
function replacement(nonVotings: number) {
  const world = World.ready(5, [{ nonVotings }]);
  settled(world);
  const [hostId = ""] = world.shards.get(1)?.membership.voters.values() ?? [];
  world.kill(Number(hostId.slice(1)));
  const ended = () => world.state.history.find(({ kind }) => kind === "replace");
  assert.ok(world.runUntil(() => ended() !== undefined, LONG_MS));
  const rows = getOperationPanel({ view: world.view(), plan: world.step() }).ended;
  const row = rows.find(({ operationId }) => operationId === ended()?.operationId);
  return [row?.kind, row?.steps.map(({ kind }) => kind).sort()];
}

test("a non-voting member that replaces a voter is shown without the steps of a snapshot transfer", () => {
  assert.deepEqual(replacement(0), ["replace", ["addNonVoting", "catchUp", "join", "promote", "remove"]]);
  assert.deepEqual(replacement(1), ["promote", ["promote", "remove"]]);
});
