/** Rules that protect clients: few large copies at once, from a host that stays, and warm leaders. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { apart, LONG_MS, leaders, many, settled } from "../../test/sim/planner/balance-kit.js";
import { CONFIG } from "../../test/sim/planner/planner-data-plane.js";
import { STEP_MS, World } from "../../test/sim/planner/planner-world.js";
import { stepTargetOf } from "../db/index.js";
import { PlanContext } from "./pass/plan-context.js";

const LARGE = 1e9;
const SMALL = 1e3;

/** A world with even leaders, whose shards report these sizes in turn. */
function sized(hosts: number, shards: number, sizes: readonly number[]): World {
  const world = World.ready(hosts, many(shards));
  for (const [shardId, shard] of world.shards) {
    // The log is long enough that a new replica needs several steps to catch up.
    Object.assign(shard, { writesPerSecond: 0, sizeBytes: sizes[shardId % sizes.length], commit: 1_400 });
  }
  world.run(20_000);
  assert.ok(world.runUntil(() => apart(leaders(world)) <= 2, LONG_MS));
  world.run(2 * CONFIG.coolMs);
  return world;
}

test("a host gets four large snapshot transfers at a time, and small ones pass them", () => {
  const world = sized(4, 60, [LARGE, SMALL]);
  const small = [...world.shards].filter(([, { sizeBytes }]) => sizeBytes === SMALL).map(([shardId]) => shardId);
  // A new member of a large shard does not catch up during the test.
  for (const [shardId, shard] of world.shards) {
    if (shard.sizeBytes === SMALL) continue;
    shard.commit = 1e6;
    for (const host of world.hosts.values()) for (const r of host.replicas.get(shardId)?.values() ?? []) r.match = 1e6;
  }
  world.kill(1);
  assert.ok(world.runUntil(() => small.every((shardId) => world.isWhole(shardId)), 60_000));
  world.run(5_000);
  const copies = [...world.state.operations.values()].map((operation) => stepTargetOf(operation, "join")?.hostId);
  assert.deepEqual(
    copies.sort(),
    ["h2", "h3", "h4"].flatMap((hostId) => Array(4).fill(hostId)),
  );
  assert.deepEqual(world.violations, []);
});

test("the repair of a shard that has lost its quorum leaves its place in the limits to others", () => {
  const world = World.ready(6, many(6));
  world.balanceUntilMs = 0;
  world.commit({ kind: "setLimits", limits: { ...world.state.limits, repairsMax: 1 } });
  world.lose = (what) => what === "request";
  world.kill(1);
  assert.ok(world.runUntil(() => world.state.operations.size > 0, LONG_MS));
  const [first] = world.state.operations.values();
  const hostsOf = (shardId = 0) => [...(world.shards.get(shardId)?.membership.voters.values() ?? [])];
  const second = hostsOf(first?.shardId).find((hostId) => hostId !== "h1") ?? assert.fail();
  const repairable = [...world.shards.keys()].filter(
    (id) => hostsOf(id).includes("h1") !== hostsOf(id).includes(second),
  );
  world.kill(Number(second.slice(1)));
  world.lose = () => false;
  assert.ok(repairable.length > 0);
  assert.ok(world.runUntil(() => repairable.every((shardId) => world.isWhole(shardId)), LONG_MS));
  assert.ok(world.state.operations.has(first?.operationId ?? 0));
});

test("a shard stays large while it elects a leader", () => {
  const world = sized(4, 1, [LARGE]);
  const shard = world.shards.get(1) ?? assert.fail();
  // With one voter left, the leader steps down.
  for (const [replicaId, hostId] of shard.membership.voters) {
    if (replicaId !== shard.leader) world.kill(Number(hostId.slice(1)));
  }
  assert.ok(world.runUntil(() => world.view().reports.leaderOf(1, () => true) === undefined, LONG_MS));
  assert.equal(new PlanContext(world.view(), world.nowMs, 0).isLarge(1), true);
});

test("a new member is promoted only when it has restored its snapshot", () => {
  const world = sized(4, 1, [LARGE]);
  const [shard] = world.shards.values();
  assert.ok(shard !== undefined);
  const voters = [...shard.membership.voters.values()];
  const spare = [...world.hosts.values()].find(({ hostId }) => !voters.includes(hostId));
  assert.ok(spare !== undefined);
  world.kill(Number(voters[0]?.slice(1)));
  assert.ok(world.runUntil(() => spare.replicas.size > 0, LONG_MS));
  const [replica] = world.replicasOn(spare);
  assert.ok(replica !== undefined);
  replica.restoring = true;
  world.run(3 * CONFIG.catchUpStallMs);
  assert.deepEqual([...shard.membership.nonVotings.values()], [spare.hostId]);
  assert.equal(spare.replicas.size, 1);
  replica.restoring = false;
  assert.ok(world.runUntil(() => world.whole, 5_000));
  assert.deepEqual(
    world.state.history.filter(({ state }) => state !== "done"),
    [],
  );
});

/** Runs until `isOver`. Returns how many new replicas started while host 1 led their shard. */
function copiesFromFirst(world: World, isOver: () => boolean): number {
  let copies = 0;
  const execute = world.execute.bind(world);
  world.execute = (host, request) => {
    const shard = world.shards.get(request.shardId);
    if (request.action.kind === "join" && shard?.membership.voters.get(shard.leader) === "h1") copies += 1;
    return execute(host, request);
  };
  assert.ok(world.runUntil(isOver, LONG_MS));
  assert.deepEqual(world.violations, []);
  return copies;
}

function drainFirst(world: World): () => boolean {
  world.commit({ kind: "drainHosts", hostIds: ["h1"], draining: true, reason: "test", atMs: world.nowMs });
  return () =>
    world.whole && [...world.shards.values()].every((s) => ![...s.membership.voters.values()].includes("h1"));
}

function failTransfers(world: World): void {
  const execute = world.execute.bind(world);
  world.execute = (host, request) => {
    if (request.action.kind !== "transferLeader") return execute(host, request);
    return { requestId: request.requestId, hostId: host.hostId, ok: false, code: "DL_ERR_TIMEOUT", detail: "" };
  };
}

test("the leader leaves a slow host before it sends a large snapshot, but not for a small one", () => {
  const copies = (sizeBytes: number): number => {
    const world = sized(6, 24, [sizeBytes]);
    for (const host of world.hosts.values()) host.disk = { ...host.disk, diskWriteMs: 3 };
    world.host(1).disk.diskWriteMs = 400;
    // The repairs open just before the host counts as slow. Their open operations keep its leaders from leaving.
    world.run(CONFIG.slowMs - CONFIG.timing.downMs - 3 * STEP_MS);
    world.kill(2);
    return copiesFromFirst(world, () => world.whole);
  };
  assert.ok(copies(SMALL) > 0);
  assert.equal(copies(LARGE), 0);
});

test("a drained host sends a large snapshot itself only if it cannot transfer the leadership", () => {
  const world = sized(4, 60, [LARGE]);
  assert.equal(copiesFromFirst(world, drainFirst(world)), 0);
  const stuck = sized(4, 8, [LARGE]);
  failTransfers(stuck);
  assert.ok(copiesFromFirst(stuck, drainFirst(stuck)) > 0);
});

/** Restarts host 2, and waits until it is a live member of all its shards again. */
function restartSecond(world: World): void {
  world.kill(2);
  world.run(1_000);
  world.start(2);
  settled(world);
  world.run(CONFIG.timing.suspectMs + 1_000);
}

test("a stopping host transfers leaderships to warm processes, and to a cold one only if there is no other", () => {
  const world = sized(3, 12, [SMALL]);
  restartSecond(world);
  world.host(1).stopping = true;
  world.run(2_000);
  assert.deepEqual([...leaders(world).values()], [0, 0, 12]);
  world.host(3).stopping = true;
  world.run(2_000);
  assert.deepEqual([...leaders(world).values()], [0, 12, 0]);
});

test("balancing gives a process leaderships only after it has warmed up", () => {
  const world = sized(3, 12, [SMALL]);
  restartSecond(world);
  // Keeps the process cold for longer than balancing waits anyway.
  for (let passedMs = 0; passedMs < 4 * CONFIG.calmMs; passedMs += STEP_MS) {
    world.host(2).startedMs = world.nowMs;
    world.step();
  }
  assert.equal(leaders(world).get("h2"), 0);
  assert.ok(world.runUntil(() => apart(leaders(world)) <= 2, LONG_MS));
});
