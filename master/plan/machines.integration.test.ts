/** Several hosts on one machine: no two replicas of a shard share a machine while another one has capacity. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { TIMING, World } from "../../test/sim/planner/planner-world.js";

const LONG_MS = 600_000;
const MACHINES = 4;
/** Hosts 1 and 5 are on machine m1, 2 and 6 on m2, and so on. */
const machineOf = (i: number): Record<string, string> => ({ machine: `m${i % MACHINES}` });

function machinesOf(world: World, hostIds: Iterable<string>): string[] {
  return [...hostIds].map((hostId) => world.hosts.get(hostId)?.labels["machine"] ?? "");
}

/** Shards with two voters on one machine. */
function crowded(world: World): number[] {
  return [...world.shards].flatMap(([shardId, { membership }]) => {
    const machines = machinesOf(world, membership.voters.values());
    return new Set(machines).size < machines.length ? [shardId] : [];
  });
}

test("after the loss of a machine, repairs wait for the machine that has capacity instead of crowding another", () => {
  const world = World.ready(2 * MACHINES, [], machineOf);
  const [spare, lost] = [
    [4, 8],
    [1, 5],
  ] as const;
  for (const i of spare) world.kill(i);
  world.run(TIMING.downMs);
  for (let i = 0; i < 60; i++) world.createShard();
  assert.ok(world.runUntil(() => world.whole, LONG_MS));
  assert.deepEqual(crowded(world), [], "new shards");
  world.balanceUntilMs = 0;
  for (const i of spare) world.start(i);
  world.run(TIMING.flapCoolMs + TIMING.suspectMs);
  for (const i of lost) world.kill(i);
  let worst: number[] = [];
  const isWhole = (): boolean => {
    const now = crowded(world);
    if (now.length > worst.length) worst = now;
    return [...world.shards.keys()].every((shardId) => world.isWhole(shardId));
  };
  assert.ok(world.runUntil(isWhole, LONG_MS));
  assert.deepEqual(worst, []);
  assert.deepEqual(world.violations, []);
});

test("a host that joined a moment ago is better than a second voter on one machine", () => {
  const world = World.ready(4, [], (i) => ({ machine: `m${Math.ceil(i / 2)}${i > 2 ? i : ""}` }));
  world.host(4).isolatedMs = world.nowMs;
  world.run(500);
  assert.equal(world.view().detector.hosts.get("h4")?.reached, false);
  for (let i = 0; i < 6; i++) world.createShard();
  for (const { bootstrap } of world.state.shards.values()) {
    const machines = machinesOf(
      world,
      bootstrap.map((place) => place.hostId),
    );
    assert.equal(new Set(machines).size, 3, machines.join(" "));
  }
});

test("non-voting members count, too: when shards are made, and when balance fills an empty host", () => {
  const world = World.ready(
    10,
    Array.from({ length: 30 }, () => ({ voters: 3, nonVotings: 1 })),
    (i) => ({ machine: `m${i % 5}` }),
  );
  const assertApart = (): void => {
    for (const { membership } of world.shards.values()) {
      const machines = machinesOf(world, [...membership.voters.values(), ...membership.nonVotings.values()]);
      assert.equal(new Set(machines).size, machines.length, machines.join(" "));
    }
  };
  assert.ok(world.runUntil(() => world.whole, LONG_MS));
  assertApart();
  world.kill(2);
  assert.ok(world.runUntil(() => world.whole && world.state.view().placedCounts.get("h2") === undefined, LONG_MS));
  world.start(2);
  const isFilled = (): boolean => world.whole && (world.state.view().placedCounts.get("h2") ?? 0) > 8;
  assert.ok(world.runUntil(isFilled, LONG_MS), `${world.state.view().placedCounts.get("h2")}`);
  assertApart();
});
