/** Tests the restore of a shard that has lost all its members, in the small world. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { restoreSourceOf, STABLE_ERROR_PHRASES } from "../../../shared/codec/stored-phrases.js";
import { isOpError } from "../../../shared/errors.js";
import { join, LONG_MS, quiet, settled } from "../../../test/sim/planner/balance-kit.js";
import { TIMING, World } from "../../../test/sim/planner/planner-world.js";
import { planRestore } from "../index.js";

const REQUEST = { shardId: 1, from: '/my "backups" : monday/shard-1', why: "fire (by ann)" };

function refuses(code: string, text: RegExp) {
  return (error: unknown) => isOpError(error) && error.code === code && text.test(error.message);
}

/** A world in which all three hosts of a shard are lost, and three new hosts have joined. */
function burnt(): World {
  const world = World.ready(3, [{}]);
  settled(world);
  for (const i of [1, 2, 3]) world.kill(i);
  for (const i of [4, 5, 6]) join(world, i);
  world.run(4 * TIMING.downMs);
  return world;
}

function give(world: World, lost = ["h1", "h2", "h3"]): void {
  const { commands, silentHosts } = planRestore(world.view(), REQUEST);
  assert.deepEqual([...silentHosts].sort(), lost);
  const acknowledged = { kind: "acknowledgeLoss", hostIds: silentHosts, acknowledged: true, reason: "" } as const;
  assert.equal(world.commit({ ...acknowledged, atMs: world.nowMs }).code, "ok");
  for (const command of commands) assert.equal(world.commit(command).code, "ok");
}

test("one restored replica begins the next lineage, also across a failover; then the shard gets its members", () => {
  const world = burnt();
  world.lose = (what) => what === "request";
  give(world);
  world.run(1_000);
  world.failover(1);
  assert.throws(
    () => planRestore(world.view(), REQUEST),
    refuses("DL_ERR_OPERATION_OPEN", /is already restoring shard 1/),
  );
  world.lose = () => false;
  settled(world, 2 * LONG_MS);
  const asked = world.requests.filter(({ action }) => action.kind === "restore");
  assert.deepEqual(new Set(asked.map(({ fence, action }) => `${action.replicaId}@${fence.hostId}`)).size, 1);
  assert.ok(asked.every(({ action }) => action.kind === "restore" && action.from === REQUEST.from));
  const m = world.shards.get(1)?.membership;
  assert.deepEqual([m?.lineage, m?.voters.size], [1, 3]);
  quiet(world);
  const named = world.requests.flatMap(({ action }) => (action.kind === "restore" ? [action.lineage] : []));
  assert.deepEqual(new Set(named), new Set([1]), "the backup may be of an older lineage, so the request names it");
});

test("a second restore from the same backup begins another lineage", () => {
  const world = burnt();
  give(world);
  settled(world, 2 * LONG_MS);
  for (const i of [4, 5, 6]) world.kill(i);
  for (const i of [7, 8, 9]) join(world, i);
  world.run(4 * TIMING.downMs);
  give(world, ["h4", "h5", "h6"]);
  settled(world, 2 * LONG_MS);
  const named = world.requests.flatMap(({ action }) => (action.kind === "restore" ? [action.lineage] : []));
  assert.deepEqual([...new Set(named)], [1, 2]);
});

test("a member with data that returns before the replica is restored continues, and the restore ends", () => {
  const world = burnt();
  world.lose = (what) => what === "request";
  give(world);
  world.start(1);
  world.start(2);
  world.run(TIMING.suspectMs);
  world.lose = () => false;
  settled(world, 2 * LONG_MS);
  assert.equal(world.shards.get(1)?.membership.lineage, 0);
  assert.ok(
    world.state.history.some(({ state, note }) => state === "canceled" && /member with data is back/.test(note)),
  );
});

test("a restore is refused while a member may have data", () => {
  const world = World.ready(4, [{}]);
  settled(world);
  const restore = () => planRestore(world.view(), REQUEST);
  assert.throws(restore, refuses("DL_ERR_REJECTED", /has a leader/));
  const hosts = [...(world.shards.get(1)?.membership.voters.values() ?? [])].map((hostId) => Number(hostId.slice(1)));
  for (const i of hosts.slice(0, 2)) world.kill(i);
  world.run(TIMING.suspectMs + 1_000);
  assert.throws(restore, refuses("DL_ERR_SHARD_NOT_READY", /it may come back/));
  world.run(4 * TIMING.downMs);
  assert.throws(restore, refuses("DL_ERR_REJECTED", /still has data of shard 1: drumline recover/));
});

test("the path of an export without spaces is stored as it is, as in every earlier version", () => {
  const from = '/50%25"/shard-1';
  assert.equal(STABLE_ERROR_PHRASES.restoreFrom(from), `restore from ${from} : `);
  assert.equal(restoreSourceOf(`restore from ${from} : a fire : "again"`), from);
});
