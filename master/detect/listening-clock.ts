/**
 * The effective clock is a monotonic clock that advances only while this process can receive reports: the bus (normally
 * NATS) is connected, the probe messages that the master sends to itself come back, and the event loop is not stalled.
 * The age of a host's last report is measured on this clock, so time in which no report could arrive never counts
 * against a host.
 *
 * `gaps` counts the interruptions. An age that spans an interruption is not reliable.
 */
export class ListeningClock {
  readonly #loopLagMs: number;
  #lastMs: number;
  #effectiveMs = 0;
  #excludeMs = 0;
  #running = false;
  #gaps = 0;

  constructor(loopLagMs: number, nowMs: number) {
    this.#loopLagMs = loopLagMs;
    this.#lastMs = nowMs;
  }

  get nowMs(): number {
    return this.#effectiveMs;
  }

  get gaps(): number {
    return this.#gaps;
  }

  get running(): boolean {
    return this.#running;
  }

  /** Advances to `nowMs`. Returns the length of a detected stall, otherwise 0. */
  advance(nowMs: number): number {
    const passedMs = Math.max(0, nowMs - this.#lastMs);
    this.#lastMs = Math.max(this.#lastMs, nowMs);
    if (passedMs > this.#loopLagMs) {
      // `advance` was not called for longer than the allowed lag, so the process was stalled and received no reports.
      this.#excludeMs = 0;
      this.#gaps += 1;
      return passedMs;
    }
    const countedMs = Math.max(0, passedMs - this.#excludeMs);
    this.#excludeMs = 0;
    if (this.#running) this.#effectiveMs += countedMs;
    return 0;
  }

  /**
   * Records a stall of the event loop that the caller has measured. The next `advance` does not count these `gapMs` as
   * elapsed time.
   */
  exclude(gapMs: number): void {
    this.#excludeMs += Math.max(0, gapMs);
    if (gapMs > this.#loopLagMs) this.#gaps += 1;
  }

  /** Starts or stops the clock. Call `advance` first. Stopping the clock counts as an interruption. */
  setRunning(running: boolean): void {
    if (this.#running && !running) this.#gaps += 1;
    this.#running = running;
  }
}
