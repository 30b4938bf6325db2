/**
 * Validates the time of an expiry, a timer or an alarm. A duration or a time in seconds would be due immediately, and
 * as an expiry it would remove the object.
 *
 * Invariant: only new times are checked, when a command runs or an import is prepared. A stored time keeps its meaning.
 */
import { invalidArgument } from "../../../shared/input/arguments.js";
import { DATE_MAX_MS } from "../../../shared/objects/define.js";
import { thrownValueText } from "../method-runs/failure-recorder.js";

/** An earlier time counts as a mistake. This covers durations of up to 20 years, and all times in seconds. */
const EARLIEST_MS = Date.UTC(1990, 0);
/** A shard whose clock is before this time, in 2001, runs on the fake clock of a test. There any time may be meant. */
const REAL_CLOCK_MS = 1e12;

/** The function of a command's context that sets the time. */
export type DueTimeSetter = "expireAt" | "schedule" | "wakeAt";

/**
 * Returns the time, rounded up. `nowMs` is the shard's time, and `owner` names the method or the imported object. Throws
 * DL_ERR_INVALID_ARGUMENT.
 */
export function checkDueTime(timeMs: unknown, setter: DueTimeSetter, nowMs: number, owner: string): number {
  if (typeof timeMs !== "number" || !(timeMs <= DATE_MAX_MS)) {
    const expected = `a number of milliseconds since 1970${setter === "schedule" ? "" : ", or undefined"}`;
    throw invalidArgument(`the time of ${setter} is ${thrownValueText(timeMs)}, expected ${expected}`);
  }
  const mistake = nowMs < REAL_CLOCK_MS ? undefined : mistakeOf(timeMs, setter, nowMs);
  if (mistake === undefined) return Math.max(0, Math.ceil(timeMs));
  throw invalidArgument(`${owner} gives ${setter} the time ${timeMs}, expected milliseconds since 1970: ${mistake}`);
}

function mistakeOf(timeMs: number, setter: DueTimeSetter, nowMs: number): string | undefined {
  if (timeMs === 0)
    return setter === "expireAt" ? "pass undefined for no expiry, or now to expire immediately" : undefined;
  if (timeMs < EARLIEST_MS) return "add now to a duration, and multiply seconds by 1000";
  // Only the range around 1,000 times the present is refused, because a far time may stand for "never".
  return timeMs > 500 * nowMs && timeMs < 2_000 * nowMs ? "divide microseconds by 1000" : undefined;
}
