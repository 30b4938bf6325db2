/**
 * A lane is a FIFO queue of the client's unsent calls to one shard (see call-queue.ts). The lane also decides whether a
 * new call would wait too long behind the queued calls. A call is "open" when it is sent and not yet answered.
 *
 * A burst and a sustained overload look the same at first, so calls may initially wait for their whole timeout. A lane
 * counts as overloaded once even the whole timeout is not enough. A long queue then only adds latency and memory, so
 * new calls are rejected immediately unless their expected wait is short.
 */

import { OverloadPeriod } from "../../retries/overload-period.js";
import { OVERLOAD_THRESHOLDS } from "../../retries/overload-thresholds.js";
import type { ShardId } from "../../types/ids.js";
import { ANSWER_GRACE_MS } from "./timing.js";

/**
 * At the start of an overload, a queued call may wait only for this fraction of its timeout, because the queue is
 * already too long to serve. Otherwise each call would be sent with hardly any time left, and be applied after its
 * caller has given up.
 */
const BACKLOG_WAIT_SHARE = 0.5;
/**
 * An object counts as hot if at least 16 calls to it wait in one lane (queue), and they make up at least 1/16 of that
 * lane. This constant is the 16 in both conditions.
 */
const HOT_CALLS = 16;

/** A call as `HostCallQueue` sees it, from when it is queued until it is answered. */
export interface QueuedCall {
  /** When the call was added to the queue. */
  readonly askedMs: number;
  /** The time from `askedMs` to the deadline of the whole call. */
  readonly timeoutMs: number;
  /**
   * True if the call is safe to repeat. The limit on queued calls (`QUEUED_CALLS_PER_HOST_MAX` in call-queue.ts) does
   * not apply to such a call. Only its timeout applies. Rejecting the call would gain nothing, because the call would
   * just wait for its retry instead.
   */
  readonly isRepeatable?: boolean;
  /**
   * True if this is a retry of a call that was accepted before. The queue does not reject a retry on arrival, so only
   * its timeout ends its wait. The retries of a burst arrive late and with little time left. If the queue checked them
   * like new calls, they would look like a lasting overload.
   */
  readonly isRetry?: boolean;
  /**
   * True if the call is sent as a separate gRPC call instead of on the call stream. Its bytes then count towards the
   * byte limit of its shard, but not towards the byte limit of the stream.
   */
  readonly isSeparate?: boolean;
  readonly shardId: ShardId;
  /** The key of the object that is called. Undefined for other calls. */
  readonly key?: string | undefined;
  /** Size of the commands or the query. */
  readonly bytes: number;
  /**
   * How many calls this call counts as in the host's flow-control window. A batch counts once for each command, up to
   * the part of the window that its shard may use.
   */
  weight: number;
  /**
   * The total `weight` of the calls that were ahead of this call when it was queued: the sent and unanswered calls of
   * its shard, and the earlier calls in its queue (lane). `HostCallQueue` sets it.
   */
  ahead?: number;
  /** True if the call was sent, and the client has stopped waiting for its answer. `HostCallQueue` sets it. */
  isAbandoned?: boolean;
  /** True if the caller already has its result. The queue does not send such a call. */
  readonly isSettled: boolean;
}

/** The current load and progress of a shard, from which a `ShardCallQueue` estimates how long a new call would wait. */
export interface ShardCallQueueProgress {
  /** The total weight of the shard's calls that are sent and not answered. */
  readonly open: number;
  /** When the queue last made progress: the host served a call that was ahead of the queued calls. */
  readonly progressMs: number;
  readonly nowMs: number;
}

/** A FIFO queue of the client's unsent calls to one shard. It also decides when calls wait too long. */
export class ShardCallQueue<Call extends QueuedCall> {
  /** The queue consists of two stacks, because `Array.shift` moves all elements of a long array. */
  #in: Call[] = [];
  /** The oldest calls, in reverse order, so that the next one is taken with `pop`. */
  #out: Call[] = [];
  #weight = 0;
  /** The number of queued calls for each object key. The map is created lazily, because most lanes stay empty. */
  #counts: Map<string, number> | undefined;
  readonly overload = new OverloadPeriod(OVERLOAD_THRESHOLDS.clientPeriod);
  /**
   * The initial phase of an overload, in which queued calls expire early (`BACKLOG_WAIT_SHARE`). A lane that was only
   * stalled does not enter this phase, because it may still serve its whole backlog.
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
  moveTo(other: ShardCallQueue<Call>, key: string | undefined): void {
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
   * True if a new call with this timeout should be rejected because it would wait too long.
   *
   * The wait is extrapolated from the oldest queued call. If that call has waited 1 s behind 100 calls, a new call
   * behind 300 calls is expected to wait 3 s. The 100 calls have all been sent, but some may still be unanswered. They
   * are treated as answered, so the estimate errs towards accepting.
   */
  wouldWaitTooLong(timeoutMs: number, { open, progressMs, nowMs }: ShardCallQueueProgress): boolean {
    const { first } = this;
    if (first === undefined) return false;
    const waitedMs = nowMs - first.askedMs;
    const expectedMs = (waitedMs * (open + this.#weight)) / Math.max(1, first.ahead ?? 0);
    const isOverloaded = this.overload.covers(timeoutMs, nowMs);
    if (isOverloaded) return expectedMs > timeoutMs * OVERLOAD_THRESHOLDS.clientWait;
    // Trust the estimate only if the oldest call has waited long enough, and the queue has made progress meanwhile. A
    // queue that is stalled, as during an election, says nothing about the throughput that follows.
    const isMeasured = waitedMs > timeoutMs * OVERLOAD_THRESHOLDS.waited && progressMs > first.askedMs;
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

/**
 * The longest time that a call may wait in the queue. If the call were sent later, it would have so little time left
 * that sending would only turn a safe rejection into an unknown outcome.
 */
function waitMaxMs(timeoutMs: number): number {
  return timeoutMs - Math.min(ANSWER_GRACE_MS, timeoutMs / 8);
}
