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
import type { ByteReader, ByteWriter } from "../../../shared/codec/bytes.js";
import type { ShardId } from "../../../shared/types/ids.js";
import type { KeyspaceRecord } from "./keyspaces.js";
import {
  readList,
  readReplicaLocation,
  readShardSpec,
  type ShardSpecEncodingVersion,
  writeList,
  writeReplicaLocation,
  writeShardSpec,
} from "./records.js";
import type { ReadonlyTable } from "./table.js";
import type { ReplicaLocation, ShardRecord, ShardSpec } from "./types.js";

/** A command that restores a backup into a new keyspace or shard (a "copy"), or makes that keyspace an ordinary one. */
export type RestoredKeyspaceCommand =
  | {
      readonly kind: "createCopy";
      /**
       * `spec.name` is the name of the new keyspace. If `isKeyspace` is false, it is the name of the single new shard.
       */
      readonly spec: ShardSpec;
      /**
       * The location of the first replica of each shard. The shards are ordered by the slots (key hashes) that they
       * serve. `replicaId` is ignored.
       */
      readonly places: readonly ReplicaLocation[];
      readonly isKeyspace: boolean;
      /** Identifies the backup, and which part of the backup is restored. */
      readonly source: string;
      /**
       * The first slot of each shard, in the order of `places`. By default all slot ranges have the same size. This
       * field needs version 2 of the command, and feature level 4.
       */
      readonly firstSlots?: readonly number[];
      readonly atMs: number;
    }
  /** Marks the restore as complete. `shardId` is the first of the restored shards. */
  | { readonly kind: "finishCopy"; readonly shardId: ShardId; readonly reason: string; readonly atMs: number }
  | {
      readonly kind: "promoteCopy";
      readonly keyspace: string;
      /** The new name of the keyspace. */
      readonly name: string;
      readonly reason: string;
      readonly atMs: number;
    };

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

export function isRestoredKeyspaceCommand(c: { readonly kind: string }): c is RestoredKeyspaceCommand {
  return Object.hasOwn(RESTORED_KEYSPACE_COMMAND_READERS, c.kind);
}

export function writeRestoredKeyspaceCommand(w: ByteWriter, c: RestoredKeyspaceCommand): void {
  if (c.kind === "createCopy") {
    writeShardSpec(w, c.spec, 2);
    writeList(w, c.places, writeReplicaLocation);
    w.u8(c.isKeyspace ? 1 : 0).text(c.source);
    if (c.firstSlots !== undefined) writeList(w, c.firstSlots, (to, slot) => to.u32(slot));
  } else if (c.kind === "finishCopy") w.u64(c.shardId).text(c.reason);
  else w.text(c.keyspace).text(c.name).text(c.reason);
  w.u64(c.atMs);
}

type Readers = {
  readonly [K in RestoredKeyspaceCommand["kind"]]: (
    r: ByteReader,
    version: ShardSpecEncodingVersion,
  ) => Extract<RestoredKeyspaceCommand, { readonly kind: K }>;
};

/**
 * The decoder for each kind of command. Object literals are evaluated from left to right, so the order of the fields is
 * the order of the bytes.
 */
export const RESTORED_KEYSPACE_COMMAND_READERS: Readers = {
  createCopy: (r, version) => ({
    kind: "createCopy",
    spec: readShardSpec(r, 2),
    places: readList(r, readReplicaLocation),
    isKeyspace: r.bool(),
    source: r.text(),
    ...(version === 2 && { firstSlots: readList(r, (from) => from.u32()) }),
    atMs: r.u64(),
  }),
  finishCopy: (r) => ({ kind: "finishCopy", shardId: r.u64(), reason: r.text(), atMs: r.u64() }),
  promoteCopy: (r) => ({ kind: "promoteCopy", keyspace: r.text(), name: r.text(), reason: r.text(), atMs: r.u64() }),
};
