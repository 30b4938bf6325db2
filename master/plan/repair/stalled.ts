/**
 * Replicas that run and do not keep up with their shards (`ApplyTrouble`). Such a replica still votes and stores entries,
 * so it counts towards the quorum and for a recovery. It gets no leadership. After `downAfter` it has to leave, like a
 * replica on a drained host: its successor is added and promoted first. A damaged replica has to leave at once, and
 * makes room for its successor if no other host is free (`makesRoom` in repair.ts).
 *
 * Invariants (M12):
 * - A replica is replaced only if another voter does better. A command that hangs on all replicas changes nothing.
 * - It is removed only after its successor has applied the entry at which its trouble began.
 * - It is restarted only while the other members are a quorum without it.
 */
import { durationText } from "../../../shared/codec/duration.js";
import { troubleText } from "../../../shared/types/control.js";
import type { PlanContext } from "../context.js";
import { repeated } from "../housekeeping.js";
import { type MemberFacts, type ShardFacts, standsStill } from "../shard-status.js";
import type { PlannedAction } from "../types.js";

/** The shard's leader answers no client, and would not apply a membership change. */
export function isLeaderStill({ leader }: ShardFacts): boolean {
  return leader !== undefined && standsStill({ trouble: leader.info.trouble });
}

/** One line for each member with a trouble. */
export function troubleLines(facts: ShardFacts | undefined): string[] {
  return (facts?.members ?? []).flatMap(({ replicaId, hostId, trouble }) =>
    trouble === undefined ? [] : [`replica ${replicaId} on ${hostId} is ${troubleText(trouble)}`],
  );
}

/** When a member with a trouble has to leave; "" if there is none, or it is leaving already. */
export function graceText(ctx: PlanContext, facts: ShardFacts | undefined): string {
  const isWaitedFor = facts?.members.some(
    ({ trouble, leaving }) => trouble && trouble.kind !== "stuck" && !trouble.servesOn && !leaving,
  );
  return isWaitedFor ? `it is replaced if that lasts ${durationText(ctx.view.config.timing.downMs)}` : "";
}

/** Why the newcomer cannot take the place of the old member yet; undefined = it can. */
export function whyNoSuccessor(newcomer: MemberFacts, { trouble }: MemberFacts): string | undefined {
  if (trouble === undefined || (newcomer.applied >= trouble.lastIndex && !standsStill(newcomer))) return undefined;
  return `the new replica ${newcomer.replicaId} has not applied entry ${trouble.lastIndex} yet`;
}

export interface Restart {
  readonly action: PlannedAction | undefined;
  /** What is done in place of a replacement, or what an operator can do. */
  readonly text: string;
}

/** The remedy for a stalled member that no other host can replace. A restart keeps its log and its votes. */
export function restartInPlace(ctx: PlanContext, facts: ShardFacts, member: MemberFacts): Restart {
  const { replicaId, hostId, trouble, live } = member;
  const byHand = "add a host, or restart the process of its host";
  if (trouble?.kind !== "stalled" || !trouble.canRestart) return { action: undefined, text: byHand };
  if (facts.margin < (live ? 1 : 0)) {
    return { action: undefined, text: `it is not restarted, because the others are not a quorum: ${byHand}` };
  }
  // The reports still show a member as live whose restart has only just been requested.
  const keyOf = (id: number): string => `stalled.${facts.shard.shardId}.${id}`;
  const blindMs = 2 * ctx.view.config.memberSilentMs;
  const other = facts.members.find((m) => m !== member && ctx.cooling(keyOf(m.replicaId), blindMs));
  if (other !== undefined) return { action: undefined, text: `it is restarted after replica ${other.replicaId}` };
  ctx.noteCool(keyOf(replicaId));
  const text = `restarting replica ${replicaId} on ${hostId} instead`;
  const request = { ctx, shard: facts.shard, hostId, replicaId, text, key: "stalled" };
  return { action: repeated(request, { kind: "restart", replicaId }), text };
}
