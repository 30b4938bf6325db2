/** Collects the rows of several runs in one folder, and writes the goals table of a page from them. */
import { existsSync } from "node:fs";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import * as path from "node:path";
import { RELEASED } from "./programs.js";
import type { RowJson } from "./report.js";
import { GOAL_ROWS } from "./scenarios.js";
import { chart, curve } from "./svg.js";

export interface SavedRow extends RowJson {
  readonly commit: string;
}

export type Results = { readonly rows: readonly SavedRow[] } & Readonly<Record<string, unknown>>;

/** A row replaces the saved row with its id. Saved rows that name no commit are dropped. Returns all rows. */
export async function saveResults(folder: string, results: Results): Promise<SavedRow[]> {
  const file = path.join(folder, "bench.json");
  const saved: Results = existsSync(file) ? JSON.parse(await readFile(file, "utf8")) : { rows: [] };
  const all = [...saved.rows.filter(({ commit }) => commit !== undefined), ...results.rows];
  const rows = [...new Map(all.map((row) => [row.scenario, row])).values()];
  await mkdir(folder, { recursive: true });
  await writeFile(file, `${JSON.stringify({ ...results, rows }, undefined, 1)}\n`);
  await writeFile(path.join(folder, "bench.svg"), chart(rows));
  const curved = curve(rows);
  if (curved !== undefined) await writeFile(path.join(folder, "curve.svg"), curved);
  return rows;
}

/** Replaces the line of each measured goal. The line begins with the id of its row. */
export async function updatePage(file: string, rows: readonly RowJson[]): Promise<void> {
  const lines = (await readFile(file, "utf8")).split("\n");
  for (const row of rows.filter(({ scenario }) => GOAL_ROWS.includes(scenario))) {
    const start = `| \`${row.scenario}\` |`;
    const at = lines.findIndex((line) => line.startsWith(start));
    if (at < 0) throw new Error(`${file} has no line that begins with "${start}": add one to its goals table`);
    lines[at] = `${start} ${[row.title, ...cellsOf(row)].join(" | ")} |`;
  }
  await writeFile(file, lines.join("\n"));
}

function cellsOf({ ours, unit, lowerIsBetter, ratios: [first] }: RowJson): string[] {
  if (ours === null || first?.theirs === undefined) return ["not measured", "", ""];
  const { against, theirs, ratio = 0, goal, verdict } = first;
  const marked = (text: string): string => (verdict === "reached" ? text : `**${text}**`);
  const figure = `${shown(ours)} ${unit}`.replace(" op/", "/");
  if (against === "limit") return [figure, "", marked(`[≤ ${theirs}]`)];
  const name = against === RELEASED ? "version 0.1" : against;
  return [figure, `${name}: ${shown(theirs)}`, marked(`${shown(ratio)} [${lowerIsBetter ? "≤" : "≥"} ${goal}]`)];
}

function shown(value: number): string {
  return value.toLocaleString("en-US", { maximumSignificantDigits: 3 });
}
