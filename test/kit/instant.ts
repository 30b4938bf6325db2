/**
 * Aborts a simulation whose clock makes no progress. Code that keeps setting zero-delay timers never lets a virtual clock
 * advance, so no limit in virtual time is reached, and the test would hang without naming its seed.
 */

/** Far more events than a healthy run has at one instant. */
export const EVENTS_AT_ONCE_MAX = 200_000;

export class Instant {
  #atMs = 0;
  #events = 0;

  /** Counts an event at `nowMs`. Throws if there were too many at that time. */
  count(nowMs: number): void {
    if (nowMs !== this.#atMs) {
      this.#atMs = nowMs;
      this.#events = 0;
    }
    this.#events += 1;
    if (this.#events > EVENTS_AT_ONCE_MAX) {
      throw new Error(`time stands still at ${nowMs} ms: more than ${EVENTS_AT_ONCE_MAX} events`);
    }
  }
}
