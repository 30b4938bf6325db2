/**
 * Transfers leaderships away from hosts that are drained, in maintenance or stopping, before the host becomes
 * unavailable. This needs no operation: it changes no membership, can be repeated at any time, and depends on the
 * current state only.
 */

import type { Sliced } from "../../../shared/scheduling/sliced.js";
import type { HostId } from "../../../shared/types/ids.js";
import type { PlanContext } from "../context.js";
import { leaderHandicap, leaderObstacle } from "../eligibility.js";
import { buildRetriedRequest, type Housekeeping, NO_HOUSEKEEPING } from "../housekeeping.js";
import type { MemberFacts } from "../member-facts.js";
import type { TransferPurpose } from "../memory.js";
import { type ShardFacts, shardFacts } from "../shard-facts.js";
import type { PlannedAction } from "../types.js";
import type { Wait } from "../waits.js";
import { isFaster } from "./slow-hosts.js";

/** More than any number of leaders, so that the number only decides between members with the same handicap. */
const HANDICAP_WEIGHT = 1e6;
/** A step waits this many times `retryMs` for a leadership transfer. */
const TRANSFER_RETRIES = 4;

export function leaderMoves(ctx: PlanContext, facts: ShardFacts): Housekeeping {
  const { leader } = facts;
  const why = leader === undefined ? undefined : ctx.evacuationReason(leader.hostId);
  if (why === undefined) return NO_HOUSEKEEPING;
  return transferLeader(ctx, facts, `host ${leader?.hostId} is ${why}`);
}

/** Transfers leaderships away from slow hosts, within the limits for transfers. */
export function* leaveSlowHosts(ctx: PlanContext): Sliced<readonly PlannedAction[]> {
  const actions: PlannedAction[] = [];
  for (const [hostId, why] of ctx.slow.hosts) {
    for (const { isLeader, shardId } of ctx.view.reports.replicasOn(hostId)) {
      const shard = isLeader ? ctx.view.db.shards.get(shardId) : undefined;
      if (shard?.confirmed === undefined || shard.operationId !== 0 || ctx.heldBack(shard) !== undefined) continue;
      const facts = shardFacts(ctx, shard, shard.confirmed);
      if (facts.leader?.hostId !== hostId) continue;
      const faster = (other: HostId): boolean => !ctx.slow.hosts.has(other) && isFaster(ctx.view, other, hostId);
      const handing = transferLeader(ctx, facts, `host ${hostId} is slow (${why})`, faster);
      actions.push(...handing.actions);
      yield;
    }
  }
  return actions;
}

/** Asks the leader to transfer its leadership to the best voter on a host that `fits`. */
export function transferLeader(
  ctx: PlanContext,
  facts: ShardFacts,
  why: string,
  fits: (hostId: HostId) => boolean = () => true,
): Housekeeping {
  const { leader, shard } = facts;
  if (leader === undefined) return NO_HOUSEKEEPING;
  const { hostId } = leader;
  const waitingFor = (wait: Wait): Housekeeping => ({ actions: [], doing: [], waiting: [wait] });
  const target = chooseNextLeader(ctx, facts, (to) => to !== hostId && fits(to));
  if (target === undefined) return waitingFor({ kind: "noNextLeader", reason: why });
  if (!ctx.takeTransfer(hostId, target.hostId)) return waitingFor({ kind: "transferLimit", reason: why });
  const { replicaId } = target;
  const text = `${why}: moving the leader to replica ${replicaId} on ${target.hostId}`;
  ctx.memory.member(shard.shardId, replicaId).run("nextLeader");
  const request = { ctx, shard, hostId, replicaId, text, key: "lead" };
  const action = buildRetriedRequest(request, { kind: "transferLeader", replicaId });
  return { actions: action === undefined ? [] : [action], doing: [text], waiting: [] };
}

export function hasNextLeader(ctx: PlanContext, facts: ShardFacts, fits: (hostId: HostId) => boolean): boolean {
  return chooseNextLeader(ctx, facts, (to) => to !== facts.leader?.hostId && fits(to)) !== undefined;
}

/**
 * True while a step should still wait for the leadership to move. The step continues after a timeout, because a
 * transfer that never succeeds must not block it.
 */
export function mayAwaitTransfer(ctx: PlanContext, { shard, leader }: ShardFacts, purpose: TransferPurpose): boolean {
  const epoch = purpose === "diverged" ? leader?.info.replicaId : shard.operationId;
  return !ctx.memory.shard(shard.shardId).hasLasted(purpose, TRANSFER_RETRIES * ctx.view.config.retryMs, epoch);
}

/** Of the live voters on healthy hosts the one chosen before, otherwise the one whose host leads the fewest shards. */
function chooseNextLeader(
  ctx: PlanContext,
  facts: ShardFacts,
  fits: (hostId: HostId) => boolean,
): MemberFacts | undefined {
  let best: MemberFacts | undefined;
  let bestLeaders = 0;
  for (const m of facts.voters) {
    if (!fits(m.hostId) || leaderObstacle(ctx, facts, m, "evacuate") !== undefined) continue;
    if (ctx.memory.member(facts.shard.shardId, m.replicaId).wasRunning("nextLeader")) return m;
    const leaders = ctx.leaderCount(m.hostId) + HANDICAP_WEIGHT * leaderHandicap(ctx, facts, m, "evacuate");
    if (best !== undefined && leaders >= bestLeaders) continue;
    best = m;
    bestLeaders = leaders;
  }
  return best;
}
