/**
 * Handles replicas that run but do not apply entries in time, or have damaged data (`ApplyTrouble`). Such a replica
 * still votes and stores entries, so it counts towards the quorum and can be the survivor in a recovery. The replica
 * never gets the leadership.
 *
 * After `downAfter` the replica has to leave the shard, like a replica on a draining host: its replacement is added and
 * promoted first. A damaged replica has to leave immediately. If no other host is free, the damaged replica is removed
 * before a replacement is added (`canRemoveFirst` in repair.ts).
 *
 * Invariants (M12 in the simulator):
 * - A replica is replaced only if another voter does better, for example by applying the entry at which this replica
 *   stalls. If a command hangs on all replicas, no replica is replaced or restarted.
 * - A replica is removed only after its replacement has applied the entry at which the old replica's trouble began.
 * - A replica is restarted only while the other members form a quorum without it.
 */

import { exactDurationText } from "../../../shared/text/duration.js";
import { isAmong, isQuorum } from "../../../shared/types/quorum.js";
import { applyTroubleText } from "../../../shared/types/replica-report.js";
import type { MemberFacts } from "../facts/member-facts.js";
import type { ShardFacts } from "../facts/shard-facts.js";
import { isNotApplyingOrServing } from "../pass/member-condition.js";
import type { PlanContext } from "../pass/plan-context.js";
import type { PlannedAction } from "../pass/types.js";
import { NO_WAITS, type WaitReason } from "../pass/waits.js";
import { buildHousekeepingRequestAction } from "./housekeeping.js";

/**
 * True if the shard's leader makes no progress, so that it answers no client and would not apply a membership change.
 */
export function isLeaderStalled({ leader }: ShardFacts): boolean {
  return leader !== undefined && isNotApplyingOrServing({ trouble: leader.info.trouble });
}

/** Returns one line for each member that does not apply entries in time or has damaged data. */
export function describeApplyTroubles(facts: ShardFacts | undefined): string[] {
  return (facts?.members ?? []).flatMap(({ replicaId, hostId, trouble }) =>
    trouble === undefined ? [] : [`replica ${replicaId} on ${hostId} is ${applyTroubleText(trouble)}`],
  );
}

/**
 * If a member has trouble applying entries, returns a `WaitReason` (an explanation for the status) that tells the
 * operator the grace period, after which the member has to leave the shard. Otherwise the result is empty.
 *
 * These members are ignored, because no grace period applies to them:
 * - A "stuck" member, which makes no progress but is not known to be at fault.
 * - A member that keeps serving despite damaged data.
 * - A member that already has to leave.
 */
export function explainReplacementGracePeriod(ctx: PlanContext, facts: ShardFacts | undefined): readonly WaitReason[] {
  const isWaitedFor = facts?.members.some(
    ({ trouble, eviction }) => trouble && trouble.kind !== "stuck" && !trouble.servesOn && eviction === undefined,
  );
  if (!isWaitedFor) return NO_WAITS;
  const text = `it is replaced if that lasts ${exactDurationText(ctx.view.config.timing.downMs)}`;
  return [{ kind: "troubleGrace", text }];
}

/**
 * Returns why the new member cannot replace the old member yet, or undefined if the new member is ready. The new member
 * must first apply the entry at which the old member's `trouble` began, and must itself be making progress.
 */
export function whyCannotReplaceYet(newMember: MemberFacts, { trouble }: MemberFacts): WaitReason | undefined {
  if (trouble === undefined || (newMember.applied >= trouble.lastIndex && !isNotApplyingOrServing(newMember)))
    return undefined;
  const text = `the new replica ${newMember.replicaId} has not applied entry ${trouble.lastIndex} yet`;
  return { kind: "newcomerNotApplied", text };
}

/**
 * The result of `planStalledMemberRestart`: the request to the member's host, if one is sent now, and the explanation
 * for the status.
 */
export interface MemberRestartPlan {
  readonly action?: PlannedAction | undefined;
  /** The explanation for the status. It says what is done instead of a replacement, or what an operator can do. */
  readonly text: string;
}

/**
 * Restarts a stalled member, provided that the restart is safe. This is for a member that no other host can replace.
 * The member keeps its log and its votes.
 */
export function planStalledMemberRestart(ctx: PlanContext, facts: ShardFacts, member: MemberFacts): MemberRestartPlan {
  const { replicaId, hostId, trouble } = member;
  const byHand = "add a host, or restart the process of its host";
  if (trouble?.kind !== "stalled" || !trouble.canRestart) return { text: byHand };
  if (!isQuorum(facts.membership, isAmong(facts.members.filter((m) => m.supportsQuorum && m !== member)))) {
    return { text: `it is not restarted, because the others are not a quorum: ${byHand}` };
  }
  // Restart only one member at a time. Just after a restart is requested, the reports still show that member as live,
  // so the check above counts too many votes.
  const { shardId } = facts.shard;
  const blindMs = 2 * ctx.view.config.memberSilentMs;
  const other = facts.members.find(
    (m) => m !== member && ctx.memory.isCooling(["restarted", shardId, m.replicaId], blindMs),
  );
  if (other !== undefined) return { text: `it is restarted after replica ${other.replicaId}` };
  ctx.memory.startCooldown(["restarted", shardId, replicaId]);
  const text = `restarting replica ${replicaId} on ${hostId} instead`;
  const request = { ctx, shard: facts.shard, hostId, replicaId, text, key: "stalled" };
  return { action: buildHousekeepingRequestAction(request, { kind: "restart", replicaId }), text };
}
