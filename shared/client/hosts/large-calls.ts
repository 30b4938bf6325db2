/**
 * The window of the calls that are too large for a call stream. Without it, a burst would be on the connection all at
 * once: small calls would wait behind it, and the host would refuse most of it, only to get it again.
 *
 * Invariant: each shard has its own window, so one without a quorum holds up no other.
 */
import type { ShardId } from "../../types/ids.js";
import { SHARD_WINDOW_BYTES } from "./call-queue.js";

interface Shard {
  openBytes: number;
  readonly waiting: Set<{ readonly bytes: number; readonly send: () => void }>;
}

export class LargeCalls {
  readonly #shards = new Map<ShardId, Shard>();

  /** Runs `send` when the window has room. Run the returned function once, when the request ends, sent or not. */
  enter(shardId: ShardId, bytes: number, send: () => void): () => void {
    const shard = this.#shards.get(shardId) ?? { openBytes: 0, waiting: new Set() };
    const call = { bytes, send };
    this.#shards.set(shardId, shard);
    shard.waiting.add(call);
    fill(shard);
    return () => {
      if (!shard.waiting.delete(call)) shard.openBytes -= bytes;
      fill(shard);
      if (shard.openBytes === 0) this.#shards.delete(shardId);
    };
  }
}

function fill(shard: Shard): void {
  for (const call of shard.waiting) {
    if (shard.openBytes >= SHARD_WINDOW_BYTES) return;
    shard.waiting.delete(call);
    shard.openBytes += call.bytes;
    call.send();
  }
}
