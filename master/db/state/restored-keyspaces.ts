/**
 * The commands that restore a backup into a new keyspace or shard. The code calls that keyspace or shard a "copy".
 * `createCopy` assigns the ids and one host for each new shard. The restore sends the backup's data to these hosts, and
 * normal repair adds the other members. `finishCopy` then makes the keyspace visible to clients, and `promoteCopy`
 * turns it into an ordinary keyspace.
 *
 * Invariants: a shard of a copy has no `create` operation, so it never starts empty. The shard has only one initial
 * member, which is written once. Until `finishCopy`, the shard's `clientKey` contains `source`, which names the backup
 * and the part that is restored. This lets a repeated restore find the shards that were already created.
 */

import { bool, type InferKinds, list, record, sinceVersion, text, u32, u64 } from "../../../shared/codec/record.js";
import type { ShardId } from "../../../shared/types/ids.js";
import type { KeyspaceRecord } from "./keyspaces.js";
import type { ReadonlyTable } from "./table.js";
import { ReplicaLocation, type ShardRecord, ShardSpec } from "./types.js";

/** A command that restores a backup into a new keyspace or shard (a "copy"), or makes that keyspace an ordinary one. */
export const RESTORED_KEYSPACE_COMMANDS = {
  createCopy: record({
    /**
     * `spec.name` is the name of the new keyspace. If `isKeyspace` is false, it is the name of the single new shard.
     */
    spec: ShardSpec,
    /**
     * The location of the first replica of each shard. The shards are ordered by the slots (key hashes) that they
     * serve. `replicaId` is ignored.
     */
    places: list(ReplicaLocation),
    isKeyspace: bool,
    /** Identifies the backup, and which part of the backup is restored. */
    source: text,
    /**
     * The first slot of each shard, in the order of `places`. By default all slot ranges have the same size. This
     * field needs version 2 of the command, and feature level 4.
     */
    firstSlots: sinceVersion(2, list(u32)),
    atMs: u64,
  }),
  /** Marks the restore as complete. `shardId` is the first of the restored shards. */
  finishCopy: record({ shardId: u64, reason: text, atMs: u64 }),
  promoteCopy: record({
    keyspace: text,
    /** The new name of the keyspace. */
    name: text,
    reason: text,
    atMs: u64,
  }),
};
export type RestoredKeyspaceCommand = InferKinds<typeof RESTORED_KEYSPACE_COMMANDS>;

const RESTORING = "\0restore ";

/** Returns the `clientKey` that marks a shard as being restored from the backup `source`. */
export function buildRestoreMarkerKey(source: string, shardId: ShardId): string {
  return `${RESTORING}${shardId} ${source}`;
}

/**
 * True if the shard belongs to a copy (a new keyspace or shard that is made from a backup), and the restore of that
 * copy is in progress or was interrupted.
 */
export function isShardOfUnfinishedRestore(shard: Pick<ShardRecord, "clientKey"> | undefined): boolean {
  return shard?.clientKey.startsWith(RESTORING) === true;
}

/**
 * Returns "restoring" if the restore of the keyspace is in progress or was interrupted, "restored" if it is complete,
 * and "" for an ordinary keyspace.
 */
export function keyspaceRestoreStateOf(
  { isCopy, ranges }: KeyspaceRecord,
  shards: ReadonlyTable<ShardId, ShardRecord>,
): "" | "restoring" | "restored" {
  if (isCopy !== true) return "";
  return isShardOfUnfinishedRestore(shards.get(ranges[0]?.shardId ?? 0)) ? "restoring" : "restored";
}
