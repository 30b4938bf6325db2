/**
 * Handles splits that shard 0 does not know, because shard 0 was restored from an older backup. The shards themselves
 * are then authoritative: a shard that was split (a retired parent) reports the ids of its children. When the masters
 * were recovered, they adopted these children as ordinary shards.
 *
 * Invariant: the parent of such a split is thawed (allowed to serve calls again) only if none of its children can have
 * applied a command.
 */

import type { ShardId } from "../../../shared/types/ids.js";
import type { SplitReport } from "../../../shared/types/split.js";
import { findSplitThatRetiredShard, membersOfShard, type ShardRecord, slotsByShard } from "../../db/index.js";
import type { PlanContext } from "../pass/plan-context.js";
import type { PlanView } from "../pass/types.js";
import { buildMasterCommandAction } from "../repair/host-requests.js";
import {
  type OperationPassResult,
  operationResultWithAction,
  operationResultWithWaits,
} from "../repair/operation-outcome.js";

/**
 * Records a completed split that shard 0 does not know. The shard that was split (the parent) names its children in
 * `report`. The split is recorded only when shard 0 knows all of these children as shards.
 */
export function planRecordingOfUnknownSplit(
  ctx: PlanContext,
  { shardId }: ShardRecord,
  report: SplitReport,
): OperationPassResult {
  const { db, wallClockMs: atMs } = ctx.view;
  const { splitId, children = [] } = report;
  const what = `it was split into shards ${children.map((child) => child.shardId).join(" and ")}`;
  const unknown = (text: string): OperationPassResult => operationResultWithWaits("", { kind: "unknownSplit", text });
  if (!slotsByShard(db.keyspaces).has(shardId)) return unknown(`${what}, and belongs to no keyspace`);
  const missing = children.find((child) => db.shards.get(child.shardId)?.tombstone !== false);
  if (missing !== undefined) return unknown(`${what}: adopt shard ${missing.shardId} with drumline shard adopt`);
  if (!ctx.mayPlan) return unknown(`${what}, which the masters have not recorded yet`);
  const action = buildMasterCommandAction(shardId, { kind: "adoptSplit", shardId, splitId, children, atMs }, what);
  return operationResultWithAction(action, "recording its split");
}

/**
 * True if it is certain that no child of the split has been thawed, that is, allowed to serve calls. The children were
 * created on the parent's hosts, so all of these hosts must be reporting. A child with unapplied entries counts as
 * thawed, because one of those entries may be the thaw.
 */
export function wereSplitChildrenNeverThawed(ctx: PlanContext, parent: ShardRecord, splitId: number): boolean {
  const { reports } = ctx.view;
  const hostIds = [...membersOfShard(parent)].map(([, hostId]) => hostId);
  const mayHaveThawed = (shardId: ShardId): boolean =>
    reports.replicasOf(shardId).some(({ info }) => {
      if (shardId === parent.shardId || info?.split?.splitId !== splitId) return false;
      return !["born", "incomplete"].includes(info.split.phase) || info.applied < (info.logEnd?.index ?? 0);
    });
  return (
    ctx.mayPlan &&
    hostIds.every((hostId) => ctx.current.has(hostId) && ![...reports.shardsOn(hostId)].some(mayHaveThawed))
  );
}

/**
 * Finds a shard that reports one of `shardIds` as its child, although shard 0 has not recorded that split. In that
 * case, only this parent knows which hash slots, and thus which keys, belong to each child.
 */
export function findUnrecordedSplitParent({ db, reports }: PlanView, shardIds: readonly ShardId[]) {
  for (const { shardId, tombstone } of db.shards.values()) {
    if (tombstone || findSplitThatRetiredShard(db, shardId) !== undefined) continue;
    const children = reports.replicasOf(shardId).flatMap(({ info }) => info?.split?.children ?? []);
    const child = children.find((one) => shardIds.includes(one.shardId));
    if (child !== undefined) return { parent: shardId, child: child.shardId };
  }
  return undefined;
}
