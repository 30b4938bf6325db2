/**
 * The monotonic clock of a node: starts at any value, runs fast or slow, jumps ahead or stops, but never goes back.
 */
import type { TimeMs } from "../../../shared/types/ids.js";

export class NodeClock {
  readonly #rate: number;
  #offset: number;
  #last = Number.NEGATIVE_INFINITY;

  /** The clock reads `rate` × world time + `offsetMs`. */
  constructor(rate: number, offsetMs: number) {
    this.#rate = rate;
    this.#offset = offsetMs;
  }

  /** The clock's reading at world time `nowMs`. */
  read(nowMs: number): TimeMs {
    this.#last = Math.max(this.#last, Math.floor(nowMs * this.#rate) + this.#offset);
    return this.#last;
  }

  /** World time at which the clock reads `clockMs`; a time in the past if it has already passed that reading. */
  timeOf(clockMs: TimeMs): number {
    if (clockMs <= this.#last) return 0;
    return Math.ceil((clockMs - this.#offset) / this.#rate);
  }

  /** Jumps ahead by `byMs`; a negative value makes the clock stall for that long. */
  jump(byMs: number): void {
    this.#offset += byMs;
  }
}
