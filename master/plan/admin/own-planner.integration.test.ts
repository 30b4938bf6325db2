/** Tests shards with the rule `balance=off`, which a program of the operator's places, in the small world. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { join, LONG_MS, quiet, settled } from "../../../test/sim/planner/balance-kit.js";
import { CONFIG } from "../../../test/sim/planner/planner-data-plane.js";
import { World } from "../../../test/sim/planner/planner-world.js";
import { findPlacementRulesProblem, prepareReplicaMove } from "../index.js";

const OWN = { placement: ["balance=off"] };

function placesOf(world: World, shardId: number): string[] {
  return [...(world.shards.get(shardId)?.membership.voters.values() ?? [])].sort();
}

function leadersOf(world: World): number[] {
  return [...world.shards.values()].map(({ leader }) => leader);
}

test("balancing leaves such shards alone, admin requests move them, and lost members are replaced", () => {
  const world = World.ready(
    3,
    Array.from({ length: 12 }, () => OWN),
    () => ({ zone: "a" }),
  );
  settled(world);
  const leaders = leadersOf(world);
  for (const i of [4, 5, 6]) join(world, i, { zone: i === 4 ? "b" : "c" });
  world.run(CONFIG.calmMs + LONG_MS);
  assert.deepEqual(world.state.history.filter((o) => o.kind === "move").length + world.state.operations.size, 0);
  assert.deepEqual(leadersOf(world), leaders);

  const move = (from: string, to: string): void => {
    const { command, against } = prepareReplicaMove(world.view(), { shardId: 1, from, to, why: "" });
    assert.equal(against, "", "balancing does not revert it");
    assert.equal(command === undefined ? "" : world.commit(command).code, "ok");
    settled(world);
  };
  move("h1", "h5");
  move("h2", "h6");
  quiet(world);
  assert.deepEqual(placesOf(world, 1), ["h3", "h5", "h6"], "two share a zone, as requested");

  world.kill(3);
  settled(world);
  for (const shardId of world.shards.keys()) assert.ok(!placesOf(world, shardId).includes("h3"));
});

test("the rule is balance=off or balance=planner, and never both", () => {
  const problem = (...placement: string[]) => findPlacementRulesProblem({ voters: 3, nonVotings: 0, placement });
  assert.equal(problem("balance=off"), undefined);
  assert.equal(problem("balance=planner"), undefined);
  assert.match(problem("balance=planner", "balance=off") ?? "", /another rule for balance/);
  assert.match(problem("balance=on") ?? "", /expected balance=off/);
});
