/**
 * Implements the keyspaces of a ShardClient. This module sends each call to the shard that has the call's key, and
 * keeps the session pools of those shards. Each key hashes to a slot, and each shard has a range of slots.
 *
 * Invariant: the shard of a key is looked up for every call, because a restore gives the slots to new shards while the
 * old ones may still answer.
 */

import { hashKeyToSlot, KEYSPACE_SLOT_COUNT } from "../../codec/slots.js";
import type { ClientEnv } from "../../env/plain-env.js";
import { OpError } from "../../errors.js";
import { formatForMessage } from "../../input/arguments.js";
import { type BytesInput, copyInputBytes } from "../../input/input-bytes.js";
import { CALL_OPTIONS } from "../../input/option-table.js";
import type { ShardId } from "../../types/ids.js";
import type { SessionState } from "../../types/session.js";
import type { WatchedValue } from "../../types/watched-value.js";
import type { ClientCallOptions, ProposeAnswer } from "../hosts/host-client.js";
import type { ReadFrom } from "../hosts/host-ranking.js";
import { DEFAULT_TIMEOUT_MS } from "../hosts/timing.js";
import type { ShardReadOptions } from "./read-options.js";
import { SHARD_READ_OPTIONS, SHARD_WATCH_OPTIONS } from "./read-options.js";
import { SessionPool } from "./session-pool.js";
import type { ShardRegistry } from "./shard-registry.js";
import type { SessionCalls } from "./shard-session.js";
import { SlotMap } from "./slot-map.js";

/**
 * The shards of a keyspace that runs a custom state machine, addressed by key. `ShardClient.keyspace` returns it. The key
 * only chooses the shard: the state machine receives just the command or query.
 *
 * @example
 * ```ts
 * import { ShardClient, ShardRegistry } from "drumline/client";
 *
 * const registry = await ShardRegistry.open(["10.0.0.1:7501", "10.0.0.2:7501"]);
 * const client = new ShardClient(registry);
 * const tasks = await client.keyspace("tasks");
 * const { value } = await tasks.propose("queue-17", '["push", "queue-17", "resize"]');
 * console.log(value, await tasks.read("queue-17", '["length", "queue-17"]'));
 * client.close();
 * registry.close();
 * ```
 */
export interface ShardKeyspace {
  readonly name: string;
  /** The current shards, in the order of their slots (each key hashes to one slot). A restore replaces them. */
  readonly shardIds: readonly ShardId[];
  /** The shard that has the key now. Do not cache the result: after a restore, the old shard may still be running. */
  shardOf(key: string): ShardId;
  /**
   * Proposes a command to the key's shard, and retries it in a session until `timeoutMs`. The command is applied at most
   * once, and exactly once if the call resolves. Calls may be concurrent, and are then applied in any order.
   *
   * After an error with the outcome `unknown`, the command may have been applied, and proposing it again can apply it
   * twice. DL_ERR_SESSION_RESULT_LOST means that it was applied.
   */
  propose(key: string, command: BytesInput, options?: ClientCallOptions): Promise<ProposeAnswer>;
  /** Like `ShardClient.read`, on the key's shard. */
  read(key: string, query: BytesInput, options?: ShardReadOptions): Promise<Uint8Array | undefined>;
  /**
   * Like `ShardClient.watch`, on the key's shard. After a restore it continues with the restored shard, whose value and
   * index may be older than the previous ones.
   */
  watch(
    key: string,
    query: BytesInput,
    options?: ClientCallOptions & { readonly from?: ReadFrom },
  ): AsyncGenerator<WatchedValue<Uint8Array | undefined>>;
}

type WatchOptions = ClientCallOptions & { readonly from?: ReadFrom };
type Watch = AsyncGenerator<WatchedValue<Uint8Array | undefined>>;

/** What `OpenedKeyspaces` needs from its ShardClient. */
export interface OpenedKeyspacesOptions {
  readonly client: {
    read(shardId: ShardId, query: Uint8Array, options?: ShardReadOptions): Promise<Uint8Array | undefined>;
    watch(shardId: ShardId, query: Uint8Array, options: WatchOptions): Watch;
  };
  readonly registry: Pick<ShardRegistry, "watch"> & Partial<Pick<ShardRegistry, "followDeployment">>;
  readonly env: Pick<ClientEnv, "now" | "timers">;
  sessionCalls(shardId: ShardId): SessionCalls;
}

/** All keyspaces that one client has opened. They share one session pool per shard. */
export class OpenedKeyspaces {
  readonly parts: OpenedKeyspacesOptions;
  readonly #opened = new Map<string, RoutedKeyspace>();
  readonly #pools = new Map<ShardId, SessionPool>();

  constructor(parts: OpenedKeyspacesOptions) {
    this.parts = parts;
  }

  async open(name: string, options: ClientCallOptions | undefined): Promise<ShardKeyspace> {
    if (typeof name !== "string" || name === "") {
      throw new OpError(
        "DL_ERR_INVALID_ARGUMENT",
        `name is ${formatForMessage(name)}, expected the name of a keyspace`,
      );
    }
    const keyspace = this.#opened.get(name) ?? new RoutedKeyspace(name, this);
    this.#opened.set(name, keyspace);
    try {
      await keyspace.ready(options);
      return keyspace;
    } catch (error) {
      // Forget a keyspace that was not found. Names may come from user requests, so unknown names must not accumulate.
      if (keyspace.isUnused) {
        this.#opened.delete(name);
        keyspace.close();
      }
      throw error;
    }
  }

  /** See `SlotMap.deletionOf`. Each map knows all keyspaces, and the oldest map has seen the most deletions. */
  deletionOf(shardId: ShardId, canWait: boolean): OpError | undefined {
    const [oldest] = this.#opened.values();
    return oldest?.deletionOf(shardId, canWait);
  }

  poolOf(shardId: ShardId): SessionPool {
    let pool = this.#pools.get(shardId);
    if (pool === undefined) {
      pool = new SessionPool(shardId, this.parts.sessionCalls(shardId), this.parts.env);
      this.#pools.set(shardId, pool);
    }
    return pool;
  }

  /** Rejects with `error` all proposals that are waiting for a session. Returns the sessions that are still open. */
  closePools(error: OpError): SessionState[] {
    const sessions = [...this.#pools.values()].flatMap((pool) => pool.close(error));
    this.#pools.clear();
    return sessions;
  }

  /** Stops following the registry. */
  close(): void {
    for (const keyspace of this.#opened.values()) keyspace.close();
  }
}

/** An active watch. It is reopened on the new shard if its slot is assigned to another shard. */
interface OpenWatch {
  readonly slot: number;
  readonly shardId: ShardId;
  readonly moved: AbortController;
}

class RoutedKeyspace implements ShardKeyspace {
  readonly name: string;
  readonly #owner: OpenedKeyspaces;
  readonly #slots: SlotMap;
  readonly #watches = new Set<OpenWatch>();
  /** The number of `ready` calls that are waiting or have succeeded. */
  #users = 0;

  constructor(name: string, owner: OpenedKeyspaces) {
    this.name = name;
    this.#owner = owner;
    this.#slots = new SlotMap(owner.parts.registry, name);
    this.#slots.onChange = () => {
      for (const { slot, shardId, moved } of this.#watches) if (this.#slots.known(slot) !== shardId) moved.abort();
    };
  }

  deletionOf(shardId: ShardId, canWait: boolean): OpError | undefined {
    return this.#slots.deletionOf(shardId, canWait);
  }

  get isUnused(): boolean {
    return this.#users === 0;
  }

  /** Resolves when the registry knows all shards. */
  async ready(options: ClientCallOptions | undefined): Promise<void> {
    this.#users += 1;
    try {
      await this.#waitForRegistry(options, (signal) => this.#slots.shards(signal));
    } catch (error) {
      this.#users -= 1;
      throw error;
    }
  }

  close(): void {
    this.#slots.close();
  }

  get shardIds(): readonly ShardId[] {
    const shardIds = new Set<ShardId>();
    for (let slot = 0; slot < KEYSPACE_SLOT_COUNT; slot++) shardIds.add(this.#shardAt(slot));
    return [...shardIds];
  }

  shardOf(key: string): ShardId {
    return this.#shardAt(slotOfKey(key));
  }

  propose(key: string, given: BytesInput, options?: ClientCallOptions): Promise<ProposeAnswer> {
    try {
      CALL_OPTIONS.check("propose", options);
      const command = copyInputBytes(given, "command");
      return this.#route(key, options, (shardId, limit) =>
        this.#owner.poolOf(shardId).propose(command, limit?.timeoutMs ?? DEFAULT_TIMEOUT_MS, limit?.signal),
      );
    } catch (error) {
      return Promise.reject(error);
    }
  }

  read(key: string, given: BytesInput, options?: ShardReadOptions): Promise<Uint8Array | undefined> {
    try {
      SHARD_READ_OPTIONS.check("read", options);
      const query = copyInputBytes(given, "query");
      return this.#route(key, options, (shardId, limit) => this.#owner.parts.client.read(shardId, query, limit));
    } catch (error) {
      return Promise.reject(error);
    }
  }

  watch(key: string, query: BytesInput, options?: WatchOptions): Watch {
    SHARD_WATCH_OPTIONS.check("watch", options);
    return this.#watchSlot(slotOfKey(key), copyInputBytes(query, "query"), options);
  }

  async *#watchSlot(slot: number, query: Uint8Array, options: WatchOptions | undefined): Watch {
    for (;;) {
      const shardId = this.#slots.known(slot) ?? (await this.#waitForShard(slot, options));
      const watch = { slot, shardId, moved: new AbortController() };
      const signal = AbortSignal.any([watch.moved.signal, ...(options?.signal === undefined ? [] : [options.signal])]);
      this.#watches.add(watch);
      try {
        yield* this.#owner.parts.client.watch(shardId, query, { ...options, signal });
      } finally {
        this.#watches.delete(watch);
      }
      if (!watch.moved.signal.aborted || options?.signal?.aborted === true) return;
    }
  }

  /**
   * Calls `call` with the shard of the key, and first waits for the registry if that shard is unknown. The shard is
   * unknown only for a moment after the client has switched to another deployment.
   */
  #route<T>(
    key: string,
    options: ShardReadOptions | undefined,
    call: (shardId: ShardId, options: ShardReadOptions | undefined) => Promise<T>,
  ): Promise<T> {
    const slot = slotOfKey(key);
    const known = this.#slots.known(slot);
    if (known !== undefined) return call(known, options);
    const { env } = this.#owner.parts;
    const endMs = env.now() + (options?.timeoutMs ?? DEFAULT_TIMEOUT_MS);
    return this.#waitForShard(slot, options).then((shardId) =>
      call(shardId, { ...options, timeoutMs: Math.ceil(endMs - env.now()) }),
    );
  }

  #shardAt(slot: number): ShardId {
    const shardId = this.#slots.known(slot);
    if (shardId !== undefined) return shardId;
    throw new OpError(
      "DL_ERR_SHARD_NOT_READY",
      `the shards of keyspace ${JSON.stringify(this.name)} are not known yet`,
    );
  }

  #waitForShard(slot: number, options: ClientCallOptions | undefined): Promise<ShardId> {
    return this.#waitForRegistry(options, (signal) => this.#slots.shardOf(slot, signal));
  }

  /**
   * Runs `wait` with a signal that aborts at the timeout. When the signal aborts, `wait` rejects with an error that
   * says why the keyspace cannot be used. So the caller gets that error, and not a bare timeout.
   */
  async #waitForRegistry<T>(
    options: ClientCallOptions | undefined,
    wait: (signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const { timeoutMs = DEFAULT_TIMEOUT_MS, signal } = options ?? {};
    const late = new AbortController();
    const timer = this.#owner.parts.env.timers.after(timeoutMs, () => late.abort());
    try {
      return await wait(signal === undefined ? late.signal : AbortSignal.any([late.signal, signal]));
    } catch (error) {
      throw signal?.aborted === true ? new OpError("DL_ERR_ABORTED") : error;
    } finally {
      timer.cancel();
    }
  }
}

function slotOfKey(key: string): number {
  if (typeof key === "string") return hashKeyToSlot(key);
  throw new OpError("DL_ERR_INVALID_ARGUMENT", `key is ${formatForMessage(key)}, expected a string`);
}
