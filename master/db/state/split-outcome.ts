/**
 * A split that is being prepared has two possible outcomes: it is published (the children take over the parent's
 * slots), or it is aborted. Both outcomes create shard records for the children. This file also cleans up the split
 * records of deleted shards.
 */
import type { ShardId } from "../../../shared/types/ids.js";
import { keyspaceGrowthOf } from "./keyspaces.js";
import { findSplitThatRetiredShard, type SplitChild, type SplitRecord } from "./splits.js";
import type { MasterState } from "./state.js";
import type { ShardRecord, ShardSpec } from "./types.js";

/**
 * Aborts a split, and counts the failure for its keyspace. The children are recorded as deleted shards, so that the
 * planner removes the replicas that hosts have already created for them.
 */
export function abortSplit(state: MasterState, split: SplitRecord, atMs: number): void {
  const parent = state.shards.get(split.shardId);
  if (parent === undefined) return;
  const spec = { ...parent.spec, name: "" };
  for (const child of split.children) state.putShard({ ...recordOf(state, child, spec, atMs), tombstone: true });
  state.splits.set(split.shardId, { ...split, stage: "aborted", changedAtMs: atMs });
  const keyspace = state.keyspaces.get(split.keyspace);
  if (keyspace === undefined) return;
  const growth = keyspaceGrowthOf(keyspace);
  const failed = { ...growth, failures: growth.failures + 1, failedAtMs: atMs };
  state.keyspaces.set(keyspace.name, { ...keyspace, growth: failed });
}

/**
 * Gives the parent's slots (its share of the object keys) to the children, and records the children as shards with the
 * parent's current spec.
 */
export function publishSplit(state: MasterState, split: SplitRecord, atMs: number): void {
  const parent = state.shards.get(split.shardId);
  const keyspace = state.keyspaces.get(split.keyspace);
  if (parent === undefined || keyspace === undefined) return;
  const growth = keyspaceGrowthOf(keyspace);
  // Shards are named `<keyspace>-1`, `<keyspace>-2` and so on. Count the numbers that are already used. Each earlier
  // split has added one range but used two numbers, one for each child. For example, a keyspace that was created with 4
  // shards has 5 ranges after one split, and has used the numbers 1 to 6.
  const used = 2 * keyspace.ranges.length - growth.createdShards;
  for (const [at, child] of split.children.entries()) {
    const name = `${keyspace.name}-${used + at + 1}`;
    const spec = { ...parent.spec, name: state.names.has(name) ? "" : name };
    // The child may have a record already, if it was adopted from host reports during a recovery of the masters.
    const known = state.shards.get(child.shardId);
    state.putShard(known ? { ...known, spec, specRevision: state.revision } : recordOf(state, child, spec, atMs));
  }
  const halves = split.children.map(({ firstSlot, shardId }) => ({ firstSlot, shardId }));
  const ranges = keyspace.ranges.flatMap((range) => (range.shardId === split.shardId ? halves : [range]));
  state.keyspaces.set(keyspace.name, { ...keyspace, ranges, growth: { ...growth, failures: 0, failedAtMs: 0 } });
  state.splits.set(split.shardId, { ...split, stage: "published", changedAtMs: atMs });
}

/**
 * Updates the split record of a shard that is being deleted. The record is removed, unless the shard was retired, which
 * means that a split gave its slots to its children. In that case the record is still needed to refuse restoring a
 * child from a backup that was made before the split (`checkNotSplitSinceBackup`).
 */
export function updateSplitOfDeletedShard(state: MasterState, shardId: ShardId): void {
  const split = findSplitThatRetiredShard(state, shardId);
  if (split === undefined) state.splits.delete(shardId);
  else state.splits.set(shardId, { ...split, stage: "done" });
}

/**
 * Removes the split records of deleted shards that have no descendant left. The split of a child always has a higher id
 * than the split of its parent, so visiting the newest splits first handles children before their parents.
 */
export function pruneSplits(state: MasterState): void {
  const isKept = (shardId: ShardId): boolean => state.shards.get(shardId)?.tombstone === false;
  for (const { shardId, children } of [...state.splits.values()].sort((a, b) => b.splitId - a.splitId)) {
    const hasHeir = children.some((child) => isKept(child.shardId) || state.splits.has(child.shardId));
    if (!isKept(shardId) && !hasHeir) state.splits.delete(shardId);
  }
}

/**
 * Builds the shard record of a split's child. The record has no `create` operation and no initial members, so the
 * masters never start the child with an empty state instead of its parent's data.
 */
function recordOf(state: MasterState, child: SplitChild, spec: ShardSpec, atMs: number): ShardRecord {
  return {
    shardId: child.shardId,
    clientKey: "",
    spec,
    specRevision: state.revision,
    bootstrap: [],
    confirmed: child.membership,
    dataSets: new Map(child.places.map(({ replicaId, dataSetId }) => [replicaId, dataSetId])),
    tombstone: false,
    failure: undefined,
    operationId: 0,
    createdAtMs: atMs,
    holdUntilMs: 0,
    holdReason: "",
  };
}
