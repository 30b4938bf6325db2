/**
 * Handles replicas that run but do not keep up with their shards (`ApplyTrouble`). Such a replica still votes and
 * stores entries, so it counts towards the quorum and for a recovery. It never gets the leadership. After `downAfter`
 * it has to leave, like a replica on a drained host: its replacement is added and promoted first. A damaged replica has
 * to leave immediately, and is removed first if no other host is free (`canRemoveFirst` in repair.ts).
 *
 * Invariants (M12):
 * - A replica is replaced only if another voter does better. A command that hangs on all replicas changes nothing.
 * - It is removed only after its replacement has applied the entry at which its trouble began.
 * - It is restarted only while the other members are a quorum without it.
 */
import { troubleText } from "../../../shared/types/control.js";
import type { PlanContext } from "../context.js";
import { buildRetriedRequest } from "../housekeeping.js";
import { makesNoProgress } from "../member-condition.js";
import type { MemberFacts } from "../member-facts.js";
import type { ShardFacts } from "../shard-facts.js";
import type { PlannedAction } from "../types.js";
import { NO_WAITS, type Wait } from "../waits.js";

/** The shard's leader answers no client, and would not apply a membership change. */
export function isLeaderStalled({ leader }: ShardFacts): boolean {
  return leader !== undefined && makesNoProgress({ trouble: leader.info.trouble });
}

/** One line for each member with a trouble. */
export function troubleLines(facts: ShardFacts | undefined): string[] {
  return (facts?.members ?? []).flatMap(({ replicaId, hostId, trouble }) =>
    trouble === undefined ? [] : [`replica ${replicaId} on ${hostId} is ${troubleText(trouble)}`],
  );
}

/**
 * Tells the operator how long a member with a `trouble` may stay. Empty if there is none, or if it is already being
 * replaced.
 */
export function graceWaits(ctx: PlanContext, facts: ShardFacts | undefined): readonly Wait[] {
  const isWaitedFor = facts?.members.some(
    ({ trouble, eviction }) => trouble && trouble.kind !== "stuck" && !trouble.servesOn && eviction === undefined,
  );
  return isWaitedFor ? [{ kind: "troubleGrace", graceMs: ctx.view.config.timing.downMs }] : NO_WAITS;
}

/** Why the new member cannot take the place of the old one yet; undefined if it can. */
export function whyCannotReplaceYet(newMember: MemberFacts, { trouble }: MemberFacts): Wait | undefined {
  if (trouble === undefined || (newMember.applied >= trouble.lastIndex && !makesNoProgress(newMember)))
    return undefined;
  return { kind: "newcomerNotApplied", replicaId: newMember.replicaId, index: trouble.lastIndex };
}

export interface Restart {
  readonly action: PlannedAction | undefined;
  /** What is done in place of a replacement, or what an operator can do. */
  readonly wait: Wait;
}

/** The remedy for a stalled member that no other host can replace. A restart keeps its log and its votes. */
export function restartInPlace(ctx: PlanContext, facts: ShardFacts, member: MemberFacts): Restart {
  const { replicaId, hostId, trouble, live } = member;
  const wait = { kind: "stalledRestart", replicaId, hostId } as const;
  if (trouble?.kind !== "stalled" || !trouble.canRestart)
    return { action: undefined, wait: { ...wait, state: "impossible" } };
  if (facts.margin < (live ? 1 : 0)) {
    return { action: undefined, wait: { ...wait, state: "noQuorum" } };
  }
  // A member whose restart has only just been requested is still live in the reports, so `margin` is too high.
  const { shardId } = facts.shard;
  const blindMs = 2 * ctx.view.config.memberSilentMs;
  const other = facts.members.find(
    (m) => m !== member && ctx.memory.isCooling(["restarted", shardId, m.replicaId], blindMs),
  );
  if (other !== undefined) return { action: undefined, wait: { ...wait, state: { after: other.replicaId } } };
  ctx.memory.startCooldown(["restarted", shardId, replicaId]);
  const text = `restarting replica ${replicaId} on ${hostId} instead`;
  const request = { ctx, shard: facts.shard, hostId, replicaId, text, key: "stalled" };
  return {
    action: buildRetriedRequest(request, { kind: "restart", replicaId }),
    wait: { ...wait, state: "requested" },
  };
}
