/** Preserves the order of data on a simulated connection. */
import type { Env } from "../../../shared/env/env.js";

/** The part of the simulated network that a SimLine needs. */
export interface Delays {
  readonly env: Env;
  /** A random delay for one transmission. */
  delayMs(): number;
}

/** One direction of a connection. Whenever a delay ends, the oldest data on its way arrives, so order is preserved. */
export class SimLine {
  readonly #network: Delays;
  #travelling: (() => void)[] = [];

  constructor(network: Delays) {
    this.#network = network;
  }

  after(arrive: () => void): void {
    this.#travelling.push(arrive);
    this.#network.env.timers.after(this.#network.delayMs(), () => this.#travelling.shift()?.());
  }
}
