/**
 * The commands that finish a recovery of the masters from a backup. The rebuilt shard 0 does not know the shards that
 * were created after the backup. When an operator confirms the recovery, shard 0 first adopts these shards: it records
 * them as their replicas report them. Shard 0 then records its own new lineage as confirmed, and the masters resume
 * planning. update-recovery.ts applies these commands.
 */
import type { ByteReader, ByteWriter } from "../../shared/codec/bytes.js";
import { readMembership, writeMembership } from "../../shared/raft/membership-codec.js";
import type { ShardId } from "../../shared/types/ids.js";
import type { Membership } from "../../shared/types/membership.js";
import { readList, readShardSpec, writeList, writeShardSpec } from "./state/records.js";
import type { ShardSpec } from "./state/types.js";

/** A shard that appears in host reports but is unknown to shard 0, with the spec and membership to record for it. */
export interface ShardToAdopt {
  readonly shardId: ShardId;
  readonly spec: ShardSpec;
  readonly membership: Membership;
}

/** A command that finishes the recovery of the masters from a backup. */
export type MasterRecoveryCommand =
  /**
   * Records shards that appear in host reports but are unknown to shard 0. Known shards are not changed. Shards that
   * are created later get ids above `highestShardId`.
   */
  | {
      readonly kind: "adoptShards";
      readonly entries: readonly ShardToAdopt[];
      readonly highestShardId: ShardId;
      readonly atMs: number;
    }
  /** Records that an operator accepts the state of shard 0 in this lineage, so that the masters may resume planning. */
  | { readonly kind: "confirmLineage"; readonly lineage: number; readonly reason: string; readonly atMs: number };

const RECOVERY_KINDS: ReadonlySet<string> = new Set<MasterRecoveryCommand["kind"]>(["adoptShards", "confirmLineage"]);

export function isMasterRecoveryCommand(c: { readonly kind: string }): c is MasterRecoveryCommand {
  return RECOVERY_KINDS.has(c.kind);
}

export function writeMasterRecoveryCommand(w: ByteWriter, c: MasterRecoveryCommand): void {
  if (c.kind === "adoptShards") {
    writeList(w, c.entries, (to, entry) => {
      writeShardSpec(to.u64(entry.shardId), entry.spec, 2);
      writeMembership(to, entry.membership);
    });
    w.u64(c.highestShardId);
  } else {
    w.u64(c.lineage).text(c.reason);
  }
  w.u64(c.atMs);
}

type Readers = {
  readonly [K in MasterRecoveryCommand["kind"]]: (
    r: ByteReader,
  ) => Extract<MasterRecoveryCommand, { readonly kind: K }>;
};

/**
 * The decoder for each kind of command. Do not reorder the fields of these object literals: they are evaluated from
 * left to right, and each field reads the next bytes.
 */
export const MASTER_RECOVERY_COMMAND_READERS: Readers = {
  adoptShards: (r) => ({
    kind: "adoptShards",
    entries: readList(r, (from) => ({
      shardId: from.u64(),
      spec: readShardSpec(from, 2),
      membership: readMembership(from),
    })),
    highestShardId: r.u64(),
    atMs: r.u64(),
  }),
  confirmLineage: (r) => ({ kind: "confirmLineage", lineage: r.u64(), reason: r.text(), atMs: r.u64() }),
};
