/** Runs seeds of a simulator in a compiled tree, with or without a planted bug, up to the first one that fails. */
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { type ChildOptions, runProgram } from "../kit/child.js";
import { GATE_SEEDS } from "../kit/volume.js";
import type { SeedLine } from "../sim/seeds/cluster-command.js";
import type { Mutant, Simulator } from "./mutant.js";

export const PROGRAMS: Readonly<Record<Simulator, string>> = {
  simulation: "test/sim/raft/worker.js",
  hosts: "test/sim/hosts/main.js",
  objects: "test/sim/hosts/objects-main.js",
  system: "test/sim/system/main.js",
};

export const CORE_STEPS = 5_000;
export const HUNTING_SEEDS = { simulation: 2_000, hosts: 60, objects: 30, system: 40 } as const;

export interface SeedRun {
  readonly simulator: Simulator;
  readonly first: number;
  readonly count: number;
  /** For the core. */
  readonly steps?: number;
  /** For the command line of the other simulators. */
  readonly flags: readonly string[];
}

export interface FailedSeed {
  readonly seed: number;
  /** The seed gave no result within `stallMs`. */
  readonly isStalled: boolean;
  /** The violated invariant, or the beginning of the problem. */
  readonly by: string;
  /** The whole text of the first problem. */
  readonly first: string;
  /** The whole text of the failure. */
  readonly detail: string;
}

/** The seeds and options with which a full hunt looks for this bug. */
export function huntingRun(simulator: Simulator, { faults }: Mutant): SeedRun {
  const flags = {
    simulation: [],
    hosts: ["--steps", "4000", "--sessions", "2"],
    objects: faults === undefined ? [] : ["--faults", faults],
    system: [],
  };
  return { simulator, first: 1, count: HUNTING_SEEDS[simulator], flags: flags[simulator] };
}

/** The seeds and options of the tests that use `GATE_SEEDS`. */
export function gateRun(simulator: Simulator): SeedRun {
  const count = GATE_SEEDS[simulator === "simulation" ? "core" : simulator];
  return { simulator, first: 1, count, flags: simulator === "hosts" ? ["--sessions", "0"] : [] };
}

/** The seed that the bug names, if any. */
export function namedRun(mutant: Mutant): SeedRun | undefined {
  if (mutant.seed === undefined) return undefined;
  const [simulator, first] = mutant.seed;
  return { ...huntingRun(simulator, mutant), first, count: 1 };
}

export function firstFailure(run: SeedRun, folder: string, options: ChildOptions): Promise<FailedSeed | undefined> {
  return run.simulator === "simulation" ? runCore(run, folder, options) : runCluster(run, folder, options);
}

async function runCore(run: SeedRun, folder: string, options: ChildOptions): Promise<FailedSeed | undefined> {
  const jobs: typeof import("../sim/raft/jobs.js") = await import(
    pathToFileURL(join(folder, "test/sim/raft/jobs.js")).href
  );
  const { first: firstSeed, count: seeds, steps = CORE_STEPS } = run;
  const stalled = new AbortController();
  const signal = AbortSignal.any([stalled.signal, ...(options.signal ? [options.signal] : [])]);
  const watch = setTimeout(() => stalled.abort(), options.stallMs);
  let next = firstSeed;
  let failed: FailedSeed | undefined;
  try {
    await jobs.runSeeds({ firstSeed, seeds, steps, workers: 1, stopAtFailure: true, signal }, (result) => {
      next += 1;
      if (!result.ok) {
        const { seed, invariant: by, why } = result;
        failed ??= { seed, isStalled: false, by, first: why, detail: why };
      }
      watch.refresh();
    });
  } finally {
    clearTimeout(watch);
  }
  return stalled.signal.aborted ? { seed: next, isStalled: true, by: "hangs", first: "", detail: "" } : failed;
}

async function runCluster(run: SeedRun, folder: string, options: ChildOptions): Promise<FailedSeed | undefined> {
  const { simulator, first, count, flags } = run;
  const args = [join(folder, PROGRAMS[simulator]), "--first-seed", `${first}`, "--seeds", `${count}`, ...flags];
  const { code, lines, errors } = await runProgram([...args, "--stop", "--json"], options);
  if (code === 0) return undefined;
  const results = lines.filter((line) => line.startsWith('{"seed":')).map((line): SeedLine => JSON.parse(line));
  const failed = results.find(({ problems }) => problems.length > 0);
  if (failed === undefined) {
    const isStalled = code === "hangs";
    const by = isStalled ? "hangs" : "crash";
    return { seed: first + results.length, isStalled, by, first: errors, detail: errors };
  }
  const detail = [...failed.problems, errors].join("\n");
  const by = detail.replace(/\n.*/s, "").slice(0, 80);
  return { seed: failed.seed, isStalled: false, by, first: failed.problems[0] ?? "", detail };
}
