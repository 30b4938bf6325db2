/** `npm run bench -- paired --regressions`: two builds take turns in each workload, and worse rows are marked. */
import { errorText } from "../../../shared/errors.js";
import { shown } from "../accounts/report.js";
import { WorkloadProcess } from "../workload/child.js";
import { type Comparison, compare, dropWarmups, FIGURES, type Figures, type Pair } from "./figures.js";
import type { Request } from "./process.js";
import type { RegressionRow } from "./rows.js";

export interface RegressionOptions {
  /** The package folders of the two builds. */
  readonly homes: Readonly<Record<keyof Pair, string>>;
  readonly rows: readonly RegressionRow[];
  /** Overrides the number of starts of every row. */
  readonly starts: number | undefined;
  readonly under: string;
  readonly note: (text: string) => void;
}

/** Prints each row when it is complete. Resolves to false if a row is worse or could not be measured. */
export async function runRegressions(options: RegressionOptions): Promise<boolean> {
  const marked = { WORSE: new Set<string>(), FAILED: new Set<string>(), noisy: new Set<string>() };
  printLine("row", "figure", ["other build", "this build", "ratio", "error"], "");
  for (const row of options.rows) {
    if (row.needsLinux === true && process.platform !== "linux") {
      printLine(row.id, "skipped: needs Linux", [], "");
      continue;
    }
    const startMs = performance.now();
    try {
      for (const { figure, base, changed, ratio, error, verdict } of await measureRow(row, options)) {
        if (base === 0 && changed === 0) continue;
        const cells = [shown(base), shown(changed), ratio.toFixed(2), `± ${error.toFixed(2)}`];
        printLine(row.id, FIGURES[figure].title, cells, verdict);
        if (verdict === "WORSE" || verdict === "noisy") marked[verdict].add(row.id);
      }
    } catch (error) {
      printLine(row.id, `FAILED: ${errorText(error)}`, [], "");
      marked.FAILED.add(row.id);
    }
    options.note(`${row.id} took ${Math.round((performance.now() - startMs) / 1_000)} s`);
  }
  const ids = new Set(Object.values(marked).flatMap((rows) => [...rows]));
  console.log(ids.size === 0 ? "No row is worse." : `Rerun the marked rows with --rows ${[...ids].join(",")}`);
  return marked.WORSE.size + marked.FAILED.size === 0;
}

function printLine(id: string, title: string, cells: readonly string[], verdict: string): void {
  console.log(
    `${id.padEnd(16)}${title.padEnd(19)}${cells.map((cell) => cell.padStart(12)).join("")}  ${verdict}`.trimEnd(),
  );
}

async function measureRow(row: RegressionRow, options: RegressionOptions): Promise<Comparison[]> {
  const starts: Pair[][] = [];
  while (starts.length < (options.starts ?? row.starts)) {
    const pairs = await takeTurns(row, starts.length % 2 === 0 ? ["base", "changed"] : ["changed", "base"], options);
    starts.push(dropWarmups(pairs, row.warmups));
  }
  return compare(starts);
}

async function takeTurns(
  row: RegressionRow,
  order: (keyof Pair)[],
  { homes, under, note }: RegressionOptions,
): Promise<Pair[]> {
  const script = new URL("process.js", import.meta.url);
  const sides = order.map((name) => ({
    name,
    child: new WorkloadProcess<Request, Figures>(script, { home: homes[name], under, execArgv: row.execArgv }),
  }));
  try {
    const startMs = performance.now();
    await Promise.all(sides.map(({ child }) => child.ask({ type: "setUp", id: row.id })));
    note(`${row.id} was set up in ${Math.round((performance.now() - startMs) / 1_000)} s`);
    const pairs: Pair[] = [];
    while (pairs.length < row.warmups + row.turns) {
      const pair = { base: {}, changed: {} };
      for (const { name, child } of sides) pair[name] = await child.ask({ type: "turn" });
      pairs.push(pair);
    }
    return pairs;
  } finally {
    await Promise.all(sides.map(({ child }) => child.stop()));
  }
}
