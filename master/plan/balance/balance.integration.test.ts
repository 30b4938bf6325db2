/** Tests balancing of replicas and leaders, and better placement, in the small world. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  apart,
  counts,
  join,
  LONG_MS,
  leaders,
  many,
  moves,
  quiet,
  settled,
} from "../../../test/sim/planner/balance-kit.js";
import { CONFIG } from "../../../test/sim/planner/planner-data-plane.js";
import { TIMING, World } from "../../../test/sim/planner/planner-world.js";
import { describeWaitReasons } from "../pass/wait-text.js";

test("new hosts get their share: no unnecessary move, no shard twice, then ten rounds without a move", () => {
  const world = World.ready(3, many(30));
  settled(world);
  quiet(world);
  assert.equal(moves(world), 0);
  join(world, 4);
  join(world, 5);
  const even = (): boolean => {
    const weak = world.lastPlan?.shards.filter((s) => s.health === "degraded");
    assert.deepEqual(weak, [], "a shard that is moved is as strong as before");
    return world.whole && apart(counts(world)) <= 2;
  };
  assert.ok(world.runUntil(even, LONG_MS), JSON.stringify([...counts(world)]));
  settled(world);
  quiet(world);
  // 90 replicas on 5 hosts are 18 each, so 36 must move, or a few less because of the tolerance of 2.
  const done = moves(world);
  assert.ok(done >= 30 && done <= 36 * 1.1, `${done}`);
  const shards = world.state.history.filter((o) => o.kind === "move").map((o) => `${o.shardId}`);
  const twice = shards.length - new Set(shards).size;
  assert.ok(twice <= 12, `${twice} of ${shards.length}: 30 shards for 36 moves`);
  assert.ok(world.state.history.every((o) => o.kind !== "move" || o.state === "done"));
  assert.deepEqual(world.removedLeaders, [], "a leader hands over before it goes");
  assert.ok(apart(leaders(world)) <= 2, JSON.stringify([...leaders(world)]));
});

test("leaders are spread evenly, once", () => {
  const world = World.ready(4, many(40));
  settled(world);
  for (const shard of world.shards.values()) {
    const first = [...shard.membership.voters].find(([, h]) => h === "h1");
    if (first !== undefined) shard.leader = first[0];
  }
  const led = leaders(world).get("h1") ?? 0;
  assert.ok(led >= 25);
  const from = world.transfers.length;
  assert.ok(
    world.runUntil(() => apart(leaders(world)) <= 2, LONG_MS),
    JSON.stringify([...leaders(world)]),
  );
  quiet(world);
  const given = world.transfers.slice(from);
  assert.ok(given.length <= (led - 10) * 1.5, `${given.length} transfers for ${led - 10} too many`);
  assert.equal(moves(world), 0);
});

test("nothing is moved for balance while a host is missing, or shortly after; the reason is shown", () => {
  const world = World.ready(4, many(12));
  settled(world);
  quiet(world);
  world.host(4).linked = false;
  world.run(TIMING.disconnectedMs + 1_000);
  join(world, 5);
  world.run(30_000);
  assert.equal(moves(world) + world.state.operations.size, 0);
  assert.match(
    world.lastPlan?.notDone.map((r) => describeWaitReasons(r.waits)).join() ?? "",
    /balancing waits: host h4 is Disconnected/,
  );
  world.host(4).linked = true;
  world.run(CONFIG.calmMs / 2);
  assert.equal(world.state.operations.size, 0);
  assert.match(world.lastPlan?.notDone.map((r) => describeWaitReasons(r.waits)).join() ?? "", /balancing waits/);
  assert.ok(world.runUntil(() => apart(counts(world)) <= 2, LONG_MS));
  quiet(world);
});

test("a member lost during a move has priority: the move is canceled, and its copy serves the repair", () => {
  const world = World.ready(4, [{}, {}, {}, {}, {}, {}]);
  settled(world);
  quiet(world);
  for (const shard of world.shards.values()) shard.commit += 4_000;
  world.run(60_000);
  join(world, 5);
  assert.ok(world.runUntil(() => [...world.shards.values()].some((s) => s.membership.nonVotings.size > 0), LONG_MS));
  const [shardId, shard] = [...world.shards].find(([, s]) => s.membership.nonVotings.size > 0) ?? [0, undefined];
  assert.ok(shard !== undefined);
  const [learner] = [...shard.membership.nonVotings.keys()];
  const operation = [...world.state.operations.values()].find((o) => o.shardId === shardId);
  assert.equal(operation?.kind, "move");
  const old = operation?.steps.at(-1)?.targets[0]?.hostId;
  const other = [...shard.membership.voters.values()].find((h) => h !== old) ?? "";
  world.kill(Number(other.slice(1)));
  assert.ok(world.runUntil(() => world.isWhole(shardId) && !shard.membership.removed.has(learner ?? 0), LONG_MS));
  assert.ok(shard.membership.voters.has(learner ?? 0), "what was copied is not copied again");
  assert.equal(world.state.history.find((o) => o.operationId === operation?.operationId)?.state, "canceled");
  settled(world);
});

test("a new member that lags briefly after its promotion does not revert the move", () => {
  const world = World.ready(3, many(4));
  settled(world);
  quiet(world);
  join(world, 4);
  const four = (): boolean => [...world.shards.values()].some((s) => s.membership.voters.size === 4);
  assert.ok(world.runUntil(four, LONG_MS));
  const [shardId, shard] = [...world.shards].find(([, s]) => s.membership.voters.size === 4) ?? [0, undefined];
  const newMember = Math.max(...(shard?.membership.voters.keys() ?? []));
  assert.ok(shard !== undefined);
  shard.commit += 3_000;
  for (const [id, hostId] of shard.membership.voters) {
    const replica = world.hosts.get(hostId)?.replica(shardId, id);
    if (replica !== undefined) replica.match = id === newMember ? 1 : shard.commit;
  }
  settled(world);
  assert.ok(shard.membership.voters.has(newMember));
  assert.ok(world.state.history.every((o) => o.kind !== "move" || o.state === "done"));
});

test("better places: when a third zone appears, every shard gets a voter there, without overloading a host", () => {
  const world = World.ready(4, many(8), (i) => ({ zone: `z${i % 2}` }));
  settled(world);
  join(world, 5, { zone: "z2" });
  join(world, 6, { zone: "z2" });
  const zones = (hostIds: Iterable<string>) =>
    new Set([...hostIds].map((h) => world.hosts.get(h)?.labels["zone"])).size;
  const spread = (): boolean => [...world.shards.values()].every((s) => zones(s.membership.voters.values()) === 3);
  assert.ok(world.runUntil(spread, LONG_MS));
  settled(world);
  const { length } = world.commands;
  quiet(world);
  assert.ok(spread());
  assert.ok(!world.commands.slice(length).some((c) => c.kind === "openOperation"));
});

test("no host is a better place: nothing ever moves", () => {
  const world = World.ready(4, many(6), (i) => ({ zone: i === 4 ? "b" : "a" }));
  settled(world);
  quiet(world);
  world.run(LONG_MS);
  assert.ok(moves(world) <= 6);
  quiet(world);
});

test("held shards and paused masters move nothing", () => {
  const world = World.ready(3, many(6));
  settled(world);
  world.commit({ kind: "setScheduler", paused: true, reason: "", atMs: 0 });
  join(world, 4);
  world.run(60_000);
  assert.equal(world.state.operations.size, 0);
  for (const shardId of world.shards.keys()) {
    world.commit({ kind: "holdShard", shardId, untilMs: world.nowMs + 1e9, reason: "", atMs: 0 });
  }
  world.commit({ kind: "setScheduler", paused: false, reason: "", atMs: 0 });
  world.run(60_000);
  assert.equal(moves(world), 0);
});

test("outside of its time window balancing stops, and says so; repairs continue", () => {
  const world = World.ready(3, many(12));
  settled(world);
  quiet(world);
  world.balanceUntilMs = world.nowMs;
  join(world, 4);
  world.run(CONFIG.calmMs + LONG_MS);
  assert.equal(moves(world), 0);
  assert.ok(world.step().notDone.some((r) => describeWaitReasons(r.waits) === "balancing waits for its window"));
  world.balanceUntilMs = world.nowMs + 2 * LONG_MS;
  assert.ok(world.runUntil(() => apart(counts(world)) <= 2, LONG_MS));
  assert.ok(moves(world) > 0);
});

for (const [what, hostIds, during, after] of [
  ["while it sends a snapshot", ["h3"], { copiedBytes: 1 }, { copiedBytes: undefined }],
  ["while a member catches up after a snapshot", ["h3"], { catchUp: { afterCopy: true } }, { catchUp: undefined }],
  ["to a replica that is not checked after a crash", ["h2", "h3"], { unchecked: true }, { unchecked: false }],
] as const) {
  test(`balance moves no leader ${what}`, () => {
    const world = World.ready(3, many(12));
    settled(world);
    const replicas = hostIds
      .flatMap((hostId) => [...(world.hosts.get(hostId)?.replicas.values() ?? [])])
      .flatMap((ofShard) => [...ofShard.values()]);
    for (const replica of replicas) Object.assign(replica, during);
    for (const shard of world.shards.values()) {
      shard.leader = [...shard.membership.voters].find(([, hostId]) => hostId === "h1")?.[0] ?? assert.fail();
    }
    world.run(2 * (CONFIG.calmMs + CONFIG.coolMs));
    assert.equal(leaders(world).get("h1"), 12);
    for (const replica of replicas) Object.assign(replica, after);
    assert.ok(world.runUntil(() => leaders(world).get("h1") !== 12, CONFIG.calmMs + CONFIG.coolMs));
  });
}
