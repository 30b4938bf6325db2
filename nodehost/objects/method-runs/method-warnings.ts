/**
 * Tells the developer about likely mistakes in an object's method. Each warning appears once per process, and appears
 * even if no logger is configured.
 */

import { type Logger, silentLogger } from "../../../shared/env/env.js";

/** Warns the developer about likely mistakes in the methods of objects, once for each method and topic. */
export class MethodWarnings {
  readonly #logger: Logger;
  readonly #given = new Set<string>();

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  /** Logs a warning once per method and topic. `topic` distinguishes different mistakes in the same method. */
  once(method: string, topic: string, text: string): void {
    const id = `${topic} ${method}`;
    if (this.#given.has(id)) return;
    this.#given.add(id);
    if (this.#logger === silentLogger) process.emitWarning(text, "DrumlineWarning");
    else this.#logger.warn({ method }, text);
  }
}
