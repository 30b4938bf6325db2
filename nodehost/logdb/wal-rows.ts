/** Keys and values of the rows in the checkpoint store. docs/internals/storage.md has the table. */
import { ByteReader, ByteWriter } from "../../shared/codec/bytes.js";
import { OpError } from "../../shared/errors.js";
import type { DataSetId } from "../../shared/types/ids.js";
import type { ReplicaKey } from "./port.js";

/** Key of the row that stores the log's format version and the id of its data set. */
export const FORMAT_ROW_KEY = "format";
/**
 * Key of the row that stores the log's floor: a sequence that was durable when the row was written. If the log ends
 * below that sequence, its tail is lost.
 */
export const MIN_DURABLE_SEQUENCE_ROW_KEY = "floor";
/** Key of the row that exists if the log has lost records of unknown replicas. Its value says what is lost. */
export const LOST_RECORDS_ROW_KEY = "incomplete";
/** Key of the row that stores how many of the removed replicas have no entries left in the log's files. */
export const ERASED_ROW_KEY = "erased";
const REMOVED_PREFIX = "removed/";

/** Returns the key of the row that marks this replica as removed. */
export function removedReplicaRowKey(key: ReplicaKey): string {
  return `${REMOVED_PREFIX}${key.shardId}/${key.replicaId}`;
}

/** Parses the key of a row that marks a removed replica. Returns undefined if the row is of another kind. */
export function parseRemovedReplicaRowKey(row: string): ReplicaKey | undefined {
  if (!row.startsWith(REMOVED_PREFIX)) return undefined;
  const [shard, replica] = row.slice(REMOVED_PREFIX.length).split("/");
  return { shardId: Number(shard), replicaId: Number(replica) };
}

/** Encodes the value of a row that holds one number. */
export function encodeNumberRow(value: number): Uint8Array {
  return new ByteWriter(8).u64(value).finish();
}

/** Decodes the value of a row that holds one number. Throws MalformedError. */
export function readNumberRow(bytes: Uint8Array): number {
  const r = new ByteReader(bytes);
  const value = r.u64();
  r.end();
  return value;
}

/** The log's format version, which is stored in `FORMAT_ROW_KEY`. Frame headers have a version of their own. */
const LOG_FORMAT_VERSION = 2;

/** Encodes the value of `FORMAT_ROW_KEY`. */
export function encodeFormatRow(dataSetId: DataSetId): Uint8Array {
  return new ByteWriter(64).u32(LOG_FORMAT_VERSION).text(dataSetId).finish();
}

/**
 * Decodes the value of `FORMAT_ROW_KEY`. Throws MalformedError if the bytes are invalid, and DL_ERR_VERSION if the log
 * has another format version.
 */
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
