/**
 * Stores the entries of a table as LMDB records. An entry's "name" is the encoding of its table number, prefix and key.
 * Names sort as the entries' keys do in JavaScript.
 *
 * The name normally serves as the LMDB key. A name that is too long for that is stored under its first bytes plus a
 * digest, and the LMDB value then holds the full name.
 *
 *   name        u8 table, prefix, 0xfe, key; each UTF-16 code unit is written as UTF-8 writes a character
 *   LMDB key    the name; or for a long name, its first NAME_BYTES bytes and 16 bytes of its SHA-256
 *   LMDB value  u32 CRC of the LMDB key and of the rest of this value
 *               i32 hash of the entry
 *               for a long name: u32 length, the name
 *               the body, which is the entry's encoded value
 *
 * Invariant: damaged data is never returned, and a record with a damaged key never counts as absent. Damage is reported
 * as DL_ERR_LOGDB_CORRUPT, through `CorruptionHandler`.
 */
import { createHash } from "node:crypto";
import { crc32 } from "node:zlib";
import type { Transaction } from "lmdb";
import { crc32OfRange, TABLE_CRC_BYTES_MAX } from "../../../shared/codec/crc32.js";
import { errorText, OpError } from "../../../shared/errors.js";
import type { KeyRange } from "../../../shared/objects/order.js";
import {
  type CheckedLmdb,
  type LmdbChange,
  LmdbKeyPrefetcher,
  LmdbKeyVerifier,
  withReadAhead,
} from "../../lmdb/index.js";

const NAME_BYTES = 1_800;
const DIGEST_BYTES = 16;
const HEAD_BYTES = 8;
/**
 * Up to this size, ASCII is decoded in a JavaScript loop, which is faster than a native call. V8 keeps such a small
 * buffer in its heap, and a native call would first have to move the buffer out of the heap.
 */
const SHORT_BYTES = 64;
/** The byte that ends the prefix in a record's name. It never occurs in an encoded UTF-16 code unit. */
const SEPARATOR = 0xfe;
/** The byte that serves as the upper bound of a range. It never occurs in an encoded UTF-16 code unit. */
const HIGHEST = 0xff;
/** From this size on, a record that a scan of keys has verified is kept for the read that usually follows. */
const KEPT_RECORD_BYTES_MIN = 4096;
const KEPT_BYTES_MAX = 16 * 1024 * 1024;
/**
 * The smallest record that is written in LMDB's append mode. Append mode fills each page, whereas a normal insert
 * leaves space for one more record. For smaller records, appending saves less than 7 % of each page, which is not worth
 * the promise that each append allocates.
 */
const APPENDED_BYTES_MIN = 256;

/** One table entry as LMDB stores it: its name (`encodeRecordName`), its hash and its encoded value. */
export interface LmdbTableRecord {
  readonly name: Buffer;
  readonly hash: number;
  readonly body: Uint8Array;
}

/** Encodes a table number, a prefix and a key into the name of a record. The format is at the top of this file. */
export function encodeRecordName(table: number, prefix: string, key: string): Buffer {
  const bytes = Buffer.allocUnsafe(2 + 3 * (prefix.length + key.length));
  bytes[0] = table;
  const end = writeUnits(prefix, bytes, 1);
  bytes[end] = SEPARATOR;
  return bytes.subarray(0, writeUnits(key, bytes, end + 1));
}

/**
 * Splits names into prefix and key. Most names have the same prefix as the previous name. In that case the prefix is
 * not decoded again.
 */
export class RecordNameReader {
  prefix = "";
  /** The bytes of the previous name that precede its key: the table number, the prefix and the separator. */
  #start: readonly number[] | undefined;

  /** Returns the key, and sets `prefix`. */
  read(name: Buffer): string {
    if (this.#start?.every((byte, at) => name[at] === byte) !== true) {
      this.#start = [...name.subarray(0, name.indexOf(SEPARATOR, 1) + 1)];
      this.prefix = readUnits(name, 1, this.#start.length - 1);
    }
    return readUnits(name, this.#start?.length ?? 0, name.length);
  }
}

function writeUnits(text: string, bytes: Buffer, start: number): number {
  let at = start;
  for (let i = 0; i < text.length; i++) {
    const unit = text.charCodeAt(i);
    if (unit >= 0x800) {
      bytes[at++] = 0xe0 | (unit >> 12);
      bytes[at++] = 0x80 | ((unit >> 6) & 0x3f);
    } else if (unit >= 0x80) bytes[at++] = 0xc0 | (unit >> 6);
    bytes[at++] = unit < 0x80 ? unit : 0x80 | (unit & 0x3f);
  }
  return at;
}

function readUnits(bytes: Buffer, start: number, end: number): string {
  const short = end - start <= SHORT_BYTES ? asciiOf(bytes, start, end) : undefined;
  const text = short ?? bytes.toString("utf8", start, end);
  // The bytes are valid UTF-8 unless they encode surrogate halves. `toString` turns those into U+FFFD, so a string with
  // that character needs the slower decoding below.
  if (!text.includes("\ufffd")) return text;
  const units: number[] = [];
  for (const byte of bytes.subarray(start, end)) {
    if (byte >= 0x80 && byte < 0xc0) units.push(((units.pop() ?? 0) << 6) | (byte & 0x3f));
    else units.push(byte < 0x80 ? byte : byte & (byte < 0xe0 ? 0x1f : 0x0f));
  }
  return String.fromCharCode(...units);
}

function asciiOf(bytes: Buffer, start: number, end: number): string | undefined {
  const units: number[] = [];
  for (let at = start; at < end; at++) {
    const byte = bytes[at] ?? 0;
    if (byte >= 0x80) return undefined;
    units.push(byte);
  }
  return String.fromCharCode(...units);
}

function checksumOf(key: Buffer, value: Buffer): number {
  const ofKey = key.length <= TABLE_CRC_BYTES_MAX ? crc32OfRange(key, 0, key.length) : crc32(key);
  return crc32(value.subarray(4), ofKey);
}

function keyOf(name: Buffer): Buffer {
  if (name.length <= NAME_BYTES) return name;
  const digest = createHash("sha256").update(name).digest();
  return Buffer.concat([name.subarray(0, NAME_BYTES), digest.subarray(0, DIGEST_BYTES)]);
}

/** A callback that receives the error of each read that hits corrupt data, and returns the error to throw. */
export type CorruptionHandler = (error: OpError) => OpError;

/** Reads and writes the entries of a store's tables as checksummed LMDB records. */
export class LmdbRecordStore {
  /** The store must tell the verifier when it drops all records. */
  readonly verifier: LmdbKeyVerifier;
  readonly #lmdb: CheckedLmdb;
  readonly #onDamage: CorruptionHandler;
  readonly #prefetcher: LmdbKeyPrefetcher;
  /**
   * Large records that the verifier has just read, by their keys as Latin-1 strings. They are dropped in a microtask,
   * and at a commit, which may outdate them.
   */
  readonly #kept = new Map<string, LmdbTableRecord>();
  #keptBytes = 0;
  /** Counts the records that `all` has read. */
  #scanned = 0;
  /** The highest key that is stored in LMDB or queued for writing. Set only in append mode (see `appendAfter`). */
  #highest: Buffer | undefined;
  /** True while LMDB has records that the next transaction will drop. `get` and `keys` do not see those records. */
  areDiscarded = false;

  constructor(lmdb: CheckedLmdb, onDamage: CorruptionHandler) {
    this.#lmdb = lmdb;
    this.#onDamage = onDamage;
    this.#prefetcher = new LmdbKeyPrefetcher(lmdb.db);
    this.verifier = new LmdbKeyVerifier(lmdb, {
      verify: (key, value) => this.#verifyAndKeep(key, value),
      damaged: (what) => new Error(what),
    });
  }

  /** True while so many of the host's LMDB reads wait for the disk that a prefetch is worth its cost. */
  get isCold(): boolean {
    return this.#lmdb.isCold?.() ?? true;
  }

  get(name: Buffer): LmdbTableRecord | undefined {
    if (this.areDiscarded) return undefined;
    const key = keyOf(name);
    const kept = this.#keptBytes > 0 ? this.#kept.get(key.toString("latin1")) : undefined;
    if (kept !== undefined) return kept;
    try {
      const value = this.#lmdb.get === undefined ? this.#lmdb.db.get(key) : this.#lmdb.get(key);
      if (value !== undefined) return decodeRecord(key, value);
      this.verifier.verifyAbsent(key);
      return undefined;
    } catch (error) {
      throw this.damaged(errorText(error));
    }
  }

  /** The store must call this after each commit. */
  onCommitted(): void {
    this.verifier.onCommitted();
    this.#dropKept();
  }

  /** Returns the change that writes a record, or deletes it if `record` is undefined. The next commit must write it. */
  encode(name: Buffer, record: { readonly hash: number; readonly body: Uint8Array } | undefined): LmdbChange {
    const key = keyOf(name);
    if (record === undefined) {
      this.verifier.onDeleted(key);
      return { key, value: undefined };
    }
    const start = HEAD_BYTES + (key === name ? 0 : 4 + name.length);
    const value = Buffer.allocUnsafe(start + record.body.length);
    value.writeInt32LE(record.hash, 4);
    if (key !== name) name.copy(value, value.writeUInt32LE(name.length, HEAD_BYTES));
    value.set(record.body, start);
    value.writeUInt32LE(checksumOf(key, value), 0);
    const isHighest = this.#highest !== undefined && key.compare(this.#highest) > 0;
    if (isHighest) this.#highest = key;
    return { key, value, isAppended: isHighest && key.length + value.length >= APPENDED_BYTES_MIN };
  }

  /**
   * Declares that LMDB has no key above `highest`, so that ascending keys can be appended. Appending fills each page,
   * whereas inserting leaves space for one more record. Pass `undefined` to stop appending.
   */
  appendAfter(highest: Buffer | undefined): void {
    this.#highest = highest;
  }

  /** The keys of one prefix, in the order of the range. */
  *keys(table: number, prefix: string, { from = "", to, reverse = false }: KeyRange): Generator<string> {
    if (this.areDiscarded) return;
    const start = encodeRecordName(table, prefix, "");
    const low = encodeRecordName(table, prefix, from);
    const high = to === undefined ? Buffer.concat([start, Buffer.of(HIGHEST)]) : encodeRecordName(table, prefix, to);
    const last =
      high.length <= NAME_BYTES
        ? high
        : Buffer.concat([high.subarray(0, NAME_BYTES), Buffer.alloc(DIGEST_BYTES + 1, HIGHEST)]);
    for (const name of this.#names(reverse ? last : low.subarray(0, NAME_BYTES), reverse)) {
      const [isBelow, isAbove] = [name.compare(low) < 0, name.compare(high) >= 0];
      if (reverse ? isBelow : isAbove) return;
      if (!isBelow && !isAbove) yield readUnits(name, start.length, name.length);
    }
  }

  /** All records of a table, in any order. */
  *all(table: number, transaction?: Transaction): Generator<LmdbTableRecord> {
    const range = { start: Buffer.of(table), end: Buffer.of(table + 1), ...(transaction && { transaction }) };
    try {
      for (const { key, value } of this.#lmdb.db.getRange(range)) {
        this.#scanned += 1;
        yield decodeRecord(key, value);
      }
    } catch (error) {
      throw this.damaged(errorText(error));
    }
  }

  /** Begins a read transaction. The caller must end it with `done`. */
  beginRead(): Transaction {
    return this.#lmdb.db.useReadTransaction();
  }

  /**
   * Reads the pages of a record on another thread. Never rejects: the read that follows will report the same problem.
   */
  prefetch(name: Buffer): Promise<void> {
    return this.#prefetcher.fetch(keyOf(name));
  }

  /**
   * Runs `read` with file read-ahead. `read` must call `all` for the tables in order, and await `pass` between its
   * steps. `pass` tells the read-ahead how many records were read, and may wait for the read-ahead to catch up.
   */
  scan(read: (pass: () => Promise<void> | undefined) => Promise<void>, isNeeded?: () => boolean): Promise<void> {
    const before = this.#scanned;
    return withReadAhead(this.#lmdb.mappedFile, (pass) => read(() => pass(this.#scanned - before)), isNeeded);
  }

  async close(): Promise<void> {
    await this.#prefetcher.close();
    await this.#lmdb.close();
  }

  /** Reports corrupt data, and returns the error to throw. */
  damaged(what: string): OpError {
    return this.#onDamage(new OpError("DL_ERR_LOGDB_CORRUPT", `${this.#lmdb.file}: ${what}`, { outcome: "rejected" }));
  }

  /** Spares `list` from reading and verifying each large row twice. */
  #verifyAndKeep(key: Buffer, value: Buffer): void {
    const record = decodeRecord(key, value);
    if (value.length < KEPT_RECORD_BYTES_MIN || this.#keptBytes + value.length > KEPT_BYTES_MAX) return;
    if (this.#keptBytes === 0) queueMicrotask(() => this.#dropKept());
    this.#kept.set(key.toString("latin1"), record);
    this.#keptBytes += value.length;
  }

  #dropKept(): void {
    this.#kept.clear();
    this.#keptBytes = 0;
  }

  /**
   * Yields the names in order. Long names with the same first bytes are stored in the order of their digests, so they
   * are sorted here.
   */
  *#names(start: Buffer, reverse: boolean): Generator<Buffer> {
    const long: Buffer[] = [];
    const sorted = (): Buffer[] => long.splice(0).sort((a, b) => (reverse ? b.compare(a) : a.compare(b)));
    try {
      for (const key of this.verifier.keys(start, reverse)) {
        const isLong = key.length > NAME_BYTES;
        if (long.length > 0 && (!isLong || long[0]?.compare(key, 0, NAME_BYTES, 0, NAME_BYTES) !== 0)) yield* sorted();
        if (isLong) long.push(Buffer.from(decodeRecord(key, this.#lmdb.db.get(key) ?? Buffer.alloc(0)).name));
        else yield key;
      }
    } catch (error) {
      throw this.damaged(errorText(error));
    }
    yield* sorted();
  }
}

/** Decodes an LMDB key and value into a table entry. Throws if the checksum does not match. */
export function decodeRecord(key: Buffer, value: Buffer): LmdbTableRecord {
  if (value.length < HEAD_BYTES || value.readUInt32LE(0) !== checksumOf(key, value)) {
    throw new Error("a record does not have its checksum");
  }
  const start = HEAD_BYTES + (key.length > NAME_BYTES ? 4 + value.readUInt32LE(HEAD_BYTES) : 0);
  const name = key.length > NAME_BYTES ? value.subarray(HEAD_BYTES + 4, start) : key;
  return { name, hash: value.readInt32LE(4), body: value.subarray(start) };
}
