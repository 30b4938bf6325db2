/** Tells the developer about a likely mistake in a method, once per process, and also without a logger. */
import { type Logger, silentLogger } from "../../../shared/env/env.js";

export class Warnings {
  readonly #logger: Logger;
  readonly #given = new Set<string>();

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  /** `topic` tells the mistakes of one method apart. */
  once(method: string, topic: string, text: string): void {
    const id = `${topic} ${method}`;
    if (this.#given.has(id)) return;
    this.#given.add(id);
    if (this.#logger === silentLogger) process.emitWarning(text, "DrumlineWarning");
    else this.#logger.warn({ method }, text);
  }
}
