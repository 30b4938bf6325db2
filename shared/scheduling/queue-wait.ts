/**
 * Measures one queue of calls, and decides which calls are rejected because they would not be answered in time.
 *
 * A burst and a lasting overload begin alike, so every estimate errs towards accepting: it uses the highest recent
 * throughput, and only after calls have really waited in several samples in a row. One slow call or an election therefore
 * rejects nothing. After a rejection the queue is *shedding*, and keeps a margin. Without the margin, every accepted call
 * would finish just around its deadline, and many would be applied although their callers had given up.
 */
import { OpError } from "../errors.js";
import type { ShardId, TimeMs } from "../types/ids.js";
import type { OverloadMeter } from "./overload-meter.js";

const SAMPLE_MS = 100;
const SAMPLES = 3;
/** A shorter wait is normal batching, and never a reason to reject a call. */
const WAIT_MIN_MS = 50;
/** A new call can be rejected only while calls wait for this share of its timeout. */
const WAITED_SHARE = 1 / 4;
/**
 * Shedding lasts for `forMs` after the last rejection. A new call may then wait for `share` of its timeout. A call runs only
 * if it has `finishes` times the usual time to finish, and `replyMs` for the answer to reach the caller.
 */
const SHEDDING = { forMs: 500, share: 1 / 2, finishes: 2, replyMs: 25 };
/** Weight of the newest measurement in the time to finish. */
const FINISH_WEIGHT = 0.25;

interface Sample {
  readonly msPerCall: number;
  readonly longestWaitMs: number;
}

export class QueueWait {
  readonly #meter: OverloadMeter;
  readonly #shardId: ShardId;
  #samples: readonly Sample[] = [];
  /** The lowest values of the last `SAMPLES` samples; undefined unless calls have waited in all of them. */
  #estimate: Sample | undefined;
  /** The sample in progress. It begins with a call that has waited. */
  #sinceMs: TimeMs | undefined;
  #served = 0;
  #longestWaitMs = 0;
  #finishMs = 0;
  #shedsUntilMs: TimeMs = Number.NEGATIVE_INFINITY;
  /** The longest timeout that was rejected while shedding. Impatient callers must not cost patient ones their burst. */
  #shedTimeoutMs = 0;
  /** Rejections share one error, because creating it costs more than a cheap call. */
  #error: OpError | undefined;

  constructor(meter: OverloadMeter, shardId: ShardId) {
    this.#meter = meter;
    this.#shardId = shardId;
  }

  /** False if `exceeds` is false for every call. */
  get isBacklogged(): boolean {
    return this.#estimate !== undefined;
  }

  onServed(calls: number, waitedMs: number, nowMs: TimeMs): void {
    if (this.#sinceMs === undefined) {
      if (waitedMs >= WAIT_MIN_MS) this.#beginSample(nowMs);
      return;
    }
    this.#served += calls;
    this.#longestWaitMs = Math.max(this.#longestWaitMs, waitedMs);
    if (nowMs - this.#sinceMs < SAMPLE_MS) return;
    if (this.#longestWaitMs < WAIT_MIN_MS) this.reset();
    else {
      this.#addSample({ msPerCall: (nowMs - this.#sinceMs) / this.#served, longestWaitMs: this.#longestWaitMs });
      this.#beginSample(nowMs);
    }
  }

  /** Records the time from the start of a call to its answer. One outlier raises the average only a little. */
  onFinished(tookMs: number): void {
    this.#finishMs += FINISH_WEIGHT * Math.min(tookMs - this.#finishMs, this.#finishMs + WAIT_MIN_MS);
  }

  /** Call it when the queue is empty: the next backlog may consist of other calls. */
  reset(): void {
    if (this.#sinceMs === undefined) return;
    this.#sinceMs = undefined;
    this.#samples = [];
    this.#estimate = undefined;
  }

  /** True if a new call with `ahead` calls before it would wait for longer than its timeout allows. */
  exceeds(ahead: number, timeoutMs: number, nowMs: TimeMs): boolean {
    const estimate = this.#estimate;
    if (estimate === undefined || estimate.longestWaitMs < WAITED_SHARE * timeoutMs) return false;
    return ahead * estimate.msPerCall > (this.#sheds(timeoutMs, nowMs) ? SHEDDING.share : 1) * timeoutMs;
  }

  /** True if a call has spent most of its time in the queue, and would not finish in the rest. */
  isTooLate(arrivedMs: TimeMs, deadlineMs: TimeMs, nowMs: TimeMs): boolean {
    const leftMs = deadlineMs - nowMs;
    if (nowMs - arrivedMs < Math.max(WAIT_MIN_MS, leftMs)) return false;
    if (!this.#sheds(deadlineMs - arrivedMs, nowMs)) return leftMs <= this.#finishMs;
    return leftMs <= SHEDDING.finishes * this.#finishMs + SHEDDING.replyMs;
  }

  /** Counts rejected calls, and returns their error. */
  reject(calls: number, timeoutMs: number, nowMs: TimeMs): OpError {
    this.#shedTimeoutMs = Math.max(timeoutMs, nowMs < this.#shedsUntilMs ? this.#shedTimeoutMs : 0);
    this.#shedsUntilMs = nowMs + SHEDDING.forMs;
    this.#meter.addRejected(this.#shardId, calls, "host");
    this.#error ??= new OpError(
      "DL_ERR_SYSTEM_BUSY",
      `shard ${this.#shardId} is overloaded and cannot answer within the timeout: retry later, or send fewer calls`,
      { fields: { reason: "overloaded" } },
    );
    return this.#error;
  }

  /** Calls with the same timeout arrive with slightly different remaining times. */
  #sheds(timeoutMs: number, nowMs: TimeMs): boolean {
    return nowMs < this.#shedsUntilMs && timeoutMs <= this.#shedTimeoutMs + WAIT_MIN_MS;
  }

  #beginSample(nowMs: TimeMs): void {
    this.#sinceMs = nowMs;
    this.#served = 0;
    this.#longestWaitMs = 0;
  }

  #addSample(sample: Sample): void {
    this.#samples = [...this.#samples, sample].slice(-SAMPLES);
    if (this.#samples.length < SAMPLES) return;
    this.#estimate = {
      msPerCall: Math.min(...this.#samples.map(({ msPerCall }) => msPerCall)),
      longestWaitMs: Math.min(...this.#samples.map(({ longestWaitMs }) => longestWaitMs)),
    };
  }
}
