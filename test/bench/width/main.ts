/** `npm run bench -- width`: times every feature through each interface, at one size and at ten times that size. */
import { errorText } from "../../../shared/errors.js";
import { command, read } from "../../command.js";
import { OBJECT_ROWS } from "./object-rows.js";
import { SHARD_ROWS } from "./shard-rows.js";
import { type Round, type Row, Stage } from "./stage.js";

const ROWS = Object.entries({ ...OBJECT_ROWS, ...SHARD_ROWS });
const GROWTH = 10;
const WARMUP_MS = 250;
const SAMPLES = 3;
const SAMPLE_MS = 60;
const WIDTHS = [-25, -9, -18, -30, 12, 12, 7];

function cpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}

/** Repeats the round for this long, but runs it at least once. Resolves to the milliseconds per unit. */
async function sample({ isElapsed }: Row, round: Round, durationMs: number): Promise<number> {
  const nowMs = isElapsed ? () => performance.now() : cpuMs;
  const endMs = nowMs() + durationMs;
  let [units, tookMs] = [0, 0];
  do {
    const startMs = nowMs();
    const done = await round();
    units += typeof done === "number" ? done : done.units;
    tookMs += typeof done === "number" ? nowMs() - startMs : done.tookMs;
  } while (nowMs() < endMs);
  return tookMs / units;
}

/** Resolves to the best sample of each interface. */
async function measure(row: Row, size: number): Promise<number[]> {
  const stage = new Stage();
  const costs: number[] = [];
  try {
    for (const via of row.via) {
      const round = await row.prepare(stage, size, via);
      if (row.rounds === undefined) await sample(row, round, WARMUP_MS);
      const samples: number[] = [];
      while (samples.length < (row.rounds ?? SAMPLES))
        samples.push(await sample(row, round, row.rounds ? 0 : SAMPLE_MS));
      costs.push(Math.min(...samples));
      await stage.closeInterface();
    }
    return costs;
  } finally {
    await stage.close();
  }
}

function print(...cells: string[]): void {
  const pad = (cell: string, width = 0): string => (width < 0 ? cell.padEnd(-width) : cell.padStart(width));
  console.log(cells.map((cell, at) => pad(cell, WIDTHS[at])).join(""));
}

const formatUs = (ms: number): string => Number((1_000 * ms).toPrecision(3)).toLocaleString("en");

const ids = ROWS.map(([id]) => id);
const { rows = ids } = read<{ readonly rows?: string[] }>(
  command(
    "bench -- width",
    "Times every feature through each interface, at one size and at ten times that size",
  ).option("--rows <ids>", `only these: ${ids.join(", ")}`, (text) => text.split(",")),
  (flags) => flags.rows?.filter((id) => !ids.includes(id)).map((id) => `there is no row ${id}`)[0],
);

for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));
print("row", "through", "µs for each", "size", "small", "large", "ratio");
for (const [id, row] of ROWS.filter(([name]) => rows.includes(name))) {
  try {
    // The large size comes first, so that compiling the code does not hide a growth.
    const [large, small] = [await measure(row, GROWTH * row.size), await measure(row, row.size)];
    for (const [at, via] of row.via.entries()) {
      const [smallMs = 0, largeMs = 0] = [small[at], large[at]];
      const [unit, sizes] = [row.unit + (row.isElapsed ? " *" : ""), `${row.size}, ${GROWTH * row.size} ${row.by}`];
      print(id, via, unit, sizes, formatUs(smallMs), formatUs(largeMs), (largeMs / smallMs).toFixed(1));
    }
  } catch (error) {
    print(id, `FAILED: ${errorText(error)}`);
    process.exitCode = 1;
  }
}
console.log("* elapsed time; the other rows show the CPU time of client and server together");
// The servers of `deploy` are meant to run until the process exits.
process.exit();
