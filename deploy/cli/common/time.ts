/** Parses the times and durations that users give to commands, and formats times for output. */
import { describeMismatch, invalidArgument } from "../../../shared/input/arguments.js";
import { isMonthsOrMinutes, parseDuration } from "../../../shared/text/duration.js";

const TIME =
  /^(?:(\d{4}-\d\d-\d\d)[T ])?(\d\d?:\d\d)(?::(\d\d)(?:[.,](\d+))?)? ?(?:(Z|UTC)|([+-]\d\d)(?::?(\d\d))?)?$/i;
const FORMS = 'a time such as "2030-01-31 14:05", 2030-01-31T13:05:00Z, 14:05 for today, or now';
const MINUTE_MS = 60_000;
const UNITS_MS = { day: 86_400_000, hour: 3_600_000, minute: MINUTE_MS };

/** Formats milliseconds since 1970 as an ISO 8601 time in UTC. */
export function formatIsoTime(timeMs: number): string {
  return new Date(timeMs).toISOString();
}

/** Formats the time for a zone that is `offset` minutes ahead of UTC. Default: the local zone. */
function clockAt(timeMs: number, offset = -new Date(timeMs).getTimezoneOffset()): string {
  return formatIsoTime(timeMs + offset * MINUTE_MS).slice(0, -1);
}

/** Formats a time for people, both in UTC and in the local time zone. */
export function formatUtcAndLocalTime(timeMs: number): string {
  return `${formatIsoTime(timeMs)} (${clockAt(timeMs).slice(0, 19).replace("T", " ")} local time)`;
}

/**
 * Parses a time from the command line into milliseconds since 1970. A time without a zone is local time. Throws
 * DL_ERR_INVALID_ARGUMENT.
 */
export function parseTime(flag: string, word: string, nowMs: number): number {
  if (word === "now") return nowMs;
  const [, day, time, seconds = "00", fraction = "", utc, signedHours, minutes = "00"] = TIME.exec(word.trim()) ?? [];
  if (time === undefined) throw invalidArgument(describeMismatch(flag, word, FORMS));
  const hours = utc === undefined ? signedHours : "+00";
  const offset = hours === undefined ? undefined : Number(hours) * 60 + Number(hours[0] + minutes);
  const date = day ?? clockAt(nowMs, offset).slice(0, 10);
  const clock = `${date}T${time.padStart(5, "0")}:${seconds}.${fraction.padEnd(3, "0").slice(0, 3)}`;
  const timeMs = Date.parse(hours === undefined ? clock : `${clock}${hours}:${minutes}`);
  // Check by formatting the time again: `Date` silently replaces a nonexistent time with another one. Examples are
  // February 30 and an hour that daylight saving skips.
  if (!Number.isNaN(timeMs) && clockAt(timeMs, offset) === clock) return timeMs;
  throw invalidArgument(describeMismatch(flag, word, "a day and a time that exist"));
}

/** Like `parseTime`, for a flag that may be absent, and that also accepts a duration before now. */
export function parsePastTime(flag: string, word: string | undefined, nowMs: number): Date | undefined {
  if (word === undefined) return undefined;
  const agoMs = parseDuration(word);
  if (agoMs === undefined && word !== "now" && !TIME.test(word.trim()))
    throw invalidArgument(describeMismatch(flag, word, `a duration before now such as 2h, or ${FORMS}`));
  return new Date(Math.max(1, agoMs === undefined ? parseTime(flag, word, nowMs) : nowMs - agoMs));
}

/** Returns `--keep` in milliseconds, or infinity to delete nothing. Throws DL_ERR_INVALID_ARGUMENT. */
export function parseRetentionMs(word: string | undefined, note: (text: string) => void): number {
  if (word === undefined) return Number.POSITIVE_INFINITY;
  const keepMs = parseDuration(word) ?? 0;
  if (keepMs <= 0) throw invalidArgument(describeMismatch("--keep", word, "a duration such as 12h, 30d or 4w"));
  if (isMonthsOrMinutes(word)) {
    note(`warning: --keep ${word} could mean months or minutes, so nothing is deleted: write it like 30d, 4w or 30min`);
    return Number.POSITIVE_INFINITY;
  }
  const [unit, unitMs] = Object.entries(UNITS_MS).find(([, ms]) => keepMs % ms === 0) ?? ["second", 1_000];
  note(`--keep is read as ${keepMs / unitMs} ${unit}${keepMs === unitMs ? "" : "s"}`);
  return keepMs;
}
