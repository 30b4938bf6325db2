/**
 * Limits the number of open calls of all call streams together to what the host can answer in a short time. More calls
 * would only wait, and waiting calls take memory and CPU time from the others.
 *
 * This limit, the window, follows Little's law (open calls = throughput × time per call):
 *
 *     window = calls answered per millisecond × (2 × shortest latency + WAIT_MS)
 *
 * The shortest measured latency is the latency of network and disk alone, and `WAIT_MS` is the time that a call may
 * spend in queues. The latency is doubled because a client lets one shard use only half of a window, and that half must
 * be enough to keep the shard busy.
 *
 * A call also occupies the window while it travels between client and host. The host cannot measure that round trip, so
 * the window has a generous minimum. If calls are expensive, that minimum would admit seconds of work. Under
 * overload, the minimum is then lowered to the number of calls whose application code runs for `WORK_MS` in total.
 * Without an overload it is not, because a small window also delays the cheap calls of other shards.
 */
import type { OverloadMeter } from "../../shared/scheduling/overload-meter.js";
import type { TimeMs } from "../../shared/types/ids.js";

/** How long a call may wait in queues, in milliseconds, in addition to the shortest measured latency. */
const WAIT_MS = 100;
/** The usual minimum of the window, the host's limit on open calls. Only expensive calls lower it. */
export const OPEN_CALLS_LIMIT_MIN = 1_024;
/**
 * If calls are expensive, the minimum window (limit on open calls) is lowered to the number of calls whose application
 * code runs for this many milliseconds in total. One shard gets half of the window, which is 200 ms of work. That keeps
 * the shard busy for clients with a round trip of up to 200 ms.
 */
const WORK_MS = 400;
const EXPENSIVE_CALLS_MIN = 64;
/**
 * If application code takes less than this fraction of the time, it is not the bottleneck, and the minimum window is
 * not lowered.
 */
const BUSY_SHARE = 0.25;
/**
 * The minimum window falls only if this many measurements in a row find that calls are expensive. A single measurement
 * can mislead, because it divides the time in application code by the number of answers. A call often runs in one
 * measurement and is answered in the next, so the first measurement has the call's time but not its answer.
 */
const EXPENSIVE_MEASUREMENTS = 4;
const CALLS_MAX = 65_536;
/** Duration of a measurement, in milliseconds. */
const SAMPLE_MS = 125;
/** Minimum window (limit on open calls) of a stream, regardless of the number of streams. */
const STREAM_MIN = 16;

type CallMeter = Pick<OverloadMeter, "applicationMs" | "hasRejectedRecently">;

/** Computes how many calls may be open on all call streams of a host together. */
export class CallWindow {
  #calls = OPEN_CALLS_LIMIT_MIN;
  #answered = 0;
  #latencySumMs = 0;
  #sinceMs: TimeMs | undefined;
  /** The lowest mean latency of all measurements. */
  #shortestMs = Number.POSITIVE_INFINITY;
  readonly #meter: CallMeter;
  /** The value of `#meter.applicationMs` when the current measurement began. */
  #applicationMs = 0;
  /**
   * For each of the last measurements, how many calls fit into `WORK_MS` of application code. For example, if a call
   * runs for 2 ms on average, 200 calls fit into 400 ms.
   */
  #affordable: readonly number[] = [OPEN_CALLS_LIMIT_MIN];

  constructor(meter: CallMeter = { applicationMs: 0, hasRejectedRecently: false }) {
    this.#meter = meter;
  }

  /** The window of all streams together. */
  get calls(): number {
    return this.#calls;
  }

  /** Returns the window of one stream, given the number of streams that share the total. */
  share(streams: number): number {
    return Math.max(STREAM_MIN, Math.floor(this.#calls / Math.max(1, streams)));
  }

  onAnswer(latencyMs: TimeMs, nowMs: TimeMs, calls = 1): void {
    if (this.#sinceMs === undefined) this.#applicationMs = this.#meter.applicationMs;
    this.#sinceMs ??= nowMs - latencyMs;
    this.#answered += calls;
    this.#latencySumMs += calls * latencyMs;
  }

  /**
   * Ends the current measurement if it is due, and recomputes the window. Call this method after all answers of an
   * event loop iteration, not between two answers. Otherwise the remaining answers would count for the next
   * measurement, and the window would oscillate.
   */
  measure(nowMs: TimeMs): void {
    const passedMs = nowMs - (this.#sinceMs ?? nowMs);
    if (passedMs < SAMPLE_MS || this.#answered === 0) return;
    this.#shortestMs = Math.min(this.#shortestMs, this.#latencySumMs / this.#answered);
    const wanted = (this.#answered / passedMs) * (2 * this.#shortestMs + WAIT_MS);
    this.#calls = Math.round(Math.min(Math.max(wanted, this.#minimum(passedMs)), CALLS_MAX));
    this.#applicationMs = this.#meter.applicationMs;
    this.#answered = 0;
    this.#latencySumMs = 0;
    this.#sinceMs = nowMs;
  }

  /**
   * Returns the current minimum of the window. The minimum at most doubles every `SAMPLE_MS`. This growth limit is
   * needed because little application code runs during a slow disk write, so calls then appear cheap. Without the
   * limit, one such write would admit seconds of work.
   */
  #minimum(passedMs: number): number {
    const workMs = this.#meter.applicationMs - this.#applicationMs;
    const isBottleneck = workMs >= BUSY_SHARE * passedMs && this.#meter.hasRejectedRecently;
    const affordable = isBottleneck ? (WORK_MS * this.#answered) / workMs : OPEN_CALLS_LIMIT_MIN;
    const reachable = this.#calls * 2 ** (passedMs / SAMPLE_MS);
    this.#affordable = [...this.#affordable, affordable].slice(-EXPENSIVE_MEASUREMENTS);
    const kept = Math.min(this.#calls, Math.max(...this.#affordable));
    return Math.min(OPEN_CALLS_LIMIT_MIN, Math.max(EXPENSIVE_CALLS_MIN, kept, Math.min(affordable, reachable)));
  }
}
