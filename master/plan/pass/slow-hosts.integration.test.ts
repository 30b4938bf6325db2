/** Tests slow hosts in the small world: their leaders move to faster hosts, and return when they have recovered. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CONFIG } from "../../../test/sim/planner/planner-data-plane.js";
import { World } from "../../../test/sim/planner/planner-world.js";
import { explainSlowHosts } from "../index.js";
import { describeWaitReasons } from "./wait-text.js";

const LONG_MS = 240_000;
const SHARDS = 24;

/** Hosts with these durations of log writes, in milliseconds, and leaders spread over all of them. */
function paced(...writeMs: number[]): World {
  const world = World.ready(
    writeMs.length,
    Array.from({ length: SHARDS }, () => ({})),
  );
  pace(world, ...writeMs);
  const even = SHARDS / writeMs.length;
  assert.ok(world.runUntil(() => [...led(world).values()].every((n) => Math.abs(n - even) <= 2), LONG_MS));
  world.run(2 * CONFIG.coolMs);
  return world;
}

function pace(world: World, ...writeMs: number[]): void {
  for (const [at, diskWriteMs] of writeMs.entries()) {
    const host = world.host(at + 1);
    host.disk = { ...host.disk, diskWriteMs };
  }
}

function led(world: World): Map<string, number> {
  const count = new Map([...world.hosts.keys()].map((h) => [h, 0]));
  for (const { membership, leader } of world.shards.values()) {
    const hostId = membership.voters.get(leader) ?? "";
    count.set(hostId, (count.get(hostId) ?? 0) + 1);
  }
  return count;
}

function reported(world: World): string {
  return world.lastPlan?.notDone.map((r) => describeWaitReasons(r.waits)).join("; ") ?? "";
}

test("leaders leave a host that is slow for long, replicas stay; after its recovery leaders return", () => {
  const world = paced(3, 4, 3, 4);
  const moved = world.state.history.length;
  pace(world, 400);
  world.run(CONFIG.slowMs / 2);
  assert.ok((led(world).get("h1") ?? 0) > 0, "a moment is not long");
  assert.ok(
    world.runUntil(() => led(world).get("h1") === 0, LONG_MS),
    JSON.stringify([...led(world)]),
  );
  assert.match(reported(world), /moving leaders off slow host h1: a write of its log takes 400 ms, 4 ms elsewhere/);
  assert.match(explainSlowHosts(world.view()).get("h1") ?? "", /400 ms/);
  const { length } = world.transfers;
  world.run(LONG_MS);
  assert.equal(led(world).get("h1"), 0, "balance does not bring them back");
  assert.ok(world.transfers.length - length <= SHARDS / 4, "nor does it move the others about");

  pace(world, 4);
  world.run(CONFIG.slowWellMs / 2);
  assert.equal(led(world).get("h1"), 0, "a good moment is not enough");
  assert.ok(
    world.runUntil(() => (led(world).get("h1") ?? 0) >= 4, LONG_MS),
    JSON.stringify([...led(world)]),
  );
  assert.equal(explainSlowHosts(world.view()).size, 0);
  assert.equal(world.state.history.length, moved, "no replica was moved");
  assert.deepEqual(world.violations, []);
});

test("if all hosts, or too many, are equally slow, leaders stay, and the reason is shown", () => {
  const world = paced(3, 4, 3, 4);
  const { length } = world.transfers;
  pace(world, 400, 420, 390, 410);
  world.run(LONG_MS);
  assert.equal(world.transfers.length, length);
  pace(world, 400, 420, 3, 4);
  world.run(LONG_MS);
  assert.equal(world.transfers.length, length);
  assert.match(reported(world), /2 of 4 hosts are slow: leaders stay where they are/);
});

test("a host at the threshold does not change its state all the time", () => {
  const world = paced(10, 10, 10);
  pace(world, 400);
  assert.ok(world.runUntil(() => led(world).get("h1") === 0, LONG_MS));
  const { length } = world.transfers;
  for (let i = 0; i < 40; i++) {
    pace(world, i % 2 === 0 ? 30 : 60);
    world.run(CONFIG.slowWellMs / 4);
  }
  assert.ok(world.transfers.length - length <= 2, `${world.transfers.length - length} transfers`);
});

test("hosts without measurements are not considered faster", () => {
  const world = paced(3, 4, 3, 4);
  const { length } = world.transfers;
  pace(world, 400, 4, 0, 0);
  world.run(LONG_MS / 2);
  const left = world.transfers.slice(length).filter((t) => t.from === "h1");
  assert.ok(left.length > 0);
  assert.ok(left.every((t) => t.to === "h2"));
});

test("a host that refuses writes gets no leaders until it has free space again", () => {
  const world = paced(3, 4, 3);
  const host = world.host(1);
  host.disk = { ...host.disk, diskFull: true };
  // The host hands its leaderships over by itself.
  for (const shard of world.shards.values()) {
    const { voters } = shard.membership;
    if (voters.get(shard.leader) === "h1") shard.leader = [...voters.keys()].find((id) => id !== shard.leader) ?? 0;
  }
  world.run(LONG_MS);
  assert.equal(led(world).get("h1"), 0);
  host.disk = { ...host.disk, diskFull: false };
  assert.ok(world.runUntil(() => (led(world).get("h1") ?? 0) >= 6, LONG_MS));
});

test("leaders leave a host whose event loop is late, also if the others report no delay at all", () => {
  const world = paced(3, 4, 3, 4);
  const host = world.host(1);
  host.disk = { ...host.disk, loopDelayMs: 280 };
  assert.ok(world.runUntil(() => led(world).get("h1") === 0, LONG_MS));
  assert.match(reported(world), /slow host h1: its event loop is late by 280 ms, 0 ms elsewhere/);
});
