/**
 * Tracks the period after a call was rejected because of overload. During this period, further calls are rejected
 * early. The period covers only calls whose timeout is no longer than the timeout of a rejected call. For example,
 * rejecting a call with a timeout of 1 s does not cause the early rejection of calls that are willing to wait for 10 s.
 */
export class OverloadPeriod {
  readonly #timeouts: number;
  /** The longest timeout of the calls that were rejected in this period. */
  #timeoutMs = 0;
  #endMs = 0;

  /**
   * `timeouts` is the length of the period after the last rejection, as a multiple of the rejected call's timeout. For
   * example, with 2, the period ends 10 s after the rejection of a call whose timeout is 5 s.
   */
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
