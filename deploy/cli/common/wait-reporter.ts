/** Reports on stderr how far a long command has progressed, and what the command is waiting for. */

import { sleep } from "../../../shared/env/real-env.js";
import { escapeControlChars } from "./escape.js";
import type { Output } from "./output.js";

const POLL_MS = 200;
const LINE_MS = 2_000;

/** Prints a command's progress, and what it is waiting for, without repeating a line. */
export class WaitReporter {
  readonly #output: Output;
  #last = "";
  #atMs = performance.now();

  constructor(output: Output) {
    this.#output = output;
  }

  /** Prints at most one line every two seconds, so a short command prints no progress. */
  progress(text: string): void {
    if (performance.now() - this.#atMs >= LINE_MS) this.#say(text);
  }

  /** Prints the text unless it equals the previous one. */
  #say(text: string): void {
    if (text === this.#last) return;
    this.#last = text;
    this.#atMs = performance.now();
    this.#output.note(this.#output.named(escapeControlChars(text)));
  }

  /**
   * Prints what the command is waiting for, and pauses before the next poll. The first line is printed immediately, and
   * later lines are limited as in `progress`.
   */
  async pause(reason: string): Promise<void> {
    if (this.#last === "") this.#say(`waiting for ${reason}`);
    else this.progress(`waiting for ${reason}`);
    await sleep(POLL_MS);
  }
}
