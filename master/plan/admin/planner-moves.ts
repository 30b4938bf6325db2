/**
 * The operator's custom planner module returns placements for shards that have the rule `balance=planner`. This file
 * moves those shards towards their placements, one replica or leadership at a time. The status of a shard says why a
 * step is not taken.
 *
 * Invariants: each step must pass the same checks as an admin request, and stay within the limits of balancing. Only
 * healthy shards move, and the numbers of members never change. A replica or leadership does not return to a host
 * within `coolMs`, so a module that keeps changing its answer causes only a limited number of snapshot transfers and
 * elections.
 */

import type { SteppedComputation } from "../../../shared/scheduling/sliced.js";
import { pluralize } from "../../../shared/text/count.js";
import type { HostId, ShardId } from "../../../shared/types/ids.js";
import type { ShardPlacement } from "../../../shared/types/placement.js";
import type { HostRecord } from "../../db/index.js";
import { isLeaderChosenByProgram } from "../balance/chosen-leaders.js";
import { planReplicaMove } from "../balance/moves.js";
import { usesPlannerModule } from "../costs/placement-rules.js";
import type { MemberFacts } from "../facts/member-facts.js";
import type { PlanContext } from "../pass/plan-context.js";
import type { PlannedAction, ShardStatus } from "../pass/types.js";
import { MOVE_LIMIT, REPAIRS_FIRST, TRANSFER_LIMIT } from "../pass/wait-text.js";
import { lazy, NO_WAITS, type Sentence, type WaitReason } from "../pass/waits.js";
import { buildHousekeepingRequestAction } from "../repair/housekeeping.js";
import type { ShardFactsWithLeader } from "./changeable.js";
import { shardFactsIfLedAndNotOnHold, whyMemberCannotLead } from "./leader-move.js";
import { whyMoveForbidden } from "./replica-move.js";

/** An action, or what the module wants and why that is not done. Undefined means that there is nothing to do. */
type Step = PlannedAction | { readonly blocked: Sentence } | undefined;

/**
 * Returns the next steps towards the placements that the operator's custom planner module has chosen. Adds the reason
 * for each blocked step to `statuses`.
 */
export function* planMovesFromPlannerModule(
  ctx: PlanContext,
  statuses: Map<ShardId, ShardStatus>,
): SteppedComputation<PlannedAction[]> {
  const actions: PlannedAction[] = [];
  if (!ctx.mayPlan) return actions;
  for (const wanted of ctx.view.planner?.placements ?? []) {
    yield;
    const { shardId } = wanted;
    const status = statuses.get(shardId);
    if (status !== undefined && status.health !== "healthy") continue;
    const facts = shardFactsIfLedAndNotOnHold(ctx, shardId);
    if (facts === undefined || facts.shard.operationId !== 0 || !usesPlannerModule(facts.shard.spec)) continue;
    const waits: WaitReason[] = [];
    for (const step of stepsOf(ctx, facts, wanted)) {
      if (step === undefined) continue;
      if ("blocked" in step) {
        waits.push({ kind: "moduleStep", text: lazy`the planner wants ${step.blocked}` });
        continue;
      }
      actions.push(step);
      break;
    }
    if (waits.length === 0) continue;
    const doing = status?.doing ?? "";
    statuses.set(shardId, {
      ...status,
      shardId,
      health: "healthy",
      unavailable: false,
      margin: facts.margin,
      doing,
      waits: [...(status?.waits ?? NO_WAITS), ...waits],
    });
  }
  return actions;
}

/**
 * Yields the possible steps for a shard. The caller takes only the first step that is not blocked. Computing a step
 * already counts it against the limits of balancing, so the later steps must not be computed in advance.
 */
function* stepsOf(ctx: PlanContext, facts: ShardFactsWithLeader, wanted: ShardPlacement): Generator<Step> {
  const why = wanted.reason ? `${wanted.reason} (by the planner)` : "by the planner";
  yield move(ctx, facts, { name: "voter", members: facts.voters, hostIds: wanted.voters, why });
  yield move(ctx, facts, { name: "witness", members: facts.witnesses, hostIds: wanted.witnesses, why });
  yield move(ctx, facts, { name: "non-voter", members: facts.nonVotings, hostIds: wanted.nonVoters, why });
  if (wanted.leader !== undefined) yield lead(ctx, facts, wanted.leader, why);
}

/** The members of one role, and the hosts on which they are wanted. */
interface Group {
  readonly name: string;
  readonly members: readonly MemberFacts[];
  readonly hostIds: readonly HostId[] | undefined;
  readonly why: string;
}

function move(ctx: PlanContext, facts: ShardFactsWithLeader, { name, members, hostIds, why }: Group): Step {
  if (hostIds === undefined) return undefined;
  if (hostIds.length !== members.length) {
    const wanted = pluralize(hostIds.length, name, name === "witness" ? "witnesses" : `${name}s`);
    return { blocked: lazy`${wanted}: the shard has ${members.length}` };
  }
  const { shardId } = facts.shard;
  const leaving = members.filter((m) => !hostIds.includes(m.hostId));
  const empty = hostIds.filter((hostId) => !members.some((m) => m.hostId === hostId));
  let refusal: Step;
  // Try every pair of new host and old member, because a placement rule may allow only some pairs. For example,
  // `vary=zone!` forbids two voters in one zone, so a new host in zone A can replace only the old voter in zone A.
  for (const host of empty.flatMap((hostId) => ctx.view.db.hosts.get(hostId) ?? [])) {
    for (const oldMember of leaving) {
      const obstacle = whyLater(ctx, facts, oldMember, host) ?? whyMoveForbidden(ctx, facts, oldMember, host);
      if (obstacle !== undefined) {
        refusal ??= { blocked: lazy`a replica on ${host.hostId}: ${obstacle}` };
        continue;
      }
      ctx.memory.startCooldown(["replicaLeft", shardId, oldMember.hostId]);
      return planReplicaMove(ctx, facts, { oldMember, host, why: `move to ${host.hostId} requested: ${why}` });
    }
  }
  return refusal;
}

/** Returns why the move must wait, or undefined if there is no reason to wait. */
function whyLater(
  ctx: PlanContext,
  { shard }: ShardFactsWithLeader,
  oldMember: MemberFacts,
  { hostId }: HostRecord,
): Sentence | undefined {
  const { shardId, failure } = shard;
  const { retryMaxMs } = ctx.view.config;
  if (failure !== undefined && !ctx.memory.shard(shardId).hasLasted("moduleRetryDelay", retryMaxMs, failure.count)) {
    return lazy`the last operation failed (${failure.reason})`;
  }
  if (ctx.repairsOpen > 0) return REPAIRS_FIRST;
  if (ctx.memory.isCooling(["replicaLeft", shardId, hostId])) return "a replica has just left this host";
  if (ctx.capacity.isLow(hostId, shardId)) return "its disk or heap is nearly full, or would be";
  return ctx.mayMove(oldMember.hostId, hostId) ? undefined : MOVE_LIMIT;
}

function lead(ctx: PlanContext, facts: ShardFactsWithLeader, hostId: HostId, why: string): Step {
  const { shard, leader } = facts;
  if (leader.hostId === hostId) return undefined;
  const blocked = (obstacle: Sentence): Step => ({ blocked: lazy`the leader on ${hostId}: ${obstacle}` });
  const target = facts.voters.find((m) => m.hostId === hostId);
  if (target === undefined) return blocked("the shard has no voter there");
  if (ctx.memory.isCooling(["leaderChosen", shard.shardId]) || isLeaderChosenByProgram(ctx, leader))
    return blocked("the leader was chosen a short time ago");
  if (ctx.memory.isCooling(["leaderLeft", shard.shardId, hostId])) return blocked("it has just left this host");
  const against = whyMemberCannotLead(ctx, facts, target);
  if (against !== undefined) return blocked(against);
  if (!ctx.takeTransfer(leader.hostId, hostId)) return blocked(TRANSFER_LIMIT);
  ctx.memory.startCooldown(["leaderLeft", shard.shardId, leader.hostId]);
  const { replicaId } = target;
  const text = `moving the leader to replica ${replicaId} on ${hostId}: ${why}`;
  const key = "planner";
  return buildHousekeepingRequestAction(
    { ctx, shard, hostId: leader.hostId, replicaId, text, key },
    { kind: "transferLeader", replicaId },
  );
}
