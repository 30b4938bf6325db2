/** Spreads the calls of one batch over several time slices of a shard's queue. */

import type { OpError } from "../../../shared/errors.js";
import type { JobDeadline, ShardQueueJob } from "../../../shared/scheduling/shard-queue.js";
import type { TimeMs } from "../../../shared/types/ids.js";

/** The callbacks with which a `CallBatchJob` runs or rejects its calls. */
export interface CallBatchHandler<Call> {
  /**
   * Runs the calls of one time slice. `calls` is an iterator that stops when the slice ends, and `run` must exhaust it.
   * If `run` may iterate asynchronously, it must return a promise.
   */
  run(calls: Iterable<Call>): Promise<unknown> | undefined;
  reject(calls: readonly Call[], error: OpError): void;
}

/**
 * A job that runs a batch of calls across time slices. It is its own iterator, because a generator would cost more than
 * all the rest of the scheduling.
 */
export class CallBatchJob<Call> implements ShardQueueJob, IterableIterator<Call> {
  readonly limit: JobDeadline;
  readonly #calls: readonly Call[];
  readonly #now: () => TimeMs;
  readonly #work: CallBatchHandler<Call>;
  #next = 0;
  /** The index of the first call of the current time slice. */
  #first = 0;
  /** The time at which the current time slice ends. */
  #endMs: TimeMs = 0;
  #isIterating = false;

  constructor(calls: readonly Call[], limit: JobDeadline, now: () => TimeMs, work: CallBatchHandler<Call>) {
    this.limit = limit;
    this.#calls = calls;
    this.#now = now;
    this.#work = work;
  }

  get left(): number {
    return this.#calls.length - this.#next;
  }

  run(endMs: TimeMs): Promise<unknown> | undefined {
    this.#first = this.#next;
    this.#endMs = endMs;
    this.#isIterating = true;
    const done = this.#work.run(this);
    return this.#isIterating ? done : undefined;
  }

  reject(error: OpError): void {
    this.#work.reject(this.#calls.slice(this.#next), error);
  }

  [Symbol.iterator](): this {
    return this;
  }

  next(): IteratorResult<Call, undefined> {
    const value = this.left > 0 ? this.#calls[this.#next] : undefined;
    if (value === undefined || (this.#next > this.#first && this.#now() >= this.#endMs)) {
      this.#isIterating = false;
      return { done: true, value: undefined };
    }
    this.#next += 1;
    return { done: false, value };
  }
}
