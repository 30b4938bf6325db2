/**
 * Actions that need no operation, because they change no membership and can be repeated at any time: restarting
 * replicas where their data is, and stopping and removing zombies (replicas that are not members).
 *
 * A restart is always safe (same id, same data set, same host), so it is allowed during a large outage, too. The
 * masters' own record of the members may be outdated. So a replica is treated as a zombie only if the shard's leader
 * confirms that the replica is not a member. The leader's membership must also be at least as new as the replica's own.
 * A zombie is stopped once no election can need it, and its data is removed after `zombieHoldMs`.
 *
 * A replica of an old lineage is stopped without a leader, and whatever else holds the planner back, because such
 * replicas can form a quorum and acknowledge writes that the shard never gets (simulator invariant M23). Its data may be
 * the last copy, so it is removed only like that of any other zombie.
 */
import type { HostAction } from "../../../shared/types/host-request.js";
import type { HostId, ReplicaId } from "../../../shared/types/ids.js";
import { roleOf } from "../../../shared/types/membership.js";
import { OLD_LINEAGE_FAULT } from "../../../shared/types/report-rows.js";
import { compareMembershipVersions, membersOfShard, type ShardRecord, stepTargetOf } from "../../db/index.js";
import type { LeaderClaim, ReplicaObservation } from "../../detect/index.js";
import type { PlanContext } from "../pass/plan-context.js";
import type { PlannedAction } from "../pass/types.js";
import { lazy, type WaitReason } from "../pass/waits.js";
import { buildHostRequestAction } from "./host-requests.js";

/**
 * The result of a planner rule that works without an operation. It holds the rule's actions, their descriptions for the
 * status, and what the rule is waiting for.
 */
export interface HousekeepingResult {
  readonly actions: readonly PlannedAction[];
  readonly doing: readonly string[];
  readonly waiting: readonly WaitReason[];
}

/** The result of a rule that has nothing to do and nothing to wait for. */
export const NO_HOUSEKEEPING: HousekeepingResult = { actions: [], doing: [], waiting: [] };

/** Restarts members that do not run although their host is alive and has their data. */
export function planReplicaRestarts(ctx: PlanContext, shard: ShardRecord): HousekeepingResult {
  const actions: PlannedAction[] = [];
  const doing: string[] = [];
  const waiting: WaitReason[] = [];
  if (shard.tombstone) return { actions, doing, waiting };
  for (const [replicaId, hostId] of membersOfShard(shard)) {
    if (!isRestartable(ctx, shard, replicaId, hostId)) continue;
    if (!ctx.takeRestart(hostId)) {
      waiting.push({
        kind: "restartLimit",
        text: lazy`replica ${replicaId} waits: host ${hostId} is at its limit of restarts`,
      });
      continue;
    }
    const text = `restarting replica ${replicaId} on ${hostId}, its data is there`;
    const request = { ctx, shard, hostId, replicaId, text, key: "restart" };
    const action = buildHousekeepingRequestAction(request, { kind: "restart", replicaId });
    if (action !== undefined) actions.push(action);
    doing.push(text);
  }
  return { actions, doing, waiting };
}

function isRestartable(ctx: PlanContext, shard: ShardRecord, replicaId: ReplicaId, hostId: HostId): boolean {
  if (ctx.host(hostId)?.state === "Stopping") return false;
  const { reports, db } = ctx.view;
  if (ctx.isQuarantined(shard.shardId, replicaId)) return false;
  // A replica must never start under its old id on another data set.
  const startedOn = shard.dataSets.get(replicaId);
  const dataSetId = ctx.current.of(hostId)?.dataSetId;
  if (dataSetId === undefined || dataSetId !== db.hosts.get(hostId)?.dataSetId) return false;
  if (startedOn !== undefined && startedOn !== dataSetId) return false;
  if (reports.replicaOn(hostId, shard.shardId, replicaId) !== undefined) return false;
  return reports.dataOn(hostId, shard.shardId)?.includes(replicaId) === true;
}

/** The arguments of `buildHousekeepingRequestAction`. */
export interface HousekeepingRequestSpec {
  readonly ctx: PlanContext;
  readonly shard: Pick<ShardRecord, "shardId">;
  readonly hostId: HostId;
  readonly replicaId: ReplicaId;
  /** The reason to show for the request. */
  readonly text: string;
  /** The prefix of the request id. */
  readonly key: string;
}

/**
 * Builds a request to a host, for work that is not part of an operation. There is no operation to count the attempts,
 * so the attempt number is derived from the elapsed time, and put into the request id. A new attempt begins every
 * `retryMs` × 8, and each time the host starts.
 */
export function buildHousekeepingRequestAction(
  { ctx, shard, hostId, replicaId, text, key }: HousekeepingRequestSpec,
  action: HostAction,
): PlannedAction | undefined {
  const incarnation = ctx.view.reports.of(hostId)?.incarnation.counter ?? 0;
  const name = `${key}.${shard.shardId}.${replicaId}.${incarnation}`;
  const sinceMs = ctx.memory.requestedSince(shard.shardId, `${name}.${hostId}`);
  const attempt = 1 + Math.floor((ctx.nowMs - sinceMs) / (ctx.view.config.retryMs * 8));
  // A host executes each request id only once, so different requests need different ids. The term of shard 0
  // distinguishes this request from another master's attempts. `sinceMs`, the time at which this request was first
  // planned, distinguishes it from an earlier request with the same purpose.
  const requestId = `${name}.${ctx.view.masterTerm}.${Math.floor(sinceMs)}.${attempt}`;
  return buildHostRequestAction(ctx, {
    hostId,
    shardId: shard.shardId,
    operationId: 0,
    requestId,
    action,
    reason: text,
  });
}

/**
 * Returns the replicas that a recovery or restore has left behind in an old lineage, and that run or were stopped for
 * that reason. A replica that has met the new lineage is fenced, and is not among them.
 */
export function findSupersededReplicas(ctx: PlanContext, shard: ShardRecord): ReplicaObservation[] {
  const { shardId, confirmed, tombstone } = shard;
  if (tombstone || confirmed === undefined || confirmed.lineage === 0) return [];
  return ctx.current.replicasOf(shardId).filter(({ replicaId, info }) => {
    if (info === undefined || info.lineage >= confirmed.lineage) return false;
    if (roleOf(confirmed, replicaId) !== undefined) return false;
    if (info.fault !== "") return info.fault === OLD_LINEAGE_FAULT;
    // A new member that shard 0 has not recorded yet also reports an old lineage while it replays the log, but not as
    // a voter.
    return info.role === "voter" || confirmed.removed.has(replicaId);
  });
}

/** Stops the replicas of an old lineage, and keeps their data. */
export function planSupersededReplicaStops(ctx: PlanContext, shard: ShardRecord): HousekeepingResult {
  const superseded = findSupersededReplicas(ctx, shard);
  if (superseded.length === 0 || shard.confirmed === undefined) return NO_HOUSEKEEPING;
  const actions: PlannedAction[] = [];
  const doing: string[] = [];
  for (const { hostId, replicaId, info } of superseded) {
    if (info?.fault !== "" || isRecoveringFrom(ctx, shard, replicaId)) continue;
    const text = `stopping replica ${replicaId} on ${hostId}, of an old lineage`;
    const action = buildHousekeepingRequestAction(
      { ctx, shard, hostId, replicaId, text, key: "superseded-stop" },
      { kind: "stop", replicaId, supersededBy: shard.confirmed.lineage },
    );
    if (action !== undefined) actions.push(action);
    doing.push(text);
  }
  return { actions, doing, waiting: [] };
}

/** The survivor of a recovery reports its old lineage until it has replayed its log. */
function isRecoveringFrom(ctx: PlanContext, shard: ShardRecord, replicaId: ReplicaId): boolean {
  const operation = ctx.view.db.operations.get(shard.operationId);
  return operation !== undefined && stepTargetOf(operation, "goOnAlone")?.replicaId === replicaId;
}

/** Stops and removes replicas that a host runs or stores, but that are not members. */
export function planNonMemberReplicaRemovals(ctx: PlanContext, shard: ShardRecord): HousekeepingResult {
  const actions: PlannedAction[] = [];
  const doing: string[] = [];
  const waiting: WaitReason[] = [];
  const leader = ctx.current.leaderOf(shard.shardId);
  const superseded = findSupersededReplicas(ctx, shard);
  for (const seen of ctx.current.replicasOf(shard.shardId)) {
    if (isWanted(ctx, shard, seen)) continue;
    const name = `replica ${seen.replicaId} on ${seen.hostId}`;
    const doubt = whyNotZombie(shard, seen, leader);
    if (doubt !== undefined) {
      waiting.push({ kind: "zombieKept", text: lazy`${name} is not a member, but is kept: ${doubt}` });
      continue;
    }
    const { hostId, replicaId } = seen;
    const over = isHoldOver(ctx, shard, seen);
    const runs = seen.info !== undefined && seen.info.fault === "";
    // `planSupersededReplicaStops` stops it.
    if (!over && runs && superseded.some(({ info }) => info === seen.info)) continue;
    if (!over && !runs) {
      doing.push(`data of ${name} is kept for a while, and then removed`);
      continue;
    }
    if (!over && mayStillBeNeeded(ctx, shard, replicaId)) {
      doing.push(`${name} keeps running until all members know of its removal`);
      continue;
    }
    const kind = over ? "removeData" : "stop";
    const text = over ? `removing ${name}, not a member` : `stopping ${name}, not a member`;
    const action = buildHousekeepingRequestAction(
      { ctx, shard, hostId, replicaId, text, key: `zombie-${kind}` },
      { kind, replicaId },
    );
    if (action !== undefined) actions.push(action);
    doing.push(text);
  }
  return { actions, doing, waiting };
}

/**
 * True if the replica is removed, but a voter or witness has not reported the new membership yet. If the leader failed
 * now, such a member would count by the old membership, and could need the removed replica's vote to elect a leader.
 * A member that is being promoted counts too, because it may already be a voter.
 */
function mayStillBeNeeded(ctx: PlanContext, shard: ShardRecord, replicaId: ReplicaId): boolean {
  const { shardId, confirmed, tombstone } = shard;
  if (confirmed === undefined || !confirmed.removed.has(replicaId) || tombstone) return false;
  const operation = ctx.view.db.operations.get(shard.operationId);
  const step = operation?.steps[operation.step];
  const promoted = step?.kind === "promote" ? step.targets.map((to) => [to.replicaId, to.hostId] as const) : [];
  return [...confirmed.voters, ...confirmed.witnesses, ...promoted].some(([memberId, hostId]) => {
    const info = ctx.view.reports.replicaOn(hostId, shardId, memberId);
    return info !== undefined && info.fault === "" && compareMembershipVersions(info, confirmed) < 0;
  });
}

/**
 * True if the data of a former member has been kept for `zombieHoldMs`, and may be removed. Must be called in every
 * pass, or its timer starts again.
 */
function isHoldOver(ctx: PlanContext, shard: ShardRecord, { hostId, replicaId }: ReplicaObservation): boolean {
  const { db, config, wallClockMs } = ctx.view;
  const { zombieHoldMs } = config.timing;
  if (ctx.memory.member(shard.shardId, replicaId).hasLasted(`zombieOn:${hostId}`, zombieHoldMs)) return true;
  // The timer above restarts whenever the host stops reporting. On a host that keeps failing it would therefore never
  // reach `zombieHoldMs`. The data would stay, and the host would load the replica again at each start. So for such a
  // host, measure the time since the shard's last operation instead.
  if (ctx.host(hostId)?.fails !== true || shard.operationId !== 0) return false;
  const last = db.history.findLast(({ shardId }) => shardId === shard.shardId);
  return last === undefined || wallClockMs - last.updatedAtMs >= zombieHoldMs;
}

/** True if the replica is a member on this host, or is about to become one. */
function isWanted(ctx: PlanContext, shard: ShardRecord, seen: ReplicaObservation): boolean {
  if (shard.tombstone) return false;
  for (const [replicaId, hostId] of membersOfShard(shard)) {
    if (replicaId === seen.replicaId && hostId === seen.hostId) return true;
  }
  const operation = ctx.view.db.operations.get(shard.operationId);
  const coming = operation?.steps.some(
    (s) => s.kind !== "remove" && s.targets.some((t) => t.replicaId === seen.replicaId),
  );
  return coming === true && shard.confirmed?.removed.has(seen.replicaId) !== true;
}

function whyNotZombie(
  shard: ShardRecord,
  seen: ReplicaObservation,
  leader: LeaderClaim | undefined,
): string | undefined {
  // The replicas of a deleted shard need no confirmation from a leader, because only shard 0 decides about deletion.
  if (shard.tombstone) return undefined;
  const m = shard.confirmed;
  if (m === undefined) return "the membership is not confirmed yet";
  if (leader === undefined) return "no leader confirms it";
  const { lineage, configChangeIndex } = leader.info;
  if (compareMembershipVersions({ lineage, configChangeIndex }, m) !== 0)
    return "its leader's membership is not confirmed yet";
  if (roleOf(m, seen.replicaId) !== undefined) return "the id is a member on another host";
  const own = seen.info;
  if (
    own !== undefined &&
    compareMembershipVersions({ lineage: own.lineage, configChangeIndex: own.configChangeIndex }, m) > 0
  ) {
    return "it knows a newer membership";
  }
  return undefined;
}
