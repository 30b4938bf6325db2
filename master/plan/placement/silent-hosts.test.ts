/** Placement while hosts are silent, in the small world. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { hostFromWire } from "../../../shared/client/masters/index.js";
import { messages } from "../../../shared/wire/index.js";
import { specOf, TIMING, World } from "../../../test/sim/planner/planner-world.js";
import { buildHostListReply } from "../../views/views.js";
import { newShardPlacer } from "../index.js";

function placed(world: World, voters: number): string {
  const placement = newShardPlacer(world.view(), 1)(specOf({ voters }));
  if ("reason" in placement) return placement.reason;
  return placement.places
    .map(({ hostId }) => hostId)
    .sort()
    .join();
}

test("a silent host gets a voter of a new shard only if no other host can, and a quorum is up", () => {
  const world = World.ready(4);
  world.kill(1);
  world.run(TIMING.suspectMs + 1_000);
  assert.deepEqual([placed(world, 3), placed(world, 4)], ["h2,h3,h4", "h1,h2,h3,h4"]);
  world.commit({ kind: "acknowledgeLoss", hostIds: ["h1"], acknowledged: true, reason: "", atMs: world.nowMs });
  assert.match(placed(world, 4), /^3 of 4 voters placed/);
  world.kill(2);
  world.run(TIMING.suspectMs + 1_000);
  assert.equal(placed(world, 3), "h2,h3,h4");
  assert.match(placed(world, 4), /^2 of 4 voters placed/);
});

test("a shard that was created while a host was down gets all its members when the host returns", () => {
  const world = World.ready(3, [{}]);
  world.kill(1);
  world.run(3 * TIMING.downMs);
  assert.equal(world.view().detector.hosts.get("h1")?.state, "Down");
  world.createShard();
  assert.ok(world.runUntil(() => world.view().db.shards.get(2)?.operationId === 0, 5_000));
  world.start(1);
  assert.ok(world.runUntil(() => world.whole, 60_000));
  assert.deepEqual(world.violations, []);
});

test("a host that the master has not heard keeps its non-voting members, and is listed with its replicas", () => {
  const world = World.ready(4, [], (i) => ({ [i === 1 ? "edge" : "core"]: "yes" }));
  world.createShard({ placement: ["member=3;core", "cover=edge"] });
  const readers = (): string[] => [...(world.shards.get(1)?.membership.nonVotings.values() ?? [])];
  assert.ok(world.runUntil(() => world.whole && readers().length === 1, 60_000));
  world.kill(1);
  world.linkMasters(false);
  world.linkMasters(true);
  world.run(TIMING.disconnectedMs - 500);
  const { detector, db } = world.view();
  assert.deepEqual([detector.hosts.get("h1")?.state, detector.mayPlan], ["Unknown", true]);
  assert.deepEqual([readers(), db.operations.size], [["h1"], 0]);
  const { load: _, ...unheard } =
    buildHostListReply(world.view()).hosts.find(({ hostId }) => hostId === "h1") ?? assert.fail();
  assert.equal(hostFromWire(messages.Host.fromObject(unheard)).replicas, 1);
});
