/** The rows of the benchmark, and their table. */
import type { Results, Round, Row } from "./run.js";

export const ROWS: readonly Row[] = [
  ...[256, 64, 1].map((callers): Row => ({ id: `writes-${callers}`, operation: "write", callers })),
  ...[256, 64, 1].map((callers): Row => ({ id: `reads-${callers}`, operation: "read", callers })),
  ...(["http", "kv", "shards-1", "shards-16"] as const).map((id): Row => ({ id, operation: id, callers: 256 })),
  { id: "kill", operation: "write", callers: 64, kills: true },
];

const COLUMNS: readonly (readonly [string, keyof Round])[] = [
  ["calls/s", "perSecond"],
  ["p50 ms", "p50Ms"],
  ["p99 ms", "p99Ms"],
  ["max ms", "slowestMs"],
  ["server µs", "serverUs"],
  ["client µs", "clientUs"],
  ["writes", "writes"],
  ["sleeps", "sleeps"],
  ["server MiB", "serverMiB"],
  ["client MiB", "clientMiB"],
];
/** A system has warmed up when a second has this share of the rate of its best second. */
const WARM_SHARE = 0.8;

const shown = (value: number): string => value.toLocaleString("en-US", { maximumSignificantDigits: 3 });
const sorted = (rounds: readonly Round[], key: keyof Round): number[] =>
  rounds.map((round) => round[key]).sort((a, b) => a - b);

export function table({ rows, warmups }: Results): string {
  const lines = [["row", "system", ...COLUMNS.map(([title]) => title), "failed", "calls/s, range"]];
  for (const [id, systems] of rows) {
    for (const [name, rounds] of systems) {
      const medians = COLUMNS.map(([, key]) => sorted(rounds, key)[rounds.length >> 1] ?? 0);
      const rates = sorted(rounds, "perSecond");
      const failed = rounds.reduce((sum, round) => sum + round.failed, 0);
      // The counts of a killed server are gone with it.
      const cells = medians.map((value, i) => (id === "kill" && i >= 4 ? "" : shown(value)));
      lines.push([id, name, ...cells, `${failed}`, `${shown(rates[0] ?? 0)} to ${shown(rates.at(-1) ?? 0)}`]);
    }
  }
  const width = (column: number): number => Math.max(...lines.map((line) => line[column]?.length ?? 0));
  const aligned = lines.map((line) => line.map((cell, i) => cell[i < 2 ? "padEnd" : "padStart"](width(i))).join("  "));
  const warm = [...warmups].map(([name, rates]) => {
    const seconds = rates.findIndex((rate) => rate >= WARM_SHARE * Math.max(...rates));
    return `${name} after ${seconds} s`;
  });
  return [...aligned, "", `${100 * WARM_SHARE} % of the best second of the warm-up: ${warm.join(", ")}`].join("\n");
}
