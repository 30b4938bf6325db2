/**
 * Detects operations that do not settle within their deadline (LIMITS.walWriteDeadlineMs). One timer serves all
 * operations, so an append needs no timer of its own.
 *
 * Time during which this process was suspended or got no CPU does not count towards the deadline, because the process's
 * writes could not proceed either. Otherwise a paused process would fail a healthy write when it resumes, because Node
 * runs overdue timers before it handles the completed write. So the clock is read at a fixed interval, several times
 * per deadline. A longer gap between two readings counts as only one interval. In addition, completed writes are
 * handled before the deadline is checked.
 */
import type { Env } from "../../shared/env/env.js";

/** Number of checks within one write deadline. */
const CHECKS_PER_DEADLINE = 10;

const DEADLINE_SHARE = 1 / 4;
const GROWTH_MAX = 8;

/** Reports a disk operation of the log that does not settle within the deadline. */
export class IoWatchdog {
  readonly #env: Env;
  readonly #deadlineMs: number;
  readonly #overdue: (what: string) => void;
  readonly #running = new Map<number, { readonly what: string; readonly sinceMs: number }>();
  #next = 0;
  #armed = false;
  #stopped = false;
  /** Milliseconds during which this process could run. */
  #ranMs = 0;
  #readMs = 0;

  constructor(env: Env, deadlineMs: number, overdue: (what: string) => void) {
    this.#env = env;
    this.#deadlineMs = deadlineMs;
    this.#overdue = overdue;
  }

  begin(what: string): number {
    this.#next += 1;
    this.#running.set(this.#next, { what, sinceMs: this.#clock() });
    if (!this.#armed) this.#arm(this.#deadlineMs);
    return this.#next;
  }

  /** Returns how long the operation took. */
  end(ticket: number): number {
    const nowMs = this.#clock();
    const sinceMs = this.#running.get(ticket)?.sinceMs ?? nowMs;
    this.#running.delete(ticket);
    return nowMs - sinceMs;
  }

  async during<T>(what: string, operation: Promise<T>): Promise<T> {
    const ticket = this.begin(what);
    try {
      return await operation;
    } finally {
      this.end(ticket);
    }
  }

  /** Like `during`, but resolves to the time that the operation took. */
  async time(what: string, operation: Promise<unknown>): Promise<number> {
    const sinceMs = this.#clock();
    await this.during(what, operation);
    return this.#clock() - sinceMs;
  }

  /**
   * Returns how many bytes the next write may have, given that a write of `bytes` took `tookMs`. A slow disk must not
   * be mistaken for a broken disk, so a write must end well before the deadline. A small write says little about the
   * bandwidth, so the size grows gradually.
   */
  safeBytes(bytes: number, tookMs: number): number {
    return bytes * Math.min(GROWTH_MAX, (DEADLINE_SHARE * this.#deadlineMs) / tookMs);
  }

  stop(): void {
    this.#stopped = true;
    this.#running.clear();
  }

  /**
   * Adds the time since the last reading to `#ranMs`, and returns the sum. It adds at most one check interval, because
   * a longer gap may mean that the process was suspended, and that time must not count towards a deadline.
   */
  #clock(): number {
    const nowMs = this.#env.now();
    this.#ranMs += Math.min(nowMs - this.#readMs, this.#deadlineMs / CHECKS_PER_DEADLINE);
    this.#readMs = nowMs;
    return this.#ranMs;
  }

  #arm(remainingMs: number): void {
    this.#armed = true;
    // Round up to whole milliseconds. After a delay below 1 ms, a clock with a resolution of 1 ms may show the same
    // time, and the check would then only schedule the same delay again.
    const delayMs = Math.ceil(Math.min(remainingMs, this.#deadlineMs / CHECKS_PER_DEADLINE));
    this.#env.timers.after(delayMs, () => this.#env.timers.soon(() => this.#check()));
  }

  #check(): void {
    this.#armed = false;
    if (this.#stopped) return;
    const now = this.#clock();
    // Operations are in the order of their start, so the first is the oldest.
    const [oldest] = this.#running.values();
    if (oldest === undefined) return;
    // Use one value for both the decision and the timer. Two expressions could round differently, so that the operation
    // is not overdue yet, but has no time left either.
    const remainingMs = this.#deadlineMs - (now - oldest.sinceMs);
    if (remainingMs > 0) this.#arm(remainingMs);
    else this.#overdue(oldest.what);
  }
}
