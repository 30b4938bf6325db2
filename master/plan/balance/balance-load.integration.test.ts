/** Tests balancing by non-voting members, disks and CPU load, and that it terminates. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { apart, join, LONG_MS, leaders, many, moves, quiet, settled } from "../../../test/sim/planner/balance-kit.js";
import { CONFIG } from "../../../test/sim/planner/planner-data-plane.js";
import { World } from "../../../test/sim/planner/planner-world.js";
import { countRepeatedMoves } from "../index.js";

function stored(world: World): Map<string, number> {
  return new Map([...world.hosts].map(([hostId, host]) => [hostId, host.replicas.size]));
}

test("non-voting members also move, and keep their role", () => {
  const specs = Array.from({ length: 10 }, () => ({ voters: 1, nonVotings: 2 }));
  const world = World.ready(3, specs);
  settled(world);
  quiet(world);
  join(world, 4);
  join(world, 5);
  assert.ok(
    world.runUntil(() => world.whole && apart(stored(world)) <= 2, 2 * LONG_MS),
    JSON.stringify([...stored(world)]),
  );
  settled(world);
  quiet(world);
  for (const { membership: m } of world.shards.values()) assert.deepEqual([m.voters.size, m.nonVotings.size], [1, 2]);
  // 30 replicas on 5 hosts are 6 each, so 12 must move.
  assert.ok(moves(world) <= Math.floor(12 * 1.1), `${moves(world)} moves`);
  const readers = world.state.history.filter((o) => o.kind === "move" && o.steps.every((s) => s.kind !== "promote"));
  assert.ok(readers.length > 0);
  assert.ok(readers.every((o) => o.state === "done"));
  assert.deepEqual(countRepeatedMoves(world.state).moves, moves(world));
});

/** Each replica takes a gigabyte. `sizes`: disk sizes by host, in gigabytes. */
function weigh(world: World, sizes: readonly number[]): void {
  for (const [at, size] of sizes.entries()) {
    const host = world.host(at + 1);
    const used = host.replicas.size;
    const diskFreeBytes = Math.max(0.01, size - used) * 2 ** 30;
    host.disk = {
      ...host.disk,
      diskUsedBytes: used * 2 ** 30,
      diskFreeBytes,
      diskSizeBytes: used * 2 ** 30 + diskFreeBytes,
    };
  }
}

test("replicas leave a nearly full disk, only as many as needed, and do not return for balance", () => {
  const world = World.ready(5, many(12));
  settled(world);
  quiet(world);
  // The first host has hardly more space than it needs.
  const before = stored(world).get("h1") ?? 0;
  const size = before + 0.5;
  const sizes = [size, 100, 100, 100, 100];
  const fits = (): boolean => {
    weigh(world, sizes);
    return world.whole && (stored(world).get("h1") ?? 0) / size <= 0.9;
  };
  assert.ok(world.runUntil(fits, LONG_MS), JSON.stringify([...stored(world)]));
  const needed = before - (stored(world).get("h1") ?? 0);
  world.runUntil(() => fits() && false, LONG_MS);
  settled(world);
  assert.equal(moves(world), needed);
  for (let i = 0; i < 10; i++) assert.deepEqual(world.step().actions, []);
  assert.equal(countRepeatedMoves(world.state).again, 0);
});

test("a full disk gets nothing although its host has the fewest replicas", () => {
  const world = World.ready(3, many(12));
  settled(world);
  quiet(world);
  join(world, 4);
  weigh(world, [100, 100, 100, 100]);
  const host = world.host(4);
  host.disk = { ...host.disk, diskUsedBytes: 85 * 2 ** 30, diskFreeBytes: 15 * 2 ** 30, diskSizeBytes: 100 * 2 ** 30 };
  world.run(CONFIG.calmMs + LONG_MS);
  assert.equal(moves(world), 0);
});

test("replicas leave a disk that other programs have filled, and do not return", () => {
  const world = World.ready(4, many(12));
  settled(world);
  quiet(world);
  const size = 100 * 2 ** 30;
  for (const host of world.hosts.values()) {
    const isDiskFull = host === world.host(1);
    host.disk = {
      ...host.disk,
      diskUsedBytes: 2 ** 30,
      diskSizeBytes: size,
      diskFreeBytes: isDiskFull ? 2 ** 20 : size / 2,
    };
  }
  assert.ok(
    world.runUntil(() => world.whole && stored(world).get("h1") === 0, 4 * LONG_MS),
    JSON.stringify([...stored(world)]),
  );
  settled(world);
  quiet(world);
  assert.equal(stored(world).get("h1"), 0);
});

test("0 bytes free means a full disk", () => {
  const world = World.ready(3, many(12));
  settled(world);
  quiet(world);
  join(world, 4);
  weigh(world, [100, 100, 100, 100]);
  const host = world.host(4);
  host.disk = { ...host.disk, diskUsedBytes: 2 ** 23, diskFreeBytes: 0, diskSizeBytes: 100 * 2 ** 30 };
  world.run(CONFIG.calmMs + LONG_MS);
  assert.equal(moves(world), 0);
});

test("a busy host leads a few shards less, and then nothing moves", () => {
  const world = World.ready(4, many(40));
  settled(world);
  assert.ok(world.runUntil(() => apart(leaders(world)) <= 2, LONG_MS));
  quiet(world);
  const from = world.transfers.length;
  const before = leaders(world).get("h1") ?? 0;
  const work = (): false => {
    for (const [hostId, count] of leaders(world)) {
      const host = world.hosts.get(hostId);
      if (host !== undefined) host.disk = { ...host.disk, cpuPercent: count * (hostId === "h1" ? 9 : 2) };
    }
    return false;
  };
  world.runUntil(work, 2 * LONG_MS);
  assert.ok((leaders(world).get("h1") ?? 0) < before, JSON.stringify([...leaders(world)]));
  assert.ok(apart(leaders(world)) <= 2);
  assert.ok(world.transfers.length - from <= 4, `${world.transfers.length - from} transfers`);
  for (let i = 0; i < 10; i++) assert.deepEqual(world.step().actions, []);
});
