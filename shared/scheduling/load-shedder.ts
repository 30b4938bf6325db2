/**
 * Measures one queue of calls, and decides which calls are rejected because they would not be answered in time.
 *
 * A burst and a sustained overload look the same at first, and the cost of a waiting call is unknown. So the queue errs
 * towards accepting. Unless the queue is full or already shedding load, it rejects a new call only if both of these
 * hold:
 * - The call's estimated wait exceeds its timeout, even at the highest recent throughput.
 * - In several consecutive samples, earlier calls have actually waited for most of that timeout.
 *
 * A burst that can be served in time, one slow call or an election therefore causes no rejection.
 *
 * After a rejection the queue is *shedding* load. It then estimates waits from the average throughput, rejects early,
 * and runs only calls that can finish well before their deadline. Without that margin, every accepted call would finish
 * just around its deadline, and many would be applied although their callers had given up.
 */
import { OpError } from "../errors.js";
import { OVERLOAD_THRESHOLDS } from "../retries/overload-thresholds.js";
import type { ShardId, TimeMs } from "../types/ids.js";
import type { OverloadMeter } from "./overload-meter.js";

const SAMPLE_MS = 100;
const SAMPLES = 3;
/** A wait shorter than this is normal batching, and never a reason to reject a call. */
const WAIT_MIN_MS = 50;
/**
 * While it sheds load, a queue estimates waiting times from a moving average of the throughput. Each new sample
 * multiplies the weight of the earlier ones by this factor.
 */
const MEAN_KEPT = 0.85;
/**
 * While the queue is shedding load, a call runs only if its remaining time exceeds both this fraction of its timeout
 * and the time that the call needs (see `SHEDDING_FINISHES`).
 */
const SHEDDING_MARGIN = 1 / 4;
/**
 * While the queue is shedding load, a call is assumed to need this multiple of the usual time to finish, plus
 * `REPLY_MS`.
 */
const SHEDDING_FINISHES = 2;
/** The time allowed for an answer to reach the caller. */
const REPLY_MS = 25;
/**
 * Weight of the newest measurement in `#finishMs`, the moving average of the time from a call's start to its answer.
 */
const FINISH_WEIGHT = 0.25;

interface Sample {
  readonly msPerCall: number;
  readonly longestWaitMs: number;
}

/** Measures the waiting times in one queue of calls, and decides which calls to reject as unanswerable in time. */
export class LoadShedder {
  readonly #meter: OverloadMeter;
  readonly #shardId: ShardId;
  #samples: readonly Sample[] = [];
  /**
   * The most optimistic reading of the last `SAMPLES` samples: their lowest `msPerCall`, and their lowest
   * `longestWaitMs`. It is defined only if calls have waited in all of those samples.
   */
  #estimate: Sample | undefined;
  #estimatedMs: TimeMs = 0;
  /** Start of the sample that is being measured. Sampling begins when a call has waited for `WAIT_MIN_MS`. */
  #sinceMs: TimeMs | undefined;
  #served = 0;
  #longestWaitMs = 0;
  #finishMs = 0;
  readonly #mean = { ms: 0, calls: 0 };
  #rejectedMs: TimeMs = Number.NEGATIVE_INFINITY;
  /**
   * The longest timeout among the calls rejected while shedding. Shedding applies only to calls with timeouts up to
   * this value, so that rejecting calls with short timeouts does not also shed a burst of calls with long timeouts.
   */
  #shedTimeoutMs = 0;
  /** All rejections share one error object, because creating an error costs more than running a cheap call. */
  #error: OpError | undefined;

  constructor(meter: OverloadMeter, shardId: ShardId) {
    this.#meter = meter;
    this.#shardId = shardId;
  }

  /**
   * True if calls have been waiting for long enough to estimate the wait. While this getter is false, `exceeds` always
   * returns false.
   */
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
    if (this.#longestWaitMs < WAIT_MIN_MS) this.reset(nowMs);
    else {
      this.#addSample(nowMs - this.#sinceMs);
      this.#beginSample(nowMs);
      this.#estimatedMs = nowMs;
    }
  }

  /** Records the time from the start of a call to its answer. One outlier raises the average only a little. */
  onFinished(tookMs: number): void {
    this.#finishMs += FINISH_WEIGHT * Math.min(tookMs - this.#finishMs, this.#finishMs + WAIT_MIN_MS);
  }

  /**
   * Discards the measurements. Call this when the queue is empty, because the next backlog may consist of different
   * calls. While the queue is shedding load, the estimate is kept. Without the estimate, the queue would accept a whole
   * new backlog each time that it runs empty.
   */
  reset(nowMs: TimeMs): void {
    this.#sinceMs = undefined;
    if (this.#samples.length === 0 || this.#sheds(this.#shedTimeoutMs, nowMs)) return;
    this.#mean.ms = 0;
    this.#mean.calls = 0;
    this.#samples = [];
    this.#estimate = undefined;
  }

  /** True if a new call would wait for longer than its timeout allows. `ahead` is the number of calls before it. */
  exceeds(ahead: number, timeoutMs: number, nowMs: TimeMs): boolean {
    const estimate = this.#meter.admitsAll ? undefined : this.#estimate;
    if (estimate === undefined || nowMs - this.#estimatedMs > OVERLOAD_THRESHOLDS.hostPeriod * timeoutMs) return false;
    const { ms, calls } = this.#mean;
    if (this.#sheds(timeoutMs, nowMs)) return (ahead * ms) / calls > OVERLOAD_THRESHOLDS.hostWait * timeoutMs;
    return estimate.longestWaitMs >= OVERLOAD_THRESHOLDS.waited * timeoutMs && ahead * estimate.msPerCall > timeoutMs;
  }

  /** True if a call has spent most of its timeout in the queue, and would not finish in the remaining time. */
  isTooLate(arrivedMs: TimeMs, deadlineMs: TimeMs, nowMs: TimeMs): boolean {
    const leftMs = deadlineMs - nowMs;
    if (nowMs - arrivedMs < Math.max(WAIT_MIN_MS, leftMs)) return false;
    if (this.#meter.admitsAll) return leftMs <= 0;
    const timeoutMs = deadlineMs - arrivedMs;
    if (!this.#sheds(timeoutMs, nowMs))
      return leftMs <= Math.min(this.#finishMs, (1 - OVERLOAD_THRESHOLDS.waited) * timeoutMs);
    return leftMs <= Math.max(SHEDDING_MARGIN * timeoutMs, SHEDDING_FINISHES * this.#finishMs + REPLY_MS);
  }

  /** Counts rejected calls, and returns their error. */
  reject(calls: number, timeoutMs: number, nowMs: TimeMs): OpError {
    const shedTimeoutMs = this.#sheds(this.#shedTimeoutMs, nowMs) ? this.#shedTimeoutMs : 0;
    // Shedding ends `OVERLOAD_THRESHOLDS.hostPeriod * #shedTimeoutMs` after `#rejectedMs`, so updating `#rejectedMs` prolongs it.
    // Skip the update for a call with a much shorter timeout. For example, rejecting calls with a timeout of 1 s must
    // not prolong the shedding of calls with a timeout of 10 s.
    if (timeoutMs >= shedTimeoutMs / 2) {
      this.#shedTimeoutMs = Math.max(timeoutMs, shedTimeoutMs);
      this.#rejectedMs = nowMs;
    }
    this.#meter.addRejected(this.#shardId, calls, "host");
    this.#error ??= new OpError(
      "DL_ERR_SYSTEM_BUSY",
      `shard ${this.#shardId} is overloaded and cannot answer within the timeout: retry later, or send fewer calls`,
      { fields: { reason: "overloaded" } },
    );
    return this.#error;
  }

  /**
   * True if the queue is shedding load for calls with this timeout. `timeoutMs` may exceed `#shedTimeoutMs` by up to
   * `WAIT_MIN_MS`, because it can be the time that a call had left on arrival. That time differs slightly even between
   * calls that were sent with the same timeout.
   */
  #sheds(timeoutMs: number, nowMs: TimeMs): boolean {
    return (
      nowMs - this.#rejectedMs < OVERLOAD_THRESHOLDS.hostPeriod * timeoutMs &&
      timeoutMs <= this.#shedTimeoutMs + WAIT_MIN_MS
    );
  }

  #beginSample(nowMs: TimeMs): void {
    this.#sinceMs = nowMs;
    this.#served = 0;
    this.#longestWaitMs = 0;
  }

  #addSample(tookMs: number): void {
    const sample = { msPerCall: tookMs / this.#served, longestWaitMs: this.#longestWaitMs };
    this.#mean.ms = MEAN_KEPT * this.#mean.ms + tookMs;
    this.#mean.calls = MEAN_KEPT * this.#mean.calls + this.#served;
    this.#samples = [...this.#samples, sample].slice(-SAMPLES);
    if (this.#samples.length < SAMPLES) return;
    this.#estimate = {
      msPerCall: Math.min(...this.#samples.map(({ msPerCall }) => msPerCall)),
      longestWaitMs: Math.min(...this.#samples.map(({ longestWaitMs }) => longestWaitMs)),
    };
  }
}
