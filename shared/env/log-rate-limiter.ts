/**
 * A rate limiter for log lines. It allows a burst of lines of each kind per period, and counts the suppressed lines, so
 * that the next line can say how many are missing.
 */

export const LOG_LINES_PER_PERIOD = 20;
/**
 * The maximum number of kinds of log lines that are tracked. A kind may contain strings from the application or from
 * peers, so there could be any number of kinds. Further kinds share one budget.
 */
const KINDS_MAX = 200;

/** Lets a limited number of log lines of each kind pass per period, and counts the suppressed lines. */
export class LogRateLimiter {
  readonly #periodMs: number;
  readonly #burst: number;
  readonly #periods = new Map<string, { endMs: number; lines: number; leftOut: number }>();

  /** `burst` is the number of lines of each kind that pass in one period. */
  constructor(periodMs: number, burst = LOG_LINES_PER_PERIOD) {
    this.#periodMs = periodMs;
    this.#burst = burst;
  }

  /**
   * Counts a log line. Returns undefined if the line must be suppressed. Otherwise returns the number of lines of its
   * kind that were suppressed before it.
   */
  take(kind: string, nowMs: number): number | undefined {
    const key = this.#periods.has(kind) || this.#hasSpace(nowMs) ? kind : "";
    const period = this.#periods.getOrInsert(key, { endMs: 0, lines: 0, leftOut: 0 });
    if (nowMs >= period.endMs) Object.assign(period, { endMs: nowMs + this.#periodMs, lines: 0 });
    period.lines += 1;
    const { leftOut } = period;
    period.leftOut = period.lines > this.#burst ? leftOut + 1 : 0;
    return period.lines > this.#burst ? undefined : leftOut;
  }

  /** True if another kind can be tracked. If the map is full, it first deletes the kinds whose period has ended. */
  #hasSpace(nowMs: number): boolean {
    if (this.#periods.size < KINDS_MAX) return true;
    for (const [kind, { endMs }] of this.#periods) if (kind !== "" && nowMs >= endMs) this.#periods.delete(kind);
    return this.#periods.size < KINDS_MAX;
  }
}

/**
 * Limits log lines about repeated events, such as a rejected peer that retries every second. The returned function
 * returns true for the first line of each kind, and then at most once per minute.
 */
export function createOncePerMinuteLogLimiter(now: () => number): (kind: string) => boolean {
  const budget = new LogRateLimiter(60_000, 1);
  return (kind) => budget.take(kind, now()) !== undefined;
}
