/**
 * Keeps a retry loop from blocking the event loop. A refused request settles immediately, so a loop that awaits it and
 * tries again would run in microtasks forever. The host could then never do the work that ends the cause of the
 * refusal. So after `IMMEDIATE_MAX` refusals, further refusals are delivered in the next event loop iteration.
 */
import type { Timers } from "../../../shared/env/env.js";

const IMMEDIATE_MAX = 64;

/** Delays refusals after many in a row, so that a caller's retry loop cannot block the event loop. */
export class RejectionThrottle {
  readonly #timers: Pick<Timers, "soon">;
  #count = 0;
  #nextTurn: Promise<void> | undefined;

  constructor(timers: Pick<Timers, "soon">) {
    this.#timers = timers;
  }

  /**
   * Counts a refusal. Returns a promise to await before delivering the refusal to the caller, or undefined if the
   * refusal may be delivered now.
   */
  next(): Promise<void> | undefined {
    if (++this.#count <= IMMEDIATE_MAX) return undefined;
    this.#nextTurn ??= new Promise((resolve) => {
      this.#timers.soon(() => {
        this.#count = 0;
        this.#nextTurn = undefined;
        resolve();
      });
    });
    return this.#nextTurn;
  }
}
