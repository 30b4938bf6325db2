/**
 * Orders the last two steps of a replacement: the promotion of the new member, and the removal of the old one.
 *
 * Invariant (M9 in the simulator): while a lost voter is replaced, no step makes the shard vulnerable to failures that
 * it would have survived before that step. This gives the following order:
 * - If the old voter is running, the promotion comes first, because the shard would be weaker without that voter. If
 *   the promotion would raise the quorum, it begins a joint configuration (joint.ts).
 * - If the old voter is lost and the number of voters and witnesses is odd, the removal comes first. A removal never
 *   raises the quorum, but the promotion would. For example, three voters of which one is lost would become four with a
 *   quorum of three, and the shard would depend on the new member.
 * - If that number is even, the promotion comes first, because it does not change the quorum.
 *
 * The order is decided again in every pass, whatever the order of the recorded steps. There are two reasons: the old
 * voter may die or return during the transfer, and operations that 0.1 or 0.2 has stored always have the promotion first.
 */
import { OpError } from "../../../shared/errors.js";
import { totalVotes, wouldRaiseQuorum } from "../../../shared/types/quorum.js";
import {
  type MasterStateView,
  type Operation,
  type OperationStep,
  type OperationStepKind,
  stepTargetOf,
} from "../../db/index.js";
import type { MemberFacts } from "../facts/member-facts.js";
import type { ShardFacts } from "../facts/shard-facts.js";
import type { PlanContext } from "../pass/plan-context.js";
import type { WaitReason } from "../pass/waits.js";
import { whyCannotReplaceYet } from "./stalled.js";

/** True if one more voter raises the quorum. */
export function promotionRaisesQuorum({ membership }: ShardFacts): boolean {
  return wouldRaiseQuorum(totalVotes(membership));
}

/**
 * Returns either the step to take now, or what the operation waits for. The step to take may differ from the recorded
 * step, `current`.
 */
export function chooseReplacementStep(
  ctx: PlanContext,
  facts: ShardFacts,
  operation: Operation,
  current: OperationStep,
): OperationStep | { readonly wait: WaitReason } {
  if (current.kind !== "promote" && current.kind !== "remove") return current;
  const memberOf = (kind: OperationStepKind) =>
    facts.members.find((m) => m.replicaId === stepTargetOf(operation, kind)?.replicaId);
  const stepOf = (kind: OperationStepKind) => operation.steps.find((step) => step.kind === kind);
  const [newMember, old] = [memberOf("join"), memberOf("remove")];
  if (newMember === undefined || old === undefined) return current;
  const promotion = newMember.role === "nonVoting" ? stepOf("promote") : undefined;
  // While the new member is not live, keep a live old voter. If the new member is not promoted yet, keep even a lost
  // old voter: should the new member fail, the old voter may still return with its data.
  if (!newMember.live && (promotion !== undefined || old.live)) {
    return {
      wait: { kind: "newcomerBehind", text: `the new replica ${newMember.replicaId} is down or has not caught up` },
    };
  }
  const early = whyCannotReplaceYet(newMember, old);
  if (early !== undefined) return { wait: early };
  if (promotion === undefined) return current;
  if (!promotionRaisesQuorum(facts)) return promotion;
  const gone = isGone(ctx, facts, old);
  if (gone === undefined) {
    const text = `checking whether replica ${old.replicaId} on ${old.hostId} still runs`;
    return { wait: { kind: "oldVoterUnheard", text } };
  }
  return gone ? (stepOf("remove") ?? current) : promotion;
}

/**
 * True if the old voter contributes nothing to the quorum, so that it can be removed before the promotion. Undefined if
 * that is not known yet.
 *
 * The voter has to leave anyway, so there is no need to wait until its host is Down. It is enough that the leader
 * reports the voter as silent. That report is trusted only once the leader has had enough time to notice and report a
 * silence.
 */
function isGone(ctx: PlanContext, { shard, leader }: ShardFacts, old: MemberFacts): boolean | undefined {
  if (old.lost) return true;
  if (old.condition === "running") return false;
  // The voter runs and its host has no fault. The leader does not hear it, but the cause may be the leader's own
  // network link, so the voter does not count as gone.
  if (old.condition === "unconfirmed" && old.eviction === "lagging") return false;
  const { memberSilentMs } = ctx.view.config;
  const timers = ctx.memory.member(shard.shardId, old.replicaId);
  const hasWaited = timers.hasLasted("unheard", 2 * memberSilentMs, leader?.info.term);
  const progress = leader?.info.progress.find(({ replicaId }) => replicaId === old.replicaId);
  if (progress !== undefined && progress.silentMs > memberSilentMs) return hasWaited || undefined;
  // A leader can reset the voter's `silentMs` without hearing from the voter, for example after the leader's own
  // process has stalled. So a low `silentMs` proves nothing until the leader has again had time to notice a long
  // silence.
  return timers.hasLasted("heardByLeader", 2 * memberSilentMs, leader?.info.term) ? false : undefined;
}

/** Returns the lost members that count towards the quorum size: voters, and witnesses that the masters have added. */
export function lostVotingMembers({ voters, witnesses, shard }: ShardFacts): readonly MemberFacts[] {
  return [...voters, ...witnesses.filter((m) => shard.dataSets.has(m.replicaId))].filter((m) => m.lost);
}

/**
 * Throws DL_ERR_REJECTED if it is too late to cancel the operation: the old voter is removed, and without the promotion
 * the shard would be one voter short.
 */
export function checkOperationCancelable(db: MasterStateView, operationId: number): void {
  const operation = db.operations.get(operationId);
  if (operation === undefined) return;
  const [old, newMember] = [stepTargetOf(operation, "remove"), stepTargetOf(operation, "promote")];
  const shard = db.shards.get(operation.shardId);
  if (old === undefined || newMember === undefined || shard?.confirmed === undefined) return;
  const { removed, nonVotings, voters } = shard.confirmed;
  if (!removed.has(old.replicaId) || !nonVotings.has(newMember.replicaId) || voters.size >= shard.spec.voters) return;
  const what = `replica ${old.replicaId} is removed, only the promotion of replica ${newMember.replicaId} is left`;
  throw new OpError("DL_ERR_REJECTED", `operation ${operationId}: ${what}`);
}
