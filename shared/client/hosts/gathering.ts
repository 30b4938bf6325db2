/**
 * Decides whether new calls wait for those in flight, as in Nagle's algorithm. A message costs both sides as much as
 * dozens of calls in it, and starts a round of turns and flushes on three hosts. Without the wait, the calls of a busy
 * client split into ever smaller messages.
 *
 * Invariant: a call waits at most twice the time in which the host has recently given its fastest answer, so slow writes
 * hardly hold up quick reads. Nothing waits for calls that hang, such as those to a shard without a quorum.
 */

/** With fewer calls in flight, new ones leave immediately. */
const BUSY_CALLS = 8;
/** This many calls are worth a message of their own. */
const ENOUGH_CALLS = 128;
/** The most time that a call gives up in order to share a message or a block. */
export const GATHER_MAX_MS = 10;
/** A call hangs when it has been open for this long. */
export const HANGING_MS = 100;

export class Gathering {
  /** The shortest latency in the last period that had answers, and in the current period. */
  #shortestMs = 0;
  #shortestSinceMs = Number.POSITIVE_INFINITY;
  #hanging = 0;

  /** The latency must not include the wait, which would then feed on itself. */
  onAnswer(latencyMs: number): void {
    if (latencyMs < this.#shortestSinceMs) this.#shortestSinceMs = latencyMs;
  }

  /** Starts a new measuring period. `hanging` is the number of calls that have been open longer than `HANGING_MS`. */
  tick(hanging: number): void {
    this.#hanging = hanging;
    if (this.#shortestSinceMs < Number.POSITIVE_INFINITY) this.#shortestMs = this.#shortestSinceMs;
    this.#shortestSinceMs = Number.POSITIVE_INFINITY;
  }

  /** Whole milliseconds for which `gathered` calls may wait for more; 0 if they leave now. */
  waitMs(gathered: number, inFlight: number): number {
    if (inFlight - this.#hanging < BUSY_CALLS || gathered >= ENOUGH_CALLS) return 0;
    return Math.floor(Math.min(2 * this.#shortestMs, 2 * this.#shortestSinceMs, GATHER_MAX_MS));
  }
}
