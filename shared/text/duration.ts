/**
 * Parses and formats durations in the form that people write: "5s", "1m30s", "5 min". This file is separate from the
 * validation of settings, so that CLI commands without settings need not load that code.
 */
const FORM = /^(?:\d+(?:\.\d+)? ?[a-z]+ ?)+$/;
const PART = /(\d+(?:\.\d+)?) ?([a-z]+)/g;
const MS: Readonly<Record<string, number>> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000, w: 604_800_000 };
const UNITS: ReadonlyMap<string, number> = new Map(
  [
    ["ms", "ms", "millisecond", "milliseconds"],
    ["s", "s", "sec", "secs", "second", "seconds"],
    ["m", "m", "min", "mins", "minute", "minutes"],
    ["h", "h", "hr", "hrs", "hour", "hours"],
    ["d", "d", "day", "days"],
    ["w", "w", "week", "weeks"],
  ].flatMap(([unit = "", ...words]) => words.map((word) => [word, MS[unit] ?? 1] as const)),
);

/** "5s" → 5000; undefined if the text is not a duration. */
export function parseDuration(text: string): number | undefined {
  const plain = text.trim().toLowerCase();
  if (plain.length > 64 || !FORM.test(plain)) return undefined;
  let sum = 0;
  for (const [, digits, unit = ""] of plain.matchAll(PART)) sum += Number(digits) * (UNITS.get(unit) ?? Number.NaN);
  const ms = Math.round(sum);
  return Number.isSafeInteger(ms) ? ms : undefined;
}

/**
 * True for a duration such as 1M, whose author may mean months, although `parseDuration` reads minutes. False for 1H30M:
 * after a larger unit, a capital M can only mean minutes.
 */
export function isMonthsOrMinutes(text: string): boolean {
  return /^\s*[\d.]+ ?M(?![a-zA-Z])/.test(text);
}

/** Explains why such a duration is refused. It follows the value. */
export const MONTHS_OR_MINUTES_HINT = "which could mean months or minutes: write it like 30d or 30min";

/** Formats a duration in the largest unit that needs no fraction. For example, 5000 becomes "5s". */
export function exactDurationText(ms: number): string {
  for (const unit of ["d", "h", "m", "s"]) {
    const factor = MS[unit] ?? 1;
    if (ms !== 0 && ms % factor === 0) return `${ms / factor}${unit}`;
  }
  return `${ms}ms`;
}

/** Formats a time span for display, as a whole number of one unit: "40 s", "100 min", "5 h", "3 days". */
export function roundedDurationText(ms: number, round: (value: number) => number = Math.round): string {
  if (ms < 90_000) return `${Math.max(0, round(ms / 1_000))} s`;
  if (ms < 2 * 3_600_000) return `${round(ms / 60_000)} min`;
  return ms < 2 * 86_400_000 ? `${round(ms / 3_600_000)} h` : `${round(ms / 86_400_000)} days`;
}

/** Formats an age for a table, where small differences matter. For example, 1500 becomes "1.5 s". */
export function decimalDurationText(ms: number): string {
  if (ms < 1_000) return `${Math.round(ms)} ms`;
  if (ms < 60_000) return `${(ms / 1_000).toFixed(1)} s`;
  return ms < 3_600_000 ? `${Math.round(ms / 60_000)} min` : `${(ms / 3_600_000).toFixed(1)} h`;
}
