/**
 * Regression files: recorded failures with all the options they need, which every `npm test` runs again. `npm run sim
 * -- --seed N --shrink --record` writes them. Options that a file does not name have their calm value (calm.ts), so
 * that later options do not change the run.
 */
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { activeOptions, calmOptions, checkOverrides } from "./calm.js";
import type { SimOptions } from "./options.js";

export interface Regression {
  readonly seed: number;
  readonly steps: number;
  /** Options that differ from the calm ones. */
  readonly overrides: Partial<SimOptions>;
  /** Id of the invariant that failed. */
  readonly invariant: string;
  /** Day of the recording, YYYY-MM-DD. */
  readonly date: string;
  /** The bug in one line. */
  readonly story: string;
}

export interface RegressionFile extends Regression {
  readonly name: string;
}

/** The folder in the source tree, also when this code runs from dist or from a mutated tree. */
function regressFolder(): string {
  let root = import.meta.dirname;
  while (!existsSync(join(root, "package.json"))) {
    if (dirname(root) === root) throw new Error("no package.json above the compiled tree");
    root = dirname(root);
  }
  return join(root, "test/sim/raft/regress");
}

export function readRegressions(folder = regressFolder()): RegressionFile[] {
  if (!existsSync(folder)) return [];
  const names = readdirSync(folder).filter((name) => name.endsWith(".json"));
  return names.sort().map((name) => ({ name, ...parse(name, readFileSync(join(folder, name), "utf8")) }));
}

/** Returns the path written. Replaces an existing file of the same seed. */
export function writeRegression(regression: Regression, folder = regressFolder()): string {
  const { seed, steps, invariant, date, story } = regression;
  mkdirSync(folder, { recursive: true });
  const path = join(folder, `${invariant.toLowerCase()}-${seed}.json`);
  const text = { seed, steps, invariant, date, story, overrides: regression.overrides };
  writeFileSync(path, `${JSON.stringify(text, undefined, 2)}\n`);
  return path;
}

/** All options of the recorded run. */
export function regressionOptions({ seed, steps, overrides }: Regression): SimOptions {
  return { ...calmOptions(seed, steps), ...overrides };
}

/** Turns a failed run with these options into a regression. */
export function regressionOf(options: SimOptions, about: Omit<Regression, "steps" | "overrides">): Regression {
  const { seed } = about;
  return { ...about, steps: options.steps, overrides: activeOptions(options, seed) };
}

function parse(name: string, text: string): Regression {
  const { seed, steps, overrides, invariant, date, story }: Regression = JSON.parse(text);
  const numbers = Number.isSafeInteger(seed) && Number.isSafeInteger(steps);
  const texts = [invariant, date, story].every((field) => typeof field === "string" && field !== "");
  if (!numbers || !texts || !/^\d{4}-\d\d-\d\d$/.test(date))
    throw new RangeError(`${name}: a field is missing or wrong`);
  return { seed, steps, overrides: checkOverrides(Object.entries(overrides)), invariant, date, story };
}
