/**
 * `runPlanningPass` decides what the master should do now, and explains what it does not do. It is a pure function.
 * It is level-triggered: it looks at the current state and not at past events, so a lost action is simply planned
 * again.
 *
 * The actions are planned in this order:
 * 1. Update the host registry and the confirmed memberships.
 * 2. Create shards.
 * 3. Restart replicas in place.
 * 4. Continue open operations.
 * 5. Open new operations, first for the shards that are closest to losing their quorum.
 * 6. Move leaders off hosts that are taken out of use.
 * 7. Stop and remove zombies (replicas that are not members).
 * 8. Move replicas off hosts that are nearly full.
 * 9. Follow the operator's custom planner module.
 * 10. Balance leaders.
 * 11. Balance replicas.
 *
 * Dead hosts are removed if `removeDownAfter` is set.
 *
 * Without a connection to NATS the planner plans nothing. DetectorView describes the other restrictions.
 */

import { runAllSteps, type SteppedComputation } from "../../shared/scheduling/sliced.js";
import type { HostId, ShardId } from "../../shared/types/ids.js";
import { isReplicaId, listOpenSplits, type MasterCommand, type MembershipToConfirm } from "../db/index.js";
import { planRequestedLeaderTransfers } from "./admin/leader-move.js";
import { planMovesFromPlannerModule } from "./admin/planner-moves.js";
import { balanceLeaders } from "./balance/balance-leaders.js";
import { balanceReplicas } from "./balance/balance-replicas.js";
import { planMovesOffFullHosts } from "./balance/relief.js";
import { buildRepairQueue, currentRepairConcurrencyLimit, openQueuedOperations } from "./check/repair-queue.js";
import { ShardChecker } from "./check/shard-checker.js";
import type { ShardCheckResult } from "./check/shard-rules.js";
import { planKeyspaceGrowth } from "./growth/growth.js";
import { EMPTY_PLAN_MEMORY } from "./pass/memory.js";
import { PlanContext } from "./pass/plan-context.js";
import type { Plan, PlannedAction, PlanView, ShardStatus, ShardWaitReasons } from "./pass/types.js";
import { createNonBlockingNote, type WaitReason } from "./pass/waits.js";
import { explainRepairBacklog, type RepairBacklog } from "./repair/backlog.js";
import { buildMasterCommandAction } from "./repair/host-requests.js";
import { planLeaderTransfersOffSlowHosts } from "./repair/leader-transfers.js";
import { planDeadHostRemovals } from "./upkeep/dead-hosts.js";
import { planHostRegistrations } from "./upkeep/host-registration.js";
import { planMissingKeyspaceShards } from "./upkeep/keyspaces.js";

const CONFIRM_BATCH = 64;

/** Runs one planning pass: decides what the master should do now, and explains what it does not do. It is pure. */
export function runPlanningPass(view: PlanView, nowMs: number, seed: number): Plan {
  return runAllSteps(runPlanningPassInSteps(view, nowMs, seed));
}

/** Plans only the commands that record the hosts' reports about themselves. This function checks no shard. */
export function planHostRecordUpdates(view: PlanView): PlannedAction[] {
  return planHostRegistrations(new PlanContext(view)).filter(isWatching);
}

/**
 * Like `runPlanningPass`, but as a generator that yields between small steps, so that the caller can let the event loop
 * run.
 */
export function* runPlanningPassInSteps(view: PlanView, nowMs: number, seed: number): SteppedComputation<Plan> {
  const { detector, db } = view;
  const living = db.shards.size - db.tombstones;
  if (!detector.connected) {
    const notDone = detector.reasons.map(ofPlanner);
    const counts = { healthyShards: 0, unhealthyShards: 0, unavailableShards: 0 };
    const nothing = { actions: [], shards: [], ...counts, open: undefined, memory: EMPTY_PLAN_MEMORY };
    return { ...nothing, notDone, coverage: { led: 0, shards: living } };
  }
  const ctx = new PlanContext(view, nowMs, seed);
  const notDone: ShardWaitReasons[] = ctx.restraints.map(ofPlanner);
  const checks = new ShardChecker(ctx);
  yield* checks.checkAll();
  const { passes, statuses, tombstones } = checks;
  // The following functions iterate over all hosts, so yield before each of them.
  yield;
  const news = [...planHostRegistrations(ctx), ...replicaIds(view)];
  yield;
  const queue = buildRepairQueue(ctx, checks);
  const opened: PlannedAction[] = [];
  const backlog: RepairBacklog = { inAll: 0, perHost: 0 };
  // If hosts report replica ids above the id counter, open nothing until the counter has been raised. Otherwise an id
  // could be assigned twice.
  if (replicaIds(view).length === 0) {
    opened.push(...(yield* openQueuedOperations(ctx, checks, queue, backlog)));
    notDone.push(...explainRepairBacklog(ctx, backlog, currentRepairConcurrencyLimit(view)).map(ofPlanner));
    for (const more of [yield* planMissingKeyspaceShards(ctx), planKeyspaceGrowth(ctx)]) {
      opened.push(...more.actions);
      notDone.push(...more.waits.map(ofPlanner));
    }
  }
  const requested = planRequestedLeaderTransfers(ctx);
  notDone.push(...requested.notDone);
  const leaving = ctx.mayPlan ? yield* planLeaderTransfersOffSlowHosts(ctx) : [];
  yield;
  const { actions: relieving, unrelieved } = yield* planMovesOffFullHosts(ctx, backlog.inAll + backlog.perHost > 0);
  notDone.push(...hostNotes(ctx, unrelieved).map(ofPlanner));
  if (view.planner?.problem) notDone.push(ofPlanner({ kind: "moduleFailed", text: view.planner.problem }));
  const followed = replicaIds(view).length > 0 ? [] : yield* planMovesFromPlannerModule(ctx, statuses);
  const leaders = yield* balanceLeaders(ctx);
  // Replica balancing waits for repairs that are running or are queued behind a concurrency limit. It does not wait for
  // a repair that finds no host or that awaits its next attempt, because such a repair cannot advance anyway.
  const isRepairing = ctx.repairsOpen + backlog.inAll + backlog.perHost > 0;
  const moves = yield* balanceReplicas(ctx, isRepairing || isSplitting(view, opened), statuses, leaders.stuck);
  notDone.push(...[...ctx.memory.leaderBalance.waits, ...ctx.memory.replicaWaits].map(ofPlanner));
  const actions: PlannedAction[] = [
    ...news,
    ...confirms(ctx, passes),
    ...passes.flatMap((p) => p.creates),
    ...passes.flatMap((p) => p.restarts),
    ...byMargin(passes).flatMap((p) => p.continues),
    ...opened,
    ...requested.actions,
    ...passes.flatMap((p) => p.leaderMoves),
    ...leaving,
    ...passes.flatMap((p) => p.zombies),
    ...tombstones.actions(),
    ...relieving,
    ...followed,
    ...leaders.actions,
    ...moves,
    ...planDeadHostRemovals(ctx),
  ];
  const allowed = view.observeOnly === "" ? actions : actions.filter(isWatching);
  return { actions: allowed, unrelieved, ...(yield* summarize(ctx, checks, notDone)) };
}

/** Builds the plan's statuses, counts and memory at the end of a pass, and adds the shards' waits to `notDone`. */
function* summarize(
  ctx: PlanContext,
  checks: ShardChecker,
  notDone: ShardWaitReasons[],
): SteppedComputation<Omit<Plan, "actions">> {
  const { db } = ctx.view;
  const shards = yield* inOrder(checks.statuses, db.nextShardId);
  let unavailableShards = 0;
  for (const { shardId, unavailable, waits } of shards) {
    yield;
    if (unavailable) unavailableShards += 1;
    if (waits.length > 0) notDone.push({ shardId, waits });
  }
  const living = db.shards.size - db.tombstones;
  const { open, waiting } = checks.finish();
  const counts = { healthyShards: living - checks.unhealthy, unhealthyShards: checks.unhealthy, unavailableShards };
  const coverage = { led: living - checks.leaderless, shards: living };
  return { notDone, shards, ...counts, open, waiting, coverage, memory: ctx.memory.finish() };
}

function ofPlanner(wait: WaitReason): ShardWaitReasons {
  return { shardId: 0, waits: [wait] };
}

function hostNotes({ slow, view }: PlanContext, unrelieved: ReadonlyMap<HostId, string>): WaitReason[] {
  const isolated = [...view.detector.hosts.values()].filter(({ state }) => state === "Isolated");
  return [
    ...[...slow.hosts].map(([hostId, why]) => createNonBlockingNote(`moving leaders off slow host ${hostId}: ${why}`)),
    ...isolated.map(({ hostId, reason }) => createNonBlockingNote(`host ${hostId} gets no replicas: ${reason}`)),
    ...(slow.tooMany === "" ? [] : [createNonBlockingNote(slow.tooMany)]),
    ...[...unrelieved].map(
      ([hostId, why]): WaitReason => ({
        kind: "relief",
        text: `host ${hostId} is low on disk space or heap, and keeps its replicas: ${why}`,
      }),
    ),
  ];
}

/**
 * True if a split is running or begins in this pass. Replica balancing waits then, because a move would delay the next
 * split, and would copy objects that are about to be divided.
 */
function isSplitting({ db }: PlanView, opened: readonly PlannedAction[]): boolean {
  const begins = opened.some((action) => action.kind === "commit" && action.command.kind === "beginSplit");
  return begins || listOpenSplits(db).some(({ splitId }) => db.operations.has(splitId));
}

const SORTED_AT_ONCE_MAX = 4_096;

/**
 * Sorts the statuses by shard id. While a new leading master waits for reports, nearly all shards have a status.
 * Sorting that many in one call would block the event loop, so the shard ids are then scanned in small steps instead.
 */
function* inOrder(
  statuses: ReadonlyMap<ShardId, ShardStatus>,
  nextShardId: ShardId,
): SteppedComputation<ShardStatus[]> {
  if (statuses.size < SORTED_AT_ONCE_MAX) return [...statuses.values()].sort((a, b) => a.shardId - b.shardId);
  const ordered: ShardStatus[] = [];
  for (let shardId = 0; shardId < nextShardId; shardId++) {
    yield;
    const status = statuses.get(shardId);
    if (status !== undefined) ordered.push(status);
  }
  return ordered;
}

/**
 * True for commands that only record observed facts. The leading master proposes such commands even while it is
 * restricted to observing.
 */
function isWatching(action: PlannedAction): boolean {
  if (action.kind !== "commit") return false;
  const { kind } = action.command;
  return kind === "registerHost" || kind === "confirmMembership" || kind === "observeReplicaIds";
}

function replicaIds(view: PlanView): PlannedAction[] {
  const highest = view.reports.highestReplicaId;
  if (highest < view.db.nextReplicaId || !isReplicaId(highest)) return [];
  return [buildMasterCommandAction(0, { kind: "observeReplicaIds", highest }, `replica id ${highest} was reported`)];
}

function confirms(ctx: PlanContext, passes: readonly ShardCheckResult[]): PlannedAction[] {
  const entries = passes.map((p) => p.confirm).filter((e): e is MembershipToConfirm => e !== undefined);
  const actions: PlannedAction[] = [];
  for (let at = 0; at < entries.length; at += CONFIRM_BATCH) {
    const batch = entries.slice(at, at + CONFIRM_BATCH);
    const command: MasterCommand = { kind: "confirmMembership", entries: batch, atMs: ctx.view.wallClockMs };
    actions.push(buildMasterCommandAction(batch[0]?.shardId ?? 0, command, "leaders report a newer membership"));
  }
  return actions;
}

function byMargin(passes: readonly ShardCheckResult[]): ShardCheckResult[] {
  return [...passes].sort((a, b) => a.status.margin - b.status.margin || a.shard.shardId - b.shard.shardId);
}
