/**
 * Decides when a replacement uses joint consensus, and how a joint configuration ends.
 *
 * Invariant (M21 in the simulator): if a shard survives the loss of a failure domain before and after a move, it
 * survives that loss at every step of the move. A plain addition breaks this rule if it raises the quorum. For example,
 * a move within one of three zones would pass through four voters with a quorum of three, two of them in that zone. In
 * a joint configuration, the old and the new member share one vote instead.
 */
import type { ReplicaId } from "../../../shared/types/ids.js";
import { isInJointPair } from "../../../shared/types/membership.js";
import { type Operation, stepTargetOf } from "../../db/index.js";
import type { MemberFacts } from "../facts/member-facts.js";
import type { ShardFacts } from "../facts/shard-facts.js";
import type { PlanContext } from "../pass/plan-context.js";
import { createNonBlockingNote, NO_WAITS, type WaitReason } from "../pass/waits.js";
import type { MembershipStep } from "./quorum-guard.js";
import { promotionRaisesQuorum } from "./replacement.js";
import type { OperationEnd } from "./step-timeout.js";

/**
 * Returns the member that the operation's new voter or witness must share a vote with, or undefined if the addition is
 * a plain one. A plain addition is better if it leaves the quorum unchanged, because it is safe and a pair is less
 * available. A lost member cannot share a vote, and is removed first (replacement.ts).
 */
export function memberToReplaceJointly(facts: ShardFacts, operation: Operation): ReplicaId | undefined {
  const peers = stepTargetOf(operation, "addWitness") === undefined ? facts.voters : facts.witnesses;
  const oldId = stepTargetOf(operation, "remove")?.replicaId;
  return peers.some((m) => m.replicaId === oldId && mustShareVote(facts, m)) ? oldId : undefined;
}

/** Returns the step that adds a witness in place of `old`, as the quorum guard must check it. */
export function witnessAdditionStep(facts: ShardFacts, old: MemberFacts | undefined): MembershipStep {
  return { kind: "addWitness", ...(old !== undefined && mustShareVote(facts, old) && { replaces: old.replicaId }) };
}

function mustShareVote(facts: ShardFacts, old: MemberFacts): boolean {
  return promotionRaisesQuorum(facts) && !old.lost;
}

/**
 * True if the shard has a joint configuration that this operation will not end. That happens if the request of a
 * canceled operation takes effect after the next operation was opened.
 */
export function isBlockedByJointPair({ membership }: ShardFacts, operation: Operation): boolean {
  const { joint } = membership;
  if (joint === undefined) return false;
  const [added, removed = 0] = [
    stepTargetOf(operation, "join")?.replicaId,
    stepTargetOf(operation, "remove")?.replicaId,
  ];
  if (added === undefined) return !isInJointPair(membership, removed);
  return added !== joint.incoming || removed !== joint.outgoing;
}

/**
 * Ends an operation whose new member has stopped working in its pair, while the old member is live (simulator invariant
 * M25). The old member's vote counts only together with the new one's, so the shard is weaker than before the move
 * until the new member is removed. That costs no more than the copy, so it does not wait until the host is down.
 */
export function endIfPairIsStuck(ctx: PlanContext, facts: ShardFacts, operation: Operation): OperationEnd | undefined {
  const { joint } = facts.membership;
  if (joint === undefined) return undefined;
  const [old, added] = [joint.outgoing, joint.incoming].map((id) => facts.members.find((m) => m.replicaId === id));
  if (old?.live !== true || added === undefined || added.live) return undefined;
  const silentMs = facts.leader?.info.progress.find((p) => p.replicaId === added.replicaId)?.silentMs ?? 0;
  // A member that is catching up stays. A new witness gets its whole log only in its pair.
  const stalledMs = ctx.nowMs - (added.progress?.gainedMs ?? ctx.nowMs);
  if (Math.max(silentMs, stalledMs) < 2 * ctx.view.config.memberSilentMs) return undefined;
  // A failure blames the target of the current step, and the next attempt avoids its host.
  const isBlamed = operation.steps[operation.step]?.targets[0]?.replicaId === added.replicaId;
  const note = `the new replica is not live, so replica ${old.replicaId} stays`;
  return { state: isBlamed ? "failed" : "canceled", note };
}

/**
 * Chooses the member whose removal ends a joint configuration that no operation owns. The member in the worse state
 * leaves. If both are alike, the new member leaves, because its move was canceled. Undefined without a pair.
 */
export function chooseMemberToLeavePair({ membership: { joint }, members }: ShardFacts): MemberFacts | undefined {
  const outgoing = members.find((m) => m.replicaId === joint?.outgoing);
  const incoming = members.find((m) => m.replicaId === joint?.incoming);
  if (outgoing === undefined || incoming === undefined) return undefined;
  return fitnessOf(outgoing) < fitnessOf(incoming) ? outgoing : incoming;
}

function fitnessOf({ lost, live, eviction }: MemberFacts): number {
  if (lost) return 0;
  return (live ? 3 : 1) + (eviction === undefined ? 1 : 0);
}

/** Returns the note with which the shard's status and its operation show a joint configuration. */
export function describeJointPair(facts: ShardFacts | undefined): readonly WaitReason[] {
  const joint = facts?.membership.joint;
  if (joint === undefined) return NO_WAITS;
  const text = `joint consensus: replica ${joint.incoming} replaces replica ${joint.outgoing}, and the two share one vote`;
  return [createNonBlockingNote(text)];
}
