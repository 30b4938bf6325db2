/**
 * Tells a queue from a fixed latency. One slow batch cannot: 200 kB may take a second because the disk is slow, or
 * because each flush takes 350 ms. Only in a queue does the throughput stay the same while the log grows.
 *
 * For example, 4 commands take 60 ms, 12 take 180 ms, and 33 take 480 ms. That is a plateau at about 67 commands per
 * second, which began with a latency of 60 ms. But if 9 commands take 600 ms and 26 take 690 ms, the throughput is still
 * rising, and a new plateau begins at 690 ms.
 */

/** A plateau ends when the throughput rises or falls by this factor between two measurements. */
const THROUGHPUT_RATIO_MAX = 2;
/** It also ends when the latency rises by this factor at once, because the throughput may then be equal by chance. */
const JUMP_MAX = 8;
/** Without a queue, an entry can wait for this many batches: for one in progress and its own, at leader and follower. */
const BATCHES_MAX = 4;
/** Until the latency has grown by this factor, an equal throughput only shows that the load is steady. */
const GROWTH_MIN = 2;

/** The most recent measurements of a log that all show about the same throughput. */
export class ThroughputPlateau {
  #perMs = 0;
  #shortestMs = Number.POSITIVE_INFINITY;
  #lastMs = 0;

  /**
   * The delay from which the log has a queue. A shorter one may be a new fixed cost of its batches. There is no such
   * doubt if the plateau began at `baseMs`, the known latency without a queue.
   */
  queueFromMs(baseMs: number): number {
    if (this.#lastMs < GROWTH_MIN * this.#shortestMs) return Number.POSITIVE_INFINITY;
    return this.#shortestMs <= baseMs ? 0 : BATCHES_MAX * this.#shortestMs;
  }

  /** Records that the log processed `size` in `tookMs`. */
  add(size: number, tookMs: number): void {
    const perMs = size / tookMs;
    const isAlike = perMs <= THROUGHPUT_RATIO_MAX * this.#perMs && THROUGHPUT_RATIO_MAX * perMs >= this.#perMs;
    const continues = isAlike && tookMs <= JUMP_MAX * this.#lastMs;
    this.#shortestMs = continues ? Math.min(this.#shortestMs, tookMs) : tookMs;
    this.#perMs = perMs;
    this.#lastMs = tookMs;
  }
}
