/**
 * Keeps a progress record for each member that is not caught up, and decides whether the member is stalled or too slow.
 * Every rule that asks whether a member has stopped advancing reads this record: the step timeouts, the search for a
 * better target host, and the notes in `status`.
 *
 * Invariants:
 * - A change of leader restarts the measurement, because the new leader sends the data from the beginning.
 * - A member that is loading a snapshot does not count as stalled during the time that a slow disk would need for that.
 *   The measurement restarts when the restore ends, because the member has fallen behind meanwhile.
 * - The target host is not blamed if a transfer waits for its sender, or is slow because of the sender.
 */

import { sumOf } from "../../../shared/collections/sum.js";
import type { HostId, ReplicaId, ShardId } from "../../../shared/types/ids.js";
import type { MemberProgress } from "../../../shared/types/replica-report.js";
import { isMemberNearlyCaughtUp } from "../../../shared/types/report-rows.js";
import type { ShardRecord } from "../../db/index.js";
import type { LeaderClaim } from "../../detect/index.js";
import { isNotApplyingOrServing } from "../pass/member-condition.js";
import type { CatchUpProgress } from "../pass/memory.js";
import type { PlanContext } from "../pass/plan-context.js";
import { shardRepairWeight } from "../pass/transfer-weight.js";

/** A transfer counts as slow if transfers to other hosts are faster by this factor. */
const FAR = 10;
/**
 * Each failed operation of the shard multiplies `FAR` by this factor. So after one failure, a transfer counts as slow
 * only if others are 40 times faster, and after two failures only if they are 160 times faster. This ends the search
 * for a faster target when every target is slow, for example because the shard itself is the cause.
 */
const GROWTH = 4;
/**
 * Other hosts are assumed to have this speed until a transfer has measured their real speed. A slow disk is assumed to
 * have this speed too.
 */
const ASSUMED_BYTES_PER_SECOND = 1_000_000;

/**
 * A restore may take this long in addition to the time that a slow disk needs, however short `downAfter` is. A state
 * machine may compute for minutes without any sign of progress, and would need as long on another host.
 */
const RESTORE_MS_MIN = 600_000;

/** A member whose catch-up progress is tracked, together with its shard and its leader. */
export interface TrackedFollower {
  readonly shard: ShardRecord;
  readonly leader: LeaderClaim;
  readonly replicaId: ReplicaId;
  readonly hostId: HostId;
  /** True if the member has received its data, but does not serve yet. */
  readonly isLoading: boolean;
  /** The current step of the operation that adds the member; undefined for an established member. */
  readonly step: number | undefined;
}

/** Why a member's catch-up is not good enough: it has stalled, or is far slower than transfers to other hosts. */
export type CatchUpProblem =
  | { readonly kind: "stalled"; readonly forMs: number }
  | { readonly kind: "slow"; readonly bytesPerSecond: number; readonly othersPerSecond: number };

/**
 * Updates and returns the member's progress record, from its leader's report. Call this function in every check of the
 * shard for as long as the member is tracked. A check without this call drops the record.
 */
export function trackCatchUpProgress(ctx: PlanContext, follower: TrackedFollower): CatchUpProgress {
  const { shard, leader, replicaId, step = 0 } = follower;
  const { nowMs } = ctx;
  const { commit, term } = leader.info;
  const reported = reportOf(follower);
  const { match = 0, copy, restoring: isRestoring = false } = reported ?? {};
  // While an operation is paused, its new member may not even have been started, so it cannot be expected to progress.
  const isPaused = !ctx.mayPlan || ctx.holdOf(shard) !== undefined || isNotApplyingOrServing(leader.info);
  const isSuspended = follower.step !== undefined && isPaused;
  const known = ctx.memory.lastProgress(shard.shardId, replicaId);
  const last =
    known?.term === term && known.isSuspended === isSuspended && known.isRestoring === isRestoring ? known : undefined;
  const isSameStep = last !== undefined && last.step === step;

  const sentBytes = copy?.sentBytes ?? 0;
  const gap = match === 0 ? Number.MAX_SAFE_INTEGER : commit - match;
  const isMeasured = !keepsUp(ctx, follower, reported) && ctx.view.detector.failingAlike === undefined;
  // Progress means improving on the member's best values so far. Forget the values from the time when it still kept up:
  // a member that has fallen behind cannot improve on those, so it would appear stalled even while it catches up.
  const best = isMeasured && last?.isMeasured === true ? last : undefined;
  const furthestBytes = Math.max(sentBytes, best?.furthestBytes ?? 0);
  const smallestGap = Math.min(gap, best?.smallestGap ?? gap);
  const isAtSamePosition = isSameStep && last.match === match && last.sentBytes === sentBytes;
  const isAtSameBest = isSameStep && best?.furthestBytes === furthestBytes && best.smallestGap === smallestGap;
  const awaitsTurn =
    follower.step !== undefined && match === 0 && sentBytes === 0 && isBehindSmallCopies(ctx, follower);
  // Under overload, a member may keep storing entries and still fall behind, because clients write even faster. The
  // member is not at fault then.
  const isOutpaced =
    follower.step === undefined &&
    match > (last?.match ?? 0) &&
    isMemberOrLeaderOverloaded(ctx, follower.hostId, leader);
  const isExcused = isOutpaced || (furthestBytes === 0 && (awaitsTurn || isQueued(ctx, follower)));
  // If no snapshot is sent, estimate the transferred data from the fraction of the log that has arrived.
  const loggedBytes = furthestBytes === 0 ? (sizeOf(follower) * match) / Math.max(1, commit) : 0;
  const doneBytes = copy === undefined ? loggedBytes : furthestBytes;
  const record: CatchUpProgress = {
    term,
    isSuspended,
    isRestoring,
    updatedMs: nowMs,
    step,
    match,
    sentBytes,
    movedMs: isAtSamePosition && !awaitsTurn && !isRestoring && canMove(ctx, follower) ? last.movedMs : nowMs,
    isMeasured,
    furthestBytes,
    smallestGap,
    gainedMs: isAtSameBest ? last.gainedMs : nowMs,
    excusedMs: isExcused ? nowMs : (last?.excusedMs ?? nowMs),
    doneBytes,
    firstBytesMs: doneBytes === 0 || isExcused ? undefined : (best?.firstBytesMs ?? nowMs),
    notLiveSinceMs: last?.notLiveSinceMs ?? nowMs,
  };
  ctx.memory.setProgress(shard.shardId, replicaId, record);
  return record;
}

/**
 * Keeps the member's progress record during a short time in which no leader reports. Otherwise a leader whose reports
 * are sometimes lost would restart the measurement each time. After a longer gap the record is dropped: the shard may
 * really have had no leader, and the member is not to blame for a time in which it had nothing to receive.
 */
export function retainCatchUpProgress(ctx: PlanContext, shardId: ShardId, replicaId: ReplicaId): void {
  const record = ctx.memory.lastProgress(shardId, replicaId);
  if (record !== undefined && ctx.nowMs - record.updatedMs <= ctx.view.config.timing.disconnectedMs)
    ctx.memory.setProgress(shardId, replicaId, record);
}

/** True if the member's host or its leader's host is overloaded. */
export function isMemberOrLeaderOverloaded(ctx: PlanContext, hostId: HostId, leader: LeaderClaim | undefined): boolean {
  return ctx.isOverloaded(hostId) || (leader !== undefined && ctx.isOverloaded(leader.hostId));
}

function reportOf({ leader, replicaId }: TrackedFollower): MemberProgress | undefined {
  return leader.info.progress.find((member) => member.replicaId === replicaId);
}

function sizeOf(follower: TrackedFollower): number {
  return reportOf(follower)?.copy?.totalBytes || (follower.leader.info.load?.sizeBytes ?? 0);
}

function keepsUp(
  ctx: PlanContext,
  { leader, isLoading, step }: TrackedFollower,
  reported: MemberProgress | undefined,
): boolean {
  if (reported === undefined || reported.silentMs > ctx.view.config.memberSilentMs) return false;
  // Under heavy writes a healthy member is always many entries behind, but never for long. So judge an established
  // member by time. The leader reports `behindMs` if the member has been behind for unusually long, or if the member
  // had acknowledged no entries when its lag began.
  if (reported.restoring === true) return false;
  if (step === undefined) return reported.behindMs === undefined;
  // A new member keeps up if it is nearly caught up and has loaded its data. Its match index may seem unchanged then,
  // but that is no stall, because the index is reported only occasionally.
  return isMemberNearlyCaughtUp(leader.info, reported) && !isLoading;
}

/**
 * True if the member's position (its match index and the snapshot bytes sent to it) is expected to change. False while
 * the position stays the same for a known reason. For example, a member reports no progress while it restores a
 * snapshot. Waiting for the restore is safe, because the member reports a fault if the restore fails.
 */
function canMove(ctx: PlanContext, { hostId, isLoading, step }: TrackedFollower): boolean {
  if (step !== undefined) return !isLoading && ctx.current.has(hostId);
  return ctx.host(hostId)?.state === "Up" && !ctx.isDiskFull(hostId);
}

/** Returns whether the member is stalled or much too slow, or undefined if it advances well enough. */
export function checkProgress(
  ctx: PlanContext,
  follower: TrackedFollower,
  record: CatchUpProgress,
): CatchUpProblem | undefined {
  const { shard, hostId, isLoading } = follower;
  const { furthestBytes, doneBytes, gainedMs, excusedMs, firstBytesMs = ctx.nowMs } = record;
  const sizeBytes = sizeOf(follower);
  const limitMs = ctx.view.config.progressMs;
  const loadMs = isLoading ? (1_000 * sizeBytes) / ASSUMED_BYTES_PER_SECOND : 0;
  // Bytes count as sent when they enter the socket buffers, so the count does not advance while the buffers drain. If
  // the sender has little bandwidth, draining can outlast the timeout, and every target would appear stalled. So, once
  // bytes have been sent, the timeout is doubled for each failed operation of the shard.
  // The same holds for a restore, so that even the slowest one is eventually allowed to finish.
  const baseMs = record.isRestoring ? Math.max(limitMs, RESTORE_MS_MIN) : limitMs;
  const timeoutMs = baseMs * (furthestBytes > 0 || record.isRestoring ? 2 ** (shard.failure?.count ?? 0) : 1) + loadMs;
  const forMs = ctx.nowMs - Math.max(gainedMs, excusedMs);
  if (forMs >= timeoutMs) return { kind: "stalled", forMs };
  const elapsedMs = ctx.nowMs - firstBytesMs;
  if (isLoading || elapsedMs < limitMs) return undefined;
  const bytesPerSecond = (1_000 * doneBytes) / elapsedMs;
  const othersPerSecond = speedElsewhere(ctx, hostId);
  const far = FAR * GROWTH ** (shard.failure?.count ?? 0);
  const isSlow = far * Math.max(bytesPerSecond, speedTo(ctx, hostId)) < othersPerSecond;
  // A slow transfer that is nearly done still finishes sooner than a new one, so give up on it only if much is left.
  const leftMs = (1_000 * (sizeBytes - doneBytes)) / bytesPerSecond;
  const isWorthIt = leftMs > limitMs + (1_000 * FAR * sizeBytes) / othersPerSecond;
  if (!isSlow || !isWorthIt || isSenderSlow(ctx, follower, othersPerSecond / far)) return undefined;
  return { kind: "slow", bytesPerSecond, othersPerSecond };
}

/**
 * True if the transfer may be queued behind other transfers, because a host sends and receives only a few snapshots at
 * a time. The transfers ahead in the queue are judged by their own progress records.
 */
function isQueued(ctx: PlanContext, { shard, leader, hostId }: TrackedFollower): boolean {
  const others = ctx.additions.streams.filter(({ shardId }) => shardId !== shard.shardId);
  if (others.some(({ from, to }) => from === leader.hostId && to !== hostId)) return true;
  return others.some(({ to }) => to === hostId) && FAR * speedTo(ctx, hostId) >= speedElsewhere(ctx, hostId);
}

/**
 * True if the shard is small, and its transfer may be queued behind other small transfers to the same host. Hundreds of
 * small transfers can be queued, but `isQueued` cannot see them, because each finishes too quickly to appear in
 * reports. So this function assumes a moving queue for as long as transfers to the host keep completing.
 */
function isBehindSmallCopies(ctx: PlanContext, { shard, hostId }: TrackedFollower): boolean {
  const sinceDoneMs = ctx.additions.lastDoneMs.get(hostId) ?? Number.POSITIVE_INFINITY;
  return sinceDoneMs <= ctx.view.config.timing.suspectMs && shardRepairWeight(ctx.view, shard.shardId) < 1;
}

/** True if the leader's host is known to be slow, or if its transfers to at least two other hosts are all slow too. */
function isSenderSlow(ctx: PlanContext, { leader, hostId }: TrackedFollower, belowBytesPerSecond: number): boolean {
  if (ctx.slow.hosts.has(leader.hostId)) return true;
  const others = ctx.additions.streams.filter(({ from, to }) => from === leader.hostId && to !== hostId);
  const isSlow = others.every(({ bytesPerSecond }) => bytesPerSecond < belowBytesPerSecond);
  return isSlow && new Set(others.map(({ to }) => to)).size > 1;
}

/**
 * Returns how fast the host is known to receive data, in bytes per second. The result is the combined speed of the
 * running transfers to the host, or the speed of a finished transfer if that is higher.
 */
function speedTo(ctx: PlanContext, hostId: HostId): number {
  const running = sumOf(ctx.additions.streams, ({ to, bytesPerSecond }) => (to === hostId ? bytesPerSecond : 0));
  return Math.max(
    running,
    ...ctx.additions.samples.flatMap(({ to, bytesPerSecond }) => (to === hostId ? bytesPerSecond : [])),
  );
}

/**
 * Returns the best speed of transfers to other hosts, in bytes per second. A short transfer gives only a lower bound of
 * a host's speed. So until a long transfer has been measured, the other hosts are assumed to reach at least
 * `ASSUMED_BYTES_PER_SECOND`. If `snapshotRate` is set, the result never exceeds that limit.
 */
function speedElsewhere(ctx: PlanContext, hostId: HostId): number {
  const samples = ctx.additions.samples.filter(({ to }) => to !== hostId);
  const speeds = [...samples, ...ctx.additions.streams.filter(({ to }) => to !== hostId)].map(
    (one) => one.bytesPerSecond,
  );
  if (!samples.some(({ tookMs }) => tookMs >= ctx.view.config.progressMs)) speeds.push(ASSUMED_BYTES_PER_SECOND);
  return Math.min(Math.max(...speeds), ctx.view.db.snapshotRate || Number.POSITIVE_INFINITY);
}
