/** What `status` says about members that do not get their leader's entries in time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CONFIG } from "../../../test/sim/planner/planner-data-plane.js";
import { TIMING, World } from "../../../test/sim/planner/planner-world.js";
import { collectShardWarnings } from "../../views/shard-views.js";
import { explainBrokenLinks } from "../index.js";

/** Clients write this many entries in each step, of which a new member takes 40. Returns what `status` says then. */
function notesAt(entries: number): string {
  const world = World.ready(4, [{}]);
  const shard = world.shards.get(1) ?? assert.fail();
  const voters = [...shard.membership.voters];
  const write = (count: number): false => {
    shard.commit += count;
    for (const [id, hostId] of voters)
      Object.assign(world.hosts.get(hostId)?.replica(1, id) ?? {}, { match: shard.commit });
    return false;
  };
  write(50_000);
  world.kill(Number(voters[0]?.[1].slice(1)));
  world.runUntil(() => write(entries), 2 * TIMING.downMs + 2 * TIMING.disconnectedMs);
  assert.equal(shard.membership.nonVotings.size, 1);
  return collectShardWarnings({ view: world.view(), plan: world.lastPlan ?? assert.fail() }).shardNotes.join();
}

test("status names a new member that does not catch up with the log, but not one that catches up slowly", () => {
  assert.match(notesAt(45), /^shard 1: the new replica \d+ on h\d cannot catch up: it is \d+ entries behind/);
  assert.equal(notesAt(35), "");
});

test("a host that reports while its leader misses it stays named between two gaps; one that was dead is not", () => {
  const world = World.ready(3, [{}]);
  const shard = world.shards.get(1) ?? assert.fail();
  const [replicaId, hostId] = [...shard.membership.voters].find(([id]) => id !== shard.leader) ?? assert.fail();
  const number = Number(hostId.slice(1));
  world.kill(number);
  world.run(2 * TIMING.suspectMs);
  world.start(number);
  assert.equal(
    world.runUntil(() => explainBrokenLinks(world.view()).size > 0, 10_000),
    false,
  );

  const { heardMs } = shard;
  heardMs.set = (id, atMs) => (id === replicaId ? heardMs : Map.prototype.set.call(heardMs, id, atMs));
  world.run(2 * TIMING.suspectMs);
  heardMs.set = Map.prototype.set;
  world.run(2_000);
  assert.deepEqual([world.lastPlan?.unhealthyShards, [...explainBrokenLinks(world.view()).keys()]], [0, [hostId]]);
  world.run(CONFIG.coolMs);
  assert.equal(explainBrokenLinks(world.view()).size, 0);
});

test("a leader that hears none of its voters is named, and they are not", () => {
  const world = World.ready(3, [{}]);
  const { heardMs, membership, leader } = world.shards.get(1) ?? assert.fail();
  heardMs.set = (id, atMs) => (id === leader ? Map.prototype.set.call(heardMs, id, atMs) : heardMs);
  world.run(2 * TIMING.suspectMs);
  assert.deepEqual([...explainBrokenLinks(world.view()).keys()], [membership.voters.get(leader)]);
});
