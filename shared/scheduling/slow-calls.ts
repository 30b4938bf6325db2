/**
 * Logs slow calls. A long-running call blocks its host, so it is logged as a warning. A call that only waited is logged as
 * info.
 */
import type { Logger } from "../env/env.js";
import { LogRateLimiter } from "../env/log-rate-limiter.js";

/** A call is slow if it runs this long. */
export const SLOW_CALL_RUN_TIME_MS = 200;
/** A call is also slow if waiting, running and committing take this long together. */
const SLOW_TOTAL_MS = 1_000;
/** The period of the rate limit, within which each method may log `LOG_LINES_PER_PERIOD` lines. */
const PERIOD_MS = 60_000;

/** The fields of the log line about a slow call: what was called, and how long it waited, ran and took to commit. */
export interface SlowCall {
  readonly shardId: number;
  /** Type and key of the called object. Undefined if the shard runs a state machine without objects. */
  readonly type?: string;
  readonly key?: string;
  readonly method: string;
  readonly waitMs?: number;
  readonly runMs: number;
  readonly commitMs?: number;
}

/** True if a call ran for so long, or took so long in total, that it should be logged. */
export function isSlowCall(runMs: number, totalMs: number): boolean {
  return runMs >= SLOW_CALL_RUN_TIME_MS || totalMs >= SLOW_TOTAL_MS;
}

/** Logs slow calls, with a rate limit. */
export class SlowCallLogger {
  readonly #logger: Logger;
  readonly #budget = new LogRateLimiter(PERIOD_MS);

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  log(call: SlowCall, nowMs: number): void {
    const hasBlocked = call.runMs >= SLOW_CALL_RUN_TIME_MS;
    // Log lines are rate-limited by key. The many calls that only waited share one key, so that their log lines never
    // suppress the line about the slow call that delayed them.
    const leftOut = this.#budget.take(hasBlocked ? `${call.type}.${call.method}` : "waited", nowMs);
    if (leftOut === undefined) return;
    const fields = leftOut === 0 ? call : { ...call, leftOut };
    if (hasBlocked) this.#logger.warn(fields, "a slow call blocked this host");
    else this.#logger.info(fields, "a slow call waited for its turn or its commit");
  }
}
