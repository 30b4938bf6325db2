/** Tests that hosts which masters hear but their peers cannot reach get no replicas, and that the reason is shown. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { specOf, TIMING, World } from "../../test/sim/planner/planner-world.js";
import { explainShard, newShardPlacer } from "./index.js";
import { describeWaitReasons } from "./pass/wait-text.js";

function isolate(world: World, ...hosts: readonly number[]): void {
  for (const i of hosts) world.host(i).isolatedMs = world.nowMs;
}

test("new shards are placed on hosts that their peers reach, and balancing moves nothing to the others", () => {
  const world = World.ready(7);
  isolate(world, 6, 7);
  world.run(2 * TIMING.reachMs);
  for (let n = 0; n < 7; n++) world.createShard();
  world.run(60_000);
  assert.ok(world.whole);
  assert.deepEqual(world.violations, []);
  assert.deepEqual([world.host(6).replicas.size, world.host(7).replicas.size], [0, 0]);
  const notDone = world.lastPlan?.notDone.map((r) => describeWaitReasons(r.waits)).join("\n") ?? "";
  assert.match(notDone, /host h6 gets no replicas: its peers cannot reach it: .*refused/);
  const placement = newShardPlacer(world.view(), 1)(specOf({ voters: 7 }));
  assert.match("reason" in placement ? placement.reason : "", /2 unreachable for their peers/);
  world.host(6).isolatedMs = undefined;
  const takes = world.runUntil(() => world.host(6).replicas.size > 0, 120_000);
  assert.ok(takes, "it takes its share when its peers reach it again");
  assert.deepEqual(world.violations, []);
});

test("a new host is the last choice until a peer reaches it", () => {
  const world = World.ready(5);
  isolate(world, 1, 2);
  world.run(500);
  for (let n = 0; n < 6; n++) world.createShard();
  const places = [...world.state.shards.values()].flatMap((s) => s.bootstrap.map((p) => p.hostId));
  assert.deepEqual([...new Set(places)].sort(), ["h3", "h4", "h5"]);
});

test("a shard that cannot start, or lacks a member, because of such hosts says so", () => {
  const world = World.ready(4, [{}, {}]);
  assert.ok(world.whole);
  const [first = ""] = world.shards.get(1)?.membership.voters.values() ?? [];
  isolate(world, Number(first.slice(1)));
  world.run(2 * TIMING.disconnectedMs);
  const status = world.lastPlan?.shards.find((s) => s.shardId === 1);
  assert.match(
    describeWaitReasons(status?.waits ?? []),
    new RegExp(`on ${first}: is running, but no leader can reach it \\(its peers cannot reach it`),
  );

  const late = World.ready(3);
  late.createShard();
  isolate(late, 1, 2);
  late.run(4 * TIMING.disconnectedMs);
  assert.match(
    explainShard(late.view(), late.nowMs, 1).join("\n"),
    /cannot start yet .*replica \d on h\d: its peers cannot reach it/,
  );
});

test("a master that does not lead knows an isolated host, too, so that it does not believe its accusations", () => {
  const world = World.ready(4);
  isolate(world, 4);
  world.run(2 * TIMING.reachMs);
  assert.equal(world.master(1).detector.view().hosts.get("h4")?.state, "Isolated");
});
