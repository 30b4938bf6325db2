/**
 * A refused request ends immediately, so a loop that awaits it and tries again would run in microtasks for ever. The
 * host would never get the turn of the event loop in which the reason can end. So after a few refusals, further ones
 * are delivered in the next turn.
 */
import type { Timers } from "../../shared/env/env.js";

const IMMEDIATE_MAX = 64;

export class RefusalPace {
  readonly #timers: Pick<Timers, "soon">;
  #count = 0;
  #nextTurn: Promise<void> | undefined;

  constructor(timers: Pick<Timers, "soon">) {
    this.#timers = timers;
  }

  /** Counts a refusal. Resolves when its caller may learn of it; undefined if that is now. */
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
