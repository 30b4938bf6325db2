/** Tests that a non-voting member takes the place of a lost voter, in the small world. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { join, LONG_MS, quiet, settled } from "../../../test/sim/planner/balance-kit.js";
import { STEP_MS, TIMING, World } from "../../../test/sim/planner/planner-world.js";
import type { ShardSpec } from "../../db/index.js";

/** A world with one shard of many entries, so that a copy takes minutes. */
function loaded(hosts: number, spec: Partial<ShardSpec>, labels?: (i: number) => Record<string, string>): World {
  const world = World.ready(hosts, [spec], labels);
  settled(world);
  const shard = shardOf(world);
  shard.commit += 20_000;
  for (const host of world.hosts.values()) for (const r of world.replicasOn(host)) r.match = shard.commit;
  quiet(world);
  return world;
}

function shardOf(world: World) {
  const shard = world.shards.get(1);
  assert.ok(shard !== undefined);
  return shard;
}

/** Kills the host of a voter that does not lead. */
function loseVoter(world: World, hostId?: string): void {
  const { membership, leader } = shardOf(world);
  const [, lost = ""] =
    [...membership.voters].find(([id, at]) => (hostId === undefined ? id !== leader : at === hostId)) ?? [];
  world.kill(Number(lost.slice(1)));
}

/** Milliseconds until the shard has three live voters. */
function msUntilFullyReplicated(world: World): number {
  const fromMs = world.nowMs;
  const isFullyReplicated = (): boolean => {
    const { membership, commit } = shardOf(world);
    const live = [...membership.voters].filter(([id, hostId]) => {
      const host = world.hosts.get(hostId);
      return host?.up === true && host.replica(1, id)?.match === commit;
    });
    return live.length >= 3;
  };
  assert.ok(world.runUntil(isFullyReplicated, LONG_MS));
  return world.nowMs - fromMs;
}

test("a lost vote is restored without a transfer: a non-voting member is promoted, and is replaced afterwards", () => {
  const world = loaded(6, { nonVotings: 1 });
  const [reader = 0] = shardOf(world).membership.nonVotings.keys();
  loseVoter(world);
  const ms = msUntilFullyReplicated(world);
  assert.ok(ms <= TIMING.downMs + 12 * STEP_MS, `${ms} ms, of which ${TIMING.downMs} until the host is down`);
  assert.ok(shardOf(world).membership.voters.has(reader));
  settled(world, 2 * LONG_MS);
  const { voters, nonVotings } = shardOf(world).membership;
  assert.deepEqual([voters.size, nonVotings.size], [3, 1]);
  quiet(world);
  assert.deepEqual(world.violations, []);
});

test("a non-voting member whose host breaks a rule for voters does not vote", () => {
  const zone = (i: number) => ({ zone: `z${i % 3}` });
  const world = loaded(9, { nonVotings: 1, placement: ["vary=zone!"] }, zone);
  const zoneOf = (hostId: string) => world.hosts.get(hostId)?.labels["zone"];
  const [[reader, readerHost] = [0, ""]] = shardOf(world).membership.nonVotings;
  const other = [...shardOf(world).membership.voters.values()].find((hostId) => zoneOf(hostId) !== zoneOf(readerHost));
  loseVoter(world, other);
  settled(world, 2 * LONG_MS);
  assert.ok(shardOf(world).membership.nonVotings.has(reader));
  assert.equal(new Set([...shardOf(world).membership.voters.values()].map(zoneOf)).size, 3);
});

test("a non-voting member votes in the zone of a voter only without a strict rule and a better host", () => {
  const votes = (rule: string, hasFreeHost: boolean): boolean => {
    const world = loaded(4, { nonVotings: 1, placement: [rule] }, (i) => ({ zone: `z${i % 3}` }));
    const [reader = 0] = shardOf(world).membership.nonVotings.keys();
    if (hasFreeHost) join(world, 5, { zone: "z2" });
    loseVoter(world, "h2");
    return world.runUntil(() => shardOf(world).membership.voters.has(reader), 3 * TIMING.downMs);
  };
  assert.deepEqual(
    [votes("vary=zone", false), votes("vary=zone!", false), votes("vary=zone", true)],
    [true, false, false],
  );
});

test("M4: a non-voting member that has not caught up does not vote", () => {
  const world = loaded(6, { nonVotings: 1 });
  const [[reader, hostId] = [0, ""]] = shardOf(world).membership.nonVotings;
  const replica = world.hosts.get(hostId)?.replica(1, reader);
  assert.ok(replica !== undefined);
  replica.match = 1;
  loseVoter(world);
  settled(world, 2 * LONG_MS);
  assert.ok(shardOf(world).membership.nonVotings.has(reader));
  assert.deepEqual(world.violations, []);
});

test("members of a group keep their purpose", () => {
  const world = loaded(6, { placement: ["replica:read=1;class=read"] }, (i) => (i > 4 ? { class: "read" } : {}));
  const [reader = 0] = shardOf(world).membership.nonVotings.keys();
  loseVoter(world);
  settled(world, 2 * LONG_MS);
  assert.ok(shardOf(world).membership.nonVotings.has(reader));
});
