/** Measures how far a snapshot has been sent, and how fast. Costs one addition per chunk. */
import type { Env } from "../../../shared/env/env.js";
import type { CopyProgress } from "../../../shared/types/control.js";
import type { TimeMs } from "../../../shared/types/ids.js";

export class CopyMeter {
  readonly #now: Env["now"];
  #sentBytes = 0;
  /** A transfer that broke off goes on from this position. */
  #firstByte = 0;
  #beganMs: TimeMs;

  constructor(now: Env["now"]) {
    this.#now = now;
    this.#beganMs = now();
  }

  /** Yields `chunks` and counts their bytes. `position` is the offset of the first chunk in the snapshot. */
  async *count(chunks: AsyncIterable<Uint8Array>, position = 0): AsyncGenerator<Uint8Array> {
    this.#firstByte = position;
    this.#sentBytes = position;
    this.#beganMs = this.#now();
    for await (const chunk of chunks) {
      yield chunk;
      this.#sentBytes += chunk.length;
    }
  }

  /** `totalBytes`: size of the snapshot, 0 if unknown. */
  progress(totalBytes: number): CopyProgress {
    const seconds = Math.max(1, this.#now() - this.#beganMs) / 1_000;
    const bytesPerSecond = Math.round((this.#sentBytes - this.#firstByte) / seconds);
    return { sentBytes: this.#sentBytes, totalBytes, bytesPerSecond };
  }
}
