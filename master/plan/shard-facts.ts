/**
 * Derives the facts about one shard: its confirmed membership, its leader, and whether each member is live, may come
 * back, or is lost. All decisions about a shard are based on them.
 *
 * `live` is for safety: only members that are proven to run and to be caught up count towards a quorum. `lost` is for
 * repair: only members that will certainly not come back with their data are replaced. Most members with a problem are
 * neither live nor lost, and the planner waits.
 */

import { isFenced } from "../../shared/codec/older-peers.js";
import type { ApplyTrouble, ClusterInfo, MemberProgress } from "../../shared/types/control.js";
import type { HostId, ReplicaId } from "../../shared/types/ids.js";
import { type Membership, quorumSize, type Role } from "../../shared/types/membership.js";
import { compareMembership, type Operation, type ShardRecord, targetOf } from "../db/index.js";
import type { LeaderClaim } from "../detect/index.js";
import type { PlanContext } from "./context.js";
import { type MemberCondition, makesNoProgress } from "./member-condition.js";
import type { ProgressRecord } from "./memory.js";
import { matchNonVoterSlots, type NonVoterSlots } from "./placement/non-voter-slots.js";
import {
  checkProgress,
  isUnderOverload,
  keepProgress,
  type ProgressProblem,
  trackProgress,
} from "./repair/progress.js";
import { type ShardVerdict, verdictOf } from "./verdict.js";

export interface MemberFacts {
  readonly replicaId: ReplicaId;
  readonly hostId: HostId;
  readonly role: Role;
  readonly condition: MemberCondition;
  /** It runs, the leader hears from it, and it is caught up: it counts towards a quorum (M1). */
  readonly live: boolean;
  /** A new member that has received its snapshot. It is not live until its state machine has restored it. */
  readonly restoring: boolean;
  /** The member will not come back with its data. */
  readonly lost: boolean;
  /** Its host is draining or removed, or it is `unsound`, or has had its `trouble` for too long: it must leave. */
  readonly leaving: boolean;
  /** Its host keeps failing, or it has long been behind its leader and does not catch up. */
  readonly unsound?: "failing" | "behind" | undefined;
  /** Set while a confirmed leader reports that the member is not caught up. */
  readonly progress?: ProgressRecord | undefined;
  readonly progressProblem?: ProgressProblem | undefined;
  readonly match: number;
  /** As of its last report. Healthy replicas report their position only now and then. */
  readonly applied: number;
  /** Set while it runs and does not keep up with the shard (repair/stalled.ts). */
  readonly trouble: ApplyTrouble | undefined;
  /** Its data waits for the check after a crash, so it refuses the leadership while a checked voter can lead. */
  readonly unchecked?: boolean | undefined;
  readonly fault: string;
  /** Why it makes no progress: its host is isolated, or the reason that the replica reports. */
  readonly waiting: string;
}

export interface ShardFacts {
  readonly shard: ShardRecord;
  readonly operation: Operation | undefined;
  readonly membership: Membership;
  /** The leader, if its report is fresh and at the confirmed membership. Without it the membership is not changed. */
  readonly leader: LeaderClaim | undefined;
  /** Membership of a fresh leader that is newer than the confirmed one, and must be confirmed first. */
  readonly toConfirm: Membership | undefined;
  readonly inconsistent: string;
  readonly members: readonly MemberFacts[];
  readonly voters: readonly MemberFacts[];
  readonly nonVotings: readonly MemberFacts[];
  /** Witnesses that were added manually count, and are never removed. */
  readonly witnesses: readonly MemberFacts[];
  /** Missing and surplus non-voting members. */
  readonly nonVoterSlots: NonVoterSlots;
  /** Quorum of voters and witnesses. */
  readonly quorum: number;
  /** Number of live voters and witnesses minus the quorum. */
  readonly margin: number;
  readonly verdict: ShardVerdict;
}

/** `membership` is the confirmed one, or a newer one that a member has applied. */
export function shardFacts(ctx: PlanContext, shard: ShardRecord, membership: Membership): ShardFacts {
  const claim = ctx.current.leaderOf(shard.shardId);
  const order = claim === undefined ? 0 : compareMembership(claim.info, membership);
  const leader = claim !== undefined && order === 0 ? claim : undefined;
  const toConfirm = claim !== undefined && order > 0 ? claim.membership : undefined;
  const members: MemberFacts[] = [];
  const groups = [
    ["voter", membership.voters],
    ["witness", membership.witnesses],
    ["nonVoting", membership.nonVotings],
  ] as const;
  for (const [role, group] of groups) {
    for (const [replicaId, target] of group) {
      members.push(memberFacts({ ctx, shard, leader }, { replicaId, hostId: target, role }));
    }
  }
  members.sort((a, b) => a.replicaId - b.replicaId);
  const quorum = quorumSize(membership);
  return {
    shard,
    operation: ctx.view.db.operations.get(shard.operationId),
    membership,
    leader,
    toConfirm,
    inconsistent: inconsistency(leader, membership, members),
    members,
    voters: members.filter((m) => m.role === "voter"),
    nonVotings: members.filter((m) => m.role === "nonVoting"),
    witnesses: members.filter((m) => m.role === "witness"),
    nonVoterSlots: matchNonVoterSlots(ctx, shard, membership),
    quorum,
    margin: members.filter((m) => m.live && m.role !== "nonVoting").length - quorum,
    verdict: verdictOf(ctx, { shard, leader, members, quorum }),
  };
}

/** A contradiction in the reports; empty = none. Any step could be the wrong one, so the planner only shows it. */
function inconsistency(leader: LeaderClaim | undefined, m: Membership, members: readonly MemberFacts[]): string {
  if (leader?.membership !== undefined && !sameMembers(leader.membership, m)) {
    return `the leader on ${leader.hostId} reports other members than confirmed at the same index`;
  }
  const faults = new Map<string, number>();
  for (const { condition, fault } of members) {
    if (condition !== "faulty" || !isFenced(fault)) continue;
    const count = (faults.get(fault) ?? 0) + 1;
    if (count > 1) {
      const cause = `two replicas failed in the same way (${fault}): an entry no replica can apply`;
      return `${cause}; correct the app, then start the hosts again`;
    }
    faults.set(fault, count);
  }
  return "";
}

function sameMembers(a: Membership, b: Membership): boolean {
  const same = (x: ReadonlyMap<number, string>, y: ReadonlyMap<number, string>): boolean =>
    x.size === y.size && [...x].every(([id, target]) => y.get(id) === target);
  return same(a.voters, b.voters) && same(a.nonVotings, b.nonVotings) && same(a.witnesses, b.witnesses);
}

interface Around {
  readonly ctx: PlanContext;
  readonly shard: ShardRecord;
  readonly leader: LeaderClaim | undefined;
}

type Member = Pick<MemberFacts, "replicaId" | "hostId" | "role">;

function memberFacts(around: Around, member: Member): MemberFacts {
  const { ctx, shard, leader } = around;
  const { hostId, replicaId } = member;
  const progress = leader?.info.progress.find((p) => p.replicaId === replicaId);
  const leads = leader !== undefined && leader.hostId === hostId && leader.info.replicaId === replicaId;
  const condition = conditionOf(around, member, leads, progress);
  const operation = ctx.view.db.operations.get(shard.operationId);
  const isNew = operation !== undefined && targetOf(operation, "join")?.replicaId === replicaId;
  // A few entries may be a long way, if they are large and the line is thin.
  const isClose = progress !== undefined && leader !== undefined && isCaughtUp(ctx, leader, progress);
  const caughtUp = leads || (isClose && !(isNew && member.role === "nonVoting" && progress.behindMs !== undefined));
  const record = ctx.view.db.hosts.get(hostId);
  const info = ctx.view.reports.replicaOn(hostId, shard.shardId, replicaId);
  // A new member acknowledges its snapshot before it has restored it. Until then it can neither serve nor lead. Only
  // large shards wait for this: a small one is restored before its host reports again.
  const restoring = member.role === "nonVoting" && caughtUp && info?.pending === true && ctx.isLarge(shard.shardId);
  const apart = ctx.whyIsolated(hostId);
  const runs = condition === "running" || condition === "unconfirmed";
  const trouble = runs ? troubleOf(info, leader) : undefined;
  const overdue = info !== undefined && trouble !== undefined && isOverdue(around, hostId, info, trouble);
  // A voter that stands still goes on acknowledging entries. A non-voting member must not be promoted in that state.
  const isUnfit = restoring || (member.role === "nonVoting" && makesNoProgress({ trouble }));
  const live = condition === "running" && caughtUp && !isUnfit;
  const isLagging = runs && !isNew && trouble === undefined && (!live || progress?.behindMs !== undefined);
  const lag = isLagging ? "lags" : condition === "silent" && isStranded(ctx, hostId, progress) ? "stranded" : "none";
  const isUnheard = (progress?.silentMs ?? 0) > ctx.view.config.memberSilentMs;
  const isLoading = isNew ? restoring : isUnheard || info?.pending === true;
  const isTracked = leader !== undefined && (isNew ? !live : isLagging && progress !== undefined);
  const step = isNew ? operation.step : undefined;
  const follower = isTracked ? { shard, leader, replicaId, hostId, isLoading, step } : undefined;
  const tracked = follower && trackProgress(ctx, follower);
  if (leader === undefined) keepProgress(ctx, shard.shardId, replicaId);
  const progressProblem = follower && tracked && checkProgress(ctx, follower, tracked);
  const fails = ctx.host(hostId)?.fails === true;
  const unsound = fails ? "failing" : isBehind(around, member, lag, progressProblem) ? "behind" : undefined;
  return {
    replicaId,
    hostId,
    role: member.role,
    condition,
    live,
    unsound,
    progress: tracked,
    progressProblem,
    restoring,
    lost: isLost(ctx, shard, member, condition),
    leaving: record?.draining === true || record?.removed === true || overdue || unsound !== undefined,
    match: leads ? (leader?.info.commit ?? 0) : (progress?.match ?? 0),
    applied: info?.applied ?? 0,
    trouble,
    unchecked: info?.unchecked,
    fault: info?.fault ?? "",
    waiting: apart === "" ? (info?.waiting ?? "") : apart,
  };
}

/**
 * True if the member runs, but has long failed to reach the entries that its leader had committed, and no copy brings it
 * there in good time. It stays so while an operation replaces it. The new member of an operation is judged in
 * repair/bad-target.ts.
 */
function isBehind(
  { ctx, shard }: Around,
  { replicaId, hostId }: Member,
  lag: "none" | "lags" | "stranded",
  problem: ProgressProblem | undefined,
): boolean {
  if (lag === "none" && shard.operationId === 0) return false;
  const timers = ctx.memory.member(shard.shardId, replicaId);
  const isBehindNow = lag === "stranded" || (lag === "lags" && problem !== undefined);
  if (!isBehindNow && !timers.wasRunning("behind")) return false;
  timers.run("behind");
  ctx.markUnhealthyReplica(hostId);
  return true;
}

/**
 * True if the leader has long missed its member on a host that runs without NATS. Such a host is never Down, and cannot
 * be told to start the replica. A host that is starting also answers before it reports, so a moment is not enough.
 */
function isStranded(ctx: PlanContext, hostId: HostId, progress: MemberProgress | undefined): boolean {
  const host = ctx.host(hostId);
  if (host?.apiProbe?.kind !== "answered" || ctx.view.detector.failingAlike !== undefined) return false;
  const { downMs } = ctx.view.config.timing;
  return ctx.memory.host(hostId).hasLasted("answersWithoutBus", downMs) && (progress?.silentMs ?? 0) >= downMs;
}

/** A replica that cannot ask the other voters, as during an upgrade, is compared with its leader's report. */
function troubleOf(info: ClusterInfo | undefined, leader: LeaderClaim | undefined): ApplyTrouble | undefined {
  const trouble = info?.trouble;
  const isOvertaken = trouble?.kind === "stuck" && leader !== undefined && leader.info.applied >= trouble.lastIndex;
  return isOvertaken ? { ...trouble, kind: "stalled" } : trouble;
}

/**
 * True if the replica has been at fault for `downAfter`. The time as leader does not count for a slow one: if the load
 * of leading makes it slow, its successor would be slow next. Damage does not pass, so it gets no time. But a leader
 * that serves on although it is damaged has no copy to give, so all members stay.
 */
function isOverdue({ ctx, leader }: Around, hostId: HostId, info: ClusterInfo, trouble: ApplyTrouble): boolean {
  const { kind, servesOn } = trouble;
  if (kind === "damaged") return servesOn !== true && leader?.info.trouble?.servesOn !== true;
  const timers = ctx.memory.member(info.shardId, info.replicaId);
  // Only a leader's report may show that it is at fault, and each change of the members leaves a pass without one.
  if (kind === "stuck" && leader === undefined) timers.keep("troubled");
  if (kind === "stuck" || (kind === "slow" && (info.isLeader || info.role !== "voter"))) return false;
  // Under overload some replica is always the slowest, and copying the shard would only add to the load.
  if (kind === "slow" && !timers.wasRunning("overdue") && isUnderOverload(ctx, hostId, leader)) return false;
  if (!timers.hasLasted("troubled", ctx.view.config.timing.downMs)) return false;
  timers.run("overdue");
  ctx.markUnhealthyReplica(hostId);
  return true;
}

/** True if the member is within `catchUpEntries` of the leader's commit index. */
export function isCaughtUp(ctx: PlanContext, leader: LeaderClaim, progress: MemberProgress): boolean {
  return progress.match + ctx.view.config.catchUpEntries >= leader.info.commit && progress.match > 0;
}

function conditionOf(
  { ctx, shard, leader }: Around,
  { hostId, replicaId }: Member,
  leads: boolean,
  progress: MemberProgress | undefined,
): MemberCondition {
  const host = ctx.host(hostId);
  if (ctx.isQuarantined(shard.shardId, replicaId)) return "diverged";
  if (isWiped(ctx, shard, replicaId, hostId)) return "wiped";
  if (host?.state === "Refused") return "refused";
  if (host === undefined || !host.fresh) {
    if (host?.state === "Removed" || ctx.view.db.hosts.get(hostId)?.removed === true) return "removed";
    if (host?.state === "Maintenance") return "maintenance";
    // A host that is Down counts as down for a shard only if the shard's leader misses the member too.
    const missed = progress !== undefined && progress.silentMs >= ctx.view.config.timing.peerEvidenceMs;
    return host?.liveness === "down" && missed ? "down" : "silent";
  }
  const info = ctx.view.reports.replicaOn(hostId, shard.shardId, replicaId);
  if (info !== undefined) {
    if (info.fault !== "") return "faulty";
    // `silentMs` is as old as the leader's last report: the member may have fallen silent since.
    const reportAgeMs = ctx.host(leader?.hostId ?? "")?.ageMs ?? 0;
    const heard =
      leads || (progress !== undefined && progress.silentMs + reportAgeMs <= ctx.view.config.memberSilentMs);
    return heard ? "running" : "unconfirmed";
  }
  const stored = ctx.view.reports.dataOn(hostId, shard.shardId);
  if (stored === undefined) return "silent";
  return stored.includes(replicaId) ? "stopped" : "absent";
}

/** True if the host's data set is not the one on which this replica was started. */
function isWiped(ctx: PlanContext, shard: ShardRecord, replicaId: ReplicaId, hostId: HostId): boolean {
  const startedOn = shard.dataSets.get(replicaId);
  const registered = ctx.view.db.hosts.get(hostId)?.dataSetId;
  return startedOn !== undefined && registered !== undefined && startedOn !== registered;
}

function isLost(ctx: PlanContext, shard: ShardRecord, member: Member, condition: MemberCondition): boolean {
  switch (condition) {
    case "wiped":
    case "refused":
    case "faulty":
    case "down":
    case "removed":
    case "diverged":
      return true;
    case "absent":
      // The report may be older than the start of the replica, so the absence must last.
      return ctx.memory.member(shard.shardId, member.replicaId).hasLasted("absent", ctx.view.config.timing.suspectMs);
    default:
      return false;
  }
}

/** True if the member could never help a quorum again. One on a silent host could, if that host returns. */
export function hasLostData({ lost, condition }: MemberFacts): boolean {
  return (
    lost && (condition === "wiped" || condition === "absent" || condition === "faulty" || condition === "diverged")
  );
}

/** True if the member may be removed before it has a successor. A damaged one votes, so ask the quorum guard, too. */
export function isExpendable(member: MemberFacts): boolean {
  return hasLostData(member) || (member.leaving && member.trouble?.kind === "damaged" && makesNoProgress(member));
}

export interface Held {
  readonly shard: ShardRecord;
  readonly members: readonly Pick<MemberFacts, "hostId">[];
}

/** All hosts that run, store or should have a replica of the shard. None of them can take another one. */
export function hostsHolding(ctx: PlanContext, { shard, members }: Held): Set<HostId> {
  const hosts = new Set<HostId>(members.map((m) => m.hostId));
  for (const seen of ctx.view.reports.replicasOf(shard.shardId)) hosts.add(seen.hostId);
  return hosts;
}

/** The hosts from which a new member is spread away: those of the voters and witnesses that stay. */
export function stayingHosts({ voters, witnesses }: ShardFacts, leaving?: MemberFacts): HostId[] {
  return [...voters, ...witnesses].filter((m) => m !== leaving && !m.lost).map((m) => m.hostId);
}
