/**
 * Calls of one shard that wait in order, and the decision whether a new call would wait too long behind them.
 *
 * A burst and a sustained overload look the same at first, so calls may initially wait for their whole timeout. A lane is
 * overloaded once that is not enough. A long queue then only adds latency and memory, so new calls are rejected immediately
 * unless their expected wait is short.
 */

import { OverloadPeriod } from "../../overload-period.js";
import type { ShardId } from "../../types/ids.js";
import { GRACE_MS } from "./timing.js";

/**
 * No call is rejected before one has really waited for this share of its timeout. An estimate alone would reject a burst
 * of cheap calls that arrives behind expensive ones.
 */
const WAITED_SHARE = 0.8;
/** An overload ends when no call has been rejected for this share of a timeout. */
const OVERLOAD_SHARE = 0.5;
/**
 * The backlog with which an overload begins is too long to serve. Its calls may then wait only for this share of their
 * timeout. Otherwise each call would be sent with hardly any time left, and be applied after its caller has given up.
 */
const BACKLOG_WAIT_SHARE = 0.5;
/**
 * The share of its timeout that a call may wait under overload. With a fixed time instead, a large pool of callers that
 * retry would never get out of the overload, however long their timeout.
 */
const OVERLOAD_WAIT_SHARE = 0.1;
/** An object is hot if it has at least this many calls in a lane, and they make up at least 1 / `HOT_CALLS` of the lane. */
const HOT_CALLS = 16;

export interface QueuedCall {
  readonly askedMs: number;
  /** The time from `askedMs` to the deadline of the whole call. */
  readonly timeoutMs: number;
  /**
   * The call is exempt from `WAITING_MAX` and limited only by its timeout: if it were rejected, it would just wait for a
   * retry.
   */
  readonly isRepeatable?: boolean;
  /**
   * The call was accepted before, so only its timeout ends its wait. The retries of a burst arrive late and with little
   * time left, and would otherwise look like a lasting overload.
   */
  readonly isRetry?: boolean;
  /** The call is sent as a separate gRPC call, so its bytes count for its shard but not for the stream. */
  readonly isSeparate?: boolean;
  readonly shardId: ShardId;
  /** The key of the object that is called. Undefined for other calls. */
  readonly key?: string | undefined;
  /** Size of the commands or the query. */
  readonly bytes: number;
  /** Slots of the window that the call occupies: one for each command of a batch, up to the limit of its shard. */
  weight: number;
  /** Set by the queue: the total weight of the shard's open calls and of the lane's calls when this call began to wait. */
  ahead?: number;
  /** Set by the queue: the call was sent, and the client has stopped waiting for its answer. */
  isAbandoned?: boolean;
  /** The caller already has its result, so the call is not sent any more. */
  readonly isSettled: boolean;
}

/** The state of a lane's shard. */
export interface ShardProgress {
  /** The weight of its calls that are sent and not answered. */
  readonly open: number;
  /** When the host last served a call for which the lane had to wait. */
  readonly progressMs: number;
  readonly nowMs: number;
}

export class CallLane<Call extends QueuedCall> {
  /** The queue consists of two stacks, because `Array.shift` moves all elements of a long array. */
  #in: Call[] = [];
  /** The oldest calls, in reverse order, so that the next one is taken with `pop`. */
  #out: Call[] = [];
  #weight = 0;
  /** The number of calls by key. Most lanes never have a call, and so need no map. */
  #counts: Map<string, number> | undefined;
  readonly overload = new OverloadPeriod(OVERLOAD_SHARE);
  /**
   * The initial phase of an overload. It is not entered if the lane was only stalled, because a stalled lane may still serve
   * its whole backlog.
   */
  readonly #onset = new OverloadPeriod(BACKLOG_WAIT_SHARE);

  get length(): number {
    return this.#in.length + this.#out.length;
  }

  get weight(): number {
    return this.#weight;
  }

  get first(): Call | undefined {
    return this.#out.length > 0 ? this.#out[this.#out.length - 1] : this.#in[0];
  }

  has(key: string | undefined): boolean {
    return this.#countOf(key) > 0;
  }

  isDominatedBy(key: string | undefined): boolean {
    return this.#countOf(key) >= Math.max(HOT_CALLS, this.length / HOT_CALLS);
  }

  push(call: Call): void {
    this.#in.push(call);
    this.#count(call, 1);
  }

  shift(): Call | undefined {
    if (this.#out.length === 0) [this.#out, this.#in] = [this.#in.reverse(), this.#out];
    const call = this.#out.pop();
    if (call !== undefined) this.#count(call, -1);
    return call;
  }

  /** Moves the calls of one object to the end of `other`. Both lanes keep the order of their calls. */
  moveTo(other: CallLane<Call>, key: string | undefined): void {
    const calls = this.#out.reverse().concat(this.#in);
    const aheadThere = other.weight;
    this.#out = [];
    this.#in = [];
    for (const call of calls) {
      if (call.key === key) {
        this.#count(call, -1);
        call.ahead = (call.ahead ?? 0) + aheadThere;
        other.push(call);
      } else this.#in.push(call);
    }
  }

  visitAll(visit: (call: Call) => void): void {
    this.#out.forEach(visit);
    this.#in.forEach(visit);
  }

  /**
   * Estimates the wait of a new call from the wait of the oldest call, whose predecessors have all been sent. They count
   * as answered, so the estimate errs towards accepting.
   */
  wouldWaitTooLong(timeoutMs: number, { open, progressMs, nowMs }: ShardProgress): boolean {
    const { first } = this;
    if (first === undefined) return false;
    const waitedMs = nowMs - first.askedMs;
    const expectedMs = (waitedMs * (open + this.#weight)) / Math.max(1, first.ahead ?? 0);
    const isOverloaded = this.overload.covers(timeoutMs, nowMs);
    if (isOverloaded) return expectedMs > timeoutMs * OVERLOAD_WAIT_SHARE;
    // A queue that is stalled, as during an election, says nothing about the throughput that follows.
    const isMeasured = waitedMs > timeoutMs * WAITED_SHARE && progressMs > first.askedMs;
    if (!isMeasured || expectedMs <= waitMaxMs(timeoutMs)) return false;
    this.#onset.noteRejection(timeoutMs, nowMs);
    return true;
  }

  /** True if a waiting call is no longer worth sending. */
  hasExpired({ askedMs, timeoutMs }: Call, nowMs: number): boolean {
    return (
      nowMs - askedMs > (this.#onset.covers(timeoutMs, nowMs) ? BACKLOG_WAIT_SHARE * timeoutMs : waitMaxMs(timeoutMs))
    );
  }

  #countOf(key: string | undefined): number {
    return key === undefined ? 0 : (this.#counts?.get(key) ?? 0);
  }

  #count({ key, weight }: Call, change: 1 | -1): void {
    this.#weight += change * weight;
    if (key === undefined) return;
    const count = this.#countOf(key) + change;
    this.#counts ??= new Map();
    if (count === 0) this.#counts.delete(key);
    else this.#counts.set(key, count);
  }
}

/** With less time left, sending a call would only turn a rejection into an unknown outcome. */
function waitMaxMs(timeoutMs: number): number {
  return timeoutMs - Math.min(GRACE_MS, timeoutMs / 8);
}
