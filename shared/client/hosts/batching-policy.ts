/**
 * Decides whether new calls are delayed while other calls are in flight, so that they can share a message, as in
 * Nagle's algorithm. Without the delay, a busy client sends ever more messages with ever fewer calls in each.
 *
 * Messages are expensive. On both the client and the host, the fixed overhead of one message costs as much as dozens of
 * calls inside a message. Each message also causes event loop iterations and flushes on the three hosts that replicate
 * its writes.
 *
 * Invariant: a call is delayed by at most twice the host's lowest recent latency. Because the lowest latency counts,
 * slow writes hardly delay quick reads. Calls that hang, such as those to a shard without a quorum, cause no delay.
 */

/** With fewer calls than this in flight, new calls are sent immediately. */
const BUSY_CALLS = 8;
/** Once this many calls have been collected, their message is sent without further delay. */
const ENOUGH_CALLS = 128;
/**
 * The longest delay of a call that waits to share a message with other calls. A call's deadline may also move this much
 * earlier, so that the call can join a batch of object calls, which has one deadline for all.
 */
export const BATCH_DELAY_MAX_MS = 10;
/**
 * A call that has been unanswered for this long counts as hanging. Hanging calls do not count towards `BUSY_CALLS`, so
 * they do not cause new calls to be delayed.
 */
export const HANGING_CALL_THRESHOLD_MS = 100;

/** Decides how long a client delays new calls to a host, so that more calls can share one message. */
export class BatchingPolicy {
  /** The shortest latency in the last measuring period that had answers. */
  #shortestMs = 0;
  /** The shortest latency in the current measuring period, which began at the last `tick`. */
  #shortestSinceMs = Number.POSITIVE_INFINITY;
  #hanging = 0;

  /**
   * Records the latency of an answer. `latencyMs` must not include the batching delay, or each delay would lengthen the
   * next.
   */
  onAnswer(latencyMs: number): void {
    if (latencyMs < this.#shortestSinceMs) this.#shortestSinceMs = latencyMs;
  }

  /**
   * Starts a new measuring period. `hanging` is the number of calls that have been open longer than
   * `HANGING_CALL_THRESHOLD_MS`.
   */
  tick(hanging: number): void {
    this.#hanging = hanging;
    if (this.#shortestSinceMs < Number.POSITIVE_INFINITY) this.#shortestMs = this.#shortestSinceMs;
    this.#shortestSinceMs = Number.POSITIVE_INFINITY;
  }

  /**
   * Returns how long the unsent calls may wait for more calls, in whole milliseconds, or 0 if they must be sent now.
   * `gathered` is the number of unsent calls.
   */
  waitMs(gathered: number, inFlight: number): number {
    if (inFlight - this.#hanging < BUSY_CALLS || gathered >= ENOUGH_CALLS) return 0;
    return Math.floor(Math.min(2 * this.#shortestMs, 2 * this.#shortestSinceMs, BATCH_DELAY_MAX_MS));
  }
}
