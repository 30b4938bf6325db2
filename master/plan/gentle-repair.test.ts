/** Rules that protect clients: few large copies at once, from a host that stays, and warm leaders. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { apart, LONG_MS, leaders, many, settled } from "../../test/planner/balance-kit.js";
import { CONFIG } from "../../test/planner/planner-data-plane.js";
import { STEP_MS, World } from "../../test/planner/planner-world.js";
import { targetOf } from "../db/index.js";

const LARGE = 1e9;
const SMALL = 1e3;

/** A world with even leaders, whose shards report these sizes in turn. */
function sized(hosts: number, shards: number, sizes: readonly number[]): World {
  const world = World.ready(hosts, many(shards));
  for (const [shardId, shard] of world.shards) {
    // Long enough that a new replica needs some steps to catch up.
    Object.assign(shard, { writesPerSecond: 0, sizeBytes: sizes[shardId % sizes.length], commit: 1_400 });
  }
  world.run(20_000);
  assert.ok(world.runUntil(() => apart(leaders(world)) <= 2, LONG_MS));
  world.run(2 * CONFIG.coolMs);
  return world;
}

/** Kills host 1. Returns the most repairs of shards of each size that one host had at a time. */
function mostIncoming(world: World): Map<number | undefined, number> {
  const most = new Map<number | undefined, number>();
  world.kill(1);
  const look = (): boolean => {
    const open = new Map<string, number>();
    for (const operation of world.state.operations.values()) {
      const { sizeBytes } = world.shards.get(operation.shardId) ?? {};
      const key = `${sizeBytes} ${targetOf(operation, "join")?.hostId}`;
      open.set(key, (open.get(key) ?? 0) + 1);
      most.set(sizeBytes, Math.max(most.get(sizeBytes) ?? 0, open.get(key) ?? 0));
    }
    return world.whole;
  };
  assert.ok(world.runUntil(look, LONG_MS));
  assert.deepEqual(world.violations, []);
  return most;
}

test("a host gets two large copies at a time, and small ones beside them", () => {
  const most = mostIncoming(sized(4, 60, [LARGE, LARGE, SMALL]));
  assert.equal(most.get(LARGE), 2);
  assert.ok((most.get(SMALL) ?? 0) > 2, `${most.get(SMALL)}`);
});

/** Runs until the world is whole. Returns how many new replicas started while host 1 led their shard. */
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

/** Transfers of leadership fail for this long. */
function failTransfers(world: World, forMs: number): void {
  const untilMs = world.nowMs + forMs;
  const execute = world.execute.bind(world);
  world.execute = (host, request) => {
    if (request.action.kind !== "transferLeader" || world.nowMs > untilMs) return execute(host, request);
    return { requestId: request.requestId, hostId: host.hostId, ok: false, code: "DL_ERR_TIMEOUT", detail: "" };
  };
}

test("the leader leaves a slow host before it copies a large shard, but not for a small one", () => {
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

test("a drained host copies a large shard itself only if it cannot hand over the leadership", () => {
  const world = sized(4, 120, [LARGE]);
  assert.equal(copiesFromFirst(world, drainFirst(world)), 0);
  const stuck = sized(4, 8, [LARGE]);
  failTransfers(stuck, Number.POSITIVE_INFINITY);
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

test("a stopping host hands over to warm processes, and to a cold one only if there is no other", () => {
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
  // As if the process had been restarted again, too fast for the masters to miss it.
  world.run(CONFIG.calmMs / 2);
  world.host(2).startedMs = world.nowMs;
  world.run(CONFIG.coldMs - 2 * STEP_MS);
  assert.equal(leaders(world).get("h2"), 0);
  assert.ok(world.runUntil(() => apart(leaders(world)) <= 2, LONG_MS));
});
