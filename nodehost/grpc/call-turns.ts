/**
 * Limits the time that all call streams together spend on starting calls in one turn of the event loop. Raft's
 * messages, timers and appends run in between, so a burst of calls does not hold up heartbeats. Streams take turns.
 */
import type { TimeMs } from "../../shared/types/ids.js";

export const TURN_MS = 10;
/** Calls that a stream starts before the next stream does. A batch counts as its number of commands. */
export const SLICE_CALLS = 256;

/** Starts up to SLICE_CALLS calls of a stream. Returns true if more of them wait. */
export type Slice = () => boolean;

export class CallTurns {
  readonly #now: () => TimeMs;
  readonly #soon: (call: () => void) => void;
  readonly #waiting: Slice[] = [];
  /** Not reset after turns that stay below the limit, which saves a timer in each of them. */
  #spentMs = 0;

  constructor(now: () => TimeMs, soon: (call: () => void) => void) {
    this.#now = now;
    this.#soon = soon;
  }

  /** Calls `slice` until it returns false: immediately while this turn has time left, then in later turns. */
  run(slice: Slice): void {
    this.#waiting.push(slice);
    if (this.#spentMs < TURN_MS) this.#work();
  }

  #work(): void {
    while (this.#spentMs < TURN_MS) {
      const slice = this.#waiting.shift();
      if (slice === undefined) return;
      const beganMs = this.#now();
      if (slice()) this.#waiting.push(slice);
      this.#spentMs += this.#now() - beganMs;
    }
    this.#soon(() => {
      this.#spentMs = 0;
      this.#work();
    });
  }
}
