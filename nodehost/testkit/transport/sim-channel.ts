/** Preserves the order of data on a simulated connection. */
import type { Env } from "../../../shared/env/env.js";

/** The part of the simulated network that a SimChannel needs. */
export interface Delays {
  readonly env: Env;
  /** A random delay for one transmission. */
  delayMs(): number;
}

/**
 * One direction of a connection. Each transmission starts a timer with a random delay. Whichever timer fires, it
 * delivers the oldest data in flight, so order is preserved.
 */
export class SimChannel {
  readonly #network: Delays;
  #travelling: (() => void)[] = [];
  #busyUntilMs = 0;

  constructor(network: Delays) {
    this.#network = network;
  }

  /**
   * Calls `arrive` after a random delay, in order with earlier data. `transmitMs` is the time for which the data
   * occupies a link of limited bandwidth. Later data waits behind it.
   */
  after(arrive: () => void, transmitMs = 0): void {
    const { env } = this.#network;
    const queuedMs = Math.max(0, this.#busyUntilMs - env.now()) + transmitMs;
    if (transmitMs > 0) this.#busyUntilMs = env.now() + queuedMs;
    this.#travelling.push(arrive);
    env.timers.after(queuedMs + this.#network.delayMs(), () => this.#travelling.shift()?.());
  }
}
