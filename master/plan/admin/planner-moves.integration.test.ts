/** Tests in the small world which placements of a planner module the masters follow, and when. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { join, settled } from "../../../test/sim/planner/balance-kit.js";
import { CONFIG } from "../../../test/sim/planner/planner-data-plane.js";
import { World } from "../../../test/sim/planner/planner-world.js";
import type { ShardSpec } from "../../db/index.js";
import { prepareReplicaMove, runPlanningPass, validateLeaderTransfer } from "../index.js";
import { describeWaitReasons } from "../pass/wait-text.js";

const OWN = { placement: ["balance=planner"] };
const COOL_MS = 120_000;
/** Enough for some moves, and shorter than the pauses after a move or a failure. */
const SOON_MS = 25_000;
const OLD = ["h1", "h2", "h3"];
const ONE_MOVE = { shardId: 1, voters: ["h1", "h2", "h4"] };

/** The shards are on h1 to h3. The hosts h4 to h6 are empty, and in the zones of h1 to h3. */
function begun(specs: readonly Partial<ShardSpec>[] = [OWN]): World {
  const zone = (i: number) => ({ zone: `z${i % 3}` });
  const world = World.ready(3, specs, zone, { ...CONFIG, coolMs: COOL_MS });
  settled(world);
  for (const i of [4, 5, 6]) join(world, i, zone(i));
  world.run(5_000);
  return world;
}

function hostsOf(world: World, shardId = 1, role: "voters" | "nonVotings" | "witnesses" = "voters"): string[] {
  return [...(world.shards.get(shardId)?.membership[role].values() ?? [])].sort();
}

function leaderOf(world: World): string {
  const shard = world.shards.get(1);
  return shard?.membership.voters.get(shard.leader) ?? "";
}

function follow(world: World, ...placements: World["placements"]): void {
  world.placements = placements;
  world.run(SOON_MS);
  assert.deepEqual(world.violations, []);
}

/** Asserts that the masters take no action for the placement. Returns the reason from the shard's status. */
function refused(world: World, placement: World["placements"][number]): string {
  world.run(2_000);
  world.placements = [placement];
  const { actions, shards } = world.step();
  world.placements = [];
  assert.deepEqual(
    actions.filter(({ reason }) => reason.includes("by the planner")),
    [],
  );
  return describeWaitReasons(shards.find(({ shardId }) => shardId === placement.shardId)?.waits ?? []);
}

test("voters, witnesses, non-voters and the leader go where the planner wants them, and then nothing happens", () => {
  const world = begun([OWN, { ...OWN, voters: 2, witnesses: 1 }, { ...OWN, voters: 1, nonVotings: 1 }]);
  const first = { shardId: 1, voters: ["h4", "h5", "h6"], leader: "h6", reason: "night" };
  follow(world, first, { shardId: 2, witnesses: ["h4"] }, { shardId: 3, nonVoters: ["h5"] });
  world.run(SOON_MS);
  assert.deepEqual([hostsOf(world), leaderOf(world)], [first.voters, "h6"]);
  assert.deepEqual([hostsOf(world, 2, "witnesses"), hostsOf(world, 3, "nonVotings")], [["h4"], ["h5"]]);
  assert.equal(world.state.history.filter(({ reason }) => reason.endsWith("night (by the planner)")).length, 3);
  assert.deepEqual(world.step().actions, []);
  assert.match(
    prepareReplicaMove(world.view(), { shardId: 1, from: "h4", to: "h1", why: "" }).against,
    /may move it back/,
  );
});

test("a strict rule holds at every step, and the number of members stays", () => {
  const world = begun([{ placement: [...OWN.placement, "vary=zone!"] }]);
  assert.match(refused(world, ONE_MOVE), /wants a replica on h4: .*zone that another voter has/);
  assert.match(refused(world, { shardId: 1, voters: ["h4"] }), /wants 1 voter: the shard has 3/);
  follow(world, { shardId: 1, voters: ["h6", "h4", "h5"] });
  assert.deepEqual(hostsOf(world), ["h4", "h5", "h6"]);
});

test("a full disk gets no replica, and a host in maintenance no leader", () => {
  const world = begun();
  Object.assign(world.host(4).disk, { diskSizeBytes: 1e12, diskFreeBytes: 1e9 });
  assert.match(refused(world, ONE_MOVE), /nearly full/);
  world.commit({ kind: "setMaintenance", hostId: "h2", untilMs: 1e9, reason: "", atMs: 0 });
  assert.match(refused(world, { shardId: 1, leader: "h2" }), /in maintenance/);
  assert.match(refused(world, { shardId: 1, leader: "h5" }), /no voter there/);
});

test("nothing moves without the rule, during a hold or during a pause", () => {
  const world = begun([OWN, { placement: ["balance=off"] }, OWN]);
  refused(world, { ...ONE_MOVE, shardId: 2 });
  world.commit({ kind: "holdShard", shardId: 3, untilMs: 1e9, reason: "", atMs: 0 });
  refused(world, { ...ONE_MOVE, shardId: 3 });
  world.commit({ kind: "setScheduler", paused: true, reason: "", atMs: 0 });
  world.placements = [ONE_MOVE];
  assert.deepEqual(runPlanningPass(world.view(), world.view().detector.effectiveMs, 0).actions, []);
});

test("M1: no live voter moves while another is silent, and a lost one is replaced against the planner's wish", () => {
  const world = begun();
  follow(world, { shardId: 1, leader: "h2" });
  world.kill(1);
  refused(world, ONE_MOVE);
  follow(world, { shardId: 1, voters: OLD });
  assert.ok(world.whole && !hostsOf(world).includes("h1"));
  assert.match(refused(world, { shardId: 1, voters: OLD }), /h1 is down|h1 holds/);
});

test("moves wait for the repairs of other shards", () => {
  const world = begun([OWN, { ...OWN, voters: 1 }]);
  const { spec } = world.state.shards.get(2) ?? assert.fail();
  world.commit({ kind: "updateSpec", shardId: 2, spec: { ...spec, voters: 3 }, atMs: 0 });
  world.lose = (what) => what === "request";
  assert.match(refused(world, ONE_MOVE), /repairs come first/);
});

test("the operator's limit of snapshot transfers holds", () => {
  const world = begun([OWN, OWN, OWN]);
  world.commit({ kind: "setLimits", limits: { ...world.state.limits, repairsMax: 1 } });
  world.placements = [1, 2, 3].map((shardId) => ({ ...ONE_MOVE, shardId }));
  const isDone = (): boolean => {
    assert.ok(world.state.operations.size <= 1);
    return [1, 2, 3].every((shardId) => !hostsOf(world, shardId).includes("h3"));
  };
  assert.ok(world.runUntil(isDone, COOL_MS));
});

test("a move that failed is repeated after a pause", () => {
  const world = begun();
  world.placements = [ONE_MOVE];
  world.step();
  const operationId = world.state.nextOperationId - 1;
  world.commit({ kind: "finishOperation", operationId, fromStep: 0, state: "failed", note: "broken", atMs: 0 });
  follow(world, ONE_MOVE);
  assert.deepEqual(hostsOf(world), OLD);
  world.run(CONFIG.retryMaxMs);
  assert.deepEqual(hostsOf(world), ONE_MOVE.voters);
});

test("a planner that changes its mind gets a replica and a leader back only after a pause", () => {
  const world = begun();
  const first = leaderOf(world);
  const [second = "", third = ""] = OLD.filter((hostId) => hostId !== first);
  follow(world, { shardId: 1, voters: [first, second, "h4"], leader: second });
  follow(world, { shardId: 1, voters: OLD, leader: first });
  assert.deepEqual([hostsOf(world).includes(third), leaderOf(world)], [false, second]);
  world.run(COOL_MS);
  assert.deepEqual([hostsOf(world), leaderOf(world)], [OLD, first]);
});

test("the planner does not take a leadership away that an operator has just requested", () => {
  const world = begun();
  world.requestedLeaders = new Map([[1, validateLeaderTransfer(world.view(), 1, "h1").replicaId]]);
  assert.match(refused(world, { shardId: 1, leader: "h2" }), /chosen a short time ago/);
});
