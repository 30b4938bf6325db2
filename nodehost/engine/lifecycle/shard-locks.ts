/** Allows one start, stop or removal at a time per shard. */
import type { ShardId } from "../../../shared/types/ids.js";

/** One lock per shard, which is held while a replica of the shard is started, stopped or removed. */
export class ShardLocks {
  readonly #held = new Map<ShardId, Promise<void>>();

  has(shardId: ShardId): boolean {
    return this.#held.has(shardId);
  }

  /** Resolves when the current operation on the shard has ended, immediately if there is none. Never rejects. */
  whenFree(shardId: ShardId): Promise<void> {
    return this.#held.get(shardId) ?? Promise.resolve();
  }

  /** Resolves when all current operations have ended. */
  async whenAllFree(): Promise<void> {
    await Promise.all(this.#held.values());
  }

  /**
   * Runs `work` while holding the shard's lock. It does not wait for the lock, so the caller must have checked that no
   * operation on the shard is in progress.
   */
  async run<T>(shardId: ShardId, work: () => Promise<T>): Promise<T> {
    const running = work();
    const ended = running.then(
      () => {},
      () => {},
    );
    this.#held.set(shardId, ended);
    try {
      return await running;
    } finally {
      if (this.#held.get(shardId) === ended) this.#held.delete(shardId);
    }
  }
}
