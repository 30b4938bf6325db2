/**
 * Stops quarantined replicas, because they must not serve requests. The state of such a replica differs from the
 * majority's (master/db/update-scrub.ts records these replicas). The replica transfers its leadership and is stopped,
 * provided that the other members have a quorum without it. Normal repair then replaces it like a lost replica. While a
 * quarantined replica leads, no new replica is added, because the new replica would copy the wrong state.
 */

import type { ShardFacts } from "../facts/shard-facts.js";
import type { PlanContext } from "../pass/plan-context.js";
import type { WaitReason } from "../pass/waits.js";
import { buildHousekeepingRequestAction, type HousekeepingResult, NO_HOUSEKEEPING } from "./housekeeping.js";
import { planLeaderTransfer, shouldAwaitLeaderTransfer } from "./leader-transfers.js";

/** True if the leader's state differs from the majority's, so that nothing may be copied from it. */
export function hasDivergedLeader(ctx: PlanContext, { shard, leader }: ShardFacts): boolean {
  return leader !== undefined && ctx.isQuarantined(shard.shardId, leader.info.replicaId);
}

export function planQuarantinedReplicaStops(ctx: PlanContext, facts: ShardFacts): HousekeepingResult {
  const { shard, leader } = facts;
  if (ctx.view.db.quarantines.get(shard.shardId) === undefined) return NO_HOUSEKEEPING;
  const actions: HousekeepingResult["actions"][number][] = [];
  const doing: string[] = [];
  const waiting: WaitReason[] = [];
  for (const { replicaId, hostId, condition, role } of facts.members) {
    const runs = ctx.current.has(hostId) && ctx.view.reports.replicaOn(hostId, shard.shardId, replicaId)?.fault === "";
    if (condition !== "diverged" || !runs) continue;
    const name = `replica ${replicaId} on ${hostId}, whose state differs`;
    if (role !== "nonVoting" && facts.margin < 0) {
      waiting.push({ kind: "divergedKept", text: `${name}, is not stopped: the others are not a quorum` });
      continue;
    }
    const leads = leader?.info.replicaId === replicaId;
    if (leads && shouldAwaitLeaderTransfer(ctx, facts, "diverged")) {
      const handing = planLeaderTransfer(ctx, facts, name);
      actions.push(...handing.actions);
      doing.push(...handing.doing);
      if (handing.actions.length > 0) continue;
    }
    const text = `stopping ${name}`;
    const action = buildHousekeepingRequestAction(
      { ctx, shard, hostId, replicaId, text, key: "diverged" },
      { kind: "stop", replicaId },
    );
    if (action !== undefined) actions.push(action);
    doing.push(text);
  }
  return { actions, doing, waiting };
}
