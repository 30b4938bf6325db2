/**
 * The ShardClient of object clients and of hosts. Its calls and watches follow their key to another shard.
 *
 * Invariant: a watch never stays on a shard whose keyspace was replaced, as by the promotion of a restored keyspace.
 * Such a shard keeps running, but gets no more calls, so the watch would keep its last value without an error.
 */

import { hashKeyToSlot } from "../../codec/slots.js";
import { OpError } from "../../errors.js";
import { isShardOperationCall, stripOnBehalfTypePrefix } from "../../objects/port.js";
import { decodeWatchQuery } from "../../objects/watch-codec.js";
import type { ShardId } from "../../types/ids.js";
import type { WatchedValue } from "../../types/watched-value.js";
import type { ClientCallOptions } from "../hosts/host-client.js";
import { ShardClient } from "../shards/shard-client.js";
import type { SlotMap } from "../shards/slot-map.js";

type Value = WatchedValue<Uint8Array | undefined>;

interface OpenWatch {
  readonly key: string;
  /** The shard that has the key. A split changes it, and ShardClient then continues the same history on the child. */
  shardId: ShardId;
  /** Aborts when the keyspace is replaced, or the reader leaves. */
  readonly stop: AbortController;
}

/** A ShardClient that finds the current shard of an object through a `SlotMap`. */
export class ObjectShardClient extends ShardClient {
  readonly #watches = new Set<OpenWatch>();
  #slots: SlotMap | undefined;

  /** Must be called before the first call. The map can only be created once the registry has started. */
  routeBy(slots: SlotMap): void {
    this.#slots = slots;
    this.locate = slots.locate;
    this.isRetired = slots.isRetired;
    slots.onChange = () => {
      for (const watch of this.#watches) if (this.#relocate(watch)) watch.stop.abort();
    };
  }

  /**
   * Watches a query of an object. When the keyspace is replaced, the watch continues with the new keyspace's answer,
   * whose index may be lower. The watch of a `follow` fails instead: the reader may have rows that the new keyspace
   * lacks, and that keyspace may have other rows under the same keys.
   */
  override async *watch(shardId: ShardId, query: Uint8Array, options?: ClientCallOptions): AsyncGenerator<Value> {
    const { type, key, name } = decodeWatchQuery(query);
    const isFollow = name === "follow" && isShardOperationCall({ type: stripOnBehalfTypePrefix(type) ?? type });
    const signal = options?.signal;
    const isLeft = (): boolean => signal?.aborted === true;
    let last: Uint8Array | undefined;
    for (let current = shardId; !isLeft(); ) {
      const watch = { key, shardId: current, stop: new AbortController() };
      const leave = (): void => watch.stop.abort();
      if (this.#relocate(watch)) leave();
      this.#watches.add(watch);
      signal?.addEventListener("abort", leave);
      try {
        for await (const next of super.watch(current, query, { ...options, signal: watch.stop.signal })) {
          if (watch.stop.signal.aborted) break;
          const isRepeated = last !== undefined && next.value !== undefined && Buffer.compare(last, next.value) === 0;
          last = next.value;
          if (!isRepeated) yield next;
        }
      } finally {
        this.#watches.delete(watch);
        signal?.removeEventListener("abort", leave);
      }
      if (isFollow && !isLeft()) {
        const what = `another keyspace has replaced the keyspace of ${JSON.stringify(key)}`;
        throw new OpError("DL_ERR_OBJECT_REPLACED", `${what}: follow it from its first row`);
      }
      current = watch.shardId;
    }
  }

  /** Updates the watch's shard. Returns true if the key has moved to another keyspace. */
  #relocate(watch: OpenWatch): boolean {
    const slots = this.#slots;
    const { shardId, key } = watch;
    const target = slots?.locate(shardId, key) ?? shardId;
    if (slots === undefined || target === shardId) return false;
    const isSplit = slots.isRetired(shardId);
    // The registry may report the children of a split while their parent still belongs to the keyspace.
    if (!isSplit && slots.beside(shardId, hashKeyToSlot(key)) !== undefined) return false;
    watch.shardId = target;
    return !isSplit;
  }
}
