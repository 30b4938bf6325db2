/**
 * Applies all rules to one shard, and derives its status.
 *
 * If the shard's leader reports a newer membership than the masters have recorded, the rules first record (confirm)
 * that membership in shard 0. Only when the record is up to date do they create the shard, continue an operation, or
 * open an operation. The rules also restart replicas and remove zombies (replicas that are not members).
 *
 * plan.ts puts the resulting actions in order. Nothing here looks at another shard, so no shard can block another.
 */

import type { ReplicaId } from "../../../shared/types/ids.js";
import { type Membership, membersOf } from "../../../shared/types/membership.js";
import { countVotes, isAmong } from "../../../shared/types/quorum.js";
import {
  isShardOfUnfinishedRestore,
  type MembershipToConfirm,
  type Operation,
  type ShardRecord,
  stepTargetOf,
} from "../../db/index.js";
import { formatHostFilters, hostLabelValue, matchesHostFilters } from "../costs/placement-rules.js";
import { isMemberUnhealthy, type MemberFacts } from "../facts/member-facts.js";
import { deriveShardFacts, type ShardFacts } from "../facts/shard-facts.js";
import { hasKnownOrPresumedLeader, type ShardAssessment } from "../facts/verdict.js";
import type { PlanContext } from "../pass/plan-context.js";
import type { PlannedAction, ShardHealth, ShardStatus } from "../pass/types.js";
import { NO_CONFIRMED_LEADER } from "../pass/wait-text.js";
import { createNonBlockingNote, lazy, NO_WAITS, type WaitReason } from "../pass/waits.js";
import { planTransferFromCutOffLeader } from "../repair/cut-off-leaders.js";
import {
  type HousekeepingResult,
  NO_HOUSEKEEPING,
  planNonMemberReplicaRemovals,
  planReplicaRestarts,
  planSupersededReplicaStops,
} from "../repair/housekeeping.js";
import { describeJointPair } from "../repair/joint.js";
import { describeNewMemberLag, recordBrokenLinks } from "../repair/lagging.js";
import { planLeaderEvacuation } from "../repair/leader-transfers.js";
import { IDLE_OPERATION_RESULT, type OperationPassResult, type WantedOperation } from "../repair/operation-outcome.js";
import { continueOperation } from "../repair/operation-steps.js";
import { planQuarantinedReplicaStops } from "../repair/quarantine.js";
import { decideLeftoverRemoval, decideRepair } from "../repair/repair.js";
import { continueRestore, isRestore } from "../repair/restore.js";
import { continueShardCreation } from "../repair/shard-creation.js";
import { continueShardRecovery } from "../repair/shard-recovery.js";
import { describeApplyTroubles, explainReplacementGracePeriod, isLeaderStalled } from "../repair/stalled.js";
import { continueSplit } from "../split/split-steps.js";

/** The result of applying all rules to one shard in a planning pass: its status, and the actions that it needs. */
export interface ShardCheckResult {
  readonly shard: ShardRecord;
  readonly facts: ShardFacts | undefined;
  readonly status: ShardStatus;
  readonly confirm: MembershipToConfirm | undefined;
  readonly creates: readonly PlannedAction[];
  readonly restarts: readonly PlannedAction[];
  readonly continues: readonly PlannedAction[];
  readonly zombies: readonly PlannedAction[];
  /**
   * Holds two kinds of action:
   * - Moving leaders off hosts that are taken out of use or keep failing.
   * - Stopping quarantined replicas, which are replicas whose state differs from the majority's (repair/quarantine.ts).
   */
  readonly leaderMoves: readonly PlannedAction[];
  readonly wantedOperation: WantedOperation | undefined;
}

// Every shard passes through this code, so speed matters.
interface Step extends OperationPassResult {
  readonly wantedOperation: WantedOperation | undefined;
}

const IDLE: Step = { ...IDLE_OPERATION_RESULT, wantedOperation: undefined };
const CONFIRM_FIRST = idle({ kind: "recordingMembers", text: "the masters are recording a change of the members" });

function idle(wait: WaitReason): Step {
  return { ...IDLE, waiting: [wait] };
}

const NOTHING: Omit<ShardCheckResult, "shard" | "status"> = {
  facts: undefined,
  confirm: undefined,
  creates: [],
  restarts: [],
  continues: [],
  zombies: [],
  leaderMoves: [],
  wantedOperation: undefined,
};

export function checkShardAndPlanActions(ctx: PlanContext, shard: ShardRecord): ShardCheckResult {
  reserveForAbandonedCopies(ctx, shard);
  const pass = withSupersededStops(planSupersededReplicaStops(ctx, shard), passMembers(ctx, shard));
  const split = shard.tombstone ? undefined : continueSplit(ctx, shard, pass.facts);
  if (split === undefined) return pass;
  const doing = [split.doing, pass.status.doing].filter((t) => t !== "").join("; ");
  const status = { ...pass.status, doing, waits: [...split.waiting, ...pass.status.waits] };
  return { ...pass, status, continues: [...split.actions, ...pass.continues] };
}

/**
 * The new replica of a canceled operation keeps receiving data until it is stopped, and its host's report does not count
 * that data yet. So its capacity stays reserved (simulator invariant M14).
 */
function reserveForAbandonedCopies(
  { view, capacity }: PlanContext,
  { shardId, confirmed, operationId }: ShardRecord,
): void {
  const operation = view.db.operations.get(operationId);
  const newId = operation && stepTargetOf(operation, "join")?.replicaId;
  for (const { hostId, replicaId, info } of view.reports.replicasOf(shardId)) {
    if (info?.catchingUp && replicaId !== newId && confirmed?.voters.has(replicaId) === false)
      capacity.countSnapshotTransfer(hostId, shardId);
  }
}

/** The stops are as urgent as restarts, and are also planned while the other rules wait for reports. */
function withSupersededStops({ actions, doing }: HousekeepingResult, pass: ShardCheckResult): ShardCheckResult {
  if (doing.length === 0) return pass;
  const status = { ...pass.status, doing: [...doing, pass.status.doing].filter((t) => t !== "").join("; ") };
  return { ...pass, status, restarts: [...actions, ...pass.restarts] };
}

function passMembers(ctx: PlanContext, shard: ShardRecord): ShardCheckResult {
  const { detector } = ctx.view;
  const restarting = detector.mayRestart ? planReplicaRestarts(ctx, shard) : NO_HOUSEKEEPING;
  const clearing = ctx.mayPlan ? planNonMemberReplicaRemovals(ctx, shard) : NO_HOUSEKEEPING;
  if (shard.tombstone) return passTombstone(ctx, shard, clearing);
  if (isUnreported(ctx, shard)) return passUnreported(ctx, shard, restarting);
  const facts = shard.confirmed === undefined ? undefined : deriveShardFacts(ctx, shard, shard.confirmed);
  const confirm = toConfirm(ctx, shard, facts);
  const step: Step = confirm === undefined ? stepOf(ctx, shard, facts) : CONFIRM_FIRST;
  const handing = ctx.mayPlan && facts !== undefined ? planLeaderEvacuation(ctx, facts) : NO_HOUSEKEEPING;
  const stopping = ctx.mayPlan && facts !== undefined ? planQuarantinedReplicaStops(ctx, facts) : NO_HOUSEKEEPING;
  const isCreate = ctx.view.db.operations.get(shard.operationId)?.kind === "create";
  const rest = [restarting, clearing, handing, stopping];
  const doing = [step.doing, ...rest.flatMap((r) => r.doing)].filter((t) => t !== "");
  const stalls = describeApplyTroubles(facts);
  const waits = stalls.map((line) => createNonBlockingNote(line));
  waits.push(...explainReplacementGracePeriod(ctx, facts), ...step.waiting);
  for (const { waiting } of rest) waits.push(...waiting);
  const [refusal, lag] = [facts?.verdict.refusal ?? "", facts === undefined ? "" : describeNewMemberLag(ctx, facts)];
  if (refusal !== "") waits.push(createNonBlockingNote(`it refuses writes: ${refusal}`));
  if (lag !== "") waits.push(createNonBlockingNote(lag));
  waits.push(...describeJointPair(facts), ...notLive(facts), ...findViolatedRules(ctx, facts));
  waits.push(...findFailingLeaderWork(facts));
  if (facts !== undefined) recordBrokenLinks(ctx, facts);
  const health = healthOf(isRecordingMove(facts) ? deriveShardFacts(ctx, shard, facts.toConfirm) : facts, step);
  const status: ShardStatus = {
    shardId: shard.shardId,
    health,
    unavailable: facts !== undefined && isUnavailable(health, facts),
    margin: facts?.margin ?? 0,
    doing: doing.join("; "),
    waits,
    troubles: stalls,
    refusal,
    lag,
    apiTransfer: facts && planTransferFromCutOffLeader(ctx, facts, step.actions),
  };
  return {
    shard,
    facts,
    status,
    confirm,
    creates: isCreate ? step.actions : [],
    restarts: restarting.actions,
    continues: isCreate ? [] : step.actions,
    zombies: clearing.actions,
    leaderMoves: [...handing.actions, ...stopping.actions],
    wantedOperation: step.wantedOperation,
  };
}

/**
 * True if the shard gets only a minimal check (`passUnreported`), because both of these conditions hold:
 * - This master has just become the leader or reconnected to NATS, and is still waiting for reports.
 * - The host of at least one member has not reported yet.
 *
 * After a cold start, this is true for all shards. Computing their full status would delay the processing of reports.
 */
function isUnreported({ view }: PlanContext, { confirmed }: ShardRecord): boolean {
  const { mode, mayRestart } = view.detector;
  if ((mayRestart && mode !== "warming") || confirmed === undefined) return false;
  for (const [, hostId] of membersOf(confirmed)) if (view.reports.of(hostId) === undefined) return true;
  return false;
}

/**
 * The minimal check for a shard whose reports are incomplete. Its only action is to restart stopped replicas in place.
 */
function passUnreported(
  ctx: PlanContext,
  shard: ShardRecord,
  { actions, doing, waiting }: HousekeepingResult,
): ShardCheckResult {
  const isLed = hasKnownOrPresumedLeader(ctx, shard);
  const status: ShardStatus = {
    shardId: shard.shardId,
    health: isLed ? "degraded" : "noLeader",
    unavailable: !isLed,
    margin: 0,
    doing: doing.join("; "),
    waits: [...ctx.restraints, ...waiting],
  };
  return { shard, status, ...NOTHING, restarts: actions };
}

function passTombstone(ctx: PlanContext, shard: ShardRecord, clearing: HousekeepingResult): ShardCheckResult {
  const left = ctx.view.reports.replicasOf(shard.shardId).length > 0;
  const health: ShardHealth = left ? "deleting" : "deleted";
  const doing = clearing.doing.join("; ");
  const status = {
    shardId: shard.shardId,
    health,
    unavailable: false,
    margin: 0,
    doing,
    waits: clearing.waiting,
  };
  return { shard, status, ...NOTHING, zombies: clearing.actions };
}

/**
 * Returns the membership to record in shard 0, if a leader's current report shows a newer membership than shard 0 has.
 * Apart from a recovery, only such a report advances an existing confirmed membership. The confirmed membership never
 * goes back (simulator invariant M6).
 */
function toConfirm(
  ctx: PlanContext,
  shard: ShardRecord,
  facts: ShardFacts | undefined,
): MembershipToConfirm | undefined {
  if (!ctx.view.detector.mayRestart) return undefined;
  const membership = facts === undefined ? ctx.current.leaderOf(shard.shardId)?.membership : facts.toConfirm;
  return membership === undefined ? undefined : { shardId: shard.shardId, membership };
}

function stepOf(ctx: PlanContext, shard: ShardRecord, facts: ShardFacts | undefined): Step {
  const operation = ctx.view.db.operations.get(shard.operationId);
  if (operation?.kind === "split") return IDLE;
  if (operation?.kind === "recover" && facts !== undefined) {
    return { wantedOperation: undefined, ...continueShardRecovery(ctx, facts, operation) };
  }
  if (operation !== undefined && facts !== undefined && isRestore(operation)) {
    return { wantedOperation: undefined, ...continueRestore(ctx, facts, operation) };
  }
  const hold = ctx.holdOf(shard);
  if (!ctx.mayPlan || (hold !== undefined && operation !== undefined && !continuesWhileHeld(operation, facts))) {
    const doing = operation === undefined ? "" : `operation ${operation.operationId} ${operation.kind} is paused`;
    return { actions: [], doing, waiting: ctx.mayPlan && hold ? [hold] : ctx.restraints, wantedOperation: undefined };
  }
  if (operation?.kind === "create")
    return { wantedOperation: undefined, ...continueShardCreation(ctx, shard, operation) };
  if (facts === undefined && isShardOfUnfinishedRestore(shard))
    return idle({ kind: "awaitsRestore", text: "its data comes from drumline restore: if that has ended, repeat it" });
  if (facts === undefined) return idle({ kind: "noLeader", text: "no leader has reported its membership yet" });
  if (facts.inconsistent !== "") return idle({ kind: "inconsistent", text: facts.inconsistent });
  if (isLeaderStalled(facts))
    return idle({ kind: "leaderStill", text: "nothing is changed while the leader applies no entries" });
  if (operation !== undefined) return { wantedOperation: undefined, ...continueOperation(ctx, facts, operation) };
  if (facts.leader === undefined) return idle(leaderWait(facts.verdict));
  const decision = decideRepair(ctx, facts);
  if (hold !== undefined) {
    const clearing = decideLeftoverRemoval(ctx, facts);
    if ("wantedOperation" in clearing) return { ...IDLE, wantedOperation: clearing.wantedOperation };
    const wanted =
      "wantedOperation" in decision ? [createNonBlockingNote(decision.wantedOperation.reason)] : decision.waiting;
    return { ...IDLE, waiting: [...wanted, hold] };
  }
  if ("wantedOperation" in decision) return { ...IDLE, wantedOperation: decision.wantedOperation };
  return { ...IDLE, waiting: decision.waiting };
}

/**
 * True if the operation continues while its shard is on hold. That applies to the creation of the shard, and to the
 * removal of a non-voting member that a canceled operation left behind. It also applies during a joint configuration,
 * which would otherwise block the changes that an operator makes by hand. Recoveries, restores and splits also continue,
 * but do not depend on this check.
 */
function continuesWhileHeld({ kind, steps }: Operation, facts: ShardFacts | undefined): boolean {
  if (facts?.membership.joint !== undefined) return true;
  const target = steps[0]?.targets[0];
  if (kind !== "remove" || target === undefined) return kind === "create";
  return facts?.membership.voters.has(target.replicaId) === false;
}

/**
 * True if a replica is being moved, and the leader has applied a membership change that shard 0 has not recorded yet.
 * The caller then judges the shard's health by the leader's newer membership. By the outdated membership in shard 0,
 * the shard would seem degraded, although it is as healthy as before the change.
 */
function isRecordingMove(facts: ShardFacts | undefined): facts is ShardFacts & { readonly toConfirm: Membership } {
  return facts?.toConfirm !== undefined && isLosingMember(facts);
}

/** True if a member must leave although it works, as in a drain, or if the shard's operation removes one. */
function isLosingMember({ members, operation }: ShardFacts): boolean {
  if (members.some((m) => m.eviction !== undefined && !isMemberUnhealthy(m))) return true;
  return operation !== undefined && stepTargetOf(operation, "remove") !== undefined;
}

function leaderWait({ quorum, awaitedHostId }: ShardAssessment): WaitReason {
  if (quorum === "lost") {
    const text =
      "fewer live or restartable voters than a quorum; unless their hosts return, only an operator may recover it";
    return { kind: "quorumLost", text };
  }
  if (awaitedHostId === undefined) return { kind: "noLeader", text: NO_CONFIRMED_LEADER };
  return { kind: "leaderReport", text: lazy`waiting for a report from its leader on ${awaitedHostId}` };
}

/**
 * True if the shard serves no requests. The health "inconsistent" alone does not mean that: such a shard still serves
 * if it has a leader.
 */
function isUnavailable(health: ShardHealth, facts: ShardFacts): boolean {
  return health === "quorumLost" || facts.verdict.leader === "lost" || isLeaderStalled(facts);
}

function healthOf(facts: ShardFacts | undefined, step: Step): ShardHealth {
  if (facts === undefined) return "creating";
  if (facts.inconsistent !== "") return "inconsistent";
  if (facts.verdict.quorum === "lost") return "quorumLost";
  if (facts.verdict.leader === "lost") return "noLeader";
  if (facts.members.some((m) => m.trouble !== undefined)) return "degraded";
  // A move changes where replicas are, not how many are live.
  const isLed = facts.leader !== undefined;
  if (isLed && facts.operation?.kind === "move" && isFullyReplicated(facts, (m) => m.live)) return "healthy";
  const isShrinking = isLosingMember(facts) || step.wantedOperation?.kind === "remove";
  if (isShrinking && hasOnlyWorkingMembers(facts)) return "moving";
  const { spec } = facts.shard;
  const exact = facts.voters.length === spec.voters && facts.nonVotings.length === facts.nonVoterSlots.wanted;
  const isIdle = step.wantedOperation === undefined && step.actions.length === 0 && step.doing === "";
  const isSettled = isLed && exact && isIdle && facts.members.every((m) => m.live && m.eviction === undefined);
  return isSettled && hasOtherMembers(facts) ? "healthy" : "degraded";
}

/** True if no witness and no non-voting member is missing. */
function hasOtherMembers({ shard, witnesses, nonVoterSlots }: ShardFacts): boolean {
  return witnesses.length >= shard.spec.witnesses && nonVoterSlots.missing.length === 0;
}

function isFullyReplicated(facts: ShardFacts, counts: (voter: MemberFacts) => boolean): boolean {
  const votes = countVotes(facts.membership, isAmong(facts.voters.filter(counts)));
  return votes >= facts.shard.spec.voters && hasOtherMembers(facts);
}

/**
 * True if the shard has all its members, and all of them work, apart from one that its operation is adding, or that a
 * canceled operation has left. A drain hands over the leadership. Until the new leader has reported their logs, the
 * members are not live, although they work.
 */
function hasOnlyWorkingMembers(facts: ShardFacts): boolean {
  const { members, operation, leader } = facts;
  const newId = operation && stepTargetOf(operation, "join")?.replicaId;
  const awaitsLeader = ({ condition, match, progressProblem }: MemberFacts): boolean =>
    condition === (leader === undefined ? "unconfirmed" : "running") && match === 0 && progressProblem === undefined;
  const works = (m: MemberFacts): boolean => (m.live || awaitsLeader(m)) && !isMemberUnhealthy(m);
  const isSpare = ({ replicaId, role }: MemberFacts): boolean =>
    replicaId === newId || (role === "nonVoting" && facts.nonVoterSlots.wanted === 0);
  return isFullyReplicated(facts, works) && members.every((m) => isSpare(m) || works(m));
}

/**
 * Returns the current violations of the placement rules. If the planner cannot fix a violation, the shard's status is
 * the only place that shows the violation.
 */
function findViolatedRules(ctx: PlanContext, facts: ShardFacts | undefined): readonly WaitReason[] {
  if (facts === undefined || facts.shard.spec.placement.length === 0) return NO_WAITS;
  const { voters, vary, leader } = ctx.rules(facts.shard.spec);
  const texts: string[] = [];
  const seen = new Map<string, ReplicaId>();
  for (const { replicaId, hostId } of facts.voters) {
    const host = ctx.view.db.hosts.get(hostId);
    if (host === undefined) continue;
    if (!matchesHostFilters(host, voters))
      texts.push(`voter ${replicaId} is on a host without ${formatHostFilters(voters)}`);
    for (const { key } of vary) {
      const value = hostLabelValue(host, key);
      const where = value === undefined ? `hosts without ${key}` : `${key}=${value}`;
      const other = seen.get(where);
      if (other === undefined) seen.set(where, replicaId);
      else texts.push(`voters ${other} and ${replicaId} are both on ${where}`);
    }
  }
  const notes = texts.map((text): WaitReason => ({ kind: "ruleViolated", text: `rule violated: ${text}` }));
  const leads = ctx.view.db.hosts.get(facts.leader?.hostId ?? "");
  if (leader !== undefined && leads !== undefined && !matchesHostFilters(leads, leader)) {
    const text = `leader ${facts.leader?.info.replicaId} is on a host without ${formatHostFilters(leader)}`;
    notes.push(createNonBlockingNote(`rule violated: ${text}`));
  }
  return notes;
}

/**
 * Returns a `WaitReason` (an explanation for the status) for each member that is not live and is not being replaced. No
 * operation replaces such a member, so only the shard's status shows it to an operator.
 */
function notLive(facts: ShardFacts | undefined): readonly WaitReason[] {
  if (facts === undefined) return NO_WAITS;
  const waits: WaitReason[] = [];
  for (const m of facts.members) {
    if (m.live || m.trouble !== undefined || (m.lost && m.role !== "witness")) continue;
    // A member is "unconfirmed" if its host reports it as running, but no leader confirms that. While shard 0 has yet
    // to record a membership change (`toConfirm`), the planner does not use the leader's report to confirm members. All
    // running members are then "unconfirmed", which is not worth showing.
    if (m.condition === "unconfirmed" && facts.toConfirm !== undefined) continue;
    // Likewise, "unconfirmed" is no problem while the leader's reports are missing.
    if (m.condition === "unconfirmed" && m.waiting === "" && facts.verdict.awaitedHostId !== undefined) continue;
    const { replicaId, hostId, role, condition, match } = m;
    const evidence = m.restoring ? "it is restoring a snapshot" : m.waiting;
    waits.push({ kind: "memberNotLive", replicaId, hostId, role, condition, match, evidence });
  }
  return waits;
}

/** The note has no error text, because the dashboard shows it without a login. */
function findFailingLeaderWork(facts: ShardFacts | undefined): WaitReason[] {
  const { hostId, info } = facts?.leader ?? {};
  if (info?.leaderRunFailures === undefined) return [];
  const times = info.leaderRunFailures === 1 ? "once" : `${info.leaderRunFailures} times in a row`;
  return [{ kind: "leaderWorkFails", text: `whileLeader has thrown ${times}: see the log of host ${hostId}` }];
}
