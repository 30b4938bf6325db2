/**
 * Decides whether new calls are delayed while other calls are in flight, so that they can share a message, as in
 * Nagle's algorithm. For client and host, the fixed cost of a message equals that of dozens of calls in it. Each
 * message also causes event loop iterations and flushes on the three hosts that replicate its writes. Without the
 * delay, the calls of a busy client split into ever smaller messages.
 *
 * Invariant: a call is delayed by at most twice the host's lowest recent latency, so slow writes hardly delay quick
 * reads. Calls that hang, such as those to a shard without a quorum, cause no delay.
 */

/** With fewer calls than this in flight, new calls are sent immediately. */
const BUSY_CALLS = 8;
/** Once this many calls have been collected, their message is sent without further delay. */
const ENOUGH_CALLS = 128;
/** The most time that a call may lose in order to share a message, or a batch of object calls, with other calls. */
export const BATCH_DELAY_MAX_MS = 10;
/** A call that has been unanswered for this long counts as hanging. New calls are not delayed for its sake. */
export const HANGING_MS = 100;

/** Decides how long a client delays new calls to a host, so that more calls can share one message. */
export class CallBatchingPolicy {
  /**
   * `#shortestMs` is the shortest latency in the last measuring period that had answers. `#shortestSinceMs` is the
   * shortest latency in the current period, which began at the last `tick`.
   */
  #shortestMs = 0;
  #shortestSinceMs = Number.POSITIVE_INFINITY;
  #hanging = 0;

  /**
   * Records the latency of an answer. It must not include the batching delay, or each delay would lengthen the next.
   */
  onAnswer(latencyMs: number): void {
    if (latencyMs < this.#shortestSinceMs) this.#shortestSinceMs = latencyMs;
  }

  /** Starts a new measuring period. `hanging` is the number of calls that have been open longer than `HANGING_MS`. */
  tick(hanging: number): void {
    this.#hanging = hanging;
    if (this.#shortestSinceMs < Number.POSITIVE_INFINITY) this.#shortestMs = this.#shortestSinceMs;
    this.#shortestSinceMs = Number.POSITIVE_INFINITY;
  }

  /**
   * Returns for how many whole milliseconds the `gathered` unsent calls may wait for more calls, or 0 if they must be
   * sent now.
   */
  waitMs(gathered: number, inFlight: number): number {
    if (inFlight - this.#hanging < BUSY_CALLS || gathered >= ENOUGH_CALLS) return 0;
    return Math.floor(Math.min(2 * this.#shortestMs, 2 * this.#shortestSinceMs, BATCH_DELAY_MAX_MS));
  }
}
