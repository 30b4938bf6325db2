/**
 * Wraps the payload of a stored snapshot while a state machine reads it. `finish` reads what the state machine left
 * unread, and throws any read error, even one that the state machine swallowed. So a damaged file is always detected.
 */
import type { SnapshotSource } from "./state-machine.js";

/** A snapshot source that remembers read errors, so that a state machine cannot hide them. */
export class GuardedSource implements SnapshotSource {
  readonly #chunks: AsyncIterator<Uint8Array>;
  #done = false;
  error: unknown;

  constructor(source: SnapshotSource) {
    this.#chunks = source[Symbol.asyncIterator]();
  }

  [Symbol.asyncIterator](): AsyncIterator<Uint8Array> {
    return { next: () => this.#next() };
  }

  async finish(): Promise<void> {
    while (!this.#done) await this.#next();
    if (this.error !== undefined) throw this.error;
  }

  async #next(): Promise<IteratorResult<Uint8Array>> {
    if (this.#done) return { done: true, value: undefined };
    try {
      const step = await this.#chunks.next();
      if (step.done === true) this.#done = true;
      return step;
    } catch (error) {
      this.#done = true;
      this.error = error;
      throw error;
    }
  }
}
