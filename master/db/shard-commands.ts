/**
 * Commands that change existing shards: a new spec, recovery from one survivor after a loss of quorum, and the removal
 * of deleted shards from shard 0. Applied by update-shard-lifecycle.ts.
 */
import { type Infer, type InferKinds, list, record, text, u64 } from "../../shared/codec/record.js";
import { ReplicaLocation, ShardSpec } from "./state/types.js";

/** A shard to recover from one surviving replica, after the loss of its quorum. */
export const ShardToRecover = record({
  shardId: u64,
  survivor: ReplicaLocation,
  /** The confirmed membership for which the recovery was planned. */
  lineage: u64,
  cci: u64,
});
export type ShardToRecover = Infer<typeof ShardToRecover>;

/** A command that recovers existing shards, changes a shard's spec, or removes the records of deleted shards. */
export const SHARD_LIFECYCLE_COMMANDS = {
  /**
   * Starts the recovery of all listed shards, or of none if an entry is invalid. The shards' open operations are
   * canceled. `lostHosts` are declared lost, so that the silence of these hosts no longer blocks repairs.
   */
  recoverShards: record({ entries: list(ShardToRecover), lostHosts: list(text), reason: text, atMs: u64 }),
  /** Replaces the shard's spec, but only if the spec has not changed since the caller read it. */
  changeSpec: record({
    shardId: u64,
    spec: ShardSpec,
    /** The shard's `specRevision` that the caller read. */
    revision: u64,
    /** Describes what changes, why, and which caller requested the change. */
    reason: text,
    atMs: u64,
  }),
  /**
   * Removes deleted shards' records, once the shards' data is gone from all hosts. Ignores shards that are not deleted.
   */
  forgetShards: record({ shardIds: list(u64) }),
};
export type ShardLifecycleCommand = InferKinds<typeof SHARD_LIFECYCLE_COMMANDS>;
