/** The rows of the benchmark, and their table. */
import type { Results, Row, WarmRound } from "./run.js";

export const ROWS: readonly Row[] = [
  ...[256, 64, 1].map((callers): Row => ({ id: `writes-${callers}`, operation: "write", callers })),
  { id: "moderate", operation: "write", callers: 0, perSecond: 1_000 },
  ...[256, 64, 1].map((callers): Row => ({ id: `reads-${callers}`, operation: "read", callers })),
  ...(["http", "kv"] as const).map((id): Row => ({ id, operation: id, callers: 256 })),
  ...(["warm", "large"] as const).map((id): Row => ({ id, operation: id, callers: 256 })),
  { id: "find", operation: "find", callers: 16 },
  { id: "kill", operation: "write", callers: 64, kills: true },
];

type Figure = Exclude<keyof WarmRound, "warmup">;

const COLUMNS: readonly (readonly [string, Figure])[] = [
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
  ["calls/s in the first second", "coldPerSecond"],
];

export const shown = (value: number): string => value.toLocaleString("en-US", { maximumSignificantDigits: 3 });
const sorted = (rounds: readonly WarmRound[], key: Figure): number[] =>
  rounds.map((round) => round[key]).sort((a, b) => a - b);

export function table(rows: Results): string {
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
  return aligned(lines);
}

/** For each system, the seconds of load that its new servers needed for 0.8 of their speed in the first row. */
export function warmupLines(rows: Results): string[] {
  const [systems = new Map<string, WarmRound[]>()] = rows.values();
  return [...systems].map(([name, rounds]) => {
    const warm = sorted(rounds, "perSecond")[rounds.length >> 1] ?? 0;
    const seconds = rounds[0]?.warmup ?? [];
    const slow = seconds.findIndex((rate) => rate >= 0.8 * warm);
    const after = slow === -1 ? `not within ${seconds.length} s` : `after ${slow} s`;
    return `${name}, when new, has 0.8 of its speed ${after}: ${seconds.map(shown).join(" ")}`;
  });
}

/** The first two columns hold names, the others numbers. */
export function aligned(lines: readonly (readonly string[])[]): string {
  const width = (column: number): number => Math.max(...lines.map((line) => line[column]?.length ?? 0));
  const align = (cell: string, column: number): string => cell[column < 2 ? "padEnd" : "padStart"](width(column));
  return lines.map((line) => line.map(align).join("  ")).join("\n");
}
