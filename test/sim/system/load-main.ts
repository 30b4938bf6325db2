/** Command line of the seeded runs of real clients under load and faults: `npm run sim -- system-load …`. */
import { errorText } from "../../../shared/errors.js";
import { clusterMain } from "../seeds/cluster-command.js";
import type { ClusterRun, ClusterSpec } from "../seeds/cluster-shrink.js";
import { openFor, playOrdinary, playOverload } from "./load-oracle.js";
import { LoadRun } from "./load-run.js";
import { drawScenario, LOAD_FAULTS } from "./load-scenarios.js";
import { describeWorkload, drawOrdinary, drawOverload } from "./load-workloads.js";
import type { Fault } from "./options.js";

interface Drawn {
  readonly name: string;
  open(): Promise<LoadRun>;
  play(run: LoadRun): Promise<string>;
}

/** Of four consecutive seeds, one plays a fixed scenario, two draw an ordinary workload, and one draws an overload. */
function draw(seed: number, steps: number, faults: readonly Fault[]): Drawn {
  if (seed % 4 === 0) {
    const { name, hosts, play } = drawScenario(seed / 4, steps);
    return { name, open: () => LoadRun.open(seed, { hosts, faults }), play };
  }
  if (seed % 4 === 3) {
    const overload = drawOverload(seed);
    const name = `${overload.factor} times the capacity of ${describeWorkload(overload)}`;
    return { name, open: () => openFor(seed, overload), play: (run) => playOverload(run, overload) };
  }
  const workload = drawOrdinary(seed);
  const name = `ordinary ${describeWorkload(workload)}`;
  return { name, open: () => openFor(seed, workload), play: (run) => playOrdinary(run, workload) };
}

async function runSeed({ seed, steps, faults: chosen }: ClusterSpec): Promise<ClusterRun> {
  const faults = LOAD_FAULTS.filter((fault) => chosen?.includes(fault) ?? true);
  const { name, open, play } = draw(seed, steps, faults);
  const run = await open();
  const figures = await play(run).catch((error: unknown) => run.fail(errorText(error)));
  const { problem, trace, events, log } = run.result();
  const summary = `${name}: ${figures ?? "failed"}; ${events} events`;
  return { problems: problem === "" ? [] : [problem], trace, summary, faults, log };
}

process.exitCode = await clusterMain({
  name: "system-load",
  about: "Real clients, hosts and masters under load and faults, on virtual time",
  faults: LOAD_FAULTS,
  steps: { unit: "seconds", normal: 10 },
  run: runSeed,
});
