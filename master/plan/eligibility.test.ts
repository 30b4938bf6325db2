/** Tests the table that says which member may become the leader. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { World } from "../../test/sim/planner/planner-world.js";
import { PlanContext } from "./context.js";
import { hostObstacle, LEADER_ELIGIBILITY, leaderHandicap, leaderObstacle } from "./eligibility.js";
import { shardFacts } from "./shard-facts.js";

test("the eligibility table equals the documented one, row by row", () => {
  const page = readFileSync("docs/internals/masters.md", "utf8");
  const [table = ""] = page.slice(page.indexOf("| concern |")).split("\n\n");
  const [head = [], , ...rows] = table.split("\n").map((line) => line.split(/ ?\| ?/).slice(1, -1));
  const documented = rows.map(([name = "", , ...cells]) => [
    name.replaceAll("`", ""),
    Object.fromEntries(cells.map((cell, at) => [head[at + 2], cell])),
  ]);
  assert.deepEqual(Object.entries(LEADER_ELIGIBILITY), documented);
});

test("the first concern that forbids a transfer is reported, and lesser concerns only rank the member", () => {
  const world = World.ready(3, [{}]);
  world.run(10_000);
  const view = world.view();
  const ctx = new PlanContext(view, view.detector.effectiveMs, 0);
  const shard = view.db.shards.get(1);
  const facts = shardFacts(ctx, shard ?? assert.fail(), shard?.confirmed ?? assert.fail());
  const [healthy = assert.fail()] = facts.voters;
  assert.equal(leaderObstacle(ctx, facts, healthy, "evacuate"), undefined);

  const unchecked = { ...healthy, unchecked: true };
  assert.equal(leaderObstacle(ctx, facts, unchecked, "balance"), "unchecked");
  assert.equal(leaderObstacle(ctx, facts, unchecked, "evacuate"), undefined);
  assert.equal(leaderHandicap(ctx, facts, unchecked, "evacuate"), leaderHandicap(ctx, facts, healthy, "evacuate") + 2);

  const unconfirmed = { ...unchecked, live: false, condition: "unconfirmed" } as const;
  assert.equal(leaderObstacle(ctx, facts, unconfirmed, "balance"), "notLive");
  assert.equal(leaderObstacle(ctx, facts, unconfirmed, "cutOff"), "notLive");
  assert.equal(leaderObstacle(ctx, { leader: undefined }, unconfirmed, "cutOff"), undefined);

  assert.equal(hostObstacle(ctx, healthy.hostId, "admin"), undefined);
  assert.equal(hostObstacle(ctx, "unknown host", "admin"), "hostNotUp");
});
