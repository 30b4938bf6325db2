/**
 * Limits the time that all call streams together spend on starting calls in one event loop iteration (a "turn"). Raft's
 * messages, timers and appends run in between, so a burst of calls does not delay heartbeats. The streams are served
 * round-robin.
 */
import type { TimeMs } from "../../shared/types/ids.js";

/** How long all call streams together may spend on starting calls in one event loop iteration. */
export const CALL_START_BUDGET_MS = 10;
/**
 * The number of calls that one stream may start before the next stream is served. A call that carries a batch of
 * commands counts as that many calls.
 */
export const CONSECUTIVE_CALLS_PER_STREAM = 256;

/** Starts a batch of up to `CONSECUTIVE_CALLS_PER_STREAM` calls of a stream. Returns true if more calls are waiting. */
export type CallBatchStarter = () => boolean;

/** Starts the calls of all call streams round-robin, within a time budget for each event loop iteration. */
export class CallStartScheduler {
  readonly #now: () => TimeMs;
  readonly #soon: (call: () => void) => void;
  readonly #waiting: CallBatchStarter[] = [];
  /**
   * Time spent on starting calls since the last reset. The reset happens only after this time has reached
   * CALL_START_BUDGET_MS, so the time may add up over several event loop iterations. That avoids setting a timer in
   * every iteration just for the reset.
   */
  #spentMs = 0;

  constructor(now: () => TimeMs, soon: (call: () => void) => void) {
    this.#now = now;
    this.#soon = soon;
  }

  /**
   * Calls `slice` until it returns false. While CALL_START_BUDGET_MS is not used up, `slice` runs immediately. After
   * that, it runs in later event loop iterations.
   */
  run(slice: CallBatchStarter): void {
    this.#waiting.push(slice);
    if (this.#spentMs < CALL_START_BUDGET_MS) this.#work();
  }

  #work(): void {
    while (this.#spentMs < CALL_START_BUDGET_MS) {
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
