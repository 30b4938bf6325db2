/**
 * Encoding of the commands, queries and answers of the key-value apps. Clients use it too, so it must not import
 * node:*.
 *
 * A command is: u8 op, u16 key length, key. The rest depends on the op:
 *   put, append    value
 *   delete         nothing
 *   compareAndSet  u8 flag (1 if there is an expected value), u32 expected length, expected value, new value
 *
 * A query is: u8 op. The rest depends on the op:
 *   get            key
 *   count          prefix (an empty prefix counts all keys, which is cheap)
 *   hash           nothing
 *   list           u8 flag (1 if values are wanted), u32 limit, u16 prefix length, prefix, first key
 *
 * An answer is: u8 flag (1 if found). The rest depends on the op of the query:
 *   get            value
 *   count          u64 number of keys
 *   hash           the hash as text
 *   list           a page
 *
 * A page is: u8 flag (1 if there are more keys), u8 flag (1 if the page has values), and then the pairs. Each pair is:
 * u16 key length, key, and, if the page has values, u32 value length, value.
 *
 * The decoders of commands and queries never throw: they return undefined for invalid bytes. The state machine does not
 * throw for such bytes either: it answers a command with the status `Malformed`, and a query with "not found".
 */
import { ByteReader, ByteWriter, putU64 } from "../../../shared/codec/bytes.js";

/** Maximum size of a key. Keys may contain any bytes; strings are stored as UTF-8. */
export const KV_KEY_BYTES_MAX = 0xffff;
/**
 * Maximum size of a value. It needs its own limit, because repeated appends can create a value that is larger than one
 * command.
 */
export const KV_VALUE_BYTES_MAX = 16 * 1024 * 1024;

/** Maximum number of keys in a page. */
export const KV_PAGE_KEYS_MAX = 10_000;
/** Size limit of a page. A single pair that is larger than this limit is returned alone in its page. */
export const KV_PAGE_BYTES_MAX = 1024 * 1024;

/** The status of a key-value command, which every command returns in `Result.value`. */
export const KvStatus = { Ok: 0, NotFound: 1, CompareFailed: 2, Malformed: 3, TooBig: 4 } as const;
export type KvStatus = (typeof KvStatus)[keyof typeof KvStatus];

/** A command that changes a pair. */
export type KvCommand =
  | { readonly op: "put" | "append"; readonly key: Uint8Array; readonly value: Uint8Array }
  | { readonly op: "delete"; readonly key: Uint8Array }
  | {
      readonly op: "compareAndSet";
      readonly key: Uint8Array;
      /** If this is undefined, the key must not exist. */
      readonly expected: Uint8Array | undefined;
      readonly value: Uint8Array;
    };

/** A query to a shard. */
export type KvQuery =
  | { readonly op: "get"; readonly key: Uint8Array }
  | { readonly op: "count"; readonly prefix: Uint8Array }
  | { readonly op: "hash" }
  | KvList;

/** Queries a page of keys in byte order. */
export interface KvList {
  readonly op: "list";
  readonly prefix: Uint8Array;
  /** The page begins with this key, or the next existing one. */
  readonly first: Uint8Array;
  readonly limit: number;
  readonly values: boolean;
}

/** The answer to a KvList. */
export interface KvPage {
  readonly pairs: readonly { readonly key: Uint8Array; readonly value: Uint8Array | undefined }[];
  readonly more: boolean;
}

/** The answer to a `KvQuery`, decoded from the bytes that the state machine's `lookup` returns. */
export interface KvAnswer {
  readonly found: boolean;
  readonly bytes: Uint8Array;
}

const COMMAND_OPS = ["put", "delete", "compareAndSet", "append"] as const;
const QUERY_OPS = ["get", "count", "hash", "list"] as const;
const NOTHING = new Uint8Array(0);

/** Encodes a text key or value. */
export function encodeKvText(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}

/** Encodes a command for `propose`. Throws a RangeError if the key is too long. */
export function encodeKvCommand(command: KvCommand): Uint8Array {
  const { key } = command;
  if (key.length > KV_KEY_BYTES_MAX)
    throw new RangeError(`the key is too long: ${key.length} bytes, at most ${KV_KEY_BYTES_MAX}`);
  const value = command.op === "delete" ? NOTHING : command.value;
  const expected =
    command.op === "compareAndSet"
      ? new ByteWriter()
          .u8(command.expected === undefined ? 0 : 1)
          .blob(command.expected ?? NOTHING)
          .finish()
      : NOTHING;
  // One allocation of the exact size, because allocating is most of a client's work for a small write.
  const bytes = new Uint8Array(3 + key.length + expected.length + value.length);
  bytes[0] = COMMAND_OPS.indexOf(command.op) + 1;
  bytes[1] = key.length;
  bytes[2] = key.length >> 8;
  bytes.set(key, 3);
  bytes.set(expected, 3 + key.length);
  bytes.set(value, bytes.length - value.length);
  return bytes;
}

/**
 * Decodes a command, whose key and values are views into `bytes`. Returns undefined if the bytes are not a valid
 * command.
 */
export function decodeKvCommand(bytes: Uint8Array): KvCommand | undefined {
  const length = bytes.length;
  if (length < 3) return undefined;
  const op = COMMAND_OPS[(bytes[0] ?? 0) - 1];
  const keyEnd = 3 + ((bytes[1] ?? 0) | ((bytes[2] ?? 0) << 8));
  if (op === undefined || keyEnd > length) return undefined;
  const key = bytes.subarray(3, keyEnd);
  if (op === "delete") return keyEnd === length ? { op, key } : undefined;
  if (op !== "compareAndSet") return { op, key, value: bytes.subarray(keyEnd) };
  if (keyEnd + 5 > length) return undefined;
  const r = new ByteReader(bytes, keyEnd);
  const given = r.u8();
  const expectedLength = r.u32();
  if (given > 1 || expectedLength > r.remaining || (given === 0 && expectedLength > 0)) return undefined;
  const expected = r.bytes(expectedLength);
  return { op, key, expected: given === 1 ? expected : undefined, value: r.bytes(r.remaining) };
}

/** Encodes a query for `read`. */
export function encodeKvQuery(query: KvQuery): Uint8Array {
  const w = new ByteWriter(64).u8(QUERY_OPS.indexOf(query.op) + 1);
  if (query.op === "get") w.bytes(query.key);
  if (query.op === "count") w.bytes(query.prefix);
  if (query.op === "list") {
    const { prefix, first, limit, values } = query;
    w.u8(values ? 1 : 0)
      .u32(limit)
      .u16(prefix.length)
      .bytes(prefix)
      .bytes(first);
  }
  return w.finish();
}

/** Decodes what `encodeKvQuery` has encoded. Returns undefined if the bytes are not a valid query. */
export function decodeKvQuery(bytes: Uint8Array): KvQuery | undefined {
  const op = QUERY_OPS[(bytes[0] ?? 0) - 1];
  const rest = bytes.subarray(1);
  if (op === "get") return { op, key: rest };
  if (op === "count") return { op, prefix: rest };
  if (op === "list") return decodeList(rest);
  return op === "hash" && rest.length === 0 ? { op } : undefined;
}

function decodeList(bytes: Uint8Array): KvList | undefined {
  if (bytes.length < 7) return undefined;
  const r = new ByteReader(bytes);
  const values = r.u8();
  const limit = r.u32();
  const length = r.u16();
  if (values > 1 || length > r.remaining) return undefined;
  const prefix = r.bytes(length);
  return { op: "list", prefix, first: r.bytes(r.remaining), limit, values: values === 1 };
}

export function encodeKvPage({ pairs, more }: KvPage): Uint8Array {
  const values = pairs[0]?.value !== undefined;
  // A page can have a megabyte, so do not let the writer grow by copying.
  const size = pairs.reduce((sum, { key, value }) => sum + 2 + key.length + (values ? 4 + (value?.length ?? 0) : 0), 2);
  const w = new ByteWriter(size).u8(more ? 1 : 0).u8(values ? 1 : 0);
  for (const { key, value } of pairs) {
    w.u16(key.length).bytes(key);
    if (values) w.blob(value ?? NOTHING);
  }
  return w.finish();
}

/** Decodes the `bytes` of the answer to a `list` query. Throws MalformedError for other bytes. */
export function decodeKvPage(bytes: Uint8Array): KvPage {
  const r = new ByteReader(bytes);
  const more = r.bool();
  const values = r.bool();
  const pairs: { key: Uint8Array; value: Uint8Array | undefined }[] = [];
  while (r.remaining > 0) pairs.push({ key: r.bytes(r.u16()), value: values ? r.blob() : undefined });
  return { pairs, more };
}

export function encodeKvAnswer(answer: KvAnswer): Uint8Array {
  const bytes = new Uint8Array(1 + answer.bytes.length);
  bytes[0] = answer.found ? 1 : 0;
  bytes.set(answer.bytes, 1);
  return bytes;
}

/** Decodes what `read` returns for a query. Throws MalformedError for other bytes. */
export function decodeKvAnswer(bytes: Uint8Array): KvAnswer {
  const r = new ByteReader(bytes);
  return { found: r.bool(), bytes: r.bytes(r.remaining) };
}

/** Decodes the answer to a `count` query, or the result data of an `append` command (the value's new length). */
export function decodeKvNumber(bytes: Uint8Array): number {
  const r = new ByteReader(bytes);
  const value = r.u64();
  r.end();
  return value;
}

export function encodeKvNumber(value: number): Uint8Array {
  // Avoid ByteWriter, which would allocate a buffer outside of the heap for each command on each replica.
  const bytes = new Uint8Array(8);
  putU64(bytes, 0, value);
  return bytes;
}
