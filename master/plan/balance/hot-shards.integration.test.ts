/** Tests balancing by the load of shards: hot shards leave busy hosts, and then the transfers stop. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../../test/kit/fast-check.js";
import { volume } from "../../../test/kit/volume.js";
import { apart, LONG_MS, leaders, many, moves, quiet, settled } from "../../../test/sim/planner/balance-kit.js";
import { CONFIG } from "../../../test/sim/planner/planner-data-plane.js";
import { World } from "../../../test/sim/planner/planner-world.js";

/** CPU load on the leader's host for each write per second, in percent of a core. */
const EACH = 0.01;
const IDLE_PERCENT = 5;

/** Every host reports the processor load that the writes of its shards cause. A slow host needs four times as much. */
function work(world: World, slowHostId = ""): Map<string, number> {
  const percent = new Map([...world.hosts.keys()].map((hostId) => [hostId, IDLE_PERCENT]));
  for (const { membership, leader, writesPerSecond = 0 } of world.shards.values()) {
    const hostId = membership.voters.get(leader) ?? "";
    percent.set(hostId, (percent.get(hostId) ?? 0) + writesPerSecond * EACH * (hostId === slowHostId ? 4 : 1));
  }
  for (const [hostId, cpuPercent] of percent) {
    const host = world.hosts.get(hostId);
    if (host !== undefined) host.disk = { ...host.disk, cpuPercent: Math.round(cpuPercent) };
  }
  return percent;
}

function runWorking(world: World, forMs: number, slowHostId = ""): void {
  world.runUntil(() => {
    work(world, slowHostId);
    return false;
  }, forMs);
}

function even(shards: number, hosts = 4): World {
  const world = World.ready(hosts, many(shards));
  settled(world);
  assert.ok(world.runUntil(() => apart(leaders(world)) <= 2, LONG_MS));
  quiet(world);
  for (const shard of world.shards.values()) shard.writesPerSecond = 10;
  return world;
}

/** The shards that this host leads. */
function ledBy(world: World, hostId: string) {
  return [...world.shards.values()].filter(({ membership, leader }) => membership.voters.get(leader) === hostId);
}

const most = (world: World): number => Math.max(...work(world).values());

function peace(world: World): void {
  const before = world.transfers.length + moves(world);
  runWorking(world, 3 * CONFIG.coolMs + 2 * CONFIG.calmMs);
  assert.equal(world.transfers.length + moves(world), before, "nothing moves any more");
  assert.deepEqual(world.violations, []);
}

test("hot shards that one host leads are spread, and quiet ones come back for them", () => {
  const world = even(40);
  for (const shard of ledBy(world, "h1").slice(0, 6)) shard.writesPerSecond = 1_500;
  const from = world.transfers.length;
  assert.equal(Math.round(most(world)), 95);
  runWorking(world, 6 * CONFIG.coolMs);
  assert.ok(most(world) <= 50, `${most(world)} %`);
  assert.ok(apart(leaders(world)) <= 2);
  assert.equal(moves(world), 0, "no replica has to move");
  assert.ok(world.transfers.length - from <= 12, `${world.transfers.length - from} transfers`);
  peace(world);
});

test("a single hot shard stays where it is: elsewhere it would be as hot", () => {
  const world = even(12);
  const [hot] = ledBy(world, "h1");
  assert.ok(hot !== undefined);
  hot.writesPerSecond = 9_000;
  peace(world);
});

test("even loads, and a busy host that is not busy with its shards, move nothing", () => {
  const world = even(12);
  for (const shard of world.shards.values()) shard.writesPerSecond = 1_000;
  peace(world);
  for (const shard of world.shards.values()) shard.writesPerSecond = 0;
  const before = world.transfers.length;
  world.runUntil(() => {
    for (const [hostId, host] of world.hosts) host.disk = { ...host.disk, cpuPercent: hostId === "h1" ? 90 : 5 };
    return false;
  }, 3 * CONFIG.coolMs);
  assert.equal(world.transfers.length, before);
});

test("a hot shard without a voter on a less busy host gets one there, and is led there", () => {
  const world = even(12, 6);
  // All voters of two hot shards are on busy hosts.
  const [one] = world.shards.values();
  assert.ok(one !== undefined);
  const hosts = [...one.membership.voters.values()];
  for (const hostId of hosts) {
    const [first, second] = ledBy(world, hostId);
    if (first !== undefined) first.writesPerSecond = 4_500;
    if (second !== undefined) second.writesPerSecond = 4_500;
  }
  const before = most(world);
  runWorking(world, 12 * CONFIG.coolMs);
  assert.ok(most(world) < before, `${before} % before, ${most(world)} % after`);
  assert.ok(world.whole);
  peace(world);
});

test("evening out the leaders does not bring a hot shard back to a slow host, also after its cooldown", () => {
  const world = World.ready(3, [{}, ...many(5).map(() => ({ placement: ["balance=off"] }))]);
  for (const [shardId, shard] of world.shards) {
    const [leader = 0] =
      [...shard.membership.voters].find(([, hostId]) => hostId === `h${Math.ceil(shardId / 2)}`) ?? [];
    Object.assign(shard, { leader, term: shard.term + 1, writesPerSecond: 800 });
  }
  const before = world.transfers.length;
  runWorking(world, 6 * CONFIG.coolMs, "h1");
  assert.deepEqual(
    world.transfers.slice(before).map(({ from }) => from),
    ["h1"],
  );
});

test("whatever the loads are, quorums stay, the busiest host gets no busier, and it ends", async () => {
  const rates = fc.array(fc.constantFrom(0, 0, 10, 100, 1_000, 3_000, 6_000), { minLength: 12, maxLength: 12 });
  await fc.assert(
    fc.property(rates, (writes) => {
      const world = even(12, 5);
      for (const [i, shard] of [...world.shards.values()].entries()) shard.writesPerSecond = writes[i] ?? 0;
      const before = most(world);
      runWorking(world, 12 * CONFIG.coolMs);
      assert.ok(most(world) <= before + 1, `${before} % before, ${most(world)} % after`);
      assert.ok(apart(leaders(world)) <= 2);
      peace(world);
    }),
    { numRuns: volume(4, 40), seed: 20261222 },
  );
});
