/**
 * Tests recovery after a loss of quorum in the small world: the survivors, the choice among them, and the fate of the
 * others.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { TIMING, World } from "../../../test/sim/planner/planner-world.js";
import { assessQuorumLossById, type QuorumLossAssessment } from "../index.js";

const LONG_MS = 600_000;

/** Host numbers of the voters of shard 1. */
function holders(world: World): number[] {
  return [...(world.shards.get(1)?.membership.voters.values() ?? [])].map((hostId) => Number(hostId.slice(1)));
}

function lossOf(world: World): QuorumLossAssessment {
  const found = assessQuorumLossById(world.view(), 1);
  if ("code" in found) throw new Error(found.text);
  return found;
}

function refusal(world: World): string {
  const found = assessQuorumLossById(world.view(), 1);
  return "code" in found ? `${found.code} ${found.text}` : "";
}

/** Does the same as the API, with the survivor at this position. */
function recover(world: World, loss: QuorumLossAssessment, at = 0): number {
  const survivor = loss.survivors[at];
  assert.ok(survivor !== undefined);
  const { lineage, configChangeIndex: cci } = loss.membership;
  const lostHosts = loss.lost.filter((m) => m.silent).map((m) => m.hostId);
  const { replicaId, hostId, dataSetId } = survivor;
  const entries = [{ shardId: 1, survivor: { replicaId, hostId, dataSetId }, lineage, cci }];
  const result = world.commit({ kind: "recoverShards", entries, lostHosts, reason: "fire", atMs: world.nowMs });
  assert.equal(result.code, "ok", result.detail);
  return world.state.shards.get(1)?.operationId ?? 0;
}

function lineage(world: World): number {
  return world.shards.get(1)?.membership.lineage ?? -1;
}

function ended(world: World, operationId: number): string {
  const operation = world.state.history.find((o) => o.operationId === operationId);
  return `${operation?.state} ${operation?.note}`;
}

function loseQuorum(voters: number, lost: number, hosts = 2 * voters): World {
  const world = World.ready(hosts, [{ voters }]);
  assert.ok(world.runUntil(() => world.isWhole(1), LONG_MS));
  for (const i of holders(world).slice(0, lost)) world.kill(i);
  world.run(3 * TIMING.downMs);
  return world;
}

test("two of three lost: the survivor continues on command; it is repaired, and old members are cleaned up", () => {
  const world = World.ready(6, [{}]);
  assert.ok(world.runUntil(() => world.isWhole(1), LONG_MS));
  assert.match(refusal(world), /DL_ERR_REJECTED shard 1: it has a leader/);
  const [first = 0, second = 0, third = 0] = holders(world);
  world.kill(first);
  world.kill(second);
  assert.ok(world.runUntil(() => world.shards.get(1)?.leader === 0, 5_000));
  world.run(TIMING.suspectMs + 500);
  assert.match(refusal(world), /DL_ERR_SHARD_NOT_READY .*it may come back/);
  world.run(5 * TIMING.downMs);
  assert.equal(lineage(world), 0, "never by itself");
  assert.equal(world.lastPlan?.shards[0]?.health, "quorumLost");
  const loss = lossOf(world);
  assert.deepEqual(
    [loss.survivors.map((s) => s.hostId), loss.lost.map((m) => m.silent), loss.mayLose],
    [[`h${third}`], [true, true], true],
  );
  const operationId = recover(world, loss);
  assert.ok(world.runUntil(() => world.isWhole(1), LONG_MS));
  assert.equal(lineage(world), 1);
  assert.match(ended(world, operationId), /^done replica \d leads, lineage 1/);
  assert.equal(holders(world).length, 3);
  world.start(first);
  world.start(second);
  assert.ok(world.runUntil(() => [first, second].every((i) => world.host(i).replicas.size === 0), LONG_MS));
  assert.ok(!holders(world).includes(first));
  assert.deepEqual(world.violations, []);
});

test("the survivor whose log ends last continues; another one is refused", () => {
  const world = loseQuorum(5, 3);
  const [a = 0, b = 0] = holders(world).slice(3);
  const ids = [...(world.shards.get(1)?.membership.voters ?? [])];
  const replicaOn = (i: number) => world.host(i).replica(1, ids.find(([, h]) => h === `h${i}`)?.[0] ?? 0);
  const behind = replicaOn(a);
  if (behind !== undefined) behind.match -= 1;
  world.run(1_000);
  const loss = lossOf(world);
  assert.deepEqual(
    loss.survivors.map((s) => s.hostId),
    [`h${b}`, `h${a}`],
  );
  assert.equal(loss.knownLost, 0);
  const wrong = recover(world, loss, 1);
  world.run(2_000);
  assert.match(ended(world, wrong), /^failed replica \d on h\d holds more now/);
  assert.equal(lineage(world), 0);
  recover(world, lossOf(world));
  assert.ok(world.runUntil(() => world.isWhole(1), LONG_MS));
  assert.deepEqual(world.violations, []);
});

test("losses are reported: entries known to be committed, and none if every quorum had a survivor", () => {
  const world = loseQuorum(3, 2);
  const [, , last = 0] = holders(world);
  for (const replica of world.replicasOn(world.host(last))) replica.match -= 2;
  world.run(1_000);
  assert.deepEqual([lossOf(world).mayLose, lossOf(world).knownLost], [true, 2]);
  const even = loseQuorum(4, 2);
  assert.deepEqual([lossOf(even).mayLose, lossOf(even).knownLost], [false, 0]);
});

test("if the quorum returns first, the recovery ends and nothing is forced", () => {
  const world = loseQuorum(3, 2);
  const [first = 0] = holders(world);
  world.lose = (what) => what === "request";
  const operationId = recover(world, lossOf(world));
  world.run(3_000);
  world.lose = () => false;
  world.lose = (what) => what === "request" && world.shards.get(1)?.leader === 0;
  world.start(first);
  for (const replica of world.replicasOn(world.host(first))) replica.running = true;
  assert.ok(world.runUntil(() => world.state.shards.get(1)?.operationId !== operationId, LONG_MS));
  assert.match(ended(world, operationId), /^canceled shard 1: /);
  assert.ok(world.runUntil(() => world.isWhole(1), LONG_MS));
  assert.equal(lineage(world), 0);
});

test("another master continues it, even if paused; a repeated command creates no second operation", () => {
  const world = loseQuorum(3, 2);
  world.commit({ kind: "setScheduler", paused: true, reason: "outage", atMs: world.nowMs });
  world.lose = (what) => what === "request";
  const loss = lossOf(world);
  const operationId = recover(world, loss);
  assert.throws(() => recover(world, loss), /operation \d+ recovers shard 1/);
  world.run(2_000);
  world.failover(1);
  world.lose = () => false;
  assert.ok(world.runUntil(() => ended(world, operationId).startsWith("done"), LONG_MS));
  assert.equal(lineage(world), 1);
  world.commit({ kind: "setScheduler", paused: false, reason: "", atMs: world.nowMs });
  assert.ok(world.runUntil(() => world.isWhole(1), LONG_MS));
  assert.deepEqual(world.violations, []);
});
