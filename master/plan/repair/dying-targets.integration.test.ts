/**
 * Lets the target of every kind of operation fail, in every way and at every moment of the operation. The operation
 * says what it waits for and ends, and the shard becomes whole on other hosts.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isChosen } from "../../../test/kit/volume.js";
import { LONG_MS, settled } from "../../../test/sim/planner/balance-kit.js";
import { STEP_MS, specOf, TIMING, World } from "../../../test/sim/planner/planner-world.js";
import { type Operation, type ShardSpec, stepTargetOf } from "../../db/index.js";
import { assessQuorumLossById, explainShard, planRestore } from "../index.js";
import { buildReplicaAdditionSteps } from "./repair.js";

const numberOf = (hostId = ""): number => Number(hostId.slice(1));
const membershipOf = (world: World) => world.shards.get(1)?.membership ?? assert.fail("no shard");
const operationOf = (world: World): Operation | undefined => [...world.state.operations.values()][0];

function change(spec: Partial<ShardSpec>) {
  return (world: World) => world.commit({ kind: "updateSpec", shardId: 1, spec: specOf(spec), atMs: 0 });
}

function drain(role: "voters" | "witnesses") {
  return (world: World) => {
    const hostIds = [...membershipOf(world)[role].values()].slice(-1);
    world.commit({ kind: "drainHosts", hostIds, draining: true, reason: "", atMs: 1 });
  };
}

function lose(world: World, count: number): void {
  for (const hostId of [...membershipOf(world).voters.values()].slice(-count)) world.kill(numberOf(hostId));
  if (count > 1) world.run(TIMING.downMs);
}

function move(role: "voters" | "nonVotings") {
  return (world: World) => {
    const { lineage, configChangeIndex: cci, [role]: members } = membershipOf(world);
    const [replicaId, from] = [...members].at(-1) ?? assert.fail();
    const { hostId, dataSetId } = [...world.hosts.values()].find((h) => h.replicas.size === 0) ?? assert.fail();
    const kind = role === "voters" ? "move" : "addNonVoting";
    const steps = buildReplicaAdditionSteps(
      kind,
      { replicaId: 0, hostId, dataSetId },
      { replicaId, hostId: from, dataSetId: "" },
    );
    world.commit({ kind: "openOperation", operation: "move", shardId: 1, reason: "", steps, lineage, cci, atMs: 0 });
  };
}

function recover(world: World): void {
  const loss = assessQuorumLossById(world.view(), 1);
  const survivor = "code" in loss ? assert.fail(loss.text) : (loss.survivors[0] ?? assert.fail());
  const { lineage, configChangeIndex: cci } = membershipOf(world);
  const entries = [{ shardId: 1, survivor, lineage, cci }];
  world.commit({ kind: "recoverShards", entries, lostHosts: [], reason: "", atMs: 1 });
}

function restore(world: World): void {
  for (const command of planRestore(world.view(), { shardId: 1, from: "/b", why: "" }).commands) world.commit(command);
}

interface Kind {
  /** Undefined: there is no shard at first. */
  readonly spec?: Partial<ShardSpec>;
  readonly before?: (world: World) => void;
  readonly begin: (world: World) => void;
  /** The target is the shard's only replica, so only an operator can choose another. */
  readonly isAlone?: boolean;
}

const KINDS: Readonly<Record<string, Kind>> = {
  creation: { begin: (world) => world.createShard() },
  repair: { spec: {}, begin: (world) => lose(world, 1) },
  "repair by a stand-in": { spec: { nonVotings: 1 }, begin: (world) => lose(world, 1) },
  "repair beside a witness": { spec: { voters: 2, witnesses: 1 }, begin: (world) => lose(world, 1) },
  drain: { spec: {}, begin: drain("voters") },
  "drain of a witness": { spec: { voters: 2, witnesses: 1 }, begin: drain("witnesses") },
  move: { spec: {}, begin: move("voters") },
  "move of a non-voting member": { spec: { nonVotings: 1 }, begin: move("nonVotings") },
  "added voter": { spec: {}, begin: change({ voters: 4 }) },
  "added non-voting member": { spec: {}, begin: change({ nonVotings: 1 }) },
  "added witness": { spec: { voters: 2 }, begin: change({ voters: 2, witnesses: 1 }) },
  removal: { spec: { voters: 4 }, begin: change({}) },
  recovery: { spec: {}, before: (world) => lose(world, 2), begin: recover, isAlone: true },
  restore: { spec: {}, before: (world) => lose(world, 3), begin: restore, isAlone: true },
};

const FATES: Readonly<Record<string, (world: World, host: number) => void>> = {
  dies: (world, host) => world.kill(host),
  "loses its disk": (world, host) => world.start(host, true),
  "refuses its directory": (world, host) => {
    world.host(host).directoryFault = "DL_ERR_DATA_STALE: an old copy";
    world.host(host).replicas.clear();
  },
};

/** The world `moment` rounds after the operation was opened; undefined if it has ended by then. */
function at({ spec, before, begin }: Kind, moment: number): World | undefined {
  const world = World.ready(9, spec === undefined ? [] : [spec]);
  world.balanceUntilMs = 0;
  settled(world);
  before?.(world);
  begin(world);
  assert.ok(world.runUntil(() => operationOf(world) !== undefined, LONG_MS));
  const { operationId } = operationOf(world) ?? assert.fail();
  world.run(moment * STEP_MS);
  return operationOf(world)?.operationId === operationId ? world : undefined;
}

function strike(world: World, kind: Kind, fate: (world: World, host: number) => void, name: string): void {
  const operation = operationOf(world) ?? assert.fail();
  const target = stepTargetOf(operation, "join") ?? operation.steps[0]?.targets[0];
  const explained = (): string => `${name}\n${explainShard(world.view(), 0, 1).join("\n")}`;
  const hasEnded = (): boolean => !world.state.operations.has(operation.operationId);
  fate(world, numberOf(target?.hostId));
  world.run(TIMING.suspectMs + 2 * STEP_MS);
  const { actions = [], shards = [] } = world.lastPlan ?? {};
  assert.ok(hasEnded() || actions.length > 0 || shards[0]?.waits.length, `it waits without a word: ${explained()}`);
  assert.ok(world.runUntil(hasEnded, 2 * TIMING.downMs), `it does not end: ${explained()}`);
  if (kind.isAlone !== true)
    assert.ok(
      world.runUntil(() => world.whole, LONG_MS),
      explained(),
    );
  assert.deepEqual(world.violations, [], name);
}

for (const [name, kind] of Object.entries(KINDS)) {
  test(`${name}: the operation ends when its target fails`, () => {
    for (const [i, [how, fate]] of Object.entries(FATES).entries()) {
      for (let moment = 0; ; moment++) {
        // The quick run gives each moment one of the fates.
        if (!isChosen(moment + i, 3)) continue;
        const world = at(kind, moment);
        assert.ok(world !== undefined || moment > 0);
        if (world === undefined) break;
        strike(world, kind, fate, `the target ${how} at moment ${moment}`);
      }
    }
  });
}

test("a restore after one that was given up has a higher lineage, as the first copy may return", () => {
  const world = at(KINDS["restore"] ?? assert.fail(), 0) ?? assert.fail();
  world.kill(numberOf(operationOf(world)?.steps[0]?.targets[0]?.hostId));
  assert.ok(world.runUntil(() => operationOf(world) === undefined, LONG_MS));
  restore(world);
  settled(world);
  assert.equal(membershipOf(world).lineage, 2);
});
