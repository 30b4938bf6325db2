/** Opens the operations that shards need, most urgent first, within the limits for concurrent repairs. */
import type { SteppedComputation } from "../../../shared/scheduling/sliced.js";
import type { ShardId } from "../../../shared/types/ids.js";
import type { MasterCommand, OperationStep } from "../../db/index.js";
import { stayingMembers } from "../costs/placement-costs.js";
import type { ShardFacts } from "../facts/shard-facts.js";
import type { PlanContext } from "../pass/plan-context.js";
import type { PlannedAction, PlanView, RepairQueueEntry, ShardStatus } from "../pass/types.js";
import { createNonBlockingNote, NO_WAITS } from "../pass/waits.js";
import { isAtIncomingRepairLimit } from "../placement/placement.js";
import type { RepairBacklog } from "../repair/backlog.js";
import { buildMasterCommandAction } from "../repair/host-requests.js";
import type { ShardChecker } from "./shard-checker.js";
import type { ShardCheckResult } from "./shard-rules.js";

/**
 * A shard that needs an operation. If this planning pass has checked the shard, the field `pass` holds the result of
 * that check. If not, the field `place` holds the shard's queue entry from an earlier planning pass.
 */
export interface ShardQueuedForRepair {
  readonly shardId: ShardId;
  readonly margin: number;
  readonly sinceMs: number;
  readonly pass: ShardCheckResult | undefined;
  readonly place: RepairQueueEntry | undefined;
}

/**
 * Returns the shards that need an operation. Those closest to losing their quorum (with the smallest margin) come
 * first, and then those that have waited the longest.
 */
export function buildRepairQueue(ctx: PlanContext, checks: ShardChecker): ShardQueuedForRepair[] {
  const queue: ShardQueuedForRepair[] = [];
  for (const pass of checks.passes) {
    if (pass.wantedOperation === undefined) continue;
    const { shardId, margin } = pass.status;
    queue.push({ shardId, margin, sinceMs: ctx.memory.shard(shardId).run("queued"), pass, place: undefined });
  }
  for (const [shardId, { status, place }] of checks.waiting) {
    if (place !== undefined)
      queue.push({ shardId, margin: status.margin, sinceMs: place.sinceMs, pass: undefined, place });
  }
  return queue.sort((a, b) => a.margin - b.margin || a.sinceMs - b.sinceMs || a.shardId - b.shardId);
}

/** Returns the current limit on concurrent repairs in the deployment. The failure detector may have lowered it. */
export function currentRepairConcurrencyLimit({ db, detector }: PlanView): number {
  return Math.max(1, Math.floor(db.limits.repairsMax * detector.repairFraction));
}

/** Opens operations for the queued shards, in order. Shards that have to wait for a limit are counted in `backlog`. */
export function* openQueuedOperations(
  ctx: PlanContext,
  checks: ShardChecker,
  queue: readonly ShardQueuedForRepair[],
  backlog: RepairBacklog,
): SteppedComputation<PlannedAction[]> {
  const actions: PlannedAction[] = [];
  for (const { shardId, pass, place } of queue) {
    yield;
    if (place !== undefined && staysQueued(ctx, shardId, place, backlog)) continue;
    // If this planning pass has skipped the shard's check, check it now: an operation must never be opened from the
    // facts of an earlier pass.
    const checked = pass ?? checks.checkSkipped(shardId);
    const action = checked && openWanted(ctx, checked, checks, backlog);
    if (action !== undefined) actions.push(action);
  }
  return actions;
}

/**
 * True if the shard's operation still cannot be opened, so that the shard need not be checked again in this pass. That
 * is so if the deployment is at its limit of repairs, or if the last check found no host and none of the hosts that
 * were busy then has become free. A shard that waits for a limit is counted in `backlog`.
 */
function staysQueued(
  ctx: PlanContext,
  shardId: ShardId,
  { busyHosts }: RepairQueueEntry,
  backlog: RepairBacklog,
): boolean {
  if (ctx.repairsWeight >= currentRepairConcurrencyLimit(ctx.view)) {
    backlog.inAll += 1;
    return true;
  }
  if (
    busyHosts === undefined ||
    !busyHosts.every((hostId) => isAtIncomingRepairLimit(ctx, hostId, { shardId, role: "voter" }))
  )
    return false;
  if (busyHosts.length > 0) backlog.perHost += 1;
  return true;
}

function openWanted(
  ctx: PlanContext,
  pass: ShardCheckResult,
  checks: ShardChecker,
  backlog: RepairBacklog,
): PlannedAction | undefined {
  const { wantedOperation, facts, status } = pass;
  if (wantedOperation === undefined || facts === undefined) return undefined;
  const { shardId } = status;
  const { reason } = wantedOperation;
  const max = currentRepairConcurrencyLimit(ctx.view);
  const sinceMs = ctx.memory.shard(shardId).run("queued");
  const setStatus = (change: Partial<ShardStatus>): void => {
    checks.statuses.set(shardId, { ...status, ...change, waits: [...(change.waits ?? NO_WAITS), ...status.waits] });
  };
  if (ctx.repairsWeight >= max) {
    backlog.inAll += 1;
    setStatus({
      waits: [createNonBlockingNote(reason), { kind: "repairLimit", max: Math.max(max, ctx.repairsOpen) }],
    });
    checks.noteWaiting(pass, { sinceMs, busyHosts: undefined });
    return undefined;
  }
  const built = wantedOperation.build();
  if (!("steps" in built)) {
    const { busyHosts = [] } = built;
    if (busyHosts.length > 0) backlog.perHost += 1;
    setStatus({
      health: built.temporary ? status.health : "unplaceable",
      waits: [createNonBlockingNote(reason), ...built.waits],
      ...(!built.temporary && { lacks: built.lacks ?? [] }),
    });
    if (built.instead === undefined) checks.noteWaiting(pass, { sinceMs, busyHosts });
    return built.instead;
  }
  ctx.noteRepair(shardId);
  ctx.noteSteps({ shardId, ...built });
  const joins = built.steps.find((s) => s.kind === "join")?.targets[0];
  if (joins !== undefined) {
    ctx.noteIncoming(joins.hostId, shardId);
    ctx.countSnapshotTransfer({ shardId, kind: built.kind }, joins.hostId);
  }
  const why = reason + describeWorseSpread(ctx, facts, built.steps);
  setStatus({ doing: `opening ${built.kind}: ${why}` });
  const { lineage, configChangeIndex: cci } = facts.membership;
  const base = { operation: built.kind, shardId, reason: why, steps: built.steps };
  const command: MasterCommand = { kind: "openOperation", ...base, lineage, cci, atMs: ctx.view.wallClockMs };
  return buildMasterCommandAction(shardId, command, why);
}

/** Returns an addition to the reason of an operation that replaces a member by a worse placed one, and otherwise "". */
function describeWorseSpread(
  ctx: PlanContext,
  { shard, members }: ShardFacts,
  steps: readonly OperationStep[],
): string {
  const [added, removed] = ["join", "remove"].map((kind) => steps.find((step) => step.kind === kind)?.targets[0]);
  const old = members.find(({ replicaId }) => replicaId === removed?.replicaId);
  if (added === undefined || old === undefined) return "";
  const costs = ctx.costs(shard.spec);
  const label = costs.worseLabel(costs.ofMove(old, stayingMembers(members, old), added.hostId));
  return label === undefined ? "" : `; no better host is available, so more members will have the same ${label}`;
}
