/** Keys and values of the rows in the checkpoint store. docs/internals/storage.md has the table. */
import { ByteReader, ByteWriter } from "../../shared/codec/bytes.js";
import { OpError } from "../../shared/errors.js";
import type { DataSetId } from "../../shared/types/ids.js";
import type { ReplicaKey } from "./port.js";

export const FORMAT_ROW = "format";
/**
 * Key of the row that stores the log's floor: a sequence that was durable when the row was written. If the log ends
 * below that sequence, its tail is lost.
 */
export const MIN_DURABLE_SEQUENCE_ROW = "floor";
export const INCOMPLETE_ROW = "incomplete";
const REMOVED_PREFIX = "removed/";

export function removedReplicaRowKey(key: ReplicaKey): string {
  return `${REMOVED_PREFIX}${key.shardId}/${key.replicaId}`;
}

/** Parses the key of a row that marks a removed replica. Returns undefined if the row is of another kind. */
export function parseRemovedReplicaRowKey(row: string): ReplicaKey | undefined {
  if (!row.startsWith(REMOVED_PREFIX)) return undefined;
  const [shard, replica] = row.slice(REMOVED_PREFIX.length).split("/");
  return { shardId: Number(shard), replicaId: Number(replica) };
}

export function encodeNumberRow(value: number): Uint8Array {
  return new ByteWriter(8).u64(value).finish();
}

/** Throws MalformedError. */
export function readNumberRow(bytes: Uint8Array): number {
  const r = new ByteReader(bytes);
  const value = r.u64();
  r.end();
  return value;
}

/** Version of the log in the format row; frame headers have a version of their own. */
const LOG_FORMAT_VERSION = 2;

export function encodeFormatRow(dataSetId: DataSetId): Uint8Array {
  return new ByteWriter(64).u32(LOG_FORMAT_VERSION).text(dataSetId).finish();
}

/** Throws MalformedError, and DL_ERR_VERSION for the log of another version. */
export function readFormatRow(bytes: Uint8Array): { readonly version: number; readonly dataSetId: DataSetId } {
  const r = new ByteReader(bytes);
  const version = r.u32();
  if (version !== LOG_FORMAT_VERSION) {
    throw new OpError("DL_ERR_VERSION", `log format ${version}, expected ${LOG_FORMAT_VERSION}`);
  }
  const dataSetId = r.text();
  r.end();
  return { version, dataSetId };
}
