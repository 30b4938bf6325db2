/** The two outcomes of a split that is being prepared. Both give its children shard records. */
import { growthOf } from "./keyspaces.js";
import type { SplitChild, SplitRecord } from "./splits.js";
import type { MasterState } from "./state.js";
import type { ShardRecord, ShardSpec } from "./types.js";

/** The children appear as deleted shards, so that the planner removes what hosts have made of them. */
export function abortSplit(state: MasterState, split: SplitRecord, atMs: number): void {
  const parent = state.shards.get(split.shardId);
  if (parent === undefined) return;
  const spec = { ...parent.spec, name: "" };
  for (const child of split.children) state.putShard({ ...recordOf(state, child, spec, atMs), tombstone: true });
  state.splits.set(split.shardId, { ...split, stage: "aborted", changedAtMs: atMs });
  const keyspace = state.keyspaces.get(split.keyspace);
  if (keyspace === undefined) return;
  const growth = growthOf(keyspace);
  const failed = { ...growth, failures: growth.failures + 1, failedAtMs: atMs };
  state.keyspaces.set(keyspace.name, { ...keyspace, growth: failed });
}

/** The children get the slots of the parent, and the spec that it has now. */
export function publishSplit(state: MasterState, split: SplitRecord, atMs: number): void {
  const parent = state.shards.get(split.shardId);
  const keyspace = state.keyspaces.get(split.keyspace);
  if (parent === undefined || keyspace === undefined) return;
  const growth = growthOf(keyspace);
  // Each earlier split has added one range, and used two numbers.
  const used = 2 * keyspace.ranges.length - growth.createdShards;
  for (const [at, child] of split.children.entries()) {
    const name = `${keyspace.name}-${used + at + 1}`;
    state.putShard(recordOf(state, child, { ...parent.spec, name: state.names.has(name) ? "" : name }, atMs));
  }
  const halves = split.children.map(({ firstSlot, shardId }) => ({ firstSlot, shardId }));
  const ranges = keyspace.ranges.flatMap((range) => (range.shardId === split.shardId ? halves : [range]));
  state.keyspaces.set(keyspace.name, { ...keyspace, ranges, growth: { ...growth, failures: 0, failedAtMs: 0 } });
  state.splits.set(split.shardId, { ...split, stage: "published", changedAtMs: atMs });
}

/** A child has no `create` operation and no initial members, so it never starts empty. */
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
