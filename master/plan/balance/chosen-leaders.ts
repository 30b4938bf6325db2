/**
 * Recognizes the leaders that programs have chosen with `requestLeaderTransfer`. The former leader reports such a
 * choice, for as long as it lasts (nodehost/engine/requests/leader-choice.ts).
 */
import type { HostId } from "../../../shared/types/ids.js";
import type { LeaderClaim } from "../../detect/index.js";
import { isPreferredLeaderHost } from "../facts/eligibility.js";
import type { PlanContext } from "../pass/plan-context.js";

type Leader = Pick<LeaderClaim, "hostId" | "info">;

/** True if an operator or a program has chosen this leader, so that balancing must not move it. */
export function isLeaderChosen(ctx: PlanContext, leader: LeaderClaim): boolean {
  return ctx.isLeaderChosen(leader) || isLeaderChosenByProgram(ctx, leader);
}

/** True if a program has chosen this leader. Like `shard lead`, a program cannot override the shard's `leader` rule. */
export function isLeaderChosenByProgram(ctx: PlanContext, { hostId, info: leader }: Leader): boolean {
  const { db, reports } = ctx.view;
  const shard = db.shards.get(leader.shardId);
  if (shard === undefined || !isPreferredLeaderHost(ctx, shard.spec, hostId)) return false;
  return reports
    .replicasOf(leader.shardId)
    .some(({ info }) => info?.term === leader.term && info.chosenLeaderId === leader.replicaId);
}

/**
 * True if the former leader's next report may still show that a program has chosen this leader. The two hosts report
 * independently, so the masters may hear from the new leader first.
 */
export function mayChoiceBeUnreported(ctx: PlanContext, { info: leader }: Leader): boolean {
  return ctx.current.replicasOf(leader.shardId).some(({ replicaId, info }) => {
    if (info === undefined || info.term >= leader.term || info.fault !== "") return false;
    // A report of an earlier term is outdated if its replica led, or has acknowledged entries of the new leader since.
    return info.isLeader || leader.progress.some((member) => member.replicaId === replicaId && member.match > 0);
  });
}

/** The numbers of a host's leaders that programs have chosen, and of those for which that is not known yet. */
export interface ChosenLeaderCounts {
  readonly chosen: number;
  readonly unknown: number;
}

export function countChosenLeaders(ctx: PlanContext, hostId: HostId): ChosenLeaderCounts {
  const counts = { chosen: 0, unknown: 0 };
  for (const info of ctx.view.reports.replicasOn(hostId)) {
    if (!info.isLeader) continue;
    if (isLeaderChosenByProgram(ctx, { hostId, info })) counts.chosen += 1;
    else if (mayChoiceBeUnreported(ctx, { hostId, info })) counts.unknown += 1;
  }
  return counts;
}
