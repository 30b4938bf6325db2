/**
 * Units and histogram buckets of all metrics. Separate from prom-metrics.ts, so that a process with metrics in memory
 * does not load prom-client.
 */

/** Upper bounds in the unit of the metric: milliseconds, unless its name says otherwise. */
export const BUCKETS = [0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 30_000];

/**
 * Prometheus expects durations in seconds. So each metric in milliseconds has a copy in seconds, calculated when it is
 * read. Returns the copy's name; undefined for other metrics.
 */
export function secondsName(name: string): string | undefined {
  return name.endsWith("_ms") ? `${name.slice(0, -"_ms".length)}_seconds` : undefined;
}

export const MS_PER_SECOND = 1_000;
