/**
 * Tracks the period after a call was rejected because of overload. During this period, further calls are rejected
 * early. The period covers only calls whose timeout is no longer than the timeout of a rejected call. So callers with
 * short timeouts do not cause the rejection of a burst of calls that are willing to wait longer.
 */
export class OverloadPeriod {
  readonly #timeouts: number;
  /** The longest timeout of the calls that were rejected in this period. */
  #timeoutMs = 0;
  #endMs = 0;

  /** After the last rejection, the period lasts for `timeouts` times the timeout of the rejected call. */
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
