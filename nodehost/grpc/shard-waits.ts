/**
 * Tells clients how long the calls of a shard currently wait on this host. A client sees only its own calls, so it
 * cannot tell whether its call is queued behind other clients' calls, or the replica is stuck. The client must not
 * switch hosts unless the replica is stuck. Repeating a merely queued call on another host would run it twice, and add
 * to the load that made it wait.
 */
import { ANSWER_GRACE_MS, HOST_SILENCE_TIMEOUT_MS } from "../../shared/client/port.js";
import type { CallScheduler } from "../../shared/scheduling/call-scheduler.js";
import type { ShardId, TimeMs } from "../../shared/types/ids.js";

/** The largest value of `ShardWait.wait_ms`. */
const UNLIMITED_MS = 2 ** 32 - 1;

/** Tracks how long the calls of each shard currently wait on this host, so that clients can be told. */
export class ShardWaits {
  readonly #slices: Pick<CallScheduler, "hasWaiting"> | undefined;
  /** The slowest recent answer of each shard. */
  readonly #slowest = new Map<ShardId, { readonly latencyMs: number; readonly answeredMs: TimeMs }>();

  constructor(slices?: Pick<CallScheduler, "hasWaiting">) {
    this.#slices = slices;
  }

  onAnswer(shardId: ShardId, latencyMs: number, nowMs: TimeMs): void {
    if (latencyMs >= ANSWER_GRACE_MS && latencyMs >= this.#latencyOf(shardId, nowMs))
      this.#slowest.set(shardId, { latencyMs, answeredMs: nowMs });
  }

  /**
   * Returns how long the calls of each of these shards currently wait. A shard is omitted if none of its calls is
   * queued for the event loop, and none of its recent answers was slow.
   */
  report(shardIds: readonly ShardId[], nowMs: TimeMs): { shardId: ShardId; waitMs: number }[] {
    return [...new Set(shardIds)].flatMap((shardId) => {
      // A shard whose calls are queued for the event loop may answer nothing for seconds, but is certain to be served.
      // So report an unlimited wait, which keeps the client from switching hosts.
      const waitMs = this.#slices?.hasWaiting(shardId) === true ? UNLIMITED_MS : this.#latencyOf(shardId, nowMs);
      return waitMs > 0 ? { shardId, waitMs: Math.ceil(waitMs) } : [];
    });
  }

  #latencyOf(shardId: ShardId, nowMs: TimeMs): number {
    const slowest = this.#slowest.get(shardId);
    return slowest !== undefined && nowMs - slowest.answeredMs < HOST_SILENCE_TIMEOUT_MS ? slowest.latencyMs : 0;
  }
}
