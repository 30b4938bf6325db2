/** Tests reserved hosts in the small world, which records a violation if such a host gets a replica of another shard. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { runAllSteps } from "../../../shared/scheduling/sliced.js";
import { membersOf } from "../../../shared/types/membership.js";
import { apart, counts, join, many, quiet, settled } from "../../../test/sim/planner/balance-kit.js";
import { specOf, TIMING, World } from "../../../test/sim/planner/planner-world.js";
import type { ShardSpec } from "../../db/index.js";
import {
  explainShard,
  forecastDrain,
  forecastSpecChange,
  initialShardCount,
  planRestore,
  prepareReplicaMove,
  unmatchedRuleWarnings,
} from "../index.js";

const BIG = { placement: ["member=3;pool=big"] };
const WHY = /reserved for a label that the shard's rules do not name/;

/** Starts the host with a reservation. It joins if it is new. */
function reserve(world: World, i: number, pool = "big"): void {
  if (world.hosts.has(`h${i}`)) world.start(i);
  else join(world, i);
  Object.assign(world.host(i), { labels: { pool }, reserved: `pool=${pool}` });
}

/** The first `open` hosts take any shard, and the next `reserved` hosts are reserved for `pool=big`. */
function deployment(open: number, reserved: number, shards: readonly Partial<ShardSpec>[] = []): World {
  const world = World.ready(open);
  world.raiseFeatureLevel();
  for (let i = open + 1; i <= open + reserved; i++) reserve(world, i);
  world.run(TIMING.warmUpMs);
  for (const spec of shards) world.createShard(spec);
  settled(world);
  return world;
}

function hostsOf(world: World, shardId: number): string {
  const shard = world.shards.get(shardId);
  assert.ok(shard);
  return [...membersOf(shard.membership)]
    .map(([, hostId]) => hostId)
    .sort()
    .join();
}

function explained(world: World, shardId: number): string {
  return explainShard(world.view(), 0, shardId).join("\n");
}

test("creation and balancing leave reserved hosts to the shards that name their label, and the plan is content", () => {
  const world = deployment(4, 3, [BIG, { voters: 2, witnesses: 1, nonVotings: 1 }, ...many(10)]);
  quiet(world);
  assert.equal(hostsOf(world, 1), "h5,h6,h7");
  assert.deepEqual(world.violations, []);
  assert.deepEqual(world.lastPlan?.notDone, []);
  assert.equal(initialShardCount(world.view(), specOf()), initialShardCount(deployment(4, 0).view(), specOf()));
});

test("each kind of rule can name the label, but only with its value", () => {
  const world = deployment(3, 1, [
    { placement: ["leader=pool=big"] },
    { placement: ["replica:read=1;pool=big"] },
    { placement: ["cover=pool=big"] },
    { placement: ["cover=pool", "vary=pool", "leader=pool"] },
  ]);
  assert.deepEqual(
    [1, 2, 3, 4].map((shardId) => hostsOf(world, shardId).includes("h4")),
    [true, true, true, false],
  );
  for (const shardId of [2, 3])
    assert.deepEqual([...(world.shards.get(shardId)?.membership.nonVotings.values() ?? [])], ["h4"]);
  assert.throws(() => world.createShard({ voters: 1, placement: ["member=1;pool"] }), WHY);
  assert.deepEqual(unmatchedRuleWarnings(["member=1;pool"], world.state.hosts.values()), [
    "warning: the rule member=1;pool matches only reserved hosts: name their label, such as pool=big",
  ]);
  assert.deepEqual(unmatchedRuleWarnings(["vary=pool", "leader=pool=big"], world.state.hosts.values()), []);
});

test("replicas are evened out among the hosts of one reservation", () => {
  const world = deployment(3, 3, Array(12).fill(BIG));
  reserve(world, 7);
  reserve(world, 8, "other");
  quiet(world);
  const own = new Map([...counts(world)].filter(([hostId]) => world.hosts.get(hostId)?.reserved === "pool=big"));
  assert.ok(apart(own) <= 2, JSON.stringify([...own]));
  assert.deepEqual(world.violations, []);
});

test("a repair waits rather than use a reserved host, says why, and continues when the reservation ends", () => {
  const world = deployment(3, 1, [{}]);
  world.kill(3);
  world.run(6 * TIMING.downMs);
  assert.equal(hostsOf(world, 1), "h1,h2,h3");
  assert.match(explained(world, 1), WHY);
  world.start(4);
  world.host(4).reserved = undefined;
  settled(world);
  assert.equal(hostsOf(world, 1), "h1,h2,h4");
});

test("forecasts and admin requests do not count on a reserved host", () => {
  const world = deployment(3, 1, [{}]);
  const [view, shard] = [world.view(), world.state.shards.get(1)];
  assert.ok(shard);
  assert.match(runAllSteps(forecastDrain(view, view.detector.effectiveMs, ["h1"])).blocked[0]?.text ?? "", WHY);
  assert.match(forecastSpecChange(view, shard, specOf({ voters: 4 })).against, WHY);
  assert.throws(() => prepareReplicaMove(view, { shardId: 1, from: "h1", to: "h4", why: "" }), WHY);
});

test("a restore avoids a reserved host, and refuses one that the operator names", () => {
  const world = deployment(3, 1, [{}]);
  for (const i of [1, 2, 3]) world.kill(i);
  world.run(4 * TIMING.downMs);
  const request = { shardId: 1, from: "/backups/shard-1", why: "" };
  assert.throws(() => planRestore(world.view(), request), WHY);
  join(world, 5);
  world.run(TIMING.downMs);
  assert.equal(planRestore(world.view(), request).hostId, "h5");
  assert.throws(() => planRestore(world.view(), { ...request, hostId: "h4" }), /host h4 is reserved/);
});

test("members of every role leave a host that becomes reserved, and stay while no other host can take them", () => {
  const world = deployment(3, 0, [{}, { placement: ["balance=off"] }, ...Array(3).fill({ voters: 2, witnesses: 1 })]);
  for (const i of [1, 2, 3]) reserve(world, i);
  world.run(60_000);
  assert.ok(world.whole, "every shard keeps all its members");
  assert.match(explained(world, 1), /its host is reserved for other shards/);
  assert.match(explained(world, 1), /no host may take a replica/);
  for (const i of [4, 5, 6]) join(world, i);
  world.run(TIMING.downMs);
  quiet(world);
  for (const shardId of world.shards.keys()) assert.equal(hostsOf(world, shardId), "h4,h5,h6");
  assert.deepEqual(world.violations, []);
});

test("a shard leaves the reserved hosts when its rule goes, as the forecast says", () => {
  const world = deployment(4, 4, [{ ...BIG, nonVotings: 1, placement: [...BIG.placement, "replica:r=1;pool=big"] }]);
  const [shard, spec] = [world.state.shards.get(1), specOf({ nonVotings: 1 })];
  assert.ok(shard);
  const { lines } = forecastSpecChange(world.view(), shard, spec);
  assert.equal(lines.filter((line) => /^voter \d+ moves from h[5-8], for example to h[1-4]/.test(line)).length, 3);
  assert.match(lines.join("\n"), /of role nonVoting leaves h[5-8], which is reserved/);
  world.commit({ kind: "updateSpec", shardId: 1, spec, atMs: world.nowMs });
  quiet(world);
  assert.equal(hostsOf(world, 1), "h1,h2,h3,h4");
  assert.deepEqual(world.violations, []);
});

test("an operation is canceled if its new host becomes reserved", () => {
  const world = deployment(3, 0, [{}]);
  join(world, 4);
  world.run(TIMING.warmUpMs);
  const { command } = prepareReplicaMove(world.view(), { shardId: 1, from: "h1", to: "h4", why: "" });
  assert.ok(command);
  world.commit(command);
  reserve(world, 4);
  world.run(30_000);
  assert.equal(world.state.history.find(({ kind }) => kind === "move")?.state, "canceled");
  assert.equal(hostsOf(world, 1), "h1,h2,h3");
});

test("a reservation holds from the host's first report, before shard 0 has recorded it", () => {
  const world = deployment(3, 0);
  world.lose = (what) => what === "commit";
  reserve(world, 3);
  world.run(TIMING.warmUpMs);
  assert.equal(world.state.hosts.get("h3")?.reserved, undefined);
  assert.throws(() => world.createShard(), WHY);
});
