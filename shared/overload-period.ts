/**
 * The time after a rejection for overload in which further calls are rejected early. It applies only to calls whose
 * timeout is no longer than that of a rejected call, so impatient callers do not cost patient callers their burst.
 */
export class OverloadPeriod {
  readonly #timeouts: number;
  /** The longest timeout of the calls that were rejected in this period. */
  #timeoutMs = 0;
  #endMs = 0;

  /** The period lasts for this many timeouts after the last rejection. */
  constructor(timeouts: number) {
    this.#timeouts = timeouts;
  }

  covers(timeoutMs: number, nowMs: number): boolean {
    return nowMs < this.#endMs && timeoutMs <= this.#timeoutMs;
  }

  noteRejection(timeoutMs: number, nowMs: number): void {
    const isActive = nowMs < this.#endMs;
    // Callers with short timeouts must not prolong the period for the callers with longer timeouts.
    if (isActive && timeoutMs < this.#timeoutMs / 2) return;
    this.#timeoutMs = isActive ? Math.max(this.#timeoutMs, timeoutMs) : timeoutMs;
    this.#endMs = nowMs + timeoutMs * this.#timeouts;
  }
}
