/** The retry schedule of a `find` that waits for an index to be built. */

import type { RetrySchedule } from "../../objects/find.js";
import { backoffMs } from "../../retries/backoff.js";

const FIRST_MS = 10;
const MAX_MS = 500;

/** Returns a retry schedule with exponential backoff. Each run of the schedule ends `timeoutMs` after it began. */
export function createIndexRetrySchedule(timeoutMs: number): RetrySchedule {
  return async function* () {
    const endMs = performance.now() + timeoutMs;
    for (let round = 0; performance.now() < endMs; round++) {
      const pauseMs = Math.min(backoffMs(FIRST_MS, MAX_MS, round), Math.max(0, endMs - performance.now()));
      yield await new Promise<void>((resolve) => setTimeout(resolve, pauseMs));
    }
  };
}
