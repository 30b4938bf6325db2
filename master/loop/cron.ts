/**
 * Computes the times of a cron expression, in the local time zone. node-cron parses the expression and matches its
 * days. The node-cron scheduler is not used, for two reasons. It skips times that daylight saving removes. It also does
 * not know about times that were missed before this process started.
 *
 * Daylight saving works as in cron(8). If the clock change skips a scheduled time, that time is due at the moment of
 * the change. If a time occurs twice, only its first occurrence is due, unless the expression matches every hour.
 */
import cron from "node-cron";
import { OpError } from "../../shared/errors.js";

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;
/**
 * How far ahead to search for the next match. The rarest days, such as the fifth Friday of a February, come every 28
 * years, and every 40 around the year 2100.
 */
const SEARCH_MS = 41 * 366 * DAY_MS;

/** Throws DL_ERR_INVALID_CONFIG if the setting `name` is not a valid cron expression. */
export function checkCronExpression(name: string, expression: string): void {
  if (cron.validate(expression)) return;
  const what = `${name} is ${JSON.stringify(expression)}, expected a cron expression such as "0 3 * * *"`;
  throw new OpError("DL_ERR_INVALID_CONFIG", what);
}

/**
 * If an expression gives both a day of month and a day of week, splits it into two expressions, one for each field. In
 * cron(5) it is enough that one of the two fields matches, but node-cron requires both to match.
 */
export function splitCronByDayFields(expression: string): readonly string[] {
  const fields = expression.trim().split(/\s+/);
  const dayOfMonth = fields.length - 3;
  const dayOfWeek = fields.length - 1;
  const isGiven = (at: number): boolean => !/^[*?]/.test(fields[at] ?? "*");
  if (fields.length < 5 || !isGiven(dayOfMonth) || !isGiven(dayOfWeek)) return [expression];
  const without = (at: number): string => fields.map((field, i) => (i === at ? "*" : field)).join(" ");
  return [without(dayOfWeek), without(dayOfMonth)];
}

/**
 * Returns the first matching time after `afterMs`, in milliseconds since 1970; infinite if the expression never
 * matches.
 */
export function nextCronTime(expression: string, afterMs: number): number {
  return Math.min(...splitCronByDayFields(expression).map((one) => nextOf(one, afterMs)));
}

/**
 * Converts the instant `ms` to a local clock reading, encoded as if it were UTC. For example, at UTC+2 the instant
 * 10:00 UTC gives the timestamp of 12:00 UTC.
 */
function readingAt(ms: number): number {
  return ms - new Date(ms).getTimezoneOffset() * MINUTE_MS;
}

function nextOf(expression: string, afterMs: number): number {
  const { second, minute, hour } = cron.parse(expression);
  const timeOfDayMs = (hour[0] ?? 0) * HOUR_MS + (minute[0] ?? 0) * MINUTE_MS + (second[0] ?? 0) * 1_000;
  const task = cron.createTask(expression, () => {}, { timezone: "UTC" });
  try {
    // If daylight saving skips a time at the end of a day, that time is due on the next day. So the search begins one
    // day before the date of `afterMs`.
    const firstDay = Math.floor(readingAt(afterMs) / DAY_MS) * DAY_MS - DAY_MS;
    for (let day = firstDay; day < firstDay + SEARCH_MS; day += DAY_MS) {
      if (!task.match(new Date(day + timeOfDayMs))) continue;
      const readings = hour.flatMap((h) => minute.map((m) => day + h * HOUR_MS + m * MINUTE_MS));
      const starts = readings.flatMap((reading) => timesOf(reading, new Set(hour).size === 24));
      const near = starts.filter((startMs) => startMs + MINUTE_MS > afterMs).sort((a, b) => a - b);
      const times = [...new Set(near)].slice(0, 2).flatMap((startMs) => second.map((s) => startMs + s * 1_000));
      const next = Math.min(...times.filter((ms) => ms > afterMs));
      if (Number.isFinite(next)) return next;
    }
    return Number.POSITIVE_INFINITY;
  } finally {
    // Destroy the task, because node-cron keeps every task in a global list that the application can see too.
    void task.destroy();
  }
}

/**
 * Returns the instants at which the local minute `reading` (see `readingAt`) begins. Normally there is one. Daylight
 * saving makes two exceptions:
 * - If the minute occurs twice, the result has both instants if `isRepeated` is true, and otherwise only the first.
 * - If the minute is skipped, the result is the instant of the clock change.
 */
function timesOf(reading: number, isRepeated: boolean): number[] {
  const byOffsetAt = (ms: number): number => reading - (readingAt(ms) - ms);
  const [before, after] = [byOffsetAt(reading - DAY_MS), byOffsetAt(reading + DAY_MS)];
  if (before === after) return [before];
  const real = [before, after].filter((ms) => readingAt(ms) === reading);
  if (real.length > 0) return isRepeated ? real : real.slice(0, 1);
  let changeMs = after;
  while (readingAt(changeMs) < reading) changeMs += MINUTE_MS;
  return [changeMs];
}
