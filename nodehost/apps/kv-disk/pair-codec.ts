/**
 * Encoding of a kv-disk table in LMDB (layout: pair-table.ts). The hash of a pair covers its key and its value, so it
 * also serves as their checksum.
 *
 * Invariant: damaged data is never returned, but reported as DL_ERR_LOGDB_CORRUPT. The error names the file, and also
 * the key if the damaged record is a pair.
 */
import { crc32 } from "../../../shared/codec/crc32.js";
import { OpError } from "../../../shared/errors.js";
import { extendKeyValueHash, type KeyValueHash, startKeyValueHash } from "../kv/kv-hash.js";

/** Maximum size of a key in `kv-disk`. LMDB limits the key size; see the LMDB option maxKeySize. */
export const KV_DISK_KEY_BYTES_MAX = 1024;

/** The LMDB key of the record that holds the table's log index, count and hash. */
export const KV_TABLE_METADATA_KEY = Buffer.from([0]);
/** The LMDB keys of all key-value pairs lie between this key and `KV_PAIR_RANGE_END_KEY`. */
export const KV_PAIR_RANGE_START_KEY = Buffer.from([1]);
export const KV_PAIR_RANGE_END_KEY = Buffer.from([2]);
const METADATA_VERSION = 2;
const METADATA_BYTES = 26;
const CRC_BYTES = 4;
const HASH_BYTES = 8;
const SHOWN_KEY_LENGTH = 64;

/** The value stored under one key, with the hash of the key and the value. */
export interface HashedValue {
  readonly value: string;
  readonly hash: KeyValueHash;
}

/** The number of pairs and the sum of their hashes, at one log index. */
export interface KvTableTotals {
  readonly index: number;
  readonly count: number;
  readonly hash: KeyValueHash;
}

/** The content of a table's metadata record. */
export interface KvTableMetadata extends KvTableTotals {
  /** True while a snapshot is being restored, which means that the table is incomplete. */
  readonly incomplete: boolean;
}

/** Converts a pair's key, a string with one character per byte, to its LMDB key. */
export function toLmdbKey(name: string): Buffer {
  return Buffer.from(`\u0001${name}`, "latin1");
}

/** Converts an LMDB key back to the pair's key. This is the inverse of `toLmdbKey`. */
export function fromLmdbKey(key: Buffer): string {
  return key.toString("latin1", 1);
}

/** Encodes the LMDB value of a key-value pair: its hash, followed by its value. */
export function encodeHashedValue({ a, b }: KeyValueHash, value: Buffer): Buffer {
  const bytes = Buffer.allocUnsafe(HASH_BYTES + value.length);
  bytes.writeInt32LE(a, 0);
  bytes.writeInt32LE(b, 4);
  value.copy(bytes, HASH_BYTES);
  return bytes;
}

/** Decodes the LMDB value of the key `name`, and verifies its hash. Throws DL_ERR_LOGDB_CORRUPT. */
export function decodeHashedValue(bytes: Buffer, name: string, file: string): HashedValue {
  return { hash: verifiedHashOf(bytes, name, file), value: bytes.toString("latin1", HASH_BYTES) };
}

/** Verifies any record of a table, including the first byte of its LMDB key. Throws DL_ERR_LOGDB_CORRUPT. */
export function verifyKvRecord(key: Buffer, bytes: Buffer, file: string): void {
  if (key[0] === KV_PAIR_RANGE_START_KEY[0]) verifiedHashOf(bytes, fromLmdbKey(key), file);
  else if (key.equals(KV_TABLE_METADATA_KEY)) decodeKvTableMetadata(bytes, file);
  else throw new OpError("DL_ERR_LOGDB_CORRUPT", `${file}: a stored key is damaged`);
}

function verifiedHashOf(bytes: Buffer, name: string, file: string): KeyValueHash {
  const hash = extendKeyValueHash(startKeyValueHash(name), bytes.subarray(HASH_BYTES));
  const isValid = bytes.length >= HASH_BYTES && bytes.readInt32LE(0) === hash.a && bytes.readInt32LE(4) === hash.b;
  if (!isValid) {
    const key = JSON.stringify(name.slice(0, SHOWN_KEY_LENGTH));
    throw new OpError("DL_ERR_LOGDB_CORRUPT", `${file}: the pair of key ${key} fails its checksum`);
  }
  return hash;
}

/** Encodes a table's metadata record, with its CRC. */
export function encodeKvTableMetadata({ index, count, hash }: KvTableTotals, incomplete: boolean): Buffer {
  const bytes = Buffer.alloc(METADATA_BYTES + CRC_BYTES);
  bytes.writeUInt8(METADATA_VERSION, 0);
  bytes.writeUInt8(incomplete ? 1 : 0, 1);
  bytes.writeDoubleLE(index, 2);
  bytes.writeDoubleLE(count, 10);
  bytes.writeInt32LE(hash.a, 18);
  bytes.writeInt32LE(hash.b, 22);
  bytes.writeUInt32LE(crc32(bytes.subarray(0, METADATA_BYTES)), METADATA_BYTES);
  return bytes;
}

/** Decodes and verifies the metadata record. Throws DL_ERR_VERSION or DL_ERR_LOGDB_CORRUPT. */
export function decodeKvTableMetadata(bytes: Buffer, file: string): KvTableMetadata {
  const version = bytes[0] ?? 0;
  if (version > METADATA_VERSION)
    throw new OpError("DL_ERR_VERSION", `${file}: unsupported kv-disk format version ${version}`);
  const isWhole = version === METADATA_VERSION && bytes.length === METADATA_BYTES + CRC_BYTES;
  const isValid = isWhole && bytes.readUInt32LE(METADATA_BYTES) === crc32(bytes.subarray(0, METADATA_BYTES));
  if (!isValid) throw new OpError("DL_ERR_LOGDB_CORRUPT", `${file}: the kv-disk metadata record is damaged`);
  return {
    incomplete: bytes[1] === 1,
    index: bytes.readDoubleLE(2),
    count: bytes.readDoubleLE(10),
    hash: { a: bytes.readInt32LE(18), b: bytes.readInt32LE(22) },
  };
}
