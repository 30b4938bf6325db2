/**
 * Derives the facts about one member of a shard in three steps: its condition, whether it has caught up, and whether it
 * must be replaced.
 *
 * `live` is for safety: only members that are proven to run and to be caught up count towards a quorum. `lost` is for
 * repair: only members that will certainly not come back with their data are replaced. Most members with a problem are
 * neither live nor lost, and the planner waits.
 *
 * The functions named `track…` run timers (memory.ts). A timer starts again after a check that does not call its function,
 * so the conditions around these calls are part of the rules. This code runs for every member of every unhealthy shard,
 * which is why the steps fill in one object instead of each returning their own.
 */
import type { ApplyTrouble, ClusterInfo, MemberProgress } from "../../shared/types/control.js";
import type { HostId, ReplicaId } from "../../shared/types/ids.js";
import type { Role } from "../../shared/types/membership.js";
import { type Operation, type ShardRecord, targetOf } from "../db/index.js";
import type { LeaderClaim } from "../detect/index.js";
import type { PlanContext } from "./context.js";
import { type MemberCondition, makesNoProgress } from "./member-condition.js";
import type { ProgressRecord } from "./memory.js";
import {
  checkProgress,
  isUnderOverload,
  keepProgress,
  type ProgressProblem,
  trackProgress,
} from "./repair/progress.js";

/** Why a member must leave its shard. The first reason that applies counts. */
export type Eviction =
  /** Its host keeps crashing, freezing or losing its links. */
  | "hostFailing"
  /** It has been behind its leader for a long time, and does not catch up. */
  | "lagging"
  /** It has had its `trouble` for too long. */
  | "applyOverdue"
  /** Its host is draining or removed. */
  | "hostDraining";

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
  /** Set if the member must leave the shard, although it may still run. */
  readonly eviction: Eviction | undefined;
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

/** What all members of a shard have in common. */
export interface ShardScope {
  readonly ctx: PlanContext;
  readonly shard: ShardRecord;
  readonly leader: LeaderClaim | undefined;
  readonly operation: Operation | undefined;
}

/** What the reports and the shard's operation say about one member. */
interface MemberEvidence {
  readonly replicaId: ReplicaId;
  readonly hostId: HostId;
  readonly isLeader: boolean;
  /** The open operation is adding this member. */
  readonly isNew: boolean;
  /** From the last report of the member's own host. */
  readonly info: ClusterInfo | undefined;
  /** From the last report of the leader's host. */
  readonly seenByLeader: MemberProgress | undefined;
}

type DraftFacts = { -readonly [Key in keyof MemberFacts]: MemberFacts[Key] };

export function memberFacts(scope: ShardScope, replicaId: ReplicaId, hostId: HostId, role: Role): MemberFacts {
  const { ctx, shard, leader, operation } = scope;
  const evidence: MemberEvidence = {
    replicaId,
    hostId,
    isLeader: leader?.hostId === hostId && leader.info.replicaId === replicaId,
    isNew: operation !== undefined && targetOf(operation, "join")?.replicaId === replicaId,
    info: ctx.view.reports.replicaOn(hostId, shard.shardId, replicaId),
    seenByLeader: leader?.info.progress.find((p) => p.replicaId === replicaId),
  };
  const facts = describeCondition(scope, evidence, role);
  checkCatchUp(scope, evidence, facts);
  trackCatchUp(scope, evidence, facts);
  facts.eviction = findEviction(scope, evidence, facts);
  facts.lost = trackLoss(scope, facts);
  return facts;
}

/** True if the member has a `trouble`, or must leave because of its own health or its host's. */
export function isUnhealthy({ trouble, eviction }: MemberFacts): boolean {
  return trouble !== undefined || (eviction !== undefined && eviction !== "hostDraining");
}

/** True if the member must leave because the shard cannot rely on its vote. One with a `trouble` still votes. */
export function isUnreliable({ eviction }: MemberFacts): boolean {
  return eviction === "hostFailing" || eviction === "lagging";
}

/** True if the member could never help a quorum again. One on a silent host could, if that host returns. */
export function hasLostData({ lost, condition }: MemberFacts): boolean {
  return (
    lost && (condition === "wiped" || condition === "absent" || condition === "faulty" || condition === "diverged")
  );
}

/** True if the member may be removed before it has a replacement. A damaged one votes, so ask the quorum guard, too. */
export function isExpendable(member: MemberFacts): boolean {
  if (hasLostData(member)) return true;
  return member.eviction !== undefined && member.trouble?.kind === "damaged" && makesNoProgress(member);
}

// Step 1: the condition

/** The fields that later steps decide get their neutral values. */
function describeCondition(scope: ShardScope, evidence: MemberEvidence, role: Role): DraftFacts {
  const { replicaId, hostId, isLeader, info, seenByLeader } = evidence;
  const condition = conditionOf(scope, evidence);
  return {
    replicaId,
    hostId,
    role,
    condition,
    live: false,
    restoring: false,
    lost: false,
    eviction: undefined,
    progress: undefined,
    progressProblem: undefined,
    match: (isLeader ? scope.leader?.info.commit : seenByLeader?.match) ?? 0,
    applied: info?.applied ?? 0,
    trouble: isRunning(condition) ? troubleOf(info, scope.leader) : undefined,
    unchecked: info?.unchecked,
    fault: info?.fault ?? "",
    waiting: scope.ctx.whyIsolated(hostId) || (info?.waiting ?? ""),
  };
}

function isRunning(condition: MemberCondition): boolean {
  return condition === "running" || condition === "unconfirmed";
}

function conditionOf(scope: ShardScope, evidence: MemberEvidence): MemberCondition {
  const { ctx, shard } = scope;
  const { hostId, replicaId, info } = evidence;
  const host = ctx.host(hostId);
  if (ctx.isQuarantined(shard.shardId, replicaId)) return "diverged";
  if (isWiped(scope, evidence)) return "wiped";
  if (host?.state === "Refused") return "refused";
  if (host?.fresh !== true) return conditionOnSilentHost(ctx, evidence);
  if (info !== undefined && info.fault !== "") return "faulty";
  if (info !== undefined) return isHeardByLeader(scope, evidence) ? "running" : "unconfirmed";
  const stored = ctx.view.reports.dataOn(hostId, shard.shardId);
  if (stored === undefined) return "silent";
  return stored.includes(replicaId) ? "stopped" : "absent";
}

function conditionOnSilentHost(ctx: PlanContext, { hostId, seenByLeader }: MemberEvidence): MemberCondition {
  const host = ctx.host(hostId);
  if (host?.state === "Removed" || ctx.view.db.hosts.get(hostId)?.removed === true) return "removed";
  if (host?.state === "Maintenance") return "maintenance";
  // A host that is Down may still serve some shards. So a member is down only if its own leader cannot reach it.
  const isUnreachable = seenByLeader !== undefined && seenByLeader.silentMs >= ctx.view.config.timing.peerEvidenceMs;
  return host?.liveness === "down" && isUnreachable ? "down" : "silent";
}

function isHeardByLeader({ ctx, leader }: ShardScope, { isLeader, seenByLeader }: MemberEvidence): boolean {
  // `silentMs` is as old as the leader's last report: the member may have fallen silent since.
  const reportAgeMs = ctx.host(leader?.hostId ?? "")?.ageMs ?? 0;
  return (
    isLeader || (seenByLeader !== undefined && seenByLeader.silentMs + reportAgeMs <= ctx.view.config.memberSilentMs)
  );
}

/** True if the host's data set is not the one on which this replica was started. */
function isWiped({ ctx, shard }: ShardScope, { replicaId, hostId }: MemberEvidence): boolean {
  const startedOn = shard.dataSets.get(replicaId);
  const registered = ctx.view.db.hosts.get(hostId)?.dataSetId;
  return startedOn !== undefined && registered !== undefined && startedOn !== registered;
}

/** A replica that cannot ask the other voters, as during an upgrade, is compared with its leader's report. */
function troubleOf(info: ClusterInfo | undefined, leader: LeaderClaim | undefined): ApplyTrouble | undefined {
  const trouble = info?.trouble;
  const isOvertaken = trouble?.kind === "stuck" && leader !== undefined && leader.info.applied >= trouble.lastIndex;
  return isOvertaken ? { ...trouble, kind: "stalled" } : trouble;
}

// Step 2: the catch-up

/** Sets `restoring` and `live`. */
function checkCatchUp(scope: ShardScope, evidence: MemberEvidence, facts: DraftFacts): void {
  const { ctx, shard } = scope;
  const isNonVoter = facts.role === "nonVoting";
  const caughtUp = evidence.isLeader || isCaughtUp(scope, evidence, isNonVoter);
  // A new member acknowledges its snapshot before it has restored it. Until then it can neither serve nor lead. Only
  // large shards wait for this: a small one is restored before its host reports again.
  facts.restoring = isNonVoter && caughtUp && evidence.info?.pending === true && ctx.isLarge(shard.shardId);
  // A stalled voter continues to acknowledge entries, so it stays live. A non-voting member must not be promoted then.
  const isUnfit = facts.restoring || (isNonVoter && makesNoProgress(facts));
  facts.live = facts.condition === "running" && caughtUp && !isUnfit;
}

/** True if the follower is within `catchUpEntries` of the leader's commit index. */
function isCaughtUp(
  { ctx, leader }: ShardScope,
  { isNew, seenByLeader }: MemberEvidence,
  isNonVoter: boolean,
): boolean {
  if (leader === undefined || seenByLeader === undefined || seenByLeader.match === 0) return false;
  // A few large entries take long on a slow link. A member that was promoted before it has them would delay commits.
  if (isNew && isNonVoter && seenByLeader.behindMs !== undefined) return false;
  return seenByLeader.match + ctx.view.config.catchUpEntries >= leader.info.commit;
}

/** True if an established member runs, but is behind its leader without a `trouble` that would explain it. */
function isLagging({ isNew, seenByLeader }: MemberEvidence, { condition, trouble, live }: MemberFacts): boolean {
  return isRunning(condition) && !isNew && trouble === undefined && (!live || seenByLeader?.behindMs !== undefined);
}

/** Sets `progress` and `progressProblem` of a member that has not caught up. */
function trackCatchUp(
  { ctx, shard, leader, operation }: ShardScope,
  evidence: MemberEvidence,
  facts: DraftFacts,
): void {
  const { replicaId, hostId, isNew, info, seenByLeader } = evidence;
  if (leader === undefined) {
    keepProgress(ctx, shard.shardId, replicaId);
    return;
  }
  const isCatchingUp = isNew ? !facts.live : isLagging(evidence, facts) && seenByLeader !== undefined;
  if (!isCatchingUp) return;
  const isUnheard = (seenByLeader?.silentMs ?? 0) > ctx.view.config.memberSilentMs;
  const isLoading = isNew ? facts.restoring : isUnheard || info?.pending === true;
  const follower = { shard, leader, replicaId, hostId, isLoading, step: isNew ? operation?.step : undefined };
  facts.progress = trackProgress(ctx, follower);
  facts.progressProblem = checkProgress(ctx, follower, facts.progress);
}

// Step 3: eviction and loss

function findEviction(scope: ShardScope, evidence: MemberEvidence, facts: MemberFacts): Eviction | undefined {
  const { ctx } = scope;
  // These two timers run even while an earlier reason applies, so that they do not start again when that reason ends.
  const isOverdue = facts.trouble !== undefined && trackApplyTrouble(scope, evidence, facts.trouble);
  const isStranded = facts.condition === "silent" && trackStranded(ctx, evidence);
  if (ctx.host(facts.hostId)?.fails === true) return "hostFailing";
  if (trackLag(scope, evidence, facts, isStranded)) return "lagging";
  if (isOverdue) return "applyOverdue";
  const record = ctx.view.db.hosts.get(facts.hostId);
  return record?.draining === true || record?.removed === true ? "hostDraining" : undefined;
}

/**
 * True if the member has long failed to reach the entries that its leader had committed, and no snapshot brings it there
 * in good time. Its host is then marked as unhealthy. The new member of an operation is judged in repair/bad-target.ts.
 *
 * The result stays true while the shard has an operation. Otherwise a member that catches up for a moment would cancel its
 * own replacement, and the next one would begin from the start.
 */
function trackLag(
  { ctx, shard }: ShardScope,
  evidence: MemberEvidence,
  facts: MemberFacts,
  isStranded: boolean,
): boolean {
  const lags = isLagging(evidence, facts);
  if (!lags && !isStranded && shard.operationId === 0) return false;
  const timers = ctx.memory.member(shard.shardId, facts.replicaId);
  const isBehindNow = isStranded || (lags && facts.progressProblem !== undefined);
  if (!isBehindNow && !timers.wasRunning("behind")) return false;
  timers.run("behind");
  ctx.markUnhealthyReplica(facts.hostId);
  return true;
}

/**
 * True if the leader has long been unable to reach its member on a host that runs without NATS. Such a host is never Down,
 * and cannot be told to start the replica, so nothing else would repair the shard. A host that is starting also answers on
 * its API port before it reports, which is why the condition must last.
 */
function trackStranded(ctx: PlanContext, { hostId, seenByLeader }: MemberEvidence): boolean {
  if (ctx.host(hostId)?.apiProbe?.kind !== "answered" || ctx.view.detector.failingAlike !== undefined) return false;
  const { downMs } = ctx.view.config.timing;
  return ctx.memory.host(hostId).hasLasted("answersWithoutBus", downMs) && (seenByLeader?.silentMs ?? 0) >= downMs;
}

/** True if the replica must leave because of its trouble, usually after `downAfter`. */
function trackApplyTrouble(
  { ctx, leader }: ShardScope,
  { hostId, info }: MemberEvidence,
  trouble: ApplyTrouble,
): boolean {
  if (info === undefined) return false;
  const { kind, servesOn } = trouble;
  // Damage does not go away, so there is no grace period. But a damaged leader that still serves cannot send a snapshot,
  // so all members stay.
  if (kind === "damaged") return servesOn !== true && leader?.info.trouble?.servesOn !== true;
  const timers = ctx.memory.member(info.shardId, info.replicaId);
  // Only a leader's report may show that a stuck replica is at fault, and each membership change leaves a pass without one.
  if (kind === "stuck" && leader === undefined) timers.keep("troubled");
  // If the work of leading makes a leader slow, the next leader would be just as slow.
  if (kind === "stuck" || (kind === "slow" && (info.isLeader || info.role !== "voter"))) return false;
  // Under overload some replica is always the slowest, and copying the shard would only add to the load.
  if (kind === "slow" && !timers.wasRunning("overdue") && isUnderOverload(ctx, hostId, leader)) return false;
  if (!timers.hasLasted("troubled", ctx.view.config.timing.downMs)) return false;
  timers.run("overdue");
  ctx.markUnhealthyReplica(hostId);
  return true;
}

/** True if the member will not come back with its data. */
function trackLoss({ ctx, shard }: ShardScope, { replicaId, condition }: MemberFacts): boolean {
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
      return ctx.memory.member(shard.shardId, replicaId).hasLasted("absent", ctx.view.config.timing.suspectMs);
    default:
      return false;
  }
}
