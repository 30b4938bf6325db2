/**
 * The unanswered calls of a browser client to one object. The web server runs these calls one after the other, so the
 * hosts see only one call at a time, and cannot tell that the other calls will be late. `CallBacklog` therefore
 * estimates how long a call will wait, from the intervals between the replies.
 *
 * Each method is measured separately. Otherwise, after a few expensive calls, the cheap calls behind them would be
 * assumed to be expensive too, and would be rejected.
 *
 * As in the Node client, calls may at first wait for their whole timeout, so that a burst succeeds. A rejection begins
 * an overload period, which lasts half a timeout. During that period, the backlog accepts only calls whose expected
 * wait is short.
 */

import { OverloadPeriod } from "../../../retries/overload-period.js";
import { OVERLOAD_THRESHOLDS } from "../../../retries/overload-thresholds.js";

/**
 * The time per call is estimated as the median of this many intervals between replies, so one election or one slow call
 * does not change it.
 */
const INTERVALS = 5;
/** An overload period does not begin until the backlog's oldest call has waited for this fraction of its timeout. */
const OBSERVED_SHARE = 0.25;

/**
 * What a backlog needs to know about a call. `endMs` is the time of `performance.now()` at which the call times out.
 */
export interface BacklogCall {
  readonly invocation: { readonly name: string };
  readonly timeoutMs: number;
  readonly endMs: number;
}

/** A browser client's unanswered calls to one object. It estimates their wait, and rejects calls that would be late. */
export class CallBacklog<Call extends BacklogCall> {
  readonly object: string;
  readonly #calls = new Set<Call>();
  /** The number of calls of each method, so that the cost of a long backlog is cheap to compute. */
  readonly #counts = new Map<string, number>();
  /** The calls that the web server counts as open: they were sent on this connection, and have no reply yet. */
  readonly sent = new Set<Call>();
  /**
   * The timing of each method. `intervals` holds, for each of the method's latest replies, the time since the previous
   * reply. `ms` is the estimated time per call: the median of `intervals`, or 0 until enough intervals are measured.
   */
  readonly #paces = new Map<string, { readonly intervals: readonly number[]; readonly ms: number }>();
  #repliedMs: number | undefined;
  readonly #overload = new OverloadPeriod(OVERLOAD_THRESHOLDS.clientPeriod);

  constructor(object: string) {
    this.object = object;
  }

  /** The unanswered calls, in the order in which they were made. */
  get calls(): ReadonlySet<Call> {
    return this.#calls;
  }

  add(call: Call): void {
    this.#calls.add(call);
    this.#count(call, 1);
  }

  delete(call: Call): void {
    if (this.#calls.delete(call)) this.#count(call, -1);
  }

  onReply(call: Call, nowMs: number): void {
    const { name } = call.invocation;
    this.sent.delete(call);
    if (this.#repliedMs !== undefined) {
      const intervals = [...(this.#paces.get(name)?.intervals ?? []), nowMs - this.#repliedMs].slice(-INTERVALS);
      const ms = intervals.length < INTERVALS ? 0 : ([...intervals].sort((a, b) => a - b)[INTERVALS >> 1] ?? 0);
      this.#paces.set(name, { intervals, ms });
    }
    this.#repliedMs = nowMs;
  }

  /**
   * True if a new call would wait too long and must be rejected. Normally a call may wait for its whole timeout. If an
   * overload period is active and applies to the call's timeout (see `OverloadPeriod`), the call may wait only for
   * `OVERLOAD_THRESHOLDS.clientWait` of its timeout.
   *
   * As a side effect, this method records the rejection, which normally begins or extends the overload period.
   */
  rejectsNew(timeoutMs: number, nowMs: number): boolean {
    const isTooLong = this.#overload.covers(timeoutMs, nowMs)
      ? this.#totalCost() > OVERLOAD_THRESHOLDS.clientWait * timeoutMs
      : this.#hasLasted(nowMs) && this.#totalCost() > timeoutMs;
    return isTooLong && this.#noteRejection(timeoutMs, nowMs);
  }

  /**
   * True if a waiting call would not be answered in time. It is better to reject such a call before it is sent, because
   * a call that times out after it was sent has an unknown outcome.
   */
  rejectsLate(call: Call, nowMs: number): boolean {
    const margin = this.#overload.covers(call.timeoutMs, nowMs) ? 2 : 1;
    const isLate = this.#hasLasted(nowMs) && nowMs + margin * this.#costOf([...this.sent, call]) >= call.endMs;
    return isLate && this.#noteRejection(call.timeoutMs, nowMs);
  }

  #count({ invocation: { name } }: Call, change: number): void {
    this.#counts.set(name, (this.#counts.get(name) ?? 0) + change);
  }

  #totalCost(): number {
    let costMs = 0;
    for (const [name, count] of this.#counts) costMs += count * (this.#paces.get(name)?.ms ?? 0);
    return costMs;
  }

  #costOf(calls: Iterable<Call>): number {
    let costMs = 0;
    for (const { invocation } of calls) costMs += this.#paces.get(invocation.name)?.ms ?? 0;
    return costMs;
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
