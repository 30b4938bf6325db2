/** Command line of the seeded runs of real clients under load and faults: `npm run sim -- system-load …`. */
import { errorText } from "../../../shared/errors.js";
import { clusterMain } from "../seeds/cluster-command.js";
import type { ClusterRun, ClusterSpec } from "../seeds/cluster-shrink.js";
import { compareOrdinary, openFor, playOverload } from "./load-oracle.js";
import { LoadRun } from "./load-run.js";
import { drawScenario, LOAD_FAULTS } from "./load-scenarios.js";
import { describeWorkload, drawOrdinary, drawOverload } from "./load-workloads.js";
import type { Fault } from "./options.js";

interface Played {
  readonly name: string;
  readonly run: LoadRun;
  readonly figures: string;
}

const ordinary = { drawn: 0, judged: 0 };

async function playOn(run: LoadRun, name: string, play: (run: LoadRun) => Promise<string>): Promise<Played> {
  const figures = await play(run).catch((error: unknown) => run.fail(errorText(error)));
  return { name, run, figures: figures ?? "failed" };
}

/** Of four consecutive seeds, one plays a fixed scenario, two draw an ordinary workload, and one draws an overload. */
async function playSeed(seed: number, steps: number, faults: readonly Fault[]): Promise<Played> {
  if (seed % 4 === 0) {
    const { name, hosts, play } = drawScenario(seed / 4, steps);
    return await playOn(await LoadRun.open(seed, { hosts, faults }), name, play);
  }
  if (seed % 4 === 3) {
    const overload = drawOverload(seed);
    const name = `${overload.factor} times the capacity of ${describeWorkload(overload)}`;
    return await playOn(await openFor(seed, overload), name, (run) => playOverload(run, overload));
  }
  const { name, run, figures, judged } = await compareOrdinary(seed, drawOrdinary(seed));
  ordinary.drawn += 1;
  if (judged.length > 0) ordinary.judged += 1;
  return { name: `ordinary ${name}`, run, figures };
}

async function runSeed({ seed, steps, faults: chosen }: ClusterSpec): Promise<ClusterRun> {
  const faults = LOAD_FAULTS.filter((fault) => chosen?.includes(fault) ?? true);
  const { name, run, figures } = await playSeed(seed, steps, faults);
  const { problem, trace, events, log } = run.result();
  const summary = `${name}: ${figures}; ${events} events`;
  return { problems: problem === "" ? [] : [problem], trace, summary, faults, log };
}

process.exitCode = await clusterMain({
  name: "system-load",
  about: "Real clients, hosts and masters under load and faults, on virtual time",
  faults: LOAD_FAULTS,
  steps: { unit: "seconds", normal: 10 },
  run: runSeed,
  totals: () => `${ordinary.judged} of ${ordinary.drawn} ordinary workloads were judged`,
});
