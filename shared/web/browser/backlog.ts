/**
 * The open calls of a browser client to one object. The web server runs them one after the other, so the hosts see only
 * one at a time, and cannot tell that the rest will be late. This class estimates their wait from the pace of the replies.
 *
 * As in the Node client, calls may at first wait for their whole timeout, so that a burst succeeds. After a rejection,
 * the backlog is overloaded for half a timeout, and accepts only short waits.
 */
import { OverloadPeriod } from "../../overload-period.js";

/** The pace is the median of this many intervals, so one election or one slow call does not change it. */
const INTERVALS = 5;
/** No overload begins before the oldest call has waited for this share of its timeout. */
const OBSERVED_SHARE = 0.25;
/** The share of its timeout that a call may wait under overload. */
export const OVERLOAD_WAIT_SHARE = 0.1;

export interface TimedCall {
  readonly timeoutMs: number;
  readonly endMs: number;
}

export class Backlog<Call extends TimedCall> {
  readonly object: string;
  /** In the order in which they were made. */
  readonly calls = new Set<Call>();
  /** The calls that the server counts as open. */
  sent = 0;
  #intervals: number[] = [];
  #repliedMs: number | undefined;
  #msPerCall = 0;
  readonly #overload = new OverloadPeriod(0.5);

  constructor(object: string) {
    this.object = object;
  }

  onReply(nowMs: number): void {
    this.sent -= 1;
    if (this.#repliedMs !== undefined)
      this.#intervals = [...this.#intervals, nowMs - this.#repliedMs].slice(-INTERVALS);
    this.#repliedMs = nowMs;
    if (this.#intervals.length === INTERVALS)
      this.#msPerCall = [...this.#intervals].sort((a, b) => a - b)[INTERVALS >> 1] ?? 0;
  }

  /** True if a new call would wait too long. It then counts as rejected. */
  rejectsNew(timeoutMs: number, nowMs: number): boolean {
    const waitMs = this.calls.size * this.#msPerCall;
    const isTooLong = this.#overload.covers(timeoutMs, nowMs)
      ? waitMs > OVERLOAD_WAIT_SHARE * timeoutMs
      : waitMs > timeoutMs && this.#hasLasted(nowMs);
    return isTooLong && this.#noteRejection(timeoutMs, nowMs);
  }

  /** True if a waiting call would not be answered in time. Sending it would only turn a rejection into an unknown outcome. */
  rejectsLate(call: Call, nowMs: number): boolean {
    const margin = this.#overload.covers(call.timeoutMs, nowMs) ? 2 : 1;
    const isLate = this.#hasLasted(nowMs) && nowMs + margin * (this.sent + 1) * this.#msPerCall >= call.endMs;
    return isLate && this.#noteRejection(call.timeoutMs, nowMs);
  }

  #hasLasted(nowMs: number): boolean {
    const [oldest] = this.calls;
    return oldest !== undefined && oldest.endMs - nowMs < (1 - OBSERVED_SHARE) * oldest.timeoutMs;
  }

  #noteRejection(timeoutMs: number, nowMs: number): true {
    this.#overload.noteRejection(timeoutMs, nowMs);
    return true;
  }
}
