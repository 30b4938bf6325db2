/**
 * The calls and watches of objects, for object clients and for hosts. They follow their key to another shard. Several
 * of these clients share one ShardClient, and with it the connections.
 *
 * Invariant: a watch never stays on a shard whose keyspace was replaced. Unless such a shard is sealed, it keeps
 * running, but gets no more calls, so the watch would keep its last value without an error.
 */

import { hashKeyToSlot } from "../../codec/slots.js";
import { hasErrorCode, type OpError } from "../../errors.js";
import {
  isShardOperationCall,
  type ObjectAnswer,
  type ObjectCall,
  type ObjectListing,
  stripOnBehalfTypePrefix,
} from "../../objects/port.js";
import { decodeWatchQuery } from "../../objects/watch-codec.js";
import type { ShardId } from "../../types/ids.js";
import type { WatchedValue } from "../../types/watched-value.js";
import type { ClientCallOptions, HostClient } from "../hosts/host-client.js";
import type { Settler } from "../hosts/open-calls.js";
import type { KeyLocator } from "../shards/object-attempt.js";
import { clientClosedError } from "../shards/retrying-call.js";
import type { ShardClient } from "../shards/shard-client.js";
import type { SlotMap } from "../shards/slot-map.js";
import { keyspaceReplacedError } from "./data-calls.js";

type Value = WatchedValue<Uint8Array | undefined>;

interface OpenWatch {
  readonly key: string;
  /** The shard that has the key. A split changes it, and ShardClient then continues the same history on the child. */
  shardId: ShardId;
  /** Aborts when the keyspace is replaced, the reader leaves, or the client is closed. */
  readonly stop: AbortController;
}

/** Calls objects through a ShardClient, and finds their current shards through a `SlotMap`. */
export class ObjectShardClient implements KeyLocator {
  readonly keyspace: string | undefined;
  readonly #shards: ShardClient;
  readonly #slots: SlotMap;
  #watches: Set<OpenWatch> | undefined;
  #isClosed = false;

  /**
   * With `keyspace`, calls go to whichever keyspace has that name. Without it, they stay with the keyspace of the shard
   * that they name, as the messages between objects must.
   */
  constructor(shards: ShardClient, slots: SlotMap, keyspace?: string) {
    this.#shards = shards;
    this.#slots = slots;
    this.keyspace = keyspace;
  }

  /** Returns a client on the same connections, whose calls follow the name of a keyspace. */
  of(keyspace: string): ObjectShardClient {
    return new ObjectShardClient(this.#shards, this.#slots, keyspace);
  }

  locate(shardId: ShardId, key: string): ShardId {
    if (this.keyspace === undefined) return this.#slots.locate(shardId, key);
    return this.#slots.known(hashKeyToSlot(key), this.keyspace) ?? shardId;
  }

  childOf(shardId: ShardId, key: string): ShardId | undefined {
    return this.#slots.isRetired(shardId) ? this.#slots.locate(shardId, key) : undefined;
  }

  mayBeReplaced(): boolean {
    return this.keyspace !== undefined && !this.#slots.isCopy(this.keyspace);
  }

  isDeleted(shardId: ShardId): boolean {
    return this.#slots.isDeleted(shardId);
  }

  deletionOf(shardId: ShardId, canWait: boolean): OpError | undefined {
    return this.keyspace === undefined ? undefined : this.#slots.deletionOf(shardId, canWait);
  }

  host(address: string): HostClient {
    return this.#shards.host(address);
  }

  callObject(call: ObjectCall, options?: ClientCallOptions): Promise<ObjectAnswer> {
    return this.#isClosed ? Promise.reject(clientClosedError()) : this.#shards.callObject(call, options, this);
  }

  /** Like `callObject`, but passes the result to `settler` instead of allocating a promise. */
  sendObjectCall(
    call: ObjectCall,
    timeoutMs: number,
    signal: AbortSignal | undefined,
    settler: Settler<ObjectAnswer>,
  ): void {
    if (this.#isClosed) settler.reject(clientClosedError());
    else this.#shards.prepareObjectCall(call, signal, this).start(timeoutMs, settler);
  }

  listObjects(listing: ObjectListing, options?: ClientCallOptions): Promise<readonly string[]> {
    return this.#isClosed ? Promise.reject(clientClosedError()) : this.#shards.listObjects(listing, options, this);
  }

  /**
   * Watches a query of an object. When the keyspace is replaced, the watch continues with the new keyspace's answer,
   * whose index may be lower. The watch of a `follow` fails instead: the reader may have rows that the new keyspace
   * lacks, and that keyspace may have other rows under the same keys.
   */
  async *watch(shardId: ShardId, query: Uint8Array, options?: ClientCallOptions): AsyncGenerator<Value> {
    const { type, key, name } = decodeWatchQuery(query);
    const isFollow = name === "follow" && isShardOperationCall({ type: stripOnBehalfTypePrefix(type) ?? type });
    const signal = options?.signal;
    const isLeft = (): boolean => signal?.aborted === true;
    let last: Uint8Array | undefined;
    for (let current = shardId; !isLeft();) {
      const watch = { key, shardId: current, stop: new AbortController() };
      const unregister = this.#register(watch, signal);
      const limit = { ...options, signal: watch.stop.signal };
      try {
        for await (const next of this.#shards.watchObject(current, query, limit, this)) {
          if (watch.stop.signal.aborted) break;
          const isRepeated = last !== undefined && next.value !== undefined && Buffer.compare(last, next.value) === 0;
          last = next.value;
          if (!isRepeated) yield next;
        }
      } catch (error) {
        await this.#awaitReplacement(error, limit);
      } finally {
        unregister();
      }
      if (this.#isClosed && !isLeft()) throw clientClosedError();
      if (isFollow && !isLeft()) throw keyspaceReplacedError(key);
      current = watch.shardId;
    }
  }

  /**
   * Returns a `shardOf` for one `follow`. It stays with the keyspace of its first answer, also across splits, and
   * rejects with DL_ERR_OBJECT_REPLACED once another keyspace has the name. The watch alone cannot ensure that: a reader
   * that is busy with a row has no watch yet, or does not read it.
   */
  pin(shardOf: (key: string) => Promise<ShardId>): (key: string) => Promise<ShardId> {
    let pinned: Pick<OpenWatch, "shardId" | "key"> | undefined;
    return async (key) => {
      const shardId = await shardOf(key);
      pinned ??= { shardId, key };
      const moved = { ...pinned };
      if (this.#relocate(moved)) throw keyspaceReplacedError(key);
      pinned = moved;
      return moved.shardId;
    };
  }

  /** Ends the watches, and refuses further calls. The connections stay open. */
  close(): void {
    this.#isClosed = true;
    for (const { stop } of this.#watches ?? []) stop.abort();
  }

  /** Aborts `watch.stop` when the watch must leave its shard. Returns the function that ends this. */
  #register(watch: OpenWatch, signal: AbortSignal | undefined): () => void {
    const leave = (): void => watch.stop.abort();
    const check = (): void => {
      if (this.#relocate(watch) || this.#isClosed) leave();
    };
    const unsubscribe = this.#slots.subscribe(check);
    signal?.addEventListener("abort", leave);
    this.#watches ??= new Set();
    this.#watches.add(watch);
    check();
    return () => {
      unsubscribe();
      signal?.removeEventListener("abort", leave);
      this.#watches?.delete(watch);
    };
  }

  /**
   * A shard is sealed a moment before the registry shows its replacement, which aborts the watch's signal. Rejects with
   * `error` if that does not happen within the timeout, or if the watch has failed for another reason.
   */
  async #awaitReplacement(error: unknown, limit: ClientCallOptions & { readonly signal: AbortSignal }): Promise<void> {
    if (!this.mayBeReplaced() || !hasErrorCode(error, "DL_ERR_SHARD_SEALED")) throw error;
    await this.#shards.follower.within(limit, async (signal) => {
      if (!signal.aborted) await new Promise((resolve) => signal.addEventListener("abort", resolve));
    });
    if (!limit.signal.aborted) throw error;
  }

  /** Updates the watch's shard. Returns true if the key has moved to another keyspace. */
  #relocate(watch: Pick<OpenWatch, "shardId" | "key">): boolean {
    const { shardId, key } = watch;
    const target = this.locate(shardId, key);
    if (target === shardId) return false;
    const isSplit = this.childOf(shardId, key) === target;
    // The registry may report the children of a split while their parent still belongs to the keyspace.
    if (!isSplit && this.#slots.beside(shardId, hashKeyToSlot(key)) === target) return false;
    watch.shardId = target;
    return !isSplit;
  }
}
