/** Sites of 2 + 2 + 1 hosts: repairs and drains keep a voter in each, and the masters know the shards that lack one. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { runAllSteps } from "../../../shared/scheduling/sliced.js";
import { join, LONG_MS, many } from "../../../test/sim/planner/balance-kit.js";
import { TIMING, World } from "../../../test/sim/planner/planner-world.js";
import { buildShardListReply, collectShardWarnings } from "../../views/shard-views.js";
import { type Crowding, forecastDrain, SpreadTracker } from "../index.js";

const ZONES = ["", "a", "a", "b", "b", "c"];
const zoneOf = (i: number) => ({ zone: ZONES[i] ?? "" });

/** Each shard is large, and a host gets two such copies at a time. A copy takes a step for every 40 entries. */
function sites(entries: number): World {
  const world = World.ready(5, many(6), zoneOf);
  world.commit({ kind: "setLimits", limits: { ...world.state.limits, repairsPerHostMax: 4 } });
  world.balanceUntilMs = 0;
  for (const [shardId, shard] of world.shards) {
    Object.assign(shard, { writesPerSecond: 0, sizeBytes: 1e9, commit: 1_000 + entries });
    for (const host of world.hosts.values())
      for (const r of host.replicas.get(shardId)?.values() ?? []) r.match = shard.commit;
  }
  world.run(500);
  assert.equal(world.host(1).replicas.size, 3);
  return world;
}

function crowded(world: World, watch = new SpreadTracker()): ReadonlyMap<number, Crowding> {
  runAllSteps(watch.update(world.state.view(), world.view().detector));
  return watch.crowded;
}

const drain = (world: World) => world.commit({ kind: "setDraining", hostId: "h1", draining: true, atMs: 0 });
const targets = (world: World) => [...world.state.operations.values()].map(({ steps }) => steps[0]?.targets[0]?.hostId);

test("a drain, its dry run and a repair put all replicas of a host on the other one of its site", () => {
  for (const begin of [drain, (world: World) => world.kill(1)]) {
    const world = sites(200);
    const forecast = runAllSteps(forecastDrain(world.view(), world.nowMs, ["h1"]));
    assert.deepEqual([[...forecast.arrivals], forecast.crowded], [[["h2", { replicas: 3, bytes: 3e9 }]], []]);
    begin(world);
    assert.ok(world.runUntil(() => !world.state.view().placedCounts.get("h1") && world.whole, 30_000));
    assert.equal(world.host(2).replicas.size, 6);
  }
});

test("a host gets its next large transfer while the members of the last ones are still being changed", () => {
  const world = sites(200);
  world.kill(1);
  assert.ok(world.runUntil(() => world.state.operations.size === 3, 30_000));
});

test("a repair waits a minute for a host that finishes no transfer, and a drain keeps waiting", () => {
  const [repaired, drained] = [sites(1e6), sites(1e6)];
  repaired.kill(1);
  drain(drained);
  repaired.run(TIMING.downMs + 55_000);
  assert.deepEqual(targets(repaired), ["h2", "h2"]);
  repaired.run(10_000);
  assert.match(targets(repaired).sort().join(), /^h2,h2,h[345]$/);
  drained.run(70_000);
  assert.deepEqual(targets(drained), ["h2", "h2"]);
});

test("a new shard is spread even over a site whose host its peers have not reached yet", () => {
  const world = World.ready(5, [], zoneOf);
  world.host(5).isolatedMs = world.nowMs;
  world.run(500);
  assert.equal(world.view().detector.hosts.get("h5")?.reached, false);
  world.createShard();
  assert.ok(world.state.shards.get(1)?.bootstrap.some(({ hostId }) => hostId === "h5"));
});

test("a non-voting member on the only host of a site becomes the voter of that site", () => {
  const world = World.ready(3, [], zoneOf);
  world.createShard({ nonVotings: 1 });
  world.run(10_000);
  join(world, 4, zoneOf(5));
  const shard = world.shards.get(1) ?? assert.fail();
  assert.ok(world.runUntil(() => shard.membership.nonVotings.size === 1, 30_000));
  assert.deepEqual([[...shard.membership.nonVotings.values()], crowded(world).size], [["h4"], 1]);
  assert.ok(world.runUntil(() => crowded(world).size === 0 && shard.membership.nonVotings.size === 1, LONG_MS));
  assert.deepEqual([shard.membership.voters.size, world.violations], [3, []]);
});

test("a shard counts as not spread only while the hosts allow better, and stays healthy", () => {
  const world = World.ready(4, [{}, { voters: 1 }], zoneOf);
  const watch = new SpreadTracker();
  assert.equal(crowded(world, watch).size, 0, "two sites cannot do better");
  join(world, 5, zoneOf(5));
  world.run(1_000);
  const leading = { view: { ...world.view(), crowded: crowded(world, watch) }, plan: world.lastPlan ?? assert.fail() };
  assert.match(
    collectShardWarnings(leading).shardNotes.join(),
    /^shard 1 is not spread: too many voting members have the same zone/,
  );
  const [first] = buildShardListReply(leading, { unhealthyOnly: false, hostId: "", name: "", afterShardId: 0 }).shards;
  assert.deepEqual([first?.state, first?.crowdedLabel], ["healthy", "zone"]);
  assert.ok(
    world.runUntil(() => crowded(world, watch).size === 0, 30_000),
    "balancing spreads it",
  );
});
