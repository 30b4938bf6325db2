/** A client for the keys of one shard of the apps `kv` or `kv-disk`. Strings are encoded as UTF-8. */

import { BATCHING_PROPOSER, type BatchingProposer } from "../../../shared/codec/command-batch.js";
import { OpError } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { type BytesInput, inputToBytes } from "../../../shared/input/input-bytes.js";
import { CALL_OPTIONS, CALL_RULES, NUMBER, narrowing, OptionTable, rule } from "../../../shared/input/option-table.js";
import { checkShardName } from "../../../shared/input/shard-name.js";
import { isSafeUint, type ShardId } from "../../../shared/types/ids.js";
import {
  decodeKvAnswer,
  decodeKvNumber,
  decodeKvPage,
  encodeKvCommand,
  encodeKvQuery,
  KV_KEY_BYTES_MAX,
  KV_PAGE_KEYS_MAX,
  type KvCommand,
  type KvQuery,
  KvStatus,
} from "./kv-codec.js";

/** Options of a call. */
interface CallOptions {
  /** Time limit of the call in milliseconds. */
  readonly timeoutMs?: number;
  /** Cancels the call. */
  readonly signal?: AbortSignal;
}

interface Answer {
  readonly value: number;
  readonly data: Uint8Array;
}

/** The client that a KvClient uses: ShardClient or HostClient. Only a ShardClient finds a shard by its name. */
export interface KvShards {
  /** Resolves when the command is applied. */
  propose(shard: ShardId | string, command: BytesInput, options?: CallOptions): Promise<Answer>;
  /** Linearizable read. */
  read(shard: ShardId | string, query: BytesInput, options?: CallOptions): Promise<Uint8Array | undefined>;
}

/** Proposes commands within a client session. `ShardClient.withSession` resolves to such a writer. */
export interface KvWriter {
  /** Resolves when the command is applied. A retry does not apply it again. */
  propose(command: BytesInput, options?: CallOptions): Promise<Answer>;
}

/** Options of `list` and `entries`. */
export interface KvListOptions extends CallOptions {
  /** Only keys with this prefix. */
  readonly prefix?: BytesInput;
  /** Only keys from this one on, in byte order. */
  readonly first?: BytesInput;
  /** Maximum number of keys in a page; `entries` reads all pages. A page also ends at about 1 MiB. Default 1,000. */
  readonly limit?: number;
}

/** A key and its value. */
export interface KvEntry {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

const BYTES = rule("a string or a Uint8Array", (value) => typeof value === "string" || ArrayBuffer.isView(value));
const LIST_OPTIONS = new OptionTable<KvListOptions>({
  ...CALL_RULES,
  prefix: narrowing(BYTES),
  first: BYTES,
  limit: NUMBER,
});
/** A condition on a write is refused even if it is undefined, because the write would be unconditional. */
const WRITE_OPTIONS = new OptionTable<CallOptions>(CALL_RULES, {
  selects: true,
  hint: "for a conditional write, use compareAndSet",
});

const LIMIT = 1_000;
/** An append counts as this many commands in a batch, because `kv-disk` holds its whole value until the batch ends. */
const APPEND_WEIGHT = 4;
const text = new TextDecoder("utf-8", { ignoreBOM: true });

/**
 * A client of the built-in key-value store, for one shard of the app `kv` or `kv-disk`. Keys and values are bytes, or
 * strings that are stored as UTF-8. Reads are linearizable. Errors are OpErrors.
 *
 * @example
 * ```ts
 * import { ShardClient, ShardRegistry } from "drumline/client";
 * import { KvClient } from "drumline/kv";
 *
 * const registry = await ShardRegistry.open(["10.0.0.1:7501"]);
 * const kv = new KvClient(new ShardClient(registry), "settings");
 * await kv.put("theme", "light");
 * console.log(await kv.compareAndSet("theme", "light", "dark"), await kv.getText("theme"));
 * ```
 */
export class KvClient {
  readonly #shards: KvShards;
  readonly #shard: ShardId | string;
  readonly #writer: KvWriter;
  /** Carries the writes instead of `#writer`, if the client is a ShardClient and no session was given. */
  readonly #batching: BatchingProposer | undefined;

  /**
   * `shard` is the shard's name or id. A client by name follows the name to a restored shard that replaces the current one.
   *
   * Over a ShardClient, a write is retried through a failover until its timeout, and is applied once. Over any other
   * client, a write is sent once, and may fail with the outcome `unknown`. With `session`, all writes go through it.
   */
  constructor(shards: KvShards, shard: ShardId | string, session?: KvWriter) {
    if (typeof shards?.propose !== "function" || typeof shards.read !== "function")
      throw invalidArgument("KvClient: the first argument is not a client: pass new ShardClient(registry)");
    if (typeof shard === "string") checkShardName(shard);
    else if (!isSafeUint(shard)) throw invalidArgument("KvClient: the second argument is not a shard's name or id");
    if (session != null && typeof session.propose !== "function")
      throw invalidArgument("KvClient: the third argument is not a session: pass await shards.withSession(shard)");
    this.#shards = shards;
    this.#shard = shard;
    this.#writer = session ?? { propose: (command, options) => shards.propose(shard, command, options) };
    const batching = (shards as { readonly [BATCHING_PROPOSER]?: BatchingProposer })[BATCHING_PROPOSER];
    this.#batching = session == null && batching?.replaces === shards.propose ? batching : undefined;
  }

  /** Returns the value; undefined if the key does not exist. */
  async get(key: BytesInput, options?: CallOptions): Promise<Uint8Array | undefined> {
    const answer = decodeKvAnswer(await this.#read({ op: "get", key: keyBytes(key) }, options));
    return answer.found ? answer.bytes : undefined;
  }

  /** Returns the value as UTF-8 text. */
  async getText(key: BytesInput, options?: CallOptions): Promise<string | undefined> {
    const value = await this.get(key, options);
    return value === undefined ? undefined : text.decode(value);
  }

  /** Sets the value, whether or not the key exists. */
  async put(key: BytesInput, value: BytesInput, options?: CallOptions): Promise<void> {
    await this.#write({ op: "put", key: keyBytes(key), value: inputToBytes(value, "value") }, options);
  }

  /** Returns false if the key did not exist. */
  async delete(key: BytesInput, options?: CallOptions): Promise<boolean> {
    return (await this.#write({ op: "delete", key: keyBytes(key) }, options)).value === KvStatus.Ok;
  }

  /** Resolves to the new length of the value. A missing key counts as empty. */
  async append(key: BytesInput, value: BytesInput, options?: CallOptions): Promise<number> {
    const command = { op: "append", key: keyBytes(key), value: inputToBytes(value, "value") } as const;
    return decodeKvNumber((await this.#write(command, options)).data);
  }

  /**
   * Sets the value only if the current value is `expected`. If `expected` is undefined, the key must not exist. Returns
   * false if the comparison fails.
   */
  async compareAndSet(
    key: BytesInput,
    expected: BytesInput | undefined,
    value: BytesInput,
    options?: CallOptions,
  ): Promise<boolean> {
    const wanted = expected === undefined ? undefined : inputToBytes(expected, "expected");
    const command = { op: "compareAndSet", key: keyBytes(key), expected: wanted, value: inputToBytes(value, "value") };
    return (await this.#write(command as KvCommand, options)).value === KvStatus.Ok;
  }

  /**
   * Returns the number of keys. With a prefix, counting takes time proportional to the number of matching keys.
   * `count()` and `count(undefined, options)` count all keys. `count(undefined)` is refused.
   */
  async count(prefix: BytesInput = "", options?: CallOptions): Promise<number> {
    // biome-ignore lint/complexity/noArguments: The default value hides whether the caller has passed undefined.
    if (arguments.length === 1 && arguments[0] === undefined)
      throw invalidArgument("count: prefix is undefined; check the value, or leave it out to count all keys");
    const answer = await this.#read({ op: "count", prefix: inputToBytes(prefix, "prefix") }, options);
    return decodeKvNumber(decodeKvAnswer(answer).bytes);
  }

  /**
   * Returns one page of pairs in byte order of their keys, as of one moment. To get the next page, pass the returned
   * `next` as the option `first`. On the last page, `next` is undefined.
   */
  async list(
    options?: KvListOptions,
  ): Promise<{ readonly entries: readonly KvEntry[]; readonly next: Uint8Array | undefined }> {
    LIST_OPTIONS.check("list", options);
    const { prefix = "", first = "", limit = LIMIT, ...call } = options ?? {};
    if (!Number.isSafeInteger(limit) || limit < 1 || limit > KV_PAGE_KEYS_MAX) {
      const what = `limit is ${limit}, expected a number from 1 to ${KV_PAGE_KEYS_MAX}`;
      throw new OpError("DL_ERR_INVALID_ARGUMENT", what);
    }
    const range = { prefix: keyBytes(prefix), first: inputToBytes(first, "first") };
    const answer = decodeKvAnswer(await this.#read({ op: "list", ...range, limit, values: true }, call));
    const page = decodeKvPage(answer.bytes);
    const entries = page.pairs.map(({ key, value }) => ({ key, value: value ?? new Uint8Array(0) }));
    return { entries, next: page.more ? after(entries.at(-1)?.key) : undefined };
  }

  /**
   * Iterates over all pairs in byte order of their keys, page by page. If a pair changes during the iteration, you may
   * get its old or its new version.
   */
  async *entries(options?: KvListOptions): AsyncGenerator<KvEntry> {
    let page = await this.list(options);
    for (;;) {
      yield* page.entries;
      if (page.next === undefined) return;
      page = await this.list({ ...options, first: page.next });
    }
  }

  async #read(query: KvQuery, options: CallOptions | undefined): Promise<Uint8Array> {
    CALL_OPTIONS.check(query.op, options);
    const answer = await this.#shards.read(this.#shard, encodeKvQuery(query), options);
    return answer ?? notKv(this.#shard);
  }

  async #write(command: KvCommand, options: CallOptions | undefined): Promise<Answer> {
    WRITE_OPTIONS.check(command.op, options);
    const bytes = encodeKvCommand(command);
    const weight = command.op === "append" ? APPEND_WEIGHT : 1;
    const answer = await (this.#batching?.propose(this.#shard, { bytes, weight }, options) ??
      this.#writer.propose(bytes, options));
    if (answer.value === KvStatus.TooBig) {
      const what = `the key or the value is too big for the app: the key has ${command.key.length} bytes`;
      throw new OpError("DL_ERR_PAYLOAD_TOO_BIG", `${what}, and kv-disk allows 1,024`, { outcome: "rejected" });
    }
    if (answer.value < 0 || answer.value >= KvStatus.Malformed) notKv(this.#shard);
    return answer;
  }
}

function notKv(shard: ShardId | string): never {
  throw new OpError(
    "DL_ERR_INVALID_ARGUMENT",
    `shard ${JSON.stringify(shard)} runs another app, expected kv or kv-disk`,
  );
}

/** Converts a key to bytes, and checks its length. Throws DL_ERR_INVALID_ARGUMENT or DL_ERR_PAYLOAD_TOO_BIG. */
function keyBytes(key: BytesInput): Uint8Array {
  const bytes = inputToBytes(key, "key");
  if (bytes.length <= KV_KEY_BYTES_MAX) return bytes;
  const what = `the key is too long: ${bytes.length} bytes, at most ${KV_KEY_BYTES_MAX}`;
  throw new OpError("DL_ERR_PAYLOAD_TOO_BIG", what, { outcome: "rejected" });
}

/** The smallest key after `key`. */
function after(key: Uint8Array | undefined): Uint8Array {
  const next = new Uint8Array((key?.length ?? 0) + 1);
  next.set(key ?? []);
  return next;
}
