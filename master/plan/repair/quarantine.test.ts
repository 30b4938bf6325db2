/** Tests a replica whose state differs: it stops serving, is never copied from, and is replaced by normal repair. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { World } from "../../../test/sim/planner/planner-world.js";
import { explainShard } from "../index.js";

/** Quarantines a replica of shard 1: the leader or a follower. */
function quarantine(world: World, which: "leader" | "follower"): { replicaId: number; hostId: string } {
  const { membership: m, leader } = world.shards.get(1) ?? assert.fail("there is no shard 1");
  const [replicaId, hostId] =
    [...m.voters].find(([id]) => (id === leader) === (which === "leader")) ?? assert.fail("nobody is it");
  const at = { index: 5, lineage: m.lineage, cci: m.configChangeIndex, reason: "test", atMs: world.nowMs };
  const { code } = world.commit({ kind: "quarantine", shardId: 1, replicaIds: [replicaId], ...at });
  assert.equal(code, "ok");
  return { replicaId, hostId };
}

function explained(world: World): string {
  return explainShard(world.view(), world.view().detector.effectiveMs, 1).join("; ");
}

for (const which of ["follower", "leader"] as const) {
  test(`a diverged ${which} stops, is replaced, and none of its state is copied`, () => {
    const world = World.ready(4, [{}]);
    world.run(10_000);
    const { replicaId, hostId } = quarantine(world, which);
    const host = world.hosts.get(hostId) ?? assert.fail("it has a host");
    // The host refuses the first request, so the replica leads for some more seconds.
    host.refuseNext = 1;
    const shard = world.shards.get(1) ?? assert.fail("there is no shard 1");
    let ledWhileCopied = false;
    const done = world.runUntil(() => {
      ledWhileCopied ||= shard.leader === replicaId && shard.membership.nonVotings.size > 0;
      return world.whole && !shard.membership.voters.has(replicaId);
    }, 120_000);
    assert.ok(done, explained(world));
    assert.equal(ledWhileCopied, false);
    const stops = world.requests.filter((r) => r.action.kind === "stop" && r.action.replicaId === replicaId);
    assert.ok(stops.length > 0);
    if (which === "leader") assert.ok(world.requests.some((r) => r.action.kind === "transferLeader"));
    // No operation was started and then discarded.
    assert.ok(world.state.history.every((o) => o.state !== "failed"));
    assert.deepEqual(world.violations, []);
    // After that nothing more happens.
    const { length } = world.commands;
    world.run(60_000);
    assert.equal(world.commands.slice(length).filter((c) => c.kind === "openOperation").length, 0);
  });
}

test("its host restarts, and the replica is stopped again", () => {
  const world = World.ready(3, [{}]);
  world.run(10_000);
  // The replica is not replaced while the shard is held.
  const { replicaId, hostId } = quarantine(world, "follower");
  world.commit({ kind: "holdShard", shardId: 1, untilMs: world.nowMs + 1e6, reason: "test", atMs: world.nowMs });
  const replica = () => world.hosts.get(hostId)?.replica(1, replicaId);
  assert.ok(
    world.runUntil(() => replica()?.running === false, 30_000),
    explained(world),
  );
  world.run(30_000);
  assert.equal(replica()?.running, false, "it is not restarted in place");
  const running = replica() ?? assert.fail("its data is there");
  running.running = true;
  assert.ok(
    world.runUntil(() => replica()?.running === false, 30_000),
    explained(world),
  );
});

test("with three hosts it is removed before its replacement", () => {
  const world = World.ready(3, [{}]);
  world.run(10_000);
  const { replicaId } = quarantine(world, "follower");
  const gone = () => world.whole && world.shards.get(1)?.membership.removed.has(replicaId) === true;
  assert.ok(world.runUntil(gone, 300_000), explained(world));
  assert.deepEqual(world.violations, []);
});

test("it keeps running while the others are no quorum without it", () => {
  const world = World.ready(4, [{}]);
  world.run(10_000);
  const { replicaId, hostId } = quarantine(world, "follower");
  const other = [...(world.shards.get(1)?.membership.voters.values() ?? [])].find((id) => id !== hostId) ?? "";
  const dead = world.hosts.get(other) ?? assert.fail("it has a host");
  dead.up = false;
  dead.diedMs = world.nowMs;
  // The failure may not be noticed yet, so one pass may still ask the replica to stop. After that none may.
  world.run(world.config.timing.suspectMs + 2_000);
  const replica = world.hosts.get(hostId)?.replica(1, replicaId);
  if (replica !== undefined) replica.running = true;
  const { length } = world.requests;
  world.run(20_000);
  const stops = world.requests.slice(length).filter((r) => r.action.kind === "stop");
  assert.deepEqual(stops, []);
  assert.match(explained(world), /is not stopped: the others are not a quorum/);
});
