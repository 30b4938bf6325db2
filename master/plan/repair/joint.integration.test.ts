/** Moves by joint consensus, in the planner's model: three zones, with a spare host in each. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { FEATURE_LEVEL_MAX } from "../../../shared/types/features.js";
import { type Membership, membersOf } from "../../../shared/types/membership.js";
import { survives } from "../../../test/kit/survival.js";
import { TIMING, World } from "../../../test/sim/planner/planner-world.js";
import type { ShardSpec } from "../../db/index.js";
import { assessQuorumLossById, explainShard } from "../index.js";

const ZONES = ["z0", "z1", "z2"];

function membershipOf(world: World): Membership {
  return world.shards.get(1)?.membership ?? assert.fail();
}

/** Begins to drain the host of one voter or witness of shard 1, and returns that member. */
function beginDrain(spec: Partial<ShardSpec>, group: "voters" | "witnesses") {
  const world = World.ready(9, [spec], (i) => ({ zone: `z${i % 3}` }));
  assert.equal(world.commit({ kind: "setFeatureLevel", level: FEATURE_LEVEL_MAX }).code, "ok");
  assert.ok(world.runUntil(() => world.whole && world.state.operations.size === 0, 30_000));
  const [[replicaId, hostId] = assert.fail()] = membershipOf(world)[group];
  world.commit({ kind: "setDraining", hostId, draining: true, atMs: world.nowMs });
  return { world, replicaId, hostId };
}

function isDrained(world: World, replicaId: number): boolean {
  return membershipOf(world).removed.has(replicaId) && world.state.operations.size === 0;
}

function membersIn(world: World, zone: string): number[] {
  const members = [...membersOf(membershipOf(world))];
  return members.filter(([, hostId]) => world.hosts.get(hostId)?.labels["zone"] === zone).map(([id]) => id);
}

function runUntilJoint(world: World) {
  assert.ok(world.runUntil(() => membershipOf(world).joint !== undefined, 30_000));
  return membershipOf(world).joint ?? assert.fail();
}

/** Cancels the open operation, while the masters do not know yet that its joint configuration has begun. */
function cancelWithHold(world: World): void {
  const { operationId } = world.state.shards.get(1) ?? assert.fail();
  const hold = { holdUntilMs: world.nowMs + 600_000, reason: "test", atMs: world.nowMs };
  assert.equal(world.commit({ kind: "cancelOperation", operationId, ...hold }).code, "ok");
}

const MOVES = [
  ["one of three voters", { voters: 3 }, "voters"],
  ["one of five voters", { voters: 5 }, "voters"],
  ["a voter beside a witness", { voters: 2, witnesses: 1 }, "voters"],
  ["a witness", { voters: 2, witnesses: 1 }, "witnesses"],
] as const;

for (const [name, spec, group] of MOVES) {
  test(`${name} moves, and a zone is lost after any pass: the shard keeps a quorum, and is repaired`, () => {
    for (const zone of ZONES) {
      for (let passes = 0, isMoving = true; isMoving; passes++) {
        const { world, replicaId } = beginDrain(spec, group);
        for (let i = 0; i < passes; i++) world.step();
        isMoving = !isDrained(world, replicaId);
        const at = `${zone} lost after ${passes} passes`;
        assert.ok(passes < 100, "the move never ends");
        for (let i = 1; i <= 9; i++) if (`z${i % 3}` === zone) world.kill(i);
        const isRepaired = (): boolean => {
          assert.ok(survives(membershipOf(world), membersIn(world, zone)), at);
          return isDrained(world, replicaId) && membersIn(world, zone).length === 0 && world.whole;
        };
        assert.ok(
          world.runUntil(isRepaired, 20 * TIMING.downMs),
          `${at}\n${explainShard(world.view(), 0, 1).join("\n")}`,
        );
        assert.equal(membershipOf(world).joint, undefined, at);
        assert.deepEqual(world.violations, [], at);
      }
    }
  });
}

test("with an even number of votes, a move uses plain changes", () => {
  const { world, replicaId } = beginDrain({ voters: 4 }, "voters");
  assert.ok(world.runUntil(() => isDrained(world, replicaId), 30_000));
  const promotions = world.requests.flatMap(({ action }) => (action.kind === "promote" ? [action.replaces] : []));
  assert.deepEqual([...new Set(promotions)], [undefined]);
});

test("the status shows a joint configuration", () => {
  const { world } = beginDrain({}, "voters");
  const { outgoing, incoming } = runUntilJoint(world);
  world.step();
  world.commit({ kind: "setScheduler", paused: true, reason: "", atMs: world.nowMs });
  world.run(2_000);
  const text = explainShard(world.view(), 0, 1).join("\n");
  assert.ok(text.includes(`joint consensus: replica ${incoming} replaces replica ${outgoing}`), text);
  assert.ok(text.includes("quorum 2, margin 1"), text);
});

test("after a loss of quorum, the member that a move removes is the last choice among equal logs", () => {
  for (const keepsIncoming of [true, false]) {
    const { world } = beginDrain({}, "voters");
    const { outgoing, incoming } = runUntilJoint(world);
    world.step();
    world.commit({ kind: "setScheduler", paused: true, reason: "", atMs: world.nowMs });
    world.run(2_000);
    const { voters } = membershipOf(world);
    const kept = keepsIncoming ? incoming : [...voters.keys()].find((id) => id !== outgoing && id !== incoming);
    for (const [id, hostId] of voters) if (id !== outgoing && id !== kept) world.kill(Number(hostId.slice(1)));
    world.run(3 * TIMING.downMs);
    const loss = assessQuorumLossById(world.view(), 1);
    assert.deepEqual("code" in loss ? loss : loss.survivors.map(({ replicaId }) => replicaId), [kept, outgoing]);
  }
});

test("the pair of a canceled move ends even on hold: the new member leaves, unless the old one must", () => {
  for (const group of ["voters", "witnesses"] as const) {
    for (const draining of [true, false]) {
      const { world, hostId } = beginDrain({ voters: 2, witnesses: 1 }, group);
      const { outgoing, incoming } = runUntilJoint(world);
      cancelWithHold(world);
      world.commit({ kind: "setDraining", hostId, draining, atMs: world.nowMs });
      assert.ok(
        world.runUntil(() => isDrained(world, draining ? outgoing : incoming), 30_000),
        `${group} ${draining}`,
      );
      assert.equal(membershipOf(world).joint, undefined);
      assert.deepEqual(world.violations, []);
    }
  }
});

test("an operation that was opened before a late joint change took effect is canceled, and the pair ends first", () => {
  const { world } = beginDrain({}, "voters");
  const { outgoing } = runUntilJoint(world);
  cancelWithHold(world);
  world.commit({ kind: "holdShard", shardId: 1, untilMs: 0, reason: "", atMs: world.nowMs });
  const { confirmed, dataSets } = world.state.shards.get(1) ?? assert.fail();
  const { voters, lineage, configChangeIndex: cci } = confirmed ?? assert.fail();
  const [replicaId, hostId] = [...voters].find(([id]) => id !== outgoing) ?? assert.fail();
  const targets = [{ replicaId, hostId, dataSetId: dataSets.get(replicaId) ?? "" }];
  const steps = [{ kind: "remove", targets, expectedLineage: 0, expectedCci: 0 }] as const;
  const about = { shardId: 1, reason: "", lineage, cci, atMs: 0 };
  assert.equal(world.commit({ kind: "openOperation", operation: "remove", steps, ...about }).code, "ok");
  assert.ok(world.runUntil(() => isDrained(world, outgoing), 30_000));
  assert.ok(membershipOf(world).voters.has(replicaId));
  assert.deepEqual(world.violations, []);
});
