/** Shards reach the safest layout first, and then follow their rule for leaders. `status` says what will not happen. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { runAllSteps } from "../../../shared/scheduling/sliced.js";
import { join, LONG_MS, settled } from "../../../test/sim/planner/balance-kit.js";
import { specOf, TIMING, World } from "../../../test/sim/planner/planner-world.js";
import type { ShardSpec } from "../../db/index.js";
import { collectShardWarnings } from "../../views/shard-views.js";
import { forecastDrain, prepareReplicaMove, SpreadTracker } from "../index.js";

const WITNESSED = { voters: 2, witnesses: 1 };

/** A host is written as its zone, followed by its other labels: "a fast". */
function labelsOf(host = ""): Record<string, string> {
  const [zone = "", ...names] = host.split(" ");
  return { zone, ...Object.fromEntries(names.map((name) => [name, "yes"])) };
}

/** Creates shard 1 with its voters on the first hosts. The masters then add its other members. */
function start(hosts: readonly string[], spec: Partial<ShardSpec>): World {
  const world = World.ready(hosts.length, [], (i) => labelsOf(hosts[i - 1]));
  world.raiseFeatureLevel();
  const full = specOf(spec);
  const places = [...world.hosts.values()]
    .slice(0, full.voters)
    .map(({ hostId, dataSetId }) => ({ replicaId: 0, hostId, dataSetId }));
  world.balanceUntilMs = 0;
  world.commit({ kind: "createShard", clientKey: "", spec: full, places, atMs: 0 });
  settled(world);
  return world;
}

function add(world: World, host: string): void {
  join(world, world.hosts.size + 1, labelsOf(host));
  world.run(1_000);
}

/** The hosts of the voters, the witnesses and the non-voting members. */
function layoutOf(world: World): string {
  const { voters, witnesses, nonVotings } = world.shards.get(1)?.membership ?? assert.fail();
  return [voters, witnesses, nonVotings].map((group) => [...group.values()].sort().join()).join("|");
}

function balance(world: World, expected: RegExp): void {
  world.balanceUntilMs = Number.POSITIVE_INFINITY;
  world.runUntil(() => world.whole && expected.test(layoutOf(world)), LONG_MS);
  assert.match(layoutOf(world), expected);
  assert.deepEqual(world.violations, []);
}

function notesOf(world: World): string {
  const [tracker, view] = [new SpreadTracker(), world.view()];
  runAllSteps(tracker.update(view.db, view.detector));
  const leading = { view: { ...view, crowded: tracker.crowded }, plan: world.lastPlan ?? assert.fail() };
  return collectShardWarnings(leading).shardNotes.join();
}

const drain = (world: World, hostId: string) => world.commit({ kind: "setDraining", hostId, draining: true, atMs: 0 });

test("a witness moves to a third zone", () => {
  const world = start(["a data", "b data", "a data"], { ...WITNESSED, placement: ["member=2;data"] });
  assert.equal(notesOf(world), "");
  add(world, "c");
  assert.match(notesOf(world), /not spread: too many voting members have the same zone; balancing fixes this/);
  balance(world, /^h1,h2\|h4\|$/);
  assert.equal(notesOf(world), "");
});

test("the two copies of the data leave their common zone, although the votes are spread no better afterwards", () => {
  const world = start(["a", "a", "b"], WITNESSED);
  assert.match(notesOf(world), /^shard 1 is not spread: .* zone; balancing has no safe move that fixes this/);
  add(world, "b");
  balance(world, /^h[12],h4\|h3\|$/);
});

test("a witness makes way for a voter on the only host of a zone that can store data", () => {
  const world = start(["a data", "a data", "b data"], { ...WITNESSED, placement: ["member=2;data"] });
  add(world, "a");
  balance(world, /^h[12],h3\|h\d\|$/);
});

test("a non-voting member makes way for a witness", () => {
  const world = start(["a data", "b data", "a data"], { ...WITNESSED, placement: ["member=2;data"] });
  add(world, "c");
  const spec = specOf({ ...WITNESSED, nonVotings: 1, placement: ["member=2;data"] });
  world.commit({ kind: "updateSpec", shardId: 1, spec, atMs: 0 });
  settled(world);
  add(world, "b");
  assert.equal(layoutOf(world), "h1,h2|h3|h4");
  balance(world, /^h1,h2\|h4\|h5$/);
});

test("a voter moves to the host that should lead, unless that makes the loss of a zone fatal", () => {
  const world = start(["a", "b", "c"], { placement: ["leader=fast"] });
  add(world, "b fast");
  balance(world, /^h1,h3,h4\|\|$/);
  world.run(TIMING.zombieHoldMs + 5_000);
  const back = prepareReplicaMove(world.view(), { shardId: 1, from: "h4", to: "h2", why: "" });
  assert.equal(back.against, "");
  assert.match(back.lines.join(), /warning: .* no voter matches the rule for leaders/);
  const witnessed = start(["a", "b", "c"], { ...WITNESSED, placement: ["leader=fast"] });
  add(witnessed, "c fast");
  witnessed.balanceUntilMs = Number.POSITIVE_INFINITY;
  witnessed.run(30_000);
  assert.equal(layoutOf(witnessed), "h1,h2|h3|");
});

test("a drain promotes a non-voting member if every free host is worse, and its dry run knows that", () => {
  const world = start(["a", "b", "c", "c"], { nonVotings: 1 });
  add(world, "a");
  assert.deepEqual(runAllSteps(forecastDrain(world.view(), world.nowMs, ["h3"])).crowded, []);
  drain(world, "h3");
  assert.ok(
    world.runUntil(() => layoutOf(world) === "h1,h2,h4||h5", 30_000),
    layoutOf(world),
  );
});

test("a repair that has only a worse host says so, and status promises no balancing while the better host is down", () => {
  const world = start(["a", "b", "c", "a"], {});
  world.kill(3);
  assert.ok(world.runUntil(() => world.whole, LONG_MS));
  assert.match(world.state.history.at(-1)?.reason ?? "", /no better host is available, so .* the same zone$/);
  assert.match(notesOf(world), /; the better hosts are down/);
});

test("status promises no balancing for a shard that balancing skips", () => {
  const world = start(["a", "a", "b", "c"], {});
  world.commit({ kind: "holdShard", shardId: 1, untilMs: world.nowMs + 1_000, reason: "", atMs: 0 });
  assert.match(notesOf(world), /; balancing waits until the shard is released$/);
  world.commit({ kind: "updateSpec", shardId: 1, spec: specOf({ placement: ["balance=off"] }), atMs: 0 });
  assert.match(notesOf(world), /; a balance rule keeps balancing from fixing this/);
});

test("a strict rule lets a voter share its zone with a witness", () => {
  const world = start(["a", "b", "b"], { ...WITNESSED, placement: ["vary=zone!"] });
  add(world, "b");
  drain(world, "h2");
  assert.ok(
    world.runUntil(() => layoutOf(world) === "h1,h4|h3|", 30_000),
    layoutOf(world),
  );
});

test("a shard that needs fewer voters keeps the one that its rule for leaders prefers", () => {
  const world = start(["a", "b", "c", "d fast", "e"], { voters: 5 });
  world.commit({ kind: "updateSpec", shardId: 1, spec: specOf({ voters: 1, placement: ["leader=fast"] }), atMs: 0 });
  assert.ok(
    world.runUntil(() => layoutOf(world) === "h4||", 30_000),
    layoutOf(world),
  );
});

test("a shard does not count as badly spread while two members of one zone share a vote", () => {
  const world = start(["a", "b", "c", "d", "a"], {});
  world.commit(
    prepareReplicaMove(world.view(), { shardId: 1, from: "h1", to: "h5", why: "" }).command ?? assert.fail(),
  );
  assert.ok(world.runUntil(() => world.state.shards.get(1)?.confirmed?.joint !== undefined, 30_000));
  assert.equal(notesOf(world), "");
});

test("a shard with a cover rule keeps its members on the covered hosts, and its other non-voting member is balanced", () => {
  const spec = { voters: 1, nonVotings: 1, placement: ["member=1;data", "cover=edge"] };
  const world = start(["a data", "b edge", "c"], spec);
  for (let i = 0; i < 5; i++) world.createShard(spec);
  settled(world);
  add(world, "c");
  world.balanceUntilMs = Number.POSITIVE_INFINITY;
  const counts = () => ["h2", "h3", "h4"].map((hostId) => world.state.placedCount(hostId)).join();
  assert.ok(
    world.runUntil(() => world.whole && counts() === "6,4,2", LONG_MS),
    counts(),
  );
});
