/**
 * Tests the order of promotion and removal in the small world, which checks M9 at every membership change: a repair
 * never makes a shard weaker than it would be without it.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LONG_MS, settled } from "../../../test/sim/planner/balance-kit.js";
import { CONFIG } from "../../../test/sim/planner/planner-data-plane.js";
import { specOf, TIMING, World } from "../../../test/sim/planner/planner-world.js";
import {
  type Operation,
  type OperationKind,
  type OperationStepKind,
  type ShardSpec,
  stepTargetOf,
} from "../../db/index.js";
import { describeWaitReasons } from "../pass/wait-text.js";
import { buildReplicaAdditionSteps } from "./repair.js";
import { checkOperationCancelable } from "./replacement.js";

function ready(spec: Partial<ShardSpec> = {}): World {
  const world = World.ready(10, [spec]);
  world.balanceUntilMs = 0;
  settled(world);
  world.requests.length = 0;
  return world;
}

function shardOf(world: World) {
  return world.shards.get(1) ?? assert.fail("no shard");
}

/** Hosts of the voters that do not lead. */
function followers(world: World): string[] {
  const { membership, leader } = shardOf(world);
  return [...membership.voters].filter(([id]) => id !== leader).map(([, hostId]) => hostId);
}

function kill(world: World, hostId = ""): void {
  world.kill(Number(hostId.slice(1)));
}

/** The promotions and removals that were requested, without repetitions. */
function swaps(world: World): string {
  const asked = world.requests.filter(({ action }) => action.kind === "promote" || action.kind === "remove");
  const once = new Set(asked.map(({ action }) => `${action.kind} ${action.replicaId}`));
  return [...once].map((text) => text.split(" ")[0]).join(" ");
}

function reach(world: World, kind: OperationStepKind): Operation {
  const found = () => [...world.state.operations.values()].find((o) => o.steps[o.step]?.kind === kind);
  assert.ok(world.runUntil(() => found() !== undefined, LONG_MS));
  return found() ?? assert.fail();
}

/** Opens an operation that promotes first, as moves do, and as every repair of versions 0.1 and 0.2 does. */
function open(world: World, kind: OperationKind, from = ""): void {
  const { voters, lineage, configChangeIndex: cci } = shardOf(world).membership;
  const [replicaId = 0] = [...voters].find(([, hostId]) => hostId === from) ?? [];
  const { hostId, dataSetId } = [...world.hosts.values()].find((h) => h.up && h.replicas.size === 0) ?? assert.fail();
  const steps = buildReplicaAdditionSteps(
    kind,
    { replicaId: 0, hostId, dataSetId },
    { replicaId, hostId: from, dataSetId: "" },
  );
  const at = { lineage, cci, atMs: 0 };
  assert.equal(
    world.commit({ kind: "openOperation", operation: kind, shardId: 1, reason: "", steps, ...at }).code,
    "ok",
  );
}

function drain(world: World, hostId = ""): void {
  world.commit({ kind: "drainHosts", hostIds: [hostId], draining: true, reason: "", atMs: 1 });
}

const SHAPES: readonly (readonly [spec: Partial<ShardSpec>, lost: number, order: string])[] = [
  [{ voters: 3 }, 1, "remove promote"],
  [{ voters: 3, nonVotings: 1 }, 1, "remove promote"],
  [{ voters: 2, witnesses: 1 }, 1, "remove promote"],
  [{ voters: 5 }, 1, "remove promote"],
  [{ voters: 5 }, 2, "remove promote remove promote"],
  [{ voters: 4, witnesses: 1 }, 2, "remove promote remove promote"],
  [{ voters: 3, witnesses: 2 }, 2, "remove promote remove promote"],
  [{ voters: 4 }, 1, "promote remove"],
  [{ voters: 3, witnesses: 1 }, 1, "promote remove"],
];

for (const [spec, lost, order] of SHAPES) {
  test(`M9: ${JSON.stringify(spec)} loses ${lost}: ${order}; the new member may die as soon as it votes`, () => {
    const [calm, struck] = [ready(spec), ready(spec)];
    for (const world of [calm, struck]) for (const hostId of followers(world).slice(0, lost)) kill(world, hostId);
    settled(calm);
    assert.equal(swaps(calm), order);

    const before = shardOf(struck).membership.voters;
    const newMember = () => [...shardOf(struck).membership.voters].find(([id]) => !before.has(id));
    assert.ok(struck.runUntil(() => newMember() !== undefined, LONG_MS));
    kill(struck, newMember()?.[1]);
    assert.ok(!struck.runUntil(() => shardOf(struck).leader === 0, 4 * TIMING.downMs), "the quorum is lost");
    settled(struck);
  });
}

test("a lost voter stays while its replacement is not live", () => {
  const world = ready();
  const [lost = ""] = followers(world);
  kill(world, lost);
  const { hostId } = stepTargetOf(reach(world, "remove"), "join") ?? assert.fail();
  world.lose = (what) => what === "request";
  kill(world, hostId);
  world.run(TIMING.suspectMs + 500);
  world.lose = () => false;
  world.run(1_000);
  assert.ok(followers(world).includes(lost));
  assert.match(
    describeWaitReasons(world.lastPlan?.shards[0]?.waits ?? []),
    /the new replica \d+ is down or has not caught up/,
  );
  settled(world);
});

test("a move ends when the host of its new voter stays away from NATS, and the old voter stays", () => {
  const world = ready();
  const [from = ""] = followers(world);
  open(world, "move", from);
  const operation = reach(world, "remove");
  const { hostId } = stepTargetOf(operation, "join") ?? assert.fail();
  world.lose = (what) => what === "request";
  world.host(Number(hostId.slice(1))).linked = false;
  world.run(TIMING.suspectMs + 500);
  world.lose = () => false;
  world.run(2 * TIMING.downMs);
  assert.ok(!world.state.operations.has(operation.operationId));
  assert.deepEqual([followers(world).length, followers(world).includes(from)], [2, true]);
});

for (const [voters, isJoint] of [
  [3, true],
  [2, false],
] as const) {
  test(`if a shard of ${voters} voters gets one more during a move, only a joint pair still loses its old voter`, () => {
    const world = ready({ voters });
    const [from = ""] = followers(world);
    open(world, "move", from);
    assert.ok(world.runUntil(() => shardOf(world).membership.voters.size > voters, LONG_MS));
    assert.equal(shardOf(world).membership.joint !== undefined, isJoint);
    world.commit({ kind: "updateSpec", shardId: 1, spec: specOf({ voters: voters + 1 }), atMs: 0 });
    settled(world);
    const { note } = world.state.history.find(({ kind }) => kind === "move") ?? assert.fail();
    assert.equal(note, isJoint ? "all steps are complete" : "the shard no longer has a surplus voter");
    assert.equal(swaps(world), isJoint ? "promote remove promote" : "promote");
    assert.deepEqual([shardOf(world).membership.joint, followers(world).length], [undefined, voters]);
  });
}

test("a replacement can be canceled until the lost voter is removed", () => {
  const world = ready();
  kill(world, followers(world)[0]);
  const { operationId } = reach(world, "remove");
  checkOperationCancelable(world.state.view(), operationId);
  reach(world, "promote");
  assert.throws(() => checkOperationCancelable(world.state.view(), operationId), { code: "DL_ERR_REJECTED" });
});

test("a new member whose snapshot may come from a diverged leader never votes, even at the last steps", () => {
  const world = ready({ voters: 5 });
  kill(world, followers(world)[0]);
  const { replicaId } = stepTargetOf(reach(world, "remove"), "join") ?? assert.fail();
  const replicaIds = [shardOf(world).leader];
  const { lineage, configChangeIndex: cci } = shardOf(world).membership;
  const at = { index: 1, lineage, cci, reason: "", atMs: 1 };
  assert.equal(world.commit({ kind: "quarantine", shardId: 1, replicaIds, ...at }).code, "ok");
  assert.ok(world.runUntil(() => shardOf(world).membership.removed.has(replicaId), LONG_MS));
});

test("moves, drains and added voters promote first", () => {
  const orders = [
    (world: World) => open(world, "move", followers(world)[0]),
    (world: World) => drain(world, followers(world)[0]),
    (world: World) => world.commit({ kind: "updateSpec", shardId: 1, spec: specOf({ voters: 4 }), atMs: 0 }),
  ].map((begin) => {
    const world = ready();
    begin(world);
    world.step();
    settled(world);
    return swaps(world);
  });
  assert.deepEqual(orders, ["promote remove", "promote remove", "promote"]);
});

for (const kind of ["replace", "move"] as const) {
  test(`M9: a ${kind} that was recorded with the promotion first removes a dead voter first, and is done`, () => {
    const world = ready();
    const [old] = followers(world);
    kill(world, old);
    world.run(TIMING.suspectMs + 500);
    open(world, kind, old);
    world.failover(1);
    settled(world);
    assert.equal(swaps(world), "remove promote");
    const ended = world.state.history.slice(1).map((o) => `${o.kind} ${o.state}`);
    assert.deepEqual(ended, [`${kind} done`]);
  });
}

test("a draining host that returns before its voter is removed keeps it until the replacement votes", () => {
  const world = ready();
  const [old = ""] = followers(world);
  shardOf(world).commit += 3_000;
  world.run(20_000);
  kill(world, old);
  reach(world, "catchUp");
  drain(world, old);
  world.start(Number(old.slice(1)));
  settled(world);
  assert.equal(swaps(world), "promote remove");
});

const UNHURRIED = {
  drain: (world: World) => drain(world, followers(world)[0]),
  enlargement: (world: World) => world.commit({ kind: "updateSpec", shardId: 1, spec: specOf({ voters: 5 }), atMs: 0 }),
};

for (const [name, begin] of Object.entries(UNHURRIED)) {
  test(`a voter that is lost during the ${name} is replaced first, by the new member that is catching up`, () => {
    const world = ready();
    shardOf(world).commit += 4_000;
    world.run(30_000);
    begin(world);
    const { replicaId } = stepTargetOf(reach(world, "catchUp"), "join") ?? assert.fail();
    const lost = followers(world)[1] ?? "";
    kill(world, lost);
    assert.ok(world.runUntil(() => shardOf(world).membership.voters.has(replicaId), LONG_MS));
    assert.ok(!followers(world).includes(lost));
    settled(world);
  });
}

test("a new member that is cut off after the promotion leaves as soon as its host is failing", () => {
  const world = ready();
  drain(world, followers(world)[0] ?? "");
  const { hostId, replicaId } = stepTargetOf(reach(world, "remove"), "join") ?? assert.fail();
  world.lose = (what) => what === "request";
  (world.hosts.get(hostId) ?? assert.fail()).isolatedMs = world.nowMs;
  world.run(TIMING.suspectMs + 500);
  world.lose = () => false;
  assert.ok(world.runUntil(() => shardOf(world).membership.removed.size > 0, 3 * TIMING.downMs));
  assert.deepEqual([[...shardOf(world).membership.removed], world.violations], [[replicaId], []]);
});

test("a drained voter stays if its replacement dies after the promotion", () => {
  const world = ready();
  const [old = ""] = followers(world);
  drain(world, old);
  const { hostId, replicaId } = stepTargetOf(reach(world, "remove"), "join") ?? assert.fail();
  world.lose = (what) => what === "request";
  kill(world, hostId);
  world.run(TIMING.suspectMs + 500);
  world.lose = () => false;
  assert.ok(world.runUntil(() => shardOf(world).membership.removed.size > 0, LONG_MS));
  assert.deepEqual([...shardOf(world).membership.removed], [replicaId]);
  assert.ok(world.runUntil(() => world.whole && !followers(world).includes(old), LONG_MS));
  assert.deepEqual(world.violations, []);
});

test("a move ends when its target reports, but never starts the replica", () => {
  const world = ready();
  open(world, "move", followers(world)[0]);
  const { operationId } = reach(world, "join");
  world.lose = (what) => what === "request";
  assert.ok(world.runUntil(() => !world.state.operations.has(operationId), CONFIG.progressMs + 2_000));
  assert.match(world.state.history.at(-1)?.note ?? "", /has got no further/);
});

test("a move fails if its new replica is never live long enough to be promoted", () => {
  const world = ready();
  const [from = ""] = followers(world);
  open(world, "move", from);
  const operation = reach(world, "promote");
  const { operationId } = operation;
  // The planner needs a moment to learn whether a voter without NATS still runs.
  world.host(Number(from.slice(1))).linked = false;
  world.lose = (what) => what === "request";
  world.run(TIMING.suspectMs + 500);
  world.lose = () => false;
  const { hostId } = stepTargetOf(operation, "join") ?? assert.fail();
  const [replica = assert.fail()] = world.replicasOn(world.host(Number(hostId.slice(1))));
  for (
    let passedMs = 0;
    passedMs < 3 * CONFIG.progressMs && world.state.operations.has(operationId);
    passedMs += 1_000
  ) {
    if (passedMs % 2_000 === 0) replica.behindMs = 1_000;
    else delete replica.behindMs;
    world.run(1_000);
  }
  assert.match(world.state.history.find((one) => one.operationId === operationId)?.note ?? "", /does not stay live/);
});

test("a dead voter is removed first although its leader has restarted its count of the silence", () => {
  const world = ready();
  const [from = ""] = followers(world);
  const [replicaId = 0] = [...shardOf(world).membership.voters].find(([, hostId]) => hostId === from) ?? [];
  // In a maintenance the host does not become Down, so only the leader's report shows that the voter is gone.
  world.commit({ kind: "setMaintenance", hostId: from, untilMs: world.nowMs + LONG_MS, reason: "", atMs: 0 });
  kill(world, from);
  world.run(2 * CONFIG.memberSilentMs);
  open(world, "move", from);
  reach(world, "promote");
  world.run(1.5 * CONFIG.memberSilentMs);
  assert.equal(swaps(world), "");
  shardOf(world).heardMs.set(replicaId, world.nowMs);
  assert.ok(world.runUntil(() => world.state.operations.size === 0, LONG_MS));
  assert.equal(swaps(world), "remove promote");
});
