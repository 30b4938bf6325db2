/**
 * Commands that change existing shards: a new spec, recovery from one survivor after a loss of quorum, and the removal
 * of deleted shards from shard 0. Applied by update-shard-lifecycle.ts.
 */
import type { ByteReader, ByteWriter } from "../../shared/codec/bytes.js";
import type { HostId, Index, ShardId } from "../../shared/types/ids.js";
import {
  readList,
  readReplicaLocation,
  readShardSpec,
  writeList,
  writeReplicaLocation,
  writeShardSpec,
} from "./state/records.js";
import type { ReplicaLocation, ShardSpec } from "./state/types.js";

/** A shard to recover from one surviving replica, after the loss of its quorum. */
export interface ShardToRecover {
  readonly shardId: ShardId;
  readonly survivor: ReplicaLocation;
  /** The confirmed membership for which the recovery was planned. */
  readonly lineage: number;
  readonly cci: Index;
}

/** A command that recovers existing shards, changes a shard's spec, or removes the records of deleted shards. */
export type ShardLifecycleCommand =
  /**
   * Starts the recovery of all listed shards, or of none if an entry is invalid. The shards' open operations are
   * canceled. `lostHosts` are declared lost, so that the silence of these hosts no longer blocks repairs.
   */
  | {
      readonly kind: "recoverShards";
      readonly entries: readonly ShardToRecover[];
      readonly lostHosts: readonly HostId[];
      readonly reason: string;
      readonly atMs: number;
    }
  /** Replaces the shard's spec, but only if the spec has not changed since the caller read it. */
  | {
      readonly kind: "changeSpec";
      readonly shardId: ShardId;
      readonly spec: ShardSpec;
      /** The shard's `specRevision` that the caller read. */
      readonly revision: number;
      /** Describes what changes, why, and which caller requested the change. */
      readonly reason: string;
      readonly atMs: number;
    }
  /**
   * Removes deleted shards' records, once the shards' data is gone from all hosts. Ignores shards that are not deleted.
   */
  | { readonly kind: "forgetShards"; readonly shardIds: readonly ShardId[] };

const LIFE_KINDS: ReadonlySet<string> = new Set<ShardLifecycleCommand["kind"]>([
  "recoverShards",
  "changeSpec",
  "forgetShards",
]);

export function isShardLifecycleCommand(c: { readonly kind: string }): c is ShardLifecycleCommand {
  return LIFE_KINDS.has(c.kind);
}

export function writeShardLifecycleCommand(w: ByteWriter, c: ShardLifecycleCommand): void {
  if (c.kind === "forgetShards") {
    writeList(w, c.shardIds, (to, shardId) => to.u64(shardId));
    return;
  }
  if (c.kind === "changeSpec") {
    writeShardSpec(w.u64(c.shardId), c.spec, 2);
    w.u64(c.revision).text(c.reason).u64(c.atMs);
    return;
  }
  writeList(w, c.entries, (to, entry) => {
    writeReplicaLocation(to.u64(entry.shardId), entry.survivor);
    to.u64(entry.lineage).u64(entry.cci);
  });
  writeList(w, c.lostHosts, (to, hostId) => to.text(hostId));
  w.text(c.reason).u64(c.atMs);
}

type Readers = {
  readonly [K in ShardLifecycleCommand["kind"]]: (
    r: ByteReader,
  ) => Extract<ShardLifecycleCommand, { readonly kind: K }>;
};

/**
 * The decoder for each kind of command. Do not reorder the fields of these object literals: they are evaluated from
 * left to right, and each field reads the next bytes.
 */
export const SHARD_LIFECYCLE_COMMAND_READERS: Readers = {
  recoverShards: (r) => ({
    kind: "recoverShards",
    entries: readList(r, (from) => ({
      shardId: from.u64(),
      survivor: readReplicaLocation(from),
      lineage: from.u64(),
      cci: from.u64(),
    })),
    lostHosts: readList(r, (from) => from.text()),
    reason: r.text(),
    atMs: r.u64(),
  }),
  changeSpec: (r) => ({
    kind: "changeSpec",
    shardId: r.u64(),
    spec: readShardSpec(r, 2),
    revision: r.u64(),
    reason: r.text(),
    atMs: r.u64(),
  }),
  forgetShards: (r) => ({ kind: "forgetShards", shardIds: readList(r, (from) => from.u64()) }),
};
