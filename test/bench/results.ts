/** Collects the rows of several runs in one folder. */
import { existsSync } from "node:fs";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import * as path from "node:path";
import type { RowJson } from "./report.js";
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
