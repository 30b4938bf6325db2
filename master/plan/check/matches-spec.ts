/**
 * A fast check of whether a shard matches its spec and has no leftover replicas. Nearly all shards pass this check, and
 * a planning pass cannot afford to derive the full facts for each of 300,000 shards. If the result is true,
 * checkShardAndPlanActions must report a healthy shard and no action (a test compares the two). A result of false only
 * means that the full check is needed.
 */

import type { HostId, ReplicaId } from "../../../shared/types/ids.js";
import type { ClusterInfo } from "../../../shared/types/replica-report.js";
import type { ShardRecord } from "../../db/index.js";
import type { LeaderClaim } from "../../detect/index.js";
import type { PlanContext } from "../pass/plan-context.js";
import { isInSplit } from "../split/split-steps.js";

/** True if the shard certainly needs no action. False only means that the planner's full rules must check it. */
export function shardNeedsNoAction(ctx: PlanContext, shard: ShardRecord): boolean {
  const { confirmed: m, spec } = shard;
  if (m === undefined || shard.tombstone || shard.operationId !== 0 || shard.failure !== undefined) return false;
  if (m.voters.size !== spec.voters || m.nonVotings.size !== spec.nonVotings) return false;
  if (m.joint !== undefined || ctx.view.db.quarantines.has(shard.shardId)) return false;
  // Shards with witnesses or placement rules are rare, so this shortcut leaves them to the planner's full rules.
  if (m.witnesses.size > 0 || spec.witnesses > 0 || spec.placement.length > 0) return false;
  const { reports } = ctx.view;
  if (reports.countOf(shard.shardId) !== m.voters.size + m.nonVotings.size) return false;
  const leader = ctx.current.leaderOf(shard.shardId);
  if (leader === undefined || isInSplit(ctx, shard.shardId, leader)) return false;
  const { info, membership } = leader;
  if (info.leaderRunFailures !== undefined) return false;
  if (info.configChangeIndex !== m.configChangeIndex || info.lineage !== m.lineage) return false;
  if (membership !== undefined && membership !== m && !(sameSize(membership, m) && sameIn(membership, m))) return false;
  const around = { ctx, shard, leader };
  for (const [id, hostId] of m.voters) if (!isFine(around, id, hostId)) return false;
  for (const [id, hostId] of m.nonVotings) if (!isFine(around, id, hostId)) return false;
  return true;
}

interface Around {
  readonly ctx: PlanContext;
  readonly shard: ShardRecord;
  readonly leader: LeaderClaim;
}

/**
 * True if the replica runs on its original data set, on a host that is neither full nor reserved. If the
 * replica is not the leader, it must also be caught up, and the leader must hear from it.
 */
function isFine({ ctx, shard, leader }: Around, replicaId: ReplicaId, hostId: HostId): boolean {
  const dataSetId = ctx.steadyDataSet(hostId);
  if (dataSetId === undefined || ctx.fullHosts.has(hostId)) return false;
  if (ctx.reservedHosts.has(hostId)) return false;
  const startedOn = shard.dataSets.get(replicaId);
  if (startedOn !== undefined && startedOn !== dataSetId) return false;
  const here = ctx.view.reports.replicaOn(hostId, shard.shardId, replicaId);
  if (here === undefined || here.fault !== "" || here.trouble !== undefined || here.refusal !== undefined) return false;
  return (leader.hostId === hostId && leader.info.replicaId === replicaId) || keepsUp(ctx, leader.info, replicaId);
}

function keepsUp(ctx: PlanContext, info: ClusterInfo, replicaId: ReplicaId): boolean {
  const { memberSilentMs, catchUpEntries } = ctx.view.config;
  for (const p of info.progress) {
    if (p.replicaId !== replicaId) continue;
    return (
      p.match > 0 &&
      p.behindMs === undefined &&
      p.restoring !== true &&
      p.silentMs <= memberSilentMs &&
      p.match + catchUpEntries >= info.commit
    );
  }
  return false;
}

type Members = Pick<NonNullable<ShardRecord["confirmed"]>, "voters" | "nonVotings" | "witnesses">;

function sameSize(a: Members, b: Members): boolean {
  return a.voters.size === b.voters.size && a.nonVotings.size === b.nonVotings.size && a.witnesses.size === 0;
}

function sameIn(a: Members, b: Members): boolean {
  for (const [id, hostId] of a.voters) if (b.voters.get(id) !== hostId) return false;
  for (const [id, hostId] of a.nonVotings) if (b.nonVotings.get(id) !== hostId) return false;
  return true;
}
