/**
 * Restored keyspaces and shards, called copies: new shards whose first replicas come from a backup. `createCopy`
 * assigns the ids and one host for each shard. The restore sends the data to these hosts, normal repair adds the other
 * members, and `finishCopy` shows the keyspace to clients. `promoteCopy` makes it an ordinary keyspace.
 *
 * Invariants: a shard of a copy has no `create` operation, so it never starts empty. Its only initial member is written
 * once. Until `finishCopy` its client key names the source, so that a repeated restore finds its own shards.
 */
import type { ByteReader, ByteWriter } from "../../../shared/codec/bytes.js";
import type { ShardId } from "../../../shared/types/ids.js";
import type { KeyspaceRecord } from "./keyspaces.js";
import { type RecordVersion, readList, readPlace, readSpec, writeList, writePlace, writeSpec } from "./records.js";
import type { ReadonlyTable } from "./table.js";
import type { ReplicaPlace, ShardRecord, ShardSpec } from "./types.js";

export type RestoredKeyspaceCommand =
  | {
      readonly kind: "createCopy";
      /** Its name is that of the keyspace, or of the only shard. */
      readonly spec: ShardSpec;
      /** The first replica of each shard, in the order of the slots. `replicaId` is ignored. */
      readonly places: readonly ReplicaPlace[];
      readonly isKeyspace: boolean;
      /** Identifies the backup and the part of it. */
      readonly source: string;
      /** One for each place. Default: equal ranges. Version 2 of the command, from feature level 4 on. */
      readonly firstSlots?: readonly number[];
      readonly atMs: number;
    }
  /** `shardId` is the first shard of the copy. */
  | { readonly kind: "finishCopy"; readonly shardId: ShardId; readonly reason: string; readonly atMs: number }
  | {
      readonly kind: "promoteCopy";
      readonly keyspace: string;
      /** Its name from now on. */
      readonly name: string;
      readonly reason: string;
      readonly atMs: number;
    };

const RESTORING = "\0restore ";

export function restoringKey(source: string, shardId: ShardId): string {
  return `${RESTORING}${shardId} ${source}`;
}

/** True for a shard whose restore into a copy is in progress, or was interrupted. */
export function isRestoring(shard: Pick<ShardRecord, "clientKey"> | undefined): boolean {
  return shard?.clientKey.startsWith(RESTORING) === true;
}

/** "" for an ordinary keyspace. */
export function copyStateOf(
  { isCopy, ranges }: KeyspaceRecord,
  shards: ReadonlyTable<ShardId, ShardRecord>,
): "" | "restoring" | "restored" {
  if (isCopy !== true) return "";
  return isRestoring(shards.get(ranges[0]?.shardId ?? 0)) ? "restoring" : "restored";
}

export function isRestoredKeyspaceCommand(c: { readonly kind: string }): c is RestoredKeyspaceCommand {
  return Object.hasOwn(RESTORED_KEYSPACE_READERS, c.kind);
}

export function writeRestoredKeyspaceCommand(w: ByteWriter, c: RestoredKeyspaceCommand): void {
  if (c.kind === "createCopy") {
    writeSpec(w, c.spec, 2);
    writeList(w, c.places, writePlace);
    w.u8(c.isKeyspace ? 1 : 0).text(c.source);
    if (c.firstSlots !== undefined) writeList(w, c.firstSlots, (to, slot) => to.u32(slot));
  } else if (c.kind === "finishCopy") w.u64(c.shardId).text(c.reason);
  else w.text(c.keyspace).text(c.name).text(c.reason);
  w.u64(c.atMs);
}

type Readers = {
  readonly [K in RestoredKeyspaceCommand["kind"]]: (
    r: ByteReader,
    version: RecordVersion,
  ) => Extract<RestoredKeyspaceCommand, { readonly kind: K }>;
};

/** Object literals are evaluated from left to right, so the order of the fields is the order of the bytes. */
export const RESTORED_KEYSPACE_READERS: Readers = {
  createCopy: (r, version) => ({
    kind: "createCopy",
    spec: readSpec(r, 2),
    places: readList(r, readPlace),
    isKeyspace: r.bool(),
    source: r.text(),
    ...(version === 2 && { firstSlots: readList(r, (from) => from.u32()) }),
    atMs: r.u64(),
  }),
  finishCopy: (r) => ({ kind: "finishCopy", shardId: r.u64(), reason: r.text(), atMs: r.u64() }),
  promoteCopy: (r) => ({ kind: "promoteCopy", keyspace: r.text(), name: r.text(), reason: r.text(), atMs: r.u64() }),
};
