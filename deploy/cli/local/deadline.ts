/** Waits with a timeout. All waits of the demo share one total limit, and end immediately when the user stops it. */

import { sleep } from "../../../shared/env/real-env.js";
import { errorText } from "../../../shared/errors.js";

/** A step of the local cluster or the demo has failed, timed out or was stopped. The message is shown to the user. */
export class ClusterFailure extends Error {
  override readonly name = "ClusterFailure";
}

/** The options of `Deadline.until`. */
export interface WaitOptions {
  /** Limit of this wait, in addition to the total limit. */
  readonly limitMs?: number;
  /** Interval between probes. Default 50. */
  readonly everyMs?: number;
}

/** An overall time limit and abort signal that several waits share. */
export class Deadline {
  readonly signal: AbortSignal;
  readonly #startMs = performance.now();
  readonly #endMs: number;

  constructor(totalMs: number, signal: AbortSignal) {
    this.#endMs = this.#startMs + totalMs;
    this.signal = signal;
  }

  get elapsedMs(): number {
    return performance.now() - this.#startMs;
  }

  /**
   * Repeats the probe while it returns undefined or false. A probe that throws is also repeated, unless it throws a
   * `ClusterFailure`. After a timeout, the error message contains the probe's last error.
   */
  async until<T>(
    what: string,
    probe: () => Promise<T | undefined> | T | undefined,
    options: WaitOptions = {},
  ): Promise<T> {
    const startMs = performance.now();
    const endMs = Math.min(this.#endMs, startMs + (options.limitMs ?? Number.POSITIVE_INFINITY));
    let last = "";
    for (;;) {
      if (this.signal.aborted) throw new ClusterFailure(`stopped while waiting: ${what}`);
      try {
        const answer = await probe();
        if (answer !== undefined && answer !== false) return answer;
        last = "";
      } catch (error) {
        if (error instanceof ClusterFailure) throw error;
        last = ` (last: ${errorText(error)})`;
      }
      if (performance.now() >= endMs) {
        const waited = ((performance.now() - startMs) / 1000).toFixed(1);
        throw new ClusterFailure(`did not happen within ${waited} s: ${what}${last}`);
      }
      await sleep(options.everyMs ?? 50);
    }
  }
}
