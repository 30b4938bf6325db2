/**
 * Derives the facts about one member of a shard in three steps: its condition, whether it has caught up, and whether it
 * must be replaced.
 *
 * `live` and `supportsQuorum` are for safety: only members that are proven to run and to be caught up count towards a
 * quorum. `lost` is for repair: only members that will certainly not come back with their data are replaced. Most
 * members with a problem are neither live nor lost, and the planner waits.
 *
 * The functions named `track…` run timers (memory.ts). If a check of the shard does not call one of these functions,
 * that function's timer is reset. So the conditions around these calls are part of the rules. This code runs for every
 * member of every unhealthy shard, so the steps fill in one shared object instead of each allocating a result.
 */

import type { HostId, ReplicaId } from "../../../shared/types/ids.js";
import type { Role } from "../../../shared/types/membership.js";
import type { ApplyTrouble, ClusterInfo, MemberProgress } from "../../../shared/types/replica-report.js";
import { unreadyText } from "../../../shared/types/replica-report.js";
import { type Operation, type ShardRecord, stepTargetOf } from "../../db/index.js";
import type { LeaderClaim } from "../../detect/index.js";
import { isNotApplyingOrServing, type MemberCondition } from "../pass/member-condition.js";
import type { CatchUpProgress } from "../pass/memory.js";
import type { PlanContext } from "../pass/plan-context.js";
import {
  type CatchUpProblem,
  checkProgress,
  isMemberOrLeaderOverloaded,
  retainCatchUpProgress,
  trackCatchUpProgress,
} from "./progress.js";
import { replicaFromApiProbe } from "./verdict.js";

/** Why a member must leave its shard. The first reason that applies counts. */
export type EvictionReason =
  /** The member's host keeps crashing, freezing or losing its links. */
  | "hostFailing"
  /** The member has been behind its leader for a long time, and does not catch up. */
  | "lagging"
  /** The member has had a problem with applying entries (its `trouble`) for too long. */
  | "applyOverdue"
  /** The member's host is draining or removed. */
  | "hostDraining"
  /** The member's host is reserved for other shards. */
  | "hostReserved";

/** What the planner has derived about one member of a shard in this pass. */
export interface MemberFacts {
  readonly replicaId: ReplicaId;
  readonly hostId: HostId;
  readonly role: Role;
  readonly condition: MemberCondition;
  /** True if the member's host reports that it runs, its leader hears from it, and it is caught up. */
  readonly live: boolean;
  /**
   * True if the member is live, or lacks only the reports of its host. Only these members count towards a quorum
   * (simulator invariant M1, test/sim/system/invariants/m01-keep-quorum.ts).
   */
  readonly supportsQuorum: boolean;
  /** True for a member that has received its snapshot, but is not live yet because it is still restoring it. */
  readonly restoring: boolean;
  /** The member will not come back with its data. */
  readonly lost: boolean;
  /** Set if the member must leave the shard, although it may still run. */
  readonly eviction: EvictionReason | undefined;
  /** Set while a confirmed leader reports that the member is not caught up. */
  readonly progress?: CatchUpProgress | undefined;
  readonly progressProblem?: CatchUpProblem | undefined;
  readonly match: number;
  /** The applied index in the member's last report. It may be outdated, because healthy replicas rarely report it. */
  readonly applied: number;
  /** Set while the member runs, but does not apply entries in time or has damaged data (repair/stalled.ts). */
  readonly trouble: ApplyTrouble | undefined;
  /** Why the member refuses the leadership while a ready voter can lead (`unreadyText`). Empty if it is ready. */
  readonly unready?: string | undefined;
  readonly fault: string;
  /** Why the member makes no progress: its host is isolated, or a reason that the replica itself reports. */
  readonly waiting: string;
}

/** The inputs that are the same for all members of a shard. */
export interface MemberFactsInput {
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
  /** The member's state, from the last report of its own host. */
  readonly info: ClusterInfo | undefined;
  /** The member's replication progress, from the last report of the leader's host. */
  readonly seenByLeader: MemberProgress | undefined;
}

type DraftFacts = { -readonly [Key in keyof MemberFacts]: MemberFacts[Key] };

/**
 * Derives the facts about one member of a shard: its condition, whether it has caught up, and whether it must be
 * replaced.
 */
export function deriveMemberFacts(
  scope: MemberFactsInput,
  replicaId: ReplicaId,
  hostId: HostId,
  role: Role,
): MemberFacts {
  const { ctx, shard, leader, operation } = scope;
  const evidence: MemberEvidence = {
    replicaId,
    hostId,
    isLeader: leader?.hostId === hostId && leader.info.replicaId === replicaId,
    isNew: operation !== undefined && stepTargetOf(operation, "join")?.replicaId === replicaId,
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

/** True if the member has a problem with applying entries, or must leave because it or its host is unhealthy. */
export function isMemberUnhealthy({ trouble, eviction }: MemberFacts): boolean {
  return (
    trouble !== undefined || (eviction !== undefined && eviction !== "hostDraining" && eviction !== "hostReserved")
  );
}

/**
 * True if the member must leave because the shard cannot rely on its vote. This is false for a member that only has a
 * problem with applying entries, because that member still votes.
 */
export function isMemberVoteUnreliable({ eviction }: MemberFacts): boolean {
  return eviction === "hostFailing" || eviction === "lagging";
}

/**
 * True if the member's data is permanently unusable, so that it can never help to form a quorum again. This is false
 * for a member on a silent host, because that host may return.
 */
export function hasLostData({ lost, condition }: MemberFacts): boolean {
  return (
    lost && (condition === "wiped" || condition === "absent" || condition === "faulty" || condition === "diverged")
  );
}

/**
 * True if the member may be removed before it has a replacement. A member with damaged data still votes, so the caller
 * must also check the quorum with `checkQuorumForStep`.
 */
export function mayRemoveBeforeReplacement(member: MemberFacts): boolean {
  if (hasLostData(member)) return true;
  return member.eviction !== undefined && member.trouble?.kind === "damaged" && isNotApplyingOrServing(member);
}

// Step 1: the condition

/**
 * Creates the member's facts and sets its condition. The fields that steps 2 and 3 decide start as false or undefined.
 */
function describeCondition(scope: MemberFactsInput, evidence: MemberEvidence, role: Role): DraftFacts {
  const { replicaId, hostId, isLeader, info, seenByLeader } = evidence;
  const condition = conditionOf(scope, evidence);
  return {
    replicaId,
    hostId,
    role,
    condition,
    live: false,
    supportsQuorum: false,
    restoring: false,
    lost: false,
    eviction: undefined,
    progress: undefined,
    progressProblem: undefined,
    match: (isLeader ? scope.leader?.info.commit : seenByLeader?.match) ?? 0,
    applied: info?.applied ?? 0,
    trouble: isRunning(condition) ? troubleOf(info, scope.leader) : undefined,
    unready: info && unreadyText(info),
    fault: info?.fault ?? "",
    waiting: scope.ctx.whyIsolated(hostId) || (info?.waiting ?? ""),
  };
}

function isRunning(condition: MemberCondition): boolean {
  return condition === "running" || condition === "unconfirmed";
}

function conditionOf(scope: MemberFactsInput, evidence: MemberEvidence): MemberCondition {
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
  // A host can count as Down while some of its replicas still reach their leaders. So a member is "down" only if the
  // leader of its own shard cannot reach it either.
  const isUnreachable = seenByLeader !== undefined && seenByLeader.silentMs >= ctx.view.config.timing.peerEvidenceMs;
  return host?.liveness === "down" && isUnreachable ? "down" : "silent";
}

function isHeardByLeader({ ctx, leader }: MemberFactsInput, { isLeader, seenByLeader }: MemberEvidence): boolean {
  // `silentMs` comes from the leader's last report, and the member may have been silent since. So add the report's age.
  const reportAgeMs = ctx.host(leader?.hostId ?? "")?.ageMs ?? 0;
  return (
    isLeader || (seenByLeader !== undefined && seenByLeader.silentMs + reportAgeMs <= ctx.view.config.memberSilentMs)
  );
}

/** True if the host's data set is not the one on which this replica was started. */
function isWiped({ ctx, shard }: MemberFactsInput, { replicaId, hostId }: MemberEvidence): boolean {
  const startedOn = shard.dataSets.get(replicaId);
  const registered = ctx.view.db.hosts.get(hostId)?.dataSetId;
  return startedOn !== undefined && registered !== undefined && startedOn !== registered;
}

/**
 * Returns the replica's problem with applying entries. A replica that cannot apply an entry reports "stuck" if it knows
 * of no other voter that has applied that entry, for example because it cannot ask the voters during an upgrade. But if
 * the leader's report shows that the leader has applied the entry, then the entry is not the cause of the problem. The
 * replica is then at fault, and counts as "stalled".
 */
function troubleOf(info: ClusterInfo | undefined, leader: LeaderClaim | undefined): ApplyTrouble | undefined {
  const trouble = info?.trouble;
  const isOvertaken = trouble?.kind === "stuck" && leader !== undefined && leader.info.applied >= trouble.lastIndex;
  return isOvertaken ? { ...trouble, kind: "stalled" } : trouble;
}

// Step 2: the catch-up

/** Sets `restoring`, `live` and `supportsQuorum`. */
function checkCatchUp(scope: MemberFactsInput, evidence: MemberEvidence, facts: DraftFacts): void {
  const { ctx, shard } = scope;
  const isNonVoter = facts.role === "nonVoting";
  const caughtUp = evidence.isLeader || isCaughtUp(scope, evidence, isNonVoter);
  // A member acknowledges its snapshot before it has restored it, so it looks caught up although it can neither serve
  // nor lead yet. Leaders of 0.11 do not report a restore, so a large shard's new member also counts as restoring until
  // its own host reports a membership.
  const isPending = isNonVoter && caughtUp && evidence.info?.pending === true && ctx.isLarge(shard.shardId);
  facts.restoring = isPending || evidence.seenByLeader?.restoring === true;
  // A stalled voter (one that applies no entries) continues to acknowledge entries, so it stays live. A stalled
  // non-voting member does not count as live, because it must not be promoted.
  const isUnfit = facts.restoring || (isNonVoter && isNotApplyingOrServing(facts));
  facts.live = facts.condition === "running" && caughtUp && !isUnfit;
  const votesDuringRestore = facts.restoring && !isNonVoter && facts.condition === "running" && caughtUp;
  facts.supportsQuorum =
    facts.live || votesDuringRestore || (facts.condition === "silent" && trackUnreported(scope, evidence) && caughtUp);
}

/**
 * True if the leader keeps hearing from a member whose host does not report, as when that host has lost only NATS.
 *
 * One report of the leader is not enough. A leader does not count its own pauses as silence, so a host that has just
 * died can seem to be heard. And the leader of a quiesced shard hears only the member's host, so the host's own answer
 * that it does not run the member takes precedence.
 */
function trackUnreported(scope: MemberFactsInput, evidence: MemberEvidence): boolean {
  const { ctx, shard, leader } = scope;
  const timers = ctx.memory.member(shard.shardId, evidence.replicaId);
  // Each membership change causes a pass without a confirmed leader, which must not delay the operation's next step.
  if (leader === undefined && ctx.current.leaderOf(shard.shardId) !== undefined) timers.keep("unreported");
  const hasAnswered = ctx.host(evidence.hostId)?.apiProbe?.kind === "answered";
  if (hasAnswered && replicaFromApiProbe(ctx, shard, evidence) === undefined) return false;
  const provenMs = 2 * ctx.view.config.memberSilentMs;
  return isHeardByLeader(scope, evidence) && timers.hasLasted("unreported", provenMs, leader?.info.term);
}

/** True if the follower is within `catchUpEntries` of the leader's commit index. */
function isCaughtUp(
  { ctx, leader }: MemberFactsInput,
  { isNew, seenByLeader }: MemberEvidence,
  isNonVoter: boolean,
): boolean {
  if (leader === undefined || seenByLeader === undefined || seenByLeader.match === 0) return false;
  // A new member can be only a few entries behind and still need a long time, if those entries are large and its link
  // is slow. Promoting it before it has those entries would delay commits. So it is not caught up while the leader
  // reports `behindMs` for it. The leader does so if a member has been missing committed entries for unusually long, or
  // if a member started with an empty log and still lacks entries that were already committed at its start.
  if (isNew && isNonVoter && seenByLeader.behindMs !== undefined) return false;
  return seenByLeader.match + ctx.view.config.catchUpEntries >= leader.info.commit;
}

/**
 * True if the member runs but is behind its leader, without an explanation: it is not being added, and it reports no
 * problem with applying entries.
 */
function isLagging({ isNew, seenByLeader }: MemberEvidence, { condition, trouble, live }: MemberFacts): boolean {
  return isRunning(condition) && !isNew && trouble === undefined && (!live || seenByLeader?.behindMs !== undefined);
}

/** Sets `progress` and `progressProblem` of a member that has not caught up. */
function trackCatchUp(
  { ctx, shard, leader, operation }: MemberFactsInput,
  evidence: MemberEvidence,
  facts: DraftFacts,
): void {
  const { replicaId, hostId, isNew, info, seenByLeader } = evidence;
  if (leader === undefined) {
    retainCatchUpProgress(ctx, shard.shardId, replicaId);
    return;
  }
  const isCatchingUp = isNew ? !facts.live : isLagging(evidence, facts) && seenByLeader !== undefined;
  if (!isCatchingUp) return;
  const isUnheard = (seenByLeader?.silentMs ?? 0) > ctx.view.config.memberSilentMs;
  const isLoading = facts.restoring || (!isNew && (isUnheard || info?.pending === true));
  const follower = { shard, leader, replicaId, hostId, isLoading, step: isNew ? operation?.step : undefined };
  facts.progress = trackCatchUpProgress(ctx, follower);
  facts.progressProblem = checkProgress(ctx, follower, facts.progress);
}

// Step 3: eviction and loss

function findEviction(
  scope: MemberFactsInput,
  evidence: MemberEvidence,
  facts: MemberFacts,
): EvictionReason | undefined {
  const { ctx } = scope;
  // Run the timers behind `isOverdue` and `isStranded` even if an eviction reason with higher priority applies, so that
  // the timers do not start again when that reason ends.
  const isOverdue = facts.trouble !== undefined && trackApplyTrouble(scope, evidence, facts.trouble);
  const isStranded = facts.condition === "silent" && trackStranded(ctx, evidence);
  if (ctx.host(facts.hostId)?.fails === true) return "hostFailing";
  if (trackLag(scope, evidence, facts, isStranded)) return "lagging";
  if (isOverdue) return "applyOverdue";
  const record = ctx.view.db.hosts.get(facts.hostId);
  if (record?.draining === true || record?.removed === true) return "hostDraining";
  return ctx.isReservedAgainst(facts.hostId, scope.shard.spec) ? "hostReserved" : undefined;
}

/**
 * True if the member must be replaced because it lags: it has failed for a long time to catch up with the entries that
 * its leader had committed, and no snapshot transfer will bring it up to date soon enough. This function then also
 * records that the member's host has had an unhealthy replica.
 *
 * A member that an operation is still adding is not judged here, but in repair/bad-target.ts.
 *
 * Once the result is true, it stays true while the shard has an operation. Otherwise a member that catches up for a
 * moment would cancel its own replacement, and the next replacement would have to start from scratch.
 */
function trackLag(
  { ctx, shard }: MemberFactsInput,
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
 * True if the member is stranded: its host runs without a connection to NATS, and the leader has long been unable to
 * reach the member. No other rule would repair such a shard: the host never counts as Down, because it still answers
 * its peers, and without NATS it cannot be told to start the replica.
 *
 * The condition must last for `downMs`, because a host that is merely starting looks the same: it answers on its API
 * port before it reports.
 */
function trackStranded(ctx: PlanContext, { hostId, seenByLeader }: MemberEvidence): boolean {
  if (ctx.host(hostId)?.apiProbe?.kind !== "answered" || ctx.view.detector.failingAlike !== undefined) return false;
  const { downMs } = ctx.view.config.timing;
  return ctx.memory.host(hostId).hasLasted("answersWithoutBus", downMs) && (seenByLeader?.silentMs ?? 0) >= downMs;
}

/** True if the replica must be replaced because of its problem with applying entries, usually after `downAfter`. */
function trackApplyTrouble(
  { ctx, leader }: MemberFactsInput,
  { hostId, info }: MemberEvidence,
  trouble: ApplyTrouble,
): boolean {
  if (info === undefined) return false;
  const { kind, servesOn } = trouble;
  // Damaged data does not heal, so the replica is replaced without a grace period. The exception is a damaged replica
  // that keeps serving because no other voter is healthy (`servesOn`): that replica stays. If it is the leader, the
  // other damaged members stay too, because such a leader cannot send a snapshot to their replacements.
  if (kind === "damaged") return servesOn !== true && leader?.info.trouble?.servesOn !== true;
  const timers = ctx.memory.member(info.shardId, info.replicaId);
  // `troubleOf` turns "stuck" into "stalled" only while the leader's report shows that the leader has applied the
  // entry. Each membership change causes a planning pass without that report, in which a stalled replica appears as
  // merely "stuck" again. Keep its timer running through such a pass, or the timer would restart from zero.
  if (kind === "stuck" && leader === undefined) timers.keep("troubled");
  // Do not replace a "stuck" member here, because it is not known to be at fault. A slow member is replaced only if it
  // is a voter and does not lead. If the load of leading makes a leader slow, the next leader would be just as slow.
  if (kind === "stuck" || (kind === "slow" && (info.isLeader || info.role !== "voter"))) return false;
  // Do not replace a slow member during an overload. Some replica is then always the slowest, and copying the shard to
  // a replacement would only add to the load.
  if (kind === "slow" && !timers.wasRunning("overdue") && isMemberOrLeaderOverloaded(ctx, hostId, leader)) return false;
  if (!timers.hasLasted("troubled", ctx.view.config.timing.downMs)) return false;
  timers.run("overdue");
  ctx.markUnhealthyReplica(hostId);
  return true;
}

/** True if the member will not come back with its data. */
function trackLoss({ ctx, shard }: MemberFactsInput, { replicaId, condition }: MemberFacts): boolean {
  switch (condition) {
    case "wiped":
    case "refused":
    case "faulty":
    case "down":
    case "removed":
    case "diverged":
      return true;
    case "absent":
      // The host may have sent its last report before the replica was started. So the data counts as lost only if it
      // stays absent.
      return ctx.memory.member(shard.shardId, replicaId).hasLasted("absent", ctx.view.config.timing.suspectMs);
    default:
      return false;
  }
}
