/**
 * Implements the keyspaces of a ShardClient. This module sends each call to the shard that has the call's key.
 * Each key hashes to a slot, and each shard has a range of slots.
 *
 * Invariant: the shard of a key is looked up for every call, because a split or a restore gives the slots to new shards
 * while the old ones may still answer.
 */

import { hashKeyToSlot, KEYSPACE_SLOT_COUNT } from "../../codec/slots.js";
import { OpError } from "../../errors.js";
import { formatForMessage } from "../../input/arguments.js";
import { type BytesInput, copyInputBytes } from "../../input/input-bytes.js";
import { CALL_OPTIONS } from "../../input/option-table.js";
import { LIMITS } from "../../limits.js";
import type { ShardId } from "../../types/ids.js";
import type { WatchedValue } from "../../types/watched-value.js";
import type { ClientCallOptions, ProposeAnswer } from "../hosts/host-client.js";
import type { ReadFrom } from "../hosts/host-ranking.js";
import type { ShardReadOptions } from "./read-options.js";
import { SHARD_READ_OPTIONS, SHARD_WATCH_OPTIONS } from "./read-options.js";
import type { ShardRegistry } from "./shard-registry.js";
import { SlotMap } from "./slot-map.js";
import type { ShardTarget, TargetFollower } from "./target-follower.js";
import type { ChildFinder } from "./write-queue.js";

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
  /** The current shards, in the order of their slots (each key hashes to one slot). Splits and restores replace them. */
  readonly shardIds: readonly ShardId[];
  /** The shard that has the key now. Do not cache the result, because a split or a restore changes it. */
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
    /** Proposes in a session. */
    propose(
      shardId: ShardId,
      command: Uint8Array,
      options: ClientCallOptions | undefined,
      findChild: ChildFinder,
    ): Promise<ProposeAnswer>;
    read(shardId: ShardId, query: Uint8Array, options?: ShardReadOptions): Promise<Uint8Array | undefined>;
    watch(shardId: ShardId, query: Uint8Array, options: WatchOptions): Watch;
  };
  readonly registry: Pick<ShardRegistry, "watch"> & Partial<Pick<ShardRegistry, "followDeployment">>;
  readonly follower: TargetFollower;
}

/** All keyspaces that one client has opened. They share one map of slots. */
export class OpenedKeyspaces {
  readonly parts: OpenedKeyspacesOptions;
  readonly slots: SlotMap;
  readonly #opened = new Map<string, RoutedKeyspace>();

  constructor(parts: OpenedKeyspacesOptions) {
    this.parts = parts;
    this.slots = new SlotMap(parts.registry, undefined);
  }

  async open(name: string, options: ClientCallOptions | undefined): Promise<ShardKeyspace> {
    checkKeyspaceName(name);
    await this.parts.follower.within(options, (signal) => this.slots.waitFor(name, signal));
    return this.#opened.getOrInsertComputed(name, () => new RoutedKeyspace(name, this));
  }

  /** Stops following the registry. */
  close(): void {
    this.slots.close();
  }
}

/** Throws DL_ERR_INVALID_ARGUMENT unless the value can be the name of a keyspace. */
export function checkKeyspaceName(name: string): void {
  if (typeof name === "string" && name !== "" && name.length <= LIMITS.wireNameCharsMax) return;
  throw new OpError("DL_ERR_INVALID_ARGUMENT", `name is ${formatForMessage(name)}, expected the name of a keyspace`);
}

class RoutedKeyspace implements ShardKeyspace {
  readonly name: string;
  readonly #owner: OpenedKeyspaces;

  constructor(name: string, owner: OpenedKeyspaces) {
    this.name = name;
    this.#owner = owner;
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
      const { client, follower } = this.#owner.parts;
      const findChild: ChildFinder = (parent, limit) => follower.next(this.#heirOf(parent.shardId, key), limit, parent);
      return follower.call(this.#targetOf(key), options, (shardId, limit) =>
        client.propose(shardId, command, limit, findChild),
      );
    } catch (error) {
      return Promise.reject(error);
    }
  }

  read(key: string, given: BytesInput, options?: ShardReadOptions): Promise<Uint8Array | undefined> {
    try {
      SHARD_READ_OPTIONS.check("read", options);
      const query = copyInputBytes(given, "query");
      const { client, follower } = this.#owner.parts;
      return follower.call(this.#targetOf(key), options, (shardId, limit) => client.read(shardId, query, limit));
    } catch (error) {
      return Promise.reject(error);
    }
  }

  watch(key: string, given: BytesInput, options?: WatchOptions): Watch {
    SHARD_WATCH_OPTIONS.check("watch", options);
    const { client, follower } = this.#owner.parts;
    const query = copyInputBytes(given, "query");
    return follower.watch(this.#targetOf(key), options, (shardId, signal) =>
      client.watch(shardId, query, { ...options, signal }),
    );
  }

  #targetOf(key: string): ShardTarget {
    return new SlotTarget(this.#owner.slots, this.name, slotOfKey(key));
  }

  /** Unlike `#targetOf`, this leads only to descendants of `parent`, and not to a restored keyspace that takes the name. */
  #heirOf(parent: ShardId, key: string): ShardTarget {
    const { slots } = this.#owner;
    const known = (): ShardId => (slots.isRetired(parent) ? slots.locate(parent, key) : parent);
    return {
      known,
      find: async () => known(),
      subscribe: (listener) => slots.subscribe(listener),
      followsSplits: true,
    };
  }

  #shardAt(slot: number): ShardId {
    const shardId = this.#owner.slots.known(slot, this.name);
    if (shardId !== undefined) return shardId;
    throw new OpError(
      "DL_ERR_SHARD_NOT_READY",
      `the shards of keyspace ${JSON.stringify(this.name)} are not known yet`,
    );
  }
}

/** The shard that has one slot of a keyspace. */
class SlotTarget implements ShardTarget {
  readonly followsSplits = true;
  readonly #slots: SlotMap;
  readonly #keyspace: string;
  readonly #slot: number;

  constructor(slots: SlotMap, keyspace: string, slot: number) {
    this.#slots = slots;
    this.#keyspace = keyspace;
    this.#slot = slot;
  }

  known(): ShardId | undefined {
    const shardId = this.#slots.known(this.#slot, this.#keyspace);
    return shardId === undefined || this.#slots.deletionOf(shardId, true) !== undefined ? undefined : shardId;
  }

  /** Unless the keyspace is deleted, the shard is unknown only just after a switch to another deployment. */
  async find(signal: AbortSignal): Promise<ShardId> {
    const shardId = await this.#slots.shardOf(this.#slot, signal, this.#keyspace);
    const deletion = this.#slots.deletionOf(shardId, true);
    if (deletion !== undefined) throw deletion;
    return shardId;
  }

  subscribe(listener: () => void): () => void {
    return this.#slots.subscribe(listener);
  }

  isReplacedData(): boolean {
    return this.#slots.isCopy(this.#keyspace);
  }
}

function slotOfKey(key: string): number {
  if (typeof key === "string") return hashKeyToSlot(key);
  throw new OpError("DL_ERR_INVALID_ARGUMENT", `key is ${formatForMessage(key)}, expected a string`);
}
