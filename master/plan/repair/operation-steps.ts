/**
 * Continues an open membership operation. A step is completed only by observed state (the confirmed membership and the
 * reports), and never by the reply to a request, which may be lost or late. So a new leading master needs only shard 0
 * and current reports to continue where its predecessor stopped, under the same operation id (see the test named "V7"
 * in plan.test.ts).
 */

import { catchUpText } from "../../../shared/text/size-text.js";
import type { HostAction } from "../../../shared/types/host-request.js";
import type { HostId, ReplicaId } from "../../../shared/types/ids.js";
import { isInJointPair, roleOf } from "../../../shared/types/membership.js";
import { applyTroubleText } from "../../../shared/types/replica-report.js";
import { type Operation, type OperationStep, type ReplicaLocation, stepTargetOf } from "../../db/index.js";
import type { LeaderClaim } from "../../detect/index.js";
import {
  isMemberUnhealthy,
  isMemberVoteUnreliable,
  type MemberFacts,
  mayRemoveBeforeReplacement,
} from "../facts/member-facts.js";
import type { ShardFacts } from "../facts/shard-facts.js";
import type { PlanContext } from "../pass/plan-context.js";
import { describeWaitReason } from "../pass/wait-text.js";
import { NO_WAITS, type WaitReason } from "../pass/waits.js";
import { whyAbandonTargetHost } from "./bad-target.js";
import {
  buildAdvanceOperationAction,
  buildFinishOperationAction,
  buildHostRequestAction,
  hasStepAttemptExpired,
  stepRequestId,
  whyTargetHostLost,
} from "./host-requests.js";
import { endIfPairIsStuck, isBlockedByJointPair, memberToReplaceJointly } from "./joint.js";
import { hasLeaderCandidate, planLeaderTransfer, shouldAwaitLeaderTransfer } from "./leader-transfers.js";
import { type OperationPassResult, operationResultWithAction } from "./operation-outcome.js";
import { hasDivergedLeader } from "./quarantine.js";
import { checkQuorumForStep } from "./quorum-guard.js";
import { chooseReplacementStep, lostVotingMembers, promotionRaisesQuorum } from "./replacement.js";
import { RunningOperation } from "./running-operation.js";
import { checkStepTimeout, type OperationEnd } from "./step-timeout.js";

/** For each kind of step, the note that is added to the operation's history when the step begins. */
export const OPERATION_STEP_NOTES: Readonly<Record<OperationStep["kind"], string>> = {
  create: "creating the replicas",
  addNonVoting: "adding the new replica as a non-voting member",
  addWitness: "adding the witness",
  join: "starting the new replica",
  catchUp: "the new replica is catching up",
  promote: "promoting the new replica to voter",
  remove: "removing the old member",
  goOnAlone: "the survivor continues alone",
  freeze: "freezing the shard",
  createChildren: "creating the two new shards",
  handOver: "thawing the new shards, and retiring the old one",
};

/**
 * After this many failed operations in a row, the planner also suspects the shard's leader of causing the failures,
 * because the leader sends the snapshots. `changeSender` then tries to transfer the leadership.
 */
const SENDER_FAILURES = 2;

const LEADER_BEFORE_COPY: WaitReason = { kind: "leaderFirst", text: "transferring leadership before the copy" };

export function continueOperation(ctx: PlanContext, facts: ShardFacts, operation: Operation): OperationPassResult {
  const running = new RunningOperation(ctx, facts, operation, describe(operation));
  const current = operation.steps[operation.step];
  if (current === undefined) return running.finish("failed", "no such step");
  const m = facts.membership;
  if (current.expectedLineage !== m.lineage) {
    return running.finish("canceled", "the membership was forced meanwhile");
  }
  if (facts.leader === undefined)
    return running.wait({ kind: "noLeader", text: "no leader has reported the current members" });
  const end = whyEnd(running);
  const at = { lineage: m.lineage, cci: m.configChangeIndex };
  // When an operation fails, shard 0 blames the replica that the current step targets. Here that step removes the old
  // replica, but the new replica is at fault. So first advance to the next step, which targets the new replica.
  if (end?.state === "failed" && current.kind === "remove" && operation.steps[operation.step + 1] !== undefined) {
    const step = operation.step + 1;
    const failure = buildFinishOperationAction(ctx, { ...operation, step }, end.state, end.note);
    return {
      actions: [buildAdvanceOperationAction(ctx, operation, { step, ...at, note: "" }), failure],
      doing: running.doing,
      waiting: NO_WAITS,
    };
  }
  if (end !== undefined) return running.finish(end.state, end.note);

  let next = operation.step;
  while (next < operation.steps.length && isDone(facts, operation.steps[next])) next += 1;
  if (next >= operation.steps.length) return running.finish("done", "all steps are complete");
  if (next > operation.step) {
    const note = OPERATION_STEP_NOTES[(operation.steps[next] ?? current).kind];
    return running.advance(next, note);
  }
  const changes = current.kind !== "join" && current.kind !== "catchUp" && current.kind !== "create";
  if (changes && current.expectedCci !== m.configChangeIndex) {
    const note = "the members have changed meanwhile, so the step is tried again";
    return running.advance(next, note);
  }
  const step = chooseReplacementStep(ctx, facts, operation, current);
  if ("wait" in step) return running.wait(step.wait);
  return perform(new RunningOperation(ctx, facts, operation, describe(operation, step)), step);
}

function describe(operation: Operation, current = operation.steps[operation.step]): string {
  const { operationId, kind, step, steps, reason } = operation;
  const target = current?.targets[0];
  const where = target === undefined ? "" : ` replica ${target.replicaId} on ${target.hostId}`;
  const doing = `step ${step + 1} of ${steps.length}, ${current?.kind ?? "?"}${where}`;
  return `operation ${operationId} ${kind} (${reason}): ${doing}`;
}

/** True if the observed state shows that the step is done. */
function isDone(facts: ShardFacts, step: OperationStep | undefined): boolean {
  const target = step?.targets[0];
  if (step === undefined || target === undefined) return true;
  const role = roleOf(facts.membership, target.replicaId);
  const member = memberOf(facts, target);
  switch (step.kind) {
    case "addNonVoting":
    case "addWitness":
      return role !== undefined;
    case "join":
      return role === "voter" || member?.condition === "running" || member?.condition === "unconfirmed";
    case "catchUp":
      return role === "voter" || member?.live === true;
    case "promote":
      return role === "voter";
    case "remove":
      return role === undefined;
    default:
      return false;
  }
}

function memberOf(facts: ShardFacts, place: ReplicaLocation): MemberFacts | undefined {
  return facts.members.find((m) => m.replicaId === place.replicaId);
}

/** Returns why the operation must end now, or undefined if it continues. Every pass checks this. */
function whyEnd(running: RunningOperation): OperationEnd | undefined {
  const { facts, operation } = running;
  if (isBlockedByJointPair(facts, operation))
    return { state: "canceled", note: "the joint configuration of an earlier move must end first" };
  const newMember = stepTargetOf(operation, "join");
  const oldMember = stepTargetOf(operation, "remove");
  if (newMember === undefined) return whyNotRemove(running, oldMember);
  const stuck = endIfPairIsStuck(running.ctx, facts, operation);
  if (stuck !== undefined) return stuck;
  const promoted = operation.kind !== "addWitness" && facts.membership.voters.has(newMember.replicaId);
  if (promoted) return whyEndAfterPromotion(running, newMember, oldMember);
  if (facts.membership.removed.has(newMember.replicaId)) return { state: "failed", note: "the new member was removed" };
  const unfit = endIfNewMemberUnfit(running, newMember);
  if (unfit !== undefined) return unfit;
  if (hasDivergedLeader(running.ctx, facts)) {
    return { state: "failed", note: "it may be a copy of a replica whose state differs" };
  }
  if (operation.kind === "makeUp" && facts.voters.length >= facts.shard.spec.voters) {
    return { state: "canceled", note: "the shard has enough voters now" };
  }
  const trouble = operation.kind === "addNonVoting" ? undefined : cancelForLostVoter(facts, newMember, oldMember);
  if (trouble !== undefined) return trouble;
  if (operation.kind === "move") return whyNotMove(running, oldMember);
  if (operation.kind === "addWitness") return whyNotWitness(facts, newMember, oldMember);
  const back = oldMember === undefined ? undefined : memberOf(facts, oldMember);
  if (operation.kind === "replace" && back === undefined && facts.voters.length >= facts.shard.spec.voters) {
    return { state: "canceled", note: "the replica to replace is gone, and the shard has enough voters" };
  }
  // If the old replica returns before the promotion, keeping it is better than finishing the transfer.
  if (
    back?.condition === "running" &&
    back.eviction === undefined &&
    running.ctx.host(back.hostId)?.state !== "Failing"
  ) {
    const why = back.trouble?.kind === "damaged" ? "stays, because no voter has sound data to copy" : "is back";
    return { state: "canceled", note: `replica ${back.replicaId} on ${back.hostId} ${why}` };
  }
  return undefined;
}

/**
 * Cancels the operation if a witness or another voter is lost. A shard has one operation at a time, and only the
 * replacement of a lost voter is urgent, so the lost member must come first. The next operation reuses the data that
 * was already transferred.
 *
 * The operation continues nevertheless if:
 * - it replaces a lost voter itself,
 * - it has already removed its old voter, and the promotion will not raise the quorum, or
 * - it has already added its witness.
 */
function cancelForLostVoter(
  facts: ShardFacts,
  newMember: ReplicaLocation,
  oldMember: ReplicaLocation | undefined,
): OperationEnd | undefined {
  if (facts.membership.witnesses.has(newMember.replicaId)) return undefined;
  const old = oldMember === undefined ? undefined : memberOf(facts, oldMember);
  if (old?.role === "voter" && old.lost) return undefined;
  if (oldMember !== undefined && old === undefined && !promotionRaisesQuorum(facts)) return undefined;
  const other = lostVotingMembers(facts).find((m) => m.replicaId !== newMember.replicaId);
  if (other === undefined) return undefined;
  return { state: "canceled", note: `replica ${other.replicaId} on ${other.hostId} is lost and comes first` };
}

function whyNotMove(
  { facts, operation }: RunningOperation,
  oldMember: ReplicaLocation | undefined,
): OperationEnd | undefined {
  const old = oldMember === undefined ? undefined : memberOf(facts, oldMember);
  const isLastStep = operation.step === operation.steps.length - 1;
  // A move of a non-voting member has no promotion. If its old replica is gone at the last step, the move has done its
  // job: it has succeeded, and must not be canceled.
  if (old === undefined && isLastStep && stepTargetOf(operation, "promote") === undefined) return undefined;
  const { voters } = facts.shard.spec;
  // The old voter died and was removed before the promotion. Continue, because the shard needs the new voter.
  if (old === undefined && stepTargetOf(operation, "promote") !== undefined && facts.voters.length < voters)
    return undefined;
  if (old === undefined) return { state: "canceled", note: "the replica to move is gone" };
  // A move has no time limit, so it must not keep a repair waiting. Cancel it if an unhealthy voter needs to be
  // replaced. The repair reuses the move's new member.
  const unhealthy = facts.voters.find((m) => m.eviction !== undefined && isMemberUnhealthy(m));
  if (unhealthy !== undefined)
    return { state: "canceled", note: `replica ${unhealthy.replicaId} on ${unhealthy.hostId} is replaced first` };
  return facts.voters.length === voters ? undefined : { state: "canceled", note: "the desired voter count changed" };
}

function whyNotWitness(
  facts: ShardFacts,
  newMember: ReplicaLocation,
  oldMember: ReplicaLocation | undefined,
): OperationEnd | undefined {
  if (facts.membership.witnesses.has(newMember.replicaId)) return undefined;
  const old = oldMember === undefined ? undefined : memberOf(facts, oldMember);
  const others = facts.witnesses.filter((m) => m !== old).length;
  return others < facts.shard.spec.witnesses
    ? undefined
    : { state: "canceled", note: "the shard has enough witnesses now" };
}

function endIfNewMemberUnfit(running: RunningOperation, newMember: ReplicaLocation): OperationEnd | undefined {
  const { ctx, facts, operation } = running;
  const host = ctx.view.db.hosts.get(newMember.hostId);
  const member = memberOf(facts, newMember);
  const started = operation.step > operation.steps.findIndex((s) => s.kind === "join");
  const unusable = host?.draining === true ? "the new host is draining" : whyTargetHostLost(ctx, newMember);
  if (unusable !== undefined) return { state: "canceled", note: unusable };
  if (ctx.isReservedAgainst(newMember.hostId, facts.shard.spec))
    return { state: "canceled", note: "the new host is reserved for other shards" };
  // An earlier, canceled operation may have added a member on this host after the host was chosen for this operation.
  const other = member === undefined && facts.members.find(({ hostId }) => hostId === newMember.hostId);
  if (other) return { state: "canceled", note: `the new host has replica ${other.replicaId} already` };
  if (member?.condition === "faulty") return { state: "failed", note: `the new replica failed: ${member.fault}` };
  if (member?.trouble !== undefined && member.eviction !== undefined) {
    return { state: "failed", note: `the new replica is ${applyTroubleText(member.trouble)}` };
  }
  if (started && member?.lost === true) return { state: "failed", note: "the new replica lost its data" };
  const bad = whyAbandonTargetHost(ctx, facts, operation);
  return bad === undefined ? member && checkStepTimeout(ctx, operation, member) : { state: "failed", note: bad };
}

/**
 * Returns why the operation must end after its new replica has been promoted, or undefined if it continues. Normally
 * the new replica stays and the old replica is removed even if it has returned, because the expensive transfer is
 * already done. There are three exceptions: the new replica has died while the old replica is live; the shard has lost
 * another voter or a witness meanwhile; or the shard no longer has a surplus voter.
 */
function whyEndAfterPromotion(
  running: RunningOperation,
  newMember: ReplicaLocation,
  oldMember: ReplicaLocation | undefined,
): OperationEnd | undefined {
  const { ctx, facts, operation } = running;
  const old = oldMember === undefined ? undefined : memberOf(facts, oldMember);
  if (old === undefined) return undefined;
  const trouble = cancelForLostVoter(facts, newMember, oldMember);
  if (trouble !== undefined || !old.live) return trouble;
  // An earlier, canceled operation may have requested the removal of another voter, and that removal may have taken
  // effect after this operation was opened. The old voter is then no longer surplus. A joint pair must lose one of its
  // members in any case, even if the operator has asked for more voters meanwhile.
  const isSurplus = facts.voters.length > facts.shard.spec.voters || isInJointPair(facts.membership, old.replicaId);
  if (old.role === "voter" && !isSurplus && !mayRemoveBeforeReplacement(old))
    return { state: "canceled", note: "the shard no longer has a surplus voter" };
  const added = memberOf(facts, newMember);
  if (added === undefined || added.live) return undefined;
  // The old replica is live, and the new one is not. If the old replica was lost and has returned, keep it and cancel.
  // But in a move or drain the old replica is live all along, so wait for a new replica that may only be briefly slow.
  const mayRecover = !added.lost && !isMemberVoteUnreliable(added) && whyTargetHostLost(ctx, newMember) === undefined;
  if ((operation.kind === "move" || old.eviction !== undefined) && mayRecover)
    return checkStepTimeout(ctx, operation, added);
  return { state: "canceled", note: `the new replica is not live, so replica ${old.replicaId} stays` };
}

function whyNotRemove(
  { facts, operation }: RunningOperation,
  oldMember: ReplicaLocation | undefined,
): OperationEnd | undefined {
  const member = oldMember === undefined ? undefined : memberOf(facts, oldMember);
  if (member === undefined || operation.step > 0 || isInJointPair(facts.membership, member.replicaId)) return undefined;
  const { spec, failure } = facts.shard;
  const mustGo = member.lost || member.eviction !== undefined || member.replicaId === failure?.replicaId;
  if (member.role === "nonVoting") {
    const surplus = facts.nonVoterSlots.surplus.includes(member.replicaId);
    return mustGo || surplus ? undefined : { state: "canceled", note: "the member is needed again" };
  }
  if (member.role === "witness") {
    return mustGo || facts.witnesses.length > spec.witnesses
      ? undefined
      : { state: "canceled", note: "the witness is needed again" };
  }
  // An earlier operation may have requested the removal of another voter, and that removal may have taken effect after
  // this operation was opened. So check again that this voter can be spared.
  return mayRemoveBeforeReplacement(member) || facts.voters.length > spec.voters
    ? undefined
    : { state: "canceled", note: "the shard no longer has a surplus voter" };
}

function perform(running: RunningOperation, step: OperationStep): OperationPassResult {
  const { ctx, facts, operation } = running;
  const target = step.targets[0];
  const leader = facts.leader;
  if (target === undefined || leader === undefined) return running.wait({ kind: "noLeader", text: "no leader" });
  const { replicaId } = target;
  const cci = { configChangeIndex: facts.membership.configChangeIndex };
  switch (step.kind) {
    case "addWitness":
    case "addNonVoting":
    case "promote": {
      const { kind } = step;
      if (kind !== "promote" && !ctx.current.has(target.hostId)) return running.waitForSilentHost(target.hostId);
      const replaces = kind === "addNonVoting" ? undefined : memberToReplaceJointly(facts, operation);
      const change = { kind, replicaId, ...(replaces !== undefined && { replaces }) };
      const refusal = checkQuorumForStep(facts, change);
      if (refusal !== undefined) return running.wait(refusal);
      const first = kind === "addWitness" ? startWitnessFirst(running, target) : undefined;
      return (
        first ?? planCurrentStepRequest(running, leader.hostId, replicaId, { ...change, target: target.hostId, ...cci })
      );
    }
    case "join":
      return join(running, target);
    case "catchUp":
      return catchUp(running, target);
    case "remove": {
      const refusal = checkQuorumForStep(facts, { kind: "remove", replicaId });
      if (refusal !== undefined) return running.wait(refusal);
      const first = moveLeaderBeforeRemoval(running, leader, replicaId);
      if (first !== undefined) return first;
      return planCurrentStepRequest(running, leader.hostId, replicaId, { kind: "remove", replicaId, ...cci });
    }
    default:
      return running.finish("failed", `a ${step.kind} step in a membership operation`);
  }
}

/**
 * Starts a witness before it is added, because a quorum may need its vote from then on. If the leader failed right after
 * the addition, no step could start it any more. Returns undefined once it runs.
 */
function startWitnessFirst(
  running: RunningOperation,
  { hostId, replicaId }: ReplicaLocation,
): OperationPassResult | undefined {
  const { shardId, spec } = running.facts.shard;
  if (running.ctx.view.reports.replicaOn(hostId, shardId, replicaId)?.fault === "") return undefined;
  // The step's own request, the addition, has the witness's id in its request id. So this request uses 0.
  return planCurrentStepRequest(running, hostId, 0, { kind: "joinWitness", replicaId, settings: spec.settings });
}

/**
 * If the member to remove is the leader, transfers its leadership first, so that the shard needs no election. Returns
 * undefined once the removal may proceed. The removal also proceeds if the transfer does not succeed in time.
 */
function moveLeaderBeforeRemoval(
  running: RunningOperation,
  leader: LeaderClaim,
  replicaId: ReplicaId,
): OperationPassResult | undefined {
  const { ctx, facts, doing } = running;
  if (leader.info.replicaId !== replicaId) return undefined;
  if (!shouldAwaitLeaderTransfer(ctx, facts, "beforeRemoval")) return undefined;
  const { actions } = planLeaderTransfer(ctx, facts, `replica ${replicaId} is being removed`);
  return actions.length === 0
    ? undefined
    : { actions, doing, waiting: [{ kind: "leaderFirst", text: "transferring leadership first" }] };
}

/**
 * Before a large snapshot is sent, moves the leadership off a host that is slow or taken out of use. The leader sends
 * the snapshot, so a later change of leader would restart the snapshot transfer. Returns undefined once the snapshot
 * may be sent. The snapshot may also be sent if the leadership does not move in time.
 */
function moveLeaderBeforeSnapshot({ ctx, facts, doing }: RunningOperation): OperationPassResult | undefined {
  const from = facts.leader?.hostId ?? "";
  const why = ctx.evacuationReason(from) ?? (ctx.slow.hosts.has(from) ? "slow" : undefined);
  if (why === undefined || !ctx.isLarge(facts.shard.shardId)) return undefined;
  const fits = (hostId: HostId): boolean => why !== "slow" || !ctx.slow.hosts.has(hostId);
  if (!hasLeaderCandidate(ctx, facts, fits)) return undefined;
  if (!shouldAwaitLeaderTransfer(ctx, facts, "beforeCopy")) return undefined;
  // If the host is taken out of use, only wait: `planLeaderEvacuation` already transfers all of that host's
  // leaderships.
  const actions = why === "slow" ? planLeaderTransfer(ctx, facts, `host ${from} is slow`, fits).actions : [];
  return { actions, doing, waiting: [LEADER_BEFORE_COPY] };
}

/**
 * Transfers the leadership, if possible, so that another leader sends the snapshot. This is done when snapshot
 * transfers keep failing or a running member does not catch up, because the cause may be the leader's own network link.
 */
function changeSender({ ctx, facts, operation, doing }: RunningOperation): OperationPassResult | undefined {
  const term = facts.leader?.info.term ?? 0;
  const isSuspected =
    (facts.shard.failure?.count ?? 0) >= SENDER_FAILURES ||
    facts.members.some(({ eviction, condition }) => eviction === "lagging" && condition !== "silent");
  if (!isSuspected) return undefined;
  const timers = ctx.memory.shard(operation.shardId);
  // A later term means that the leader has changed already.
  if ((timers.keep("firstSender") ?? term) !== term) return undefined;
  timers.run("firstSender", term);
  const fits = (): boolean => true;
  if (!hasLeaderCandidate(ctx, facts, fits) || !shouldAwaitLeaderTransfer(ctx, facts, "otherSender")) return undefined;
  const { actions } = planLeaderTransfer(ctx, facts, "members do not get their data from this leader", fits);
  return { actions, doing, waiting: [LEADER_BEFORE_COPY] };
}

function join(running: RunningOperation, target: ReplicaLocation): OperationPassResult {
  const { ctx, facts } = running;
  if (!ctx.current.has(target.hostId)) return running.waitForSilentHost(target.hostId);
  const stored = ctx.view.reports.dataOn(target.hostId, facts.shard.shardId);
  if (stored === undefined)
    return running.wait({ kind: "targetStart", text: `host ${target.hostId} has not listed its data yet` });
  // The host already has the replica's data, so housekeeping.ts restarts it in place.
  if (stored.includes(target.replicaId)) return running.wait({ kind: "targetStart", text: "waiting for its restart" });
  const { app, settings } = facts.shard.spec;
  const { replicaId } = target;
  const witness = facts.membership.witnesses.has(replicaId);
  const first = witness ? undefined : (moveLeaderBeforeSnapshot(running) ?? changeSender(running));
  if (first !== undefined) return first;
  const action: HostAction = witness
    ? { kind: "joinWitness", replicaId, settings }
    : { kind: "join", replicaId, app, settings };
  return planCurrentStepRequest(running, target.hostId, replicaId, action);
}

function catchUp(running: RunningOperation, target: ReplicaLocation): OperationPassResult {
  const { ctx, facts } = running;
  const member = memberOf(facts, target);
  const match = member?.match ?? 0;
  const { progress = [], commit = 0 } = facts.leader?.info ?? {};
  const reported = progress.find(({ replicaId }) => replicaId === target.replicaId);
  if (member?.restoring === true)
    return running.wait({ kind: "copyLoading", text: "the new replica is loading the snapshot" });
  if (!ctx.current.has(target.hostId)) return running.waitForSilentHost(target.hostId);
  return running.wait({
    kind: "copy",
    replicaId: target.replicaId,
    hostId: target.hostId,
    progress: (reported && catchUpText(reported, commit)) || `${match} of ${commit} log entries`,
  });
}

/**
 * Sends the request for the current step. A request that has no effect for a while is retried with a new request id.
 */
export function planCurrentStepRequest(
  running: RunningOperation,
  hostId: string,
  replicaId: number,
  action: HostAction,
): OperationPassResult {
  const { ctx, operation, doing } = running;
  const requestId = stepRequestId(operation, replicaId);
  const result = ctx.view.refusals.get(requestId);
  const refused: WaitReason | undefined = result && { kind: "refused", result };
  if (hasStepAttemptExpired(ctx, operation)) {
    const saidNo = refused === undefined ? "" : describeWaitReason(refused);
    if (operation.attempt >= ctx.view.config.attemptsMax && action.kind !== "remove") {
      return running.finish("failed", `no effect after ${operation.attempt} tries. ${saidNo}`);
    }
    const note = saidNo === "" ? "no effect so far, trying again" : saidNo;
    return running.advance(operation.step, note);
  }
  const { shardId, operationId } = operation;
  const request = buildHostRequestAction(ctx, { hostId, shardId, operationId, requestId, action, reason: doing });
  const outcome = operationResultWithAction(request, doing);
  return refused === undefined ? outcome : { ...outcome, waiting: [refused] };
}
