/** Lets a burst of log lines of each kind pass, and counts the rest, so that the next line can say how many are missing. */

export const LINES_PER_PERIOD = 20;
/** Kinds may contain texts of the application, so their number is limited. Further ones share one budget. */
const KINDS_MAX = 200;

export class LineBudget {
  readonly #periodMs: number;
  readonly #periods = new Map<string, { endMs: number; lines: number; leftOut: number }>();

  constructor(periodMs: number) {
    this.#periodMs = periodMs;
  }

  /** Undefined if the line must be left out. Otherwise the number of lines of its kind that were left out before it. */
  take(kind: string, nowMs: number): number | undefined {
    const key = this.#periods.has(kind) || this.#makeRoom(nowMs) ? kind : "";
    const period = this.#periods.get(key) ?? { endMs: 0, lines: 0, leftOut: 0 };
    this.#periods.set(key, period);
    if (nowMs >= period.endMs) Object.assign(period, { endMs: nowMs + this.#periodMs, lines: 0 });
    period.lines += 1;
    const { leftOut } = period;
    period.leftOut = period.lines > LINES_PER_PERIOD ? leftOut + 1 : 0;
    return period.lines > LINES_PER_PERIOD ? undefined : leftOut;
  }

  #makeRoom(nowMs: number): boolean {
    if (this.#periods.size < KINDS_MAX) return true;
    for (const [kind, { endMs }] of this.#periods) if (kind !== "" && nowMs >= endMs) this.#periods.delete(kind);
    return this.#periods.size < KINDS_MAX;
  }
}
