/** The metrics of a server process. prom-client only measures Node itself: heap, event loop, processor time. */
import { collectDefaultMetrics, Registry } from "prom-client";
import { TextMetrics } from "../../shared/env/text-metrics.js";

export class ProcessMetrics extends TextMetrics {
  /** Not the global registry of prom-client, which belongs to the application. */
  readonly #ofNode = new Registry();

  constructor() {
    super();
    collectDefaultMetrics({ register: this.#ofNode });
  }

  /** The body of `/metrics`. */
  async scrape(): Promise<string> {
    return `${await this.#ofNode.metrics()}${this.render()}`;
  }
}
