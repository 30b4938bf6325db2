/**
 * A token bucket for the calls of one shard. Every replica has a bucket with the shard's whole rate, and also takes
 * tokens for the calls that the other replicas have accepted. So the rate holds for all replicas together, wherever the
 * calls arrive. A replica learns of those calls late, and then owes the tokens.
 */
import type { TimeMs } from "../../../shared/types/ids.js";

/** Counts the calls of a shard against its `maxCallsPerSecond`. */
export class CallRate {
  readonly perSecond: number;
  /** The bucket holds the calls of one second, and at least one call. */
  readonly burst: number;
  #tokens: number;
  #refilledMs: TimeMs;
  /** The calls that this replica has accepted, and that the other replicas do not know yet. */
  #untold = 0;

  constructor(perSecond: number, nowMs: TimeMs) {
    this.perSecond = perSecond;
    this.burst = Math.max(1, perSecond);
    this.#tokens = this.burst;
    this.#refilledMs = nowMs;
  }

  has(calls: number, nowMs: TimeMs): boolean {
    this.#refill(nowMs);
    return this.#tokens >= calls;
  }

  /** Counts calls that this replica has accepted. A negative number returns their tokens. */
  take(calls: number): void {
    this.#tokens -= calls;
    this.#untold += calls;
  }

  /** Counts calls that another replica has accepted. */
  takeForPeer(calls: number, nowMs: TimeMs): void {
    this.#refill(nowMs);
    this.#tokens -= calls;
  }

  /** Returns the number of calls to tell the other replicas, and regards them as told. */
  tell(): number {
    const calls = Math.max(0, this.#untold);
    this.#untold -= calls;
    return calls;
  }

  #refill(nowMs: TimeMs): void {
    this.#tokens = Math.min(this.burst, this.#tokens + ((nowMs - this.#refilledMs) * this.perSecond) / 1_000);
    this.#refilledMs = nowMs;
  }
}
