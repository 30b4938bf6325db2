/**
 * The results of `initial` and `migrate` are not stored until a command changes them, so each call computes them again.
 * If a result holds a new id or the current time, a command that answers from it must store it. Otherwise the next call
 * would contradict the answer.
 *
 * Invariant: a doubt counts as "not repeatable", which costs only a write.
 */
import { isBytes } from "../../../shared/kinds.js";
import { EXACT_ENCODING, encodeWith } from "../../../shared/objects/value.js";
import { epochMsOfDate, isDate, isMap, isSet } from "../../../shared/objects/value-kinds.js";

/** The years from 2017 to 2099, in seconds since 1970. */
const PRESENT_SECONDS = { from: 1.5e9, to: 4.1e9 };
/** A year of the present, or the digits of a timestamp. */
const TIME_IN_STRING = /(?<!\d)20[2-9]\d|\d{10}/;

/**
 * True if computing `made` again would give the same value. `source` is the stored value from which it was converted,
 * if any.
 *
 * A second run reveals random values, but not the clock, which has hardly moved in between. So any part that looks
 * like a time also counts, unless `source` has it too.
 */
export function isRepeatable(made: unknown, makeAgain: () => unknown, source?: unknown): boolean {
  const times = timesIn(made, new Set());
  if (times.size > 0) {
    const stored = timesIn(source, new Set());
    for (const time of times) if (!stored.has(time)) return false;
  }
  return Buffer.compare(encoded(made), encoded(makeAgain())) === 0;
}

function encoded(value: unknown): Uint8Array {
  return encodeWith(value, "state", EXACT_ENCODING);
}

/** Adds the parts of a decoded value that look like a time to `found`. */
function timesIn(value: unknown, found: Set<number | string>): Set<number | string> {
  if (typeof value === "string") {
    if (TIME_IN_STRING.test(value)) found.add(value);
  } else if (typeof value === "number" || typeof value === "bigint" || isDate(value)) {
    const time = isDate(value) ? epochMsOfDate(value) : Number(value);
    // A time may be in seconds, in milliseconds, or in the nanoseconds of `Temporal`.
    if (isPresent(time) || isPresent(time / 1e3) || isPresent(time / 1e9)) found.add(time);
  } else if (typeof value === "object" && value !== null && !isBytes(value)) {
    const parts = isMap(value) || isSet(value) || Array.isArray(value) ? value : Object.entries(value);
    for (const part of parts) timesIn(part, found);
  }
  return found;
}

function isPresent(seconds: number): boolean {
  return seconds > PRESENT_SECONDS.from && seconds < PRESENT_SECONDS.to;
}
