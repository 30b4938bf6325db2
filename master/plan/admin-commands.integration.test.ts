/** Tests operator commands in the small world: drain, maintenance, pause, cancel, hold, acknowledged losses. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { CONFIG } from "../../test/sim/planner/planner-data-plane.js";
import { TIMING, World } from "../../test/sim/planner/planner-world.js";
import { type DrainForecast, explainShard, forecastDrain } from "./index.js";
import { describeWaitReasons } from "./pass/wait-text.js";

const LONG_MS = 240_000;

function settled(world: World, forMs = LONG_MS): void {
  const whole = world.runUntil(() => world.whole, forMs);
  assert.deepEqual(world.violations, []);
  const why = [...world.state.shards.values()].flatMap((s) => explainShard(world.view(), 0, s.shardId)).join("\n");
  assert.ok(whole, `not whole after ${forMs} ms\n${why}`);
}

/** Fails if there is still an action after a long time. */
function quiet(world: World): void {
  world.run(TIMING.zombieHoldMs + 20_000);
  for (let i = 0; i < 10; i++) assert.deepEqual(world.step().actions, []);
}

function shardsOn(world: World, hostIds: readonly string[]): number {
  let count = 0;
  for (const { membership: m } of world.shards.values()) {
    for (const group of [m.voters, m.nonVotings, m.witnesses]) {
      for (const hostId of group.values()) if (hostIds.includes(hostId)) count += 1;
    }
  }
  return count;
}

function ledOn(world: World, hostId: string): number {
  return [...world.shards.values()].filter((s) => s.membership.voters.get(s.leader) === hostId).length;
}

function kinds(world: World, from = 0): string[] {
  return world.commands.slice(from).map((c) => (c.kind === "openOperation" ? c.operation : c.kind));
}

const many = (count: number) => Array.from({ length: count }, () => ({}));
const drain = (world: World, hostIds: readonly string[], draining = true): void => {
  const result = world.commit({ kind: "drainHosts", hostIds, draining, reason: "test", atMs: world.nowMs });
  assert.equal(result.code, "ok");
};

test("a shard is not degraded when its host is undrained at any point of the move", () => {
  const shown = new Set<string>();
  for (let passes = 1; passes < 16; passes++) {
    const world = World.ready(4, many(4));
    settled(world);
    quiet(world);
    drain(world, ["h1"]);
    for (let pass = 0; pass < passes + 30; pass++) {
      if (pass === passes) drain(world, ["h1"], false);
      for (const { health } of world.step().shards) shown.add(health);
    }
  }
  assert.deepEqual([...shown.difference(new Set(["healthy"]))], ["moving"]);
});

test("three of six hosts are drained at once: no quorum is lost, no replica moves twice, leaders move first", () => {
  const world = World.ready(6, many(20));
  settled(world);
  quiet(world);
  const leaving = ["h1", "h2", "h3"];
  const toMove = shardsOn(world, leaving);
  assert.ok(toMove >= 25, `${toMove}`);
  const before = world.commands.length;
  drain(world, leaving);
  const shown = new Set<string>();
  const gone = (): boolean => {
    for (const { health } of world.lastPlan?.shards ?? []) if (health !== "healthy") shown.add(health);
    return shardsOn(world, leaving) === 0 && world.whole;
  };
  assert.ok(world.runUntil(gone, LONG_MS));
  assert.deepEqual(world.violations, []);
  assert.deepEqual([...shown], ["moving"], "a shard with all its voters is not degraded");
  const moves = kinds(world, before).filter((k) => k === "replace").length;
  assert.ok(moves <= toMove * 1.1, `${moves} moves for ${toMove} replicas`);
  // Leaders on drained hosts hand over first, so no shard has its leader removed.
  const removedLeader = world.removedLeaders;
  assert.deepEqual(removedLeader, []);
  quiet(world);
  for (const hostId of leaving) {
    assert.equal(world.commit({ kind: "removeHost", hostId, reason: "scrapped", atMs: 0 }).code, "ok");
  }
  quiet(world);
});

test("a canceled drain stops: moved replicas stay, and nothing moves back", () => {
  const world = World.ready(5, many(12));
  settled(world);
  world.commit({ kind: "setLimits", limits: { ...world.state.limits, repairsMax: 2 } });
  const before = shardsOn(world, ["h1"]);
  drain(world, ["h1"]);
  assert.ok(world.runUntil(() => shardsOn(world, ["h1"]) < before, LONG_MS));
  drain(world, ["h1"], false);
  settled(world);
  const left = shardsOn(world, ["h1"]);
  assert.ok(left > 0, "it was taken back in time");
  quiet(world);
  assert.equal(shardsOn(world, ["h1"]), left);
});

test("a drain that cannot finish explains each remaining shard, moves the others, and endangers no quorum", () => {
  const world = World.ready(4, many(6));
  settled(world);
  drain(world, ["h1", "h2"]);
  world.run(LONG_MS / 2);
  assert.deepEqual(world.violations, []);
  const stuck = world.lastPlan?.shards.filter((s) => s.health === "unplaceable") ?? [];
  assert.equal(stuck.length, 6, "two hosts are left for three replicas");
  for (const { waits } of stuck) assert.match(describeWaitReasons(waits), /no host may take a replica: .*draining/);
  for (const shardId of world.shards.keys()) assert.equal(world.shards.get(shardId)?.membership.voters.size, 3);
});

test("maintenance: leaders leave, replicas stay, nothing is repaired until it ends; then no repair is needed", () => {
  const world = World.ready(4, many(12));
  settled(world);
  quiet(world);
  const host = ["h1", "h2", "h3", "h4"].find((h) => ledOn(world, h) >= 3) ?? "";
  world.transfers.length = 0;
  assert.notEqual(host, "");
  const before = world.commands.length;
  const untilMs = world.nowMs + 120_000;
  world.commit({ kind: "setMaintenance", hostId: host, untilMs, reason: "kernel", atMs: world.nowMs });
  assert.ok(
    world.runUntil(() => ledOn(world, host) === 0, 30_000),
    "leaders are gone",
  );
  assert.ok(world.transfers.every((t) => t.from === host));
  world.kill(Number(host.slice(1)));
  world.run(60_000);
  assert.deepEqual(kinds(world, before), ["setMaintenance"]);
  world.start(Number(host.slice(1)));
  world.run(60_000);
  settled(world);
  assert.ok(!kinds(world, before).includes("replace"));
  // The host gets its share of leaders again, and only once.
  assert.ok(world.runUntil(() => ledOn(world, host) > 0, LONG_MS));
  world.run(60_000);
  const { length } = world.transfers;
  quiet(world);
  assert.equal(world.transfers.length, length);
});

test("leaders go to hosts that lead few shards, a limited number at a time, never to an unavailable host", () => {
  const world = World.ready(5, many(40), undefined, { ...CONFIG, transfersPerHostMax: 8 });
  settled(world);
  world.balanceUntilMs = 0;
  for (const shard of world.shards.values()) {
    const here = [...shard.membership.voters].find(([, hostId]) => hostId === "h1");
    if (here !== undefined) shard.leader = here[0];
  }
  world.step();
  const led = ledOn(world, "h1");
  assert.ok(led >= 15);
  drain(world, ["h1", "h2"]);
  const { length } = world.transfers;
  world.step();
  world.step();
  world.step();
  const perPass = world.transfers.length - length;
  assert.ok(perPass > 0 && perPass <= 3 * 2 * 8, `${perPass}`);
  assert.ok(world.runUntil(() => ledOn(world, "h1") + ledOn(world, "h2") === 0, 60_000));
  assert.ok(world.transfers.slice(length).every((t) => t.to !== "h1" && t.to !== "h2"));
  const counts = ["h3", "h4", "h5"].map((h) => ledOn(world, h));
  assert.ok(Math.max(...counts) - Math.min(...counts) <= 8, counts.join(" "));
});

test("paused: nothing starts or continues, with a reason; restarts continue; afterwards the operation continues", () => {
  const world = World.ready(4, many(3));
  settled(world);
  quiet(world);
  const victim = 1 + [1, 2, 3, 4].findIndex((i) => shardsOn(world, [`h${i}`]) > 0);
  world.kill(victim);
  assert.ok(world.runUntil(() => world.state.operations.size > 0, 30_000));
  const operationId = [...world.state.operations.values()][0]?.operationId;
  world.commit({ kind: "setScheduler", paused: true, reason: "upgrade (by ann)", atMs: 0 });
  const before = [world.commands.length, world.requests.length];
  world.run(30_000);
  assert.deepEqual([world.commands.length, world.requests.length], before);
  assert.match(describeWaitReasons(world.lastPlan?.notDone[0]?.waits ?? []), /paused: upgrade \(by ann\)/);
  const status = world.lastPlan?.shards.find((s) => s.doing.includes("is paused"));
  assert.match(describeWaitReasons(status?.waits ?? []), /paused: upgrade/);
  const other = victim === 4 ? 3 : 4;
  world.kill(other);
  world.start(other);
  world.run(10_000);
  const rest = world.requests.slice(before[1]).map((r) => r.action.kind);
  assert.ok(rest.length > 0 && rest.every((kind) => kind === "restart"), rest.join(" "));
  world.commit({ kind: "setScheduler", paused: false, reason: "", atMs: 0 });
  settled(world);
  assert.equal(world.state.history.find((o) => o.operationId === operationId)?.state, "done");
});

test("canceled: the shard is held, the remains of the operation are removed, then it is repaired", () => {
  const world = World.ready(5, [{}]);
  settled(world);
  quiet(world);
  const shard = world.shards.get(1);
  assert.ok(shard !== undefined);
  const victim = [...shard.membership.voters.values()][0] ?? "";
  world.kill(Number(victim.slice(1)));
  assert.ok(world.runUntil(() => shard.membership.nonVotings.size === 1, 60_000));
  const operationId = [...world.state.operations.values()][0]?.operationId ?? 0;
  const holdUntilMs = world.nowMs + 60_000;
  const reason = "not now (by bob)";
  world.commit({ kind: "cancelOperation", operationId, holdUntilMs, reason, atMs: world.nowMs });
  assert.ok(world.runUntil(() => shard.membership.nonVotings.size === 0, 30_000));
  world.run(holdUntilMs - world.nowMs - 1_000);
  assert.ok([...shard.membership.voters.values()].includes(victim), "the lost voter stays");
  const status = world.lastPlan?.shards[0];
  assert.match(describeWaitReasons(status?.waits ?? []), /lost replica .* held by an operator: not now \(by bob\)/);
  settled(world);
  assert.ok(![...shard.membership.voters.values()].includes(victim));
  assert.equal(world.state.history.find((o) => o.operationId === operationId)?.state, "canceled");
});

test("held: an open operation pauses too, and continues when the hold is removed", () => {
  const world = World.ready(4, [{}]);
  settled(world);
  quiet(world);
  const victim = [...(world.shards.get(1)?.membership.voters.values() ?? [])][0] ?? "";
  world.kill(Number(victim.slice(1)));
  assert.ok(world.runUntil(() => world.state.operations.size > 0, 60_000));
  world.commit({ kind: "holdShard", shardId: 1, untilMs: world.nowMs + 1e9, reason: "debugging", atMs: 0 });
  const { length } = world.requests;
  world.run(30_000);
  assert.equal(world.requests.length, length);
  assert.match(world.lastPlan?.shards[0]?.doing ?? "", /replace is paused/);
  world.commit({ kind: "holdShard", shardId: 1, untilMs: 0, reason: "", atMs: 0 });
  settled(world);
  assert.equal(world.state.history.filter((o) => o.kind === "replace").length, 1);
});

test("half of the hosts lost permanently: observe only until an operator names them; a returning host counts", () => {
  const world = World.ready(6, many(8));
  settled(world);
  quiet(world);
  for (const i of [1, 2, 3]) world.kill(i);
  world.run(8 * TIMING.downMs);
  assert.equal(world.view().detector.mode, "observer");
  assert.ok(!kinds(world).includes("replace"));
  const hostIds = ["h1", "h2", "h3"];
  world.commit({ kind: "acknowledgeLoss", hostIds, acknowledged: true, reason: "fire (by ann)", atMs: world.nowMs });
  const repairable = [...world.shards].filter(([, s]) => {
    return [...s.membership.voters.values()].filter((h) => !hostIds.includes(h)).length >= 2;
  });
  assert.ok(repairable.length > 0 && repairable.length < 8);
  assert.ok(world.runUntil(() => repairable.every(([shardId]) => world.isWhole(shardId)), LONG_MS));
  for (const { shardId, health } of world.lastPlan?.shards ?? []) {
    if (!repairable.some(([id]) => id === shardId)) assert.equal(health, "quorumLost");
  }
  world.failover(1);
  world.run(3 * TIMING.warmUpCapMs);
  assert.equal(world.view().detector.mode, "normal", "the next leader knows it too");
  world.start(1);
  world.run(5_000);
  assert.equal(world.state.hosts.get("h1")?.acknowledgedAtMs, 0, "it is heard again");
  assert.deepEqual(world.violations, []);
});

function forecast(world: World, hostIds: readonly string[]): DrainForecast {
  const view = world.view();
  const slices = forecastDrain(view, view.detector.effectiveMs, hostIds);
  for (;;) {
    const slice = slices.next();
    if (slice.done === true) return slice.value;
  }
}

test("hosts are drained one after the other: old data delays a drain, and does not prevent it", () => {
  const world = World.ready(4, many(8));
  settled(world);
  for (const hostId of ["h1", "h2", "h3", "h4"]) {
    const { blocked, delayed, members } = forecast(world, [hostId]);
    assert.ok(members > 0);
    assert.deepEqual(blocked, [], hostId);
    if (hostId !== "h1") {
      assert.ok(delayed.length > 0, "the host that was drained before still holds data");
      for (const { text } of delayed) assert.match(text, /1 still hold data that is being removed/);
    }
    drain(world, [hostId]);
    const waits = new Set<string>();
    const gone = world.runUntil(() => {
      for (const { health } of world.lastPlan?.shards ?? []) waits.add(health);
      return shardsOn(world, [hostId]) === 0 && world.whole;
    }, LONG_MS);
    assert.ok(gone, hostId);
    assert.ok(!waits.has("unplaceable"), "nobody is alarmed while it waits");
    drain(world, [hostId], false);
    world.run(1_000);
  }
  assert.deepEqual(world.violations, []);
});

test("a drained host gets no replicas, whatever data it still has", () => {
  const world = World.ready(4, many(4));
  settled(world);
  drain(world, ["h1"]);
  assert.ok(world.runUntil(() => shardsOn(world, ["h1"]) === 0 && world.whole, LONG_MS));
  const { blocked, delayed } = forecast(world, ["h2"]);
  assert.deepEqual(delayed, []);
  assert.match(blocked[0]?.text ?? "", /draining/);
});

test("a shard that is being created or elects a leader also stays if it has no other place", () => {
  const world = World.ready(3);
  world.createShard();
  assert.match(forecast(world, ["h1"]).blocked[0]?.text ?? "", /already hold a replica/);
  settled(world);
  const leader = world.shards.get(1)?.membership.voters.get(world.shards.get(1)?.leader ?? 0) ?? "";
  const other = ["h1", "h2", "h3"].find((hostId) => hostId !== leader) ?? "";
  world.kill(Number(leader.slice(1)));
  for (let passedMs = 0; passedMs < 20_000; passedMs += 500) {
    world.run(500);
    const { blocked, delayed } = forecast(world, [other]);
    assert.deepEqual([blocked.length, delayed.length], [1, 0], JSON.stringify({ blocked, delayed }));
  }
});

test("a shard that is being created leaves later; one without a quorum cannot", () => {
  const world = World.ready(5);
  world.createShard();
  const places = [...world.state.shards.values()].flatMap(({ bootstrap }) => bootstrap.map((p) => p.hostId));
  const begun = forecast(world, places.slice(0, 1));
  assert.deepEqual([begun.blocked, begun.delayed.length], [[], 1]);
  settled(world);
  for (const hostId of places.slice(0, 2)) world.kill(Number(hostId.slice(1)));
  world.run(2 * TIMING.disconnectedMs);
  const lost = forecast(world, places.slice(2));
  assert.match(lost.blocked[0]?.text ?? "", /fewer than a quorum of its voters are running/);
  assert.deepEqual(lost.delayed, []);
});
