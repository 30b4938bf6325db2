/**
 * Transfers leaderships away from hosts that are drained, in maintenance or stopping, before the host becomes
 * unavailable. Such a transfer needs no operation (a change in several steps): it changes no membership, can be
 * repeated at any time, and depends on the current state only.
 */

import type { SteppedComputation } from "../../../shared/scheduling/sliced.js";
import type { HostId } from "../../../shared/types/ids.js";
import { compareLexicographically } from "../costs/placement-costs.js";
import {
  findConcernBarringMemberAsLeader,
  isPreferredLeaderHost,
  LAST_CHOICE_LEADER_PENALTY,
  leaderCandidatePenalty,
} from "../facts/eligibility.js";
import type { MemberFacts } from "../facts/member-facts.js";
import { deriveShardFacts, type ShardFacts } from "../facts/shard-facts.js";
import type { PreStepLeaderTransferReason } from "../pass/memory.js";
import type { PlanContext } from "../pass/plan-context.js";
import { isHostFaster } from "../pass/slow-hosts.js";
import type { PlannedAction } from "../pass/types.js";
import { lazy, type WaitReason } from "../pass/waits.js";
import { buildHousekeepingRequestAction, type HousekeepingResult, NO_HOUSEKEEPING } from "./housekeeping.js";

/**
 * Some steps, such as removing the leader's replica or stopping it for a quarantine, want the leadership to move before
 * they run. They wait for the transfer for at most `TRANSFER_RETRIES` × `retryMs`.
 */
const TRANSFER_RETRIES = 4;

/** Plans a leadership transfer if the leader's host is being taken out of use, or keeps failing. */
export function planLeaderEvacuation(ctx: PlanContext, facts: ShardFacts): HousekeepingResult {
  const { leader } = facts;
  const why = leader === undefined ? undefined : ctx.evacuationReason(leader.hostId);
  if (why === undefined) return NO_HOUSEKEEPING;
  return planLeaderTransfer(ctx, facts, `host ${leader?.hostId} is ${why}`);
}

/** Transfers leaderships away from slow hosts, within the limits for transfers. */
export function* planLeaderTransfersOffSlowHosts(ctx: PlanContext): SteppedComputation<readonly PlannedAction[]> {
  const actions: PlannedAction[] = [];
  for (const [hostId, why] of ctx.slow.hosts) {
    for (const { isLeader, shardId } of ctx.view.reports.replicasOn(hostId)) {
      const shard = isLeader ? ctx.view.db.shards.get(shardId) : undefined;
      if (shard?.confirmed === undefined || shard.operationId !== 0 || ctx.heldBack(shard) !== undefined) continue;
      const facts = deriveShardFacts(ctx, shard, shard.confirmed);
      if (facts.leader?.hostId !== hostId) continue;
      const faster = (other: HostId): boolean => !ctx.slow.hosts.has(other) && isHostFaster(ctx.view, other, hostId);
      const handing = planLeaderTransfer(ctx, facts, `host ${hostId} is slow (${why})`, faster);
      actions.push(...handing.actions);
      yield;
    }
  }
  return actions;
}

/** Asks the leader to transfer its leadership to the best voter. Only hosts that `fits` accepts are considered. */
export function planLeaderTransfer(
  ctx: PlanContext,
  facts: ShardFacts,
  why: string,
  fits: (hostId: HostId) => boolean = () => true,
): HousekeepingResult {
  const { leader, shard } = facts;
  if (leader === undefined) return NO_HOUSEKEEPING;
  const { hostId } = leader;
  const waitingFor = (wait: WaitReason): HousekeepingResult => ({ actions: [], doing: [], waiting: [wait] });
  const target = chooseNextLeader(ctx, facts, (to) => to !== hostId && fits(to));
  if (target === undefined)
    return waitingFor({ kind: "noNextLeader", text: lazy`${why}, and no other voter may lead` });
  if (!ctx.takeTransfer(hostId, target.hostId))
    return waitingFor({ kind: "transferLimit", text: lazy`${why}; waiting for other leader transfers` });
  const { replicaId } = target;
  const text = `${why}: moving the leader to replica ${replicaId} on ${target.hostId}`;
  ctx.memory.member(shard.shardId, replicaId).run("nextLeader");
  const request = { ctx, shard, hostId, replicaId, text, key: "lead" };
  const action = buildHousekeepingRequestAction(request, { kind: "transferLeader", replicaId });
  return { actions: action === undefined ? [] : [action], doing: [text], waiting: [] };
}

/** True if a voter on another host could take over the leadership. Only hosts that `fits` accepts are considered. */
export function hasLeaderCandidate(ctx: PlanContext, facts: ShardFacts, fits: (hostId: HostId) => boolean): boolean {
  return chooseNextLeader(ctx, facts, (to) => to !== facts.leader?.hostId && fits(to)) !== undefined;
}

/**
 * True while a step should still wait for the leadership to move. The step continues after a timeout, because a
 * transfer that never succeeds must not block it.
 */
export function shouldAwaitLeaderTransfer(
  ctx: PlanContext,
  { shard, leader }: ShardFacts,
  purpose: PreStepLeaderTransferReason,
): boolean {
  const epoch = purpose === "diverged" ? leader?.info.replicaId : shard.operationId;
  return !ctx.memory.shard(shard.shardId).hasLasted(purpose, TRANSFER_RETRIES * ctx.view.config.retryMs, epoch);
}

/**
 * Chooses the next leader among the voters that may lead. It keeps the choice of the previous pass if possible, and
 * otherwise takes the best voter.
 */
function chooseNextLeader(
  ctx: PlanContext,
  facts: ShardFacts,
  fits: (hostId: HostId) => boolean,
): MemberFacts | undefined {
  const { shardId, spec } = facts.shard;
  const able = facts.voters.filter(
    (m) => fits(m.hostId) && findConcernBarringMemberAsLeader(ctx, facts, m, "evacuate") === undefined,
  );
  const rankOf = (m: MemberFacts): number[] => {
    const handicap = leaderCandidatePenalty(ctx, facts, m, "evacuate");
    // A voter that is only a last choice (eligibility.ts) would refuse the leadership or lose it again. So it is not
    // preferred even if it matches the shard's `leader` placement rule.
    const followsRule = isPreferredLeaderHost(ctx, spec, m.hostId) && handicap < LAST_CHOICE_LEADER_PENALTY;
    return [Number(!followsRule), handicap, ctx.leaderCount(m.hostId)];
  };
  const chosen = able.find((m) => ctx.memory.member(shardId, m.replicaId).wasRunning("nextLeader"));
  return chosen ?? able.sort((a, b) => compareLexicographically(rankOf(a), rankOf(b)))[0];
}
