/**
 * Hunts planted bugs: builds each one into a copy of the tree and runs one layer of tests after the other until one
 * catches it.
 *   npm run mutants -- [--quick] [--only id,id] [--from 57] [--minutes 10] [--seeds 2000] [--steps 5000]
 *                      [--parallel 2] [--tests-first] [--gate]
 * Prints each result immediately and a summary with the missed bugs at the end, also when it is stopped early. Exit
 * code 1 if a bug is missed, could not be hunted or was not reached, or if simulation alone catches less than 95 % of
 * the bugs that it can reach.
 */
import { rm } from "node:fs/promises";
import { command, positive, read, WORKERS } from "../command.js";
import { MUTANTS } from "./bank.js";
import { buildMutant, findTrees, type Trees } from "./build.js";
import { Layers } from "./layers.js";
import type { Mutant } from "./mutant.js";
import { CORE_STEPS, HUNTING_SEEDS } from "./seed-runs.js";
import { type Hunt, headText, rowText, summaryOf } from "./table.js";

interface Flags {
  readonly quick: boolean;
  readonly only?: string;
  readonly from: number;
  readonly minutes?: number;
  readonly seeds: number;
  readonly steps: number;
  readonly parallel: number;
  readonly testsFirst: boolean;
  readonly gate: boolean;
}

async function main(): Promise<number> {
  const flags = read<Flags>(
    command("mutants", "Plants known bugs, one at a time, and shows what catches each; code 1 if one is missed")
      .option("--quick", "only a chosen few", false)
      .option("--only <ids>", "only these, with commas between them")
      .option("--from <n>", "begin with the n-th of them", positive, 1)
      .option("--minutes <n>", "begin no other after this time", positive)
      .option("--seeds <n>", "seeds of the simulator for each", positive, HUNTING_SEEDS.simulation)
      .option("--steps <n>", "steps of a seed", positive, CORE_STEPS)
      .option("--tests-first", "begin with the tests that a bug names; does not judge the simulators", false)
      .option("--gate", "only with the seeds of the gate: the first ones, and the one that a bug names", false)
      .option("--parallel <n>", "bugs hunted at a time", positive, WORKERS),
  );
  const chosen = choose(flags);
  const hunts = await huntAll(chosen, flags);
  const { text, missed, enough } = summaryOf(hunts);
  print(text);
  const advice = flags.gate ? "find a seed for each, and enter it as `seed` in the bank" : "again";
  if (missed.length > 0) print(`${advice}: npm run mutants -- --only ${missed.join(",")}`);
  const hunted = hunts.map(({ mutant }) => mutant);
  const next = chosen.findIndex((mutant) => !hunted.includes(mutant));
  if (next >= 0) print(`stopped after ${hunts.length} of ${chosen.length}, go on with --from ${flags.from + next}`);
  return next < 0 && missed.length === 0 && (enough || flags.gate || chosen.length < MUTANTS.length) ? 0 : 1;
}

function choose({ quick, only, from }: Flags): readonly Mutant[] {
  const ids = only?.split(",");
  const chosen = MUTANTS.filter((m) => (ids === undefined ? !quick || m.quick === true : ids.includes(m.id)));
  const unknown = ids?.filter((id) => !chosen.some((m) => m.id === id)) ?? [];
  if (unknown.length > 0) throw new Error(`no mutant ${unknown.join(", ")}`);
  if (from > chosen.length) throw new Error(`--from is ${from}, there are ${chosen.length} mutants`);
  return chosen.slice(from - 1);
}

/**
 * Returns the results in the order in which they arrived. The first signal ends the running hunts, a second one the
 * process.
 */
async function huntAll(chosen: readonly Mutant[], flags: Flags): Promise<readonly Hunt[]> {
  const { seeds, steps, testsFirst, gate, minutes = Number.POSITIVE_INFINITY } = flags;
  const endMs = performance.now() + minutes * 60_000;
  const stop = new AbortController();
  for (const name of ["SIGINT", "SIGTERM"] as const) process.once(name, () => stop.abort());
  const trees = findTrees();
  const layers = new Layers(trees, { seeds, steps, testsFirst, gate, signal: stop.signal });
  const width = Math.max(...chosen.map(({ id }) => id.length));
  const hunts: Hunt[] = [];
  const waiting = [...chosen];
  const hunter = async (): Promise<void> => {
    while (performance.now() < endMs) {
      const next = waiting.shift();
      if (next === undefined) return;
      const result = await hunt(next, layers, trees);
      if (stop.signal.aborted) return;
      hunts.push(result);
      print(`${`${hunts.length}/${chosen.length}`.padStart(7)}  ${rowText(result, width)}`);
    }
  };
  print(`${" ".repeat(7)}  ${headText(width)}`);
  try {
    await Promise.all(Array.from({ length: flags.parallel }, hunter));
  } finally {
    await rm(trees.target, { recursive: true, force: true });
  }
  return hunts;
}

async function hunt(mutant: Mutant, layers: Layers, trees: Trees): Promise<Hunt> {
  const started = performance.now();
  const [first] = layers.of(mutant);
  const reachable = first === "simulation" || first === "hosts" || first === "objects";
  const seconds = (): number => (performance.now() - started) / 1000;
  try {
    const folder = await buildMutant(mutant, trees);
    const caught = await layers.hunt(mutant, folder);
    await rm(folder, { recursive: true, force: true });
    return { mutant, caught, reachable, seconds: seconds() };
  } catch (error) {
    const problem = error instanceof Error ? error.message : String(error);
    return { mutant, caught: undefined, problem, reachable, seconds: seconds() };
  }
}

function print(text: string): void {
  process.stdout.write(`${text}\n`);
}

process.exit(await main());
