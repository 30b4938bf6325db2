/**
 * Estimates the fixed cost of an append to the host's log: the time that even the smallest append takes. A few large
 * appends pay this cost less often than many small ones, so admission control (log-window.ts) must allow large appends
 * if the cost is high. The duration of one large append cannot tell a slow flush from a low bandwidth, but two appends
 * of different sizes can.
 *
 * For example, an append of 100 kB takes 400 ms, and one of 300 kB takes 500 ms. The extra 200 kB took 100 ms, which is
 * 50 ms per 100 kB. So the fixed cost is 400 - 50 = 350 ms.
 */

/** The log pads every append to whole blocks, so an append of this size costs as much as an empty one. */
const SMALL_BYTES = 4_096;
/** Appends whose sizes differ by less than this factor are not compared, because noise would dominate the result. */
const SIZE_RATIO_MIN = 1.25;
const SLOWDOWN_MAX = 1.5;

/** Estimates the fixed cost of an append to the host's log, from the sizes and durations of recent appends. */
export class FlushCost {
  /** The estimated fixed cost of an append in milliseconds, or 0 while it is unknown. */
  ms = 0;
  #lastBytes = 0;
  #lastTookMs = 0;
  /** The last three guesses of the fixed cost, oldest first. */
  #guessesMs: readonly [number, number, number] = [0, 0, 0];

  onAppend(bytes: number, tookMs: number): void {
    const guessMs = this.#guessMs(bytes, tookMs);
    const [oldest, older, last] = this.#guessesMs;
    // If this append gives no guess of the fixed cost, keep the three earlier guesses. But cap them at `tookMs`,
    // because the fixed cost cannot exceed the duration of a whole append.
    this.#guessesMs =
      guessMs === undefined
        ? [Math.min(oldest, tookMs), Math.min(older, tookMs), Math.min(last, tookMs)]
        : [older, last, guessMs];
    // Take the median, because a single append can be slow, such as the first in a new segment. If the estimate is too
    // high, admission control admits a whole backlog. If the estimate is too low, throughput suffers.
    const [a, b, c] = this.#guessesMs;
    this.ms = Math.min(Math.max(a, b), Math.max(Math.min(a, b), c));
    this.#lastBytes = bytes;
    this.#lastTookMs = tookMs;
  }

  /**
   * Guesses the fixed cost from this append and the previous one; a small append is enough by itself. Returns undefined
   * if the two appends cannot be compared.
   */
  #guessMs(bytes: number, tookMs: number): number | undefined {
    if (bytes <= SMALL_BYTES) return tookMs;
    const isComparable = Math.max(bytes, this.#lastBytes) > SIZE_RATIO_MIN * Math.min(bytes, this.#lastBytes);
    const slowdown = bytes > this.#lastBytes ? this.#lastTookMs / tookMs : tookMs / this.#lastTookMs;
    // If the smaller append took much longer than the larger one, something else delayed it, so do not compare them.
    if (!isComparable || slowdown > SLOWDOWN_MAX) return undefined;
    const msPerByte = Math.max(0, (tookMs - this.#lastTookMs) / (bytes - this.#lastBytes));
    return Math.max(0, Math.min(this.#lastTookMs, tookMs - msPerByte * bytes));
  }
}
