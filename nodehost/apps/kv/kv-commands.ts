/**
 * The meaning of commands and queries for both key-value apps, `kv` and `kv-disk`, so that they answer alike. Keys and
 * values are strings with one byte per character.
 *
 * Invariants: no command or query throws, whatever its bytes; no value exceeds KV_VALUE_BYTES_MAX.
 */
import { decodeCommandBatch, encodeBatchedResults } from "../../../shared/codec/command-batch.js";
import { asBytes } from "../../../shared/input/input-bytes.js";
import type { Result } from "../../rsm/index.js";
import {
  decodeKvCommand,
  decodeKvQuery,
  encodeKvAnswer,
  encodeKvNumber,
  encodeKvPage,
  encodeKvText,
  KV_PAGE_BYTES_MAX,
  KV_PAGE_KEYS_MAX,
  KV_VALUE_BYTES_MAX,
  type KvCommand,
  type KvList,
  type KvPage,
  type KvQuery,
  KvStatus,
} from "./kv-codec.js";

/** A failed compareAndSet returns the current value only up to this size, to keep results small. */
const RESULT_DATA_BYTES_MAX = 4096;

const OK: Result = { value: KvStatus.Ok };
const NOT_FOUND: Result = { value: KvStatus.NotFound };
const COMPARE_FAILED: Result = { value: KvStatus.CompareFailed };
const MALFORMED: Result = { value: KvStatus.Malformed };
const TOO_BIG: Result = { value: KvStatus.TooBig };
const NOTHING = new Uint8Array(0);

/** Read access to the pairs of a key-value state machine, for queries. */
export interface KvReader {
  get(key: string): { readonly value: string } | undefined;
  readonly size: number;
  /** Keys in byte order, beginning with `first`. */
  keysFrom(first: string): Iterable<string>;
  /** Counts the keys with a non-empty prefix, if that is cheaper than iterating over `keysFrom`. */
  countKeys?(prefix: string): number;
  hash(): string;
}

/** Read and write access to the pairs of a key-value state machine, for commands. */
export interface KvReadWriter extends KvReader {
  /** `bytes` must be the bytes of `value`. */
  set(key: string, value: string, bytes: Uint8Array): void;
  append(key: string, suffix: string, bytes: Uint8Array): void;
  /** Returns false if the key did not exist. */
  delete(key: string): boolean;
}

/** Applies one encoded command, or a command batch, to the pairs. Keys longer than `keyBytesMax` get TooBig. */
export function applyKvCommand(pairs: KvReadWriter, cmd: Uint8Array, keyBytesMax = Number.POSITIVE_INFINITY): Result {
  const batch = decodeCommandBatch(cmd);
  if (batch === undefined) return applySingleKvCommand(pairs, cmd, keyBytesMax);
  return kvBatchResultOf(batch.map((single) => applySingleKvCommand(pairs, single, keyBytesMax)));
}

/**
 * Combines the results of a batch's commands. A failed compareAndSet does not return the current value here, because
 * sessions store the results.
 */
export function kvBatchResultOf(results: readonly Result[]): Result {
  const short = results.map((result) => (result.value === KvStatus.CompareFailed ? COMPARE_FAILED : result));
  return { value: KvStatus.Ok, data: encodeBatchedResults(short) };
}

/** Returns the valid commands in a log entry, which holds one command or a command batch. */
export function kvCommandsOf(cmd: Uint8Array): KvCommand[] {
  return (decodeCommandBatch(cmd) ?? [cmd]).flatMap((single) => decodeKvCommand(single) ?? []);
}

/** Returns the keys that a log entry may change. */
export function changedKvKeys(cmd: Uint8Array): string[] {
  return kvCommandsOf(cmd).map(({ key }) => bytesToLatin1(key));
}

/** Returns the key of a `get`. The other queries read many keys. */
export function keyOfKvQuery(query: unknown): string | undefined {
  const decoded = decodeKvQuery(asBytes(query) ?? NOTHING);
  return decoded?.op === "get" ? bytesToLatin1(decoded.key) : undefined;
}

/** Like `applyKvCommand`, for one command that may not be a batch. */
export function applySingleKvCommand(pairs: KvReadWriter, cmd: Uint8Array, keyBytesMax: number): Result {
  const command = decodeKvCommand(cmd);
  if (command === undefined) return MALFORMED;
  if (command.key.length > keyBytesMax) return TOO_BIG;
  const key = bytesToLatin1(command.key);
  switch (command.op) {
    case "put":
      return set(pairs, key, command.value);
    case "delete":
      return pairs.delete(key) ? OK : NOT_FOUND;
    case "append": {
      const length = (pairs.get(key)?.value.length ?? 0) + command.value.length;
      if (length > KV_VALUE_BYTES_MAX) return TOO_BIG;
      pairs.append(key, bytesToLatin1(command.value), command.value);
      return { value: KvStatus.Ok, data: encodeKvNumber(length) };
    }
    default: {
      const found = pairs.get(key)?.value;
      const { expected } = command;
      if (found !== (expected === undefined ? undefined : bytesToLatin1(expected))) return compareFailed(found);
      return set(pairs, key, command.value);
    }
  }
}

/**
 * Answers an encoded query (encodeKvQuery) with an encoded answer (decodeKvAnswer). An invalid query gets "not found".
 */
export function answerKvQuery(pairs: KvReader, query: unknown): Uint8Array {
  const bytes = asBytes(query);
  const decoded = bytes === undefined ? undefined : decodeKvQuery(bytes);
  return encodeKvAnswer(decoded === undefined ? { found: false, bytes: NOTHING } : answer(pairs, decoded));
}

/** Converts bytes to a string with one character per byte. */
export function bytesToLatin1(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("latin1");
}

function set(pairs: KvReadWriter, key: string, value: Uint8Array): Result {
  if (value.length > KV_VALUE_BYTES_MAX) return TOO_BIG;
  pairs.set(key, bytesToLatin1(value), value);
  return OK;
}

function answer(pairs: KvReader, query: KvQuery): { found: boolean; bytes: Uint8Array } {
  switch (query.op) {
    case "get": {
      const pair = pairs.get(bytesToLatin1(query.key));
      return pair === undefined ? { found: false, bytes: NOTHING } : { found: true, bytes: byteValues(pair.value) };
    }
    case "count":
      return { found: true, bytes: encodeKvNumber(count(pairs, bytesToLatin1(query.prefix))) };
    case "list":
      return { found: true, bytes: encodeKvPage(page(pairs, query)) };
    default:
      return { found: true, bytes: encodeKvText(pairs.hash()) };
  }
}

/**
 * Counts the keys with this prefix. With a non-empty prefix, this takes time proportional to the number of matching
 * keys.
 */
function count(pairs: KvReader, prefix: string): number {
  if (prefix === "") return pairs.size;
  if (pairs.countKeys !== undefined) return pairs.countKeys(prefix);
  let found = 0;
  for (const key of pairs.keysFrom(prefix)) {
    if (!key.startsWith(prefix)) break;
    found += 1;
  }
  return found;
}

/** Returns at most `limit` pairs and about KV_PAGE_BYTES_MAX bytes, but at least one pair if any matches. */
function page(pairs: KvReader, { prefix, first, limit, values }: KvList): KvPage {
  const begin = bytesToLatin1(prefix);
  const from = bytesToLatin1(first);
  const found: { key: Uint8Array; value: Uint8Array | undefined }[] = [];
  let bytes = 0;
  for (const key of pairs.keysFrom(from > begin ? from : begin)) {
    if (!key.startsWith(begin)) break;
    const value = values ? pairs.get(key)?.value : undefined;
    bytes += key.length + (value?.length ?? 0);
    const isFull = found.length === Math.min(Math.max(1, limit), KV_PAGE_KEYS_MAX) || bytes > KV_PAGE_BYTES_MAX;
    if (found.length > 0 && isFull) return { pairs: found, more: true };
    found.push({ key: byteValues(key), value: value === undefined ? undefined : byteValues(value) });
  }
  return { pairs: found, more: false };
}

function compareFailed(found: string | undefined): Result {
  if (found === undefined || found.length > RESULT_DATA_BYTES_MAX) return COMPARE_FAILED;
  return { value: KvStatus.CompareFailed, data: byteValues(found) };
}

/**
 * Converts a string with one character per byte to bytes. The result has its own buffer, not a slice of Node's shared
 * pool.
 */
function byteValues(text: string): Uint8Array {
  const bytes = Buffer.alloc(text.length);
  bytes.write(text, "latin1");
  return bytes;
}
