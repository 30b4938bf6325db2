/**
 * Finds the shards that need a membership change while their leader's host receives no requests over NATS. Only a
 * leader can change the members, so the masters ask that host on its API port to transfer the leadership
 * (master/loop/transfer-fallback.ts). A shard that needs no change keeps its leader: losing NATS is not in itself a reason
 * to move a leadership.
 */

import { findConcernBarringMemberAsLeader, leaderCandidatePenalty } from "../facts/eligibility.js";
import type { MemberFacts } from "../facts/member-facts.js";
import type { ShardFacts } from "../facts/shard-facts.js";
import type { PlanContext } from "../pass/plan-context.js";
import type { LeaderTransferViaApiPort, PlannedAction } from "../pass/types.js";
import { stepRequestId } from "./host-requests.js";

/**
 * If a step of an operation reaches this attempt number without even an error reply, the planner assumes that the
 * leader's host receives no requests, although that host still sends reports.
 */
const UNANSWERED_ATTEMPT = 3;
/**
 * One in this many attempts to transfer the leadership also considers the voters that eligibility.ts ranks as a last
 * choice, in case the better voters cannot take over.
 */
const LAST_CHOICE_EVERY = 4;

/**
 * Returns the leadership transfer to request on the API port, if the shard needs one and a voter can take over.
 * `actions` are those of the shard's operation in this pass.
 */
export function planTransferFromCutOffLeader(
  ctx: PlanContext,
  facts: ShardFacts,
  actions: readonly PlannedAction[],
): LeaderTransferViaApiPort | undefined {
  const hostId = facts.leader === undefined ? silentLeader(ctx, facts) : ignoringLeader(ctx, facts, actions);
  if (hostId === undefined || !ctx.mayPlan || ctx.holdOf(facts.shard) !== undefined) return undefined;
  const able = facts.voters.filter(
    (m) => m.hostId !== hostId && findConcernBarringMemberAsLeader(ctx, facts, m, "cutOff") === undefined,
  );
  // While the leader does not report, the masters cannot know which voters are lagging. So the choice is random, and
  // repeated attempts can try different voters.
  const { shardId } = facts.shard;
  const best = able.filter((m) => leaderCandidatePenalty(ctx, facts, m, "cutOff") === 0);
  const choices = best.length === 0 || ctx.pick(shardId, LAST_CHOICE_EVERY, 1) === 0 ? able : best;
  const next = choices[ctx.pick(shardId, Math.max(1, choices.length))];
  return next && { hostId, replicaId: next.replicaId };
}

function silentLeader(ctx: PlanContext, facts: ShardFacts): string | undefined {
  const { shard, verdict, members, voters, nonVoterSlots, operation } = facts;
  const host = ctx.host(verdict.awaitedHostId ?? "");
  if (host?.apiProbe?.kind !== "answered" || host.ageMs <= ctx.view.config.timing.downMs) return undefined;
  const isGone = (m: MemberFacts): boolean => m.hostId !== host.hostId && ctx.host(m.hostId)?.liveness === "down";
  const isWhole =
    voters.length === shard.spec.voters && nonVoterSlots.missing.length + nonVoterSlots.surplus.length === 0;
  const needsChange =
    operation !== undefined || !isWhole || members.some((m) => m.lost || m.eviction !== undefined || isGone(m));
  return needsChange ? host.hostId : undefined;
}

function ignoringLeader(
  ctx: PlanContext,
  { operation, leader }: ShardFacts,
  actions: readonly PlannedAction[],
): string | undefined {
  const step = operation?.steps[operation.step];
  if (operation === undefined || operation.attempt < UNANSWERED_ATTEMPT || step === undefined) return undefined;
  if (!["addNonVoting", "addWitness", "promote", "remove"].includes(step.kind)) return undefined;
  // The earlier attempts may have gone to another leader. Blaming this one for them would move the leadership back.
  const isAsked = actions.some((action) => action.kind === "request" && action.hostId === leader?.hostId);
  const timers = ctx.memory.shard(operation.shardId);
  if (!isAsked || !timers.hasLasted("leaderAsked", ctx.view.config.retryMs, leader?.info.term)) return undefined;
  const earlier = { ...operation, attempt: operation.attempt - 1 };
  const ids = [operation, earlier].flatMap((one) => step.targets.map(({ replicaId }) => stepRequestId(one, replicaId)));
  return ids.some((id) => ctx.view.refusals.has(id)) ? undefined : leader?.hostId;
}
