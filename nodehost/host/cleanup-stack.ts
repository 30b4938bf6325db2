/**
 * Closes everything that was opened, in reverse order. A failed step does not prevent the other steps from running.
 * Steps that exceed the time limit, for example because a disk hangs, are not awaited any longer. Their resources are
 * left to be freed when the process exits.
 *
 * Invariant: the `last` step, which releases the directory lock, runs only if all other steps have ended.
 */
import type { Env } from "../../shared/env/env.js";
import { OpError } from "../../shared/errors.js";

interface Step {
  readonly name: string;
  readonly close: () => Promise<unknown>;
}

/** A list of named cleanup steps, which `run` executes in reverse order within a time limit. */
export class CleanupStack {
  readonly #steps: Step[] = [];
  #last: Step | undefined;

  add(name: string, close: () => Promise<unknown>): void {
    this.#steps.push({ name, close });
  }

  /** Adds the step that runs after all others, and only if all of them have ended. */
  last(name: string, close: () => Promise<unknown>): void {
    this.#last = { name, close };
  }

  /**
   * Runs the steps. Rejects with the first error of a step, or with DL_ERR_TIMEOUT (outcome `unknown`) if the steps do
   * not end within `timeoutMs` in total.
   */
  async run(env: Env, timeoutMs: number): Promise<void> {
    const late: string[] = [];
    let failure: { readonly error: unknown } | undefined;
    const overdue = new Deadline(env, timeoutMs);
    try {
      for (const { name, close } of [...this.#steps].reverse()) {
        try {
          if (await overdue.outlasts(close())) late.push(name);
        } catch (error) {
          failure ??= { error };
        }
      }
    } finally {
      overdue.end();
    }
    if (late.length > 0) throw notEnded(late, timeoutMs);
    try {
      await this.#last?.close();
    } catch (error) {
      failure ??= { error };
    }
    if (failure !== undefined) throw failure.error;
  }
}

function notEnded(late: readonly string[], timeoutMs: number): OpError {
  const names = late.join(", ");
  const what = `${names} did not end within ${timeoutMs} ms; the directory stays locked until the process ends`;
  return new OpError("DL_ERR_TIMEOUT", what, { outcome: "unknown" });
}

class Deadline {
  readonly #over: Promise<true>;
  readonly end: () => void;

  constructor(env: Env, timeoutMs: number) {
    const late: { resolve: (over: true) => void } = { resolve: () => {} };
    this.#over = new Promise((resolve) => {
      late.resolve = resolve;
    });
    const timer = env.timers.after(timeoutMs, () => late.resolve(true));
    this.end = () => timer.cancel();
  }

  /** Resolves to true if `work` does not end in time. Rejects if `work` rejects in time. */
  outlasts(work: Promise<unknown>): Promise<boolean> {
    const ended = work.then(() => false);
    // After the time limit nothing waits for `ended`, so a later failure must not become an unhandled rejection.
    ended.catch(() => {});
    return Promise.race([ended, this.#over]);
  }
}
