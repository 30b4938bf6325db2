/**
 * The commands that finish a recovery of the masters from a backup. The rebuilt shard 0 does not know the shards that
 * were created after the backup. When an operator confirms the recovery, shard 0 first adopts these shards: it records
 * them as their replicas report them. Shard 0 then records its own new lineage as confirmed, and the masters resume
 * planning. update-recovery.ts applies these commands.
 */
import { type Infer, type InferKinds, list, record, text, u64 } from "../../shared/codec/record.js";
import { MembershipCodec } from "./state/field-codecs.js";
import { ShardSpec } from "./state/types.js";

/** A shard that appears in host reports but is unknown to shard 0, with the spec and membership to record for it. */
export const ShardToAdopt = record({ shardId: u64, spec: ShardSpec, membership: MembershipCodec });
export type ShardToAdopt = Infer<typeof ShardToAdopt>;

/** A command that finishes the recovery of the masters from a backup. */
export const MASTER_RECOVERY_COMMANDS = {
  /**
   * Records shards that appear in host reports but are unknown to shard 0. Known shards are not changed. Shards that
   * are created later get ids above `highestShardId`.
   */
  adoptShards: record({ entries: list(ShardToAdopt), highestShardId: u64, atMs: u64 }),
  /** Records that an operator accepts the state of shard 0 in this lineage, so that the masters may resume planning. */
  confirmLineage: record({ lineage: u64, reason: text, atMs: u64 }),
};
export type MasterRecoveryCommand = InferKinds<typeof MASTER_RECOVERY_COMMANDS>;
