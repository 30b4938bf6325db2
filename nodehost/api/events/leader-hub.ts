/**
 * Streams of leader changes. A subscriber first gets the current state, then the changes. If a subscriber reads slowly,
 * only the latest unread update of each shard is kept.
 */

import { PullIterator } from "../../../shared/collections/pull-iterator.js";
import type { ShardId } from "../../../shared/types/ids.js";
import type { LeaderUpdate } from "../../engine/index.js";

interface Subscriber {
  readonly shardId: ShardId | undefined;
  readonly unread: Map<ShardId, LeaderUpdate>;
  readonly reader: PullIterator<LeaderUpdate>;
}

function push({ shardId, unread, reader }: Subscriber, update: LeaderUpdate): void {
  if (shardId !== undefined && update.shardId !== shardId) return;
  unread.set(update.shardId, update);
  reader.wake();
}

/** Keeps the latest leader update of each shard, and streams the changes to subscribers. */
export class LeaderHub {
  readonly #current = new Map<ShardId, LeaderUpdate>();
  readonly #subscribers = new Set<Subscriber>();
  #closed = false;

  publish(update: LeaderUpdate): void {
    this.#current.set(update.shardId, update);
    for (const subscriber of this.#subscribers) push(subscriber, update);
  }

  forget(shardId: ShardId): void {
    this.#current.delete(shardId);
  }

  /** Follows one shard, or all shards of this host. Ends when the host closes; leave the loop with `break`. */
  subscribe(shardId: ShardId | undefined): AsyncIterable<LeaderUpdate> {
    return {
      [Symbol.asyncIterator]: () => {
        const unread = new Map<ShardId, LeaderUpdate>();
        const take = (): LeaderUpdate | undefined => {
          const [first] = unread.values();
          if (first !== undefined) unread.delete(first.shardId);
          return first;
        };
        const reader = new PullIterator(take, () => {
          this.#subscribers.delete(subscriber);
          unread.clear();
        });
        const subscriber: Subscriber = { shardId, unread, reader };
        for (const update of this.#current.values()) push(subscriber, update);
        if (this.#closed) reader.end();
        else this.#subscribers.add(subscriber);
        return reader;
      },
    };
  }

  close(): void {
    this.#closed = true;
    for (const { reader } of this.#subscribers) reader.end();
    this.#subscribers.clear();
  }
}
