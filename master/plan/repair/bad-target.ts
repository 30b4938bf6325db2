/**
 * Abandons the target host of an operation if that host keeps failing, makes no progress, or is far slower than others.
 * The next operation then chooses another host.
 *
 * Invariant: if no other host could take the replica, the transfer is never abandoned for being slow.
 */
import { roundedDurationText } from "../../../shared/text/duration.js";
import { byteSizeText } from "../../../shared/text/size-text.js";
import { type Operation, stepTargetOf } from "../../db/index.js";
import { stayingMembers } from "../costs/placement-costs.js";
import { hasLostData, type MemberFacts } from "../facts/member-facts.js";
import { matchNonVoterSlots, type NonVoterSlot } from "../facts/non-voter-slots.js";
import { hostsWithReplicaOf, type ShardFacts } from "../facts/shard-facts.js";
import type { PlanContext } from "../pass/plan-context.js";
import { placeReplica } from "../placement/placement.js";
import { hostsCrashedByShard } from "./crash-spread.js";

/**
 * Returns why the operation should abandon its target host, or undefined if the operation keeps the host. The reason
 * becomes the note of the failed operation.
 */
export function whyAbandonTargetHost(ctx: PlanContext, facts: ShardFacts, operation: Operation): string | undefined {
  const target = stepTargetOf(operation, "join");
  const member = facts.members.find(({ replicaId }) => replicaId === target?.replicaId);
  if (facts.leader === undefined) return undefined;
  if (member === undefined) return whyAbandonUnstartedWitness(ctx, facts, operation);
  const { hostId, progressProblem: problem } = member;
  if (hostsCrashedByShard(ctx, facts).includes(hostId))
    return "the crashes of the shard's hosts have followed it to the new host";
  const fails = ctx.host(hostId)?.fails === true;
  if (fails && (operation.kind === "move" || hasOtherHost(ctx, facts, operation, false)))
    return "the new host keeps failing";
  if (problem === undefined) return undefined;
  // A move is not urgent, so it may continue however slow it is. But it is abandoned if it stalls (or, above, if its
  // target keeps failing), even if there is no other host. For these problems, other operations are abandoned only if
  // another host is available.
  const isSlow = problem.kind === "slow";
  if (operation.kind === "move" ? isSlow : !hasOtherHost(ctx, facts, operation, isSlow)) return undefined;
  if (problem.kind === "stalled") return `the new replica has got no further for ${roundedDurationText(problem.forMs)}`;
  const speeds = [problem.bytesPerSecond, problem.othersPerSecond].map(
    (speed) => `${byteSizeText(Math.round(speed))}/s`,
  );
  return `the copy runs at ${speeds[0]}, and another host is expected to reach ${speeds[1]}`;
}

/**
 * Judges the target while the new replica is not a member yet. Only a witness is started before it is added. For any
 * other replica, the operation is waiting for the leader, so the target is not at fault.
 */
function whyAbandonUnstartedWitness(ctx: PlanContext, facts: ShardFacts, operation: Operation): string | undefined {
  const { shardId, operationId } = operation;
  const target = stepTargetOf(operation, "addWitness");
  if (target === undefined) return undefined;
  if (ctx.view.reports.replicaOn(target.hostId, shardId, target.replicaId)?.fault === "") return undefined;
  const { progressMs } = ctx.view.config;
  if (!ctx.memory.shard(shardId).hasLasted("witnessStart", progressMs, operationId)) return undefined;
  if (operation.kind !== "move" && !hasOtherHost(ctx, facts, operation, false)) return undefined;
  return `the new witness has not started for ${roundedDurationText(progressMs)}`;
}

/**
 * True if the old member's own host could take the new replica. This requires that the old member has lost its data, so
 * that the old member can be removed first.
 */
export function canReuseOldMemberHost(ctx: PlanContext, old: MemberFacts | undefined): boolean {
  return old !== undefined && hasLostData(old) && ctx.host(old.hostId)?.state === "Up";
}

/**
 * True if another host could take the operation's new replica. With `excludeFailedTargets`, hosts to which a transfer
 * has recently failed do not count. Set that flag if the current transfer is slow but will finish, because a host with
 * a failed transfer would be no improvement.
 */
function hasOtherHost(
  ctx: PlanContext,
  facts: ShardFacts,
  operation: Operation,
  excludeFailedTargets: boolean,
): boolean {
  const { shardId, spec } = facts.shard;
  const role = stepTargetOf(operation, "promote")
    ? "voter"
    : stepTargetOf(operation, "addWitness")
      ? "witness"
      : "nonVoting";
  const slot = role === "nonVoting" ? slotOf(ctx, facts, operation) : undefined;
  const old = facts.members.find(({ replicaId }) => replicaId === stepTargetOf(operation, "remove")?.replicaId);
  if (!excludeFailedTargets && canReuseOldMemberHost(ctx, old)) return true;
  const [taken, staying] = [hostsWithReplicaOf(ctx, facts), stayingMembers(facts.members, old)];
  const placement = placeReplica(ctx, {
    shardId,
    spec,
    role,
    slot,
    taken,
    staying,
    avoid: "",
    limited: false,
    isUrgent: true,
  });
  return "place" in placement && !(excludeFailedTargets && ctx.additions.badTargets.has(placement.place.hostId));
}

/**
 * Returns the slot that the operation's new non-voting member fills. A slot stands for one wanted non-voting member
 * (non-voter-slots.ts), so this is the slot that would be unfilled without the new member.
 */
function slotOf(ctx: PlanContext, { shard, membership }: ShardFacts, operation: Operation): NonVoterSlot | undefined {
  const nonVotings = new Map(membership.nonVotings);
  nonVotings.delete(stepTargetOf(operation, "join")?.replicaId ?? 0);
  return matchNonVoterSlots(ctx, shard, { ...membership, nonVotings }).missing[0];
}
