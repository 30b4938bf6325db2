/** Command line of the fixed scenarios of real clients under load and faults: `npm run sim -- system-load …`. */
import { errorText } from "../../../shared/errors.js";
import { clusterMain } from "../seeds/cluster-command.js";
import type { ClusterRun, ClusterSpec } from "../seeds/cluster-shrink.js";
import { LoadRun } from "./load-run.js";
import { drawScenario, LOAD_FAULTS } from "./load-scenarios.js";

async function runSeed({ seed, steps, faults: chosen }: ClusterSpec): Promise<ClusterRun> {
  const faults = LOAD_FAULTS.filter((fault) => chosen?.includes(fault) ?? true);
  const { name, hosts, play } = drawScenario(seed, steps);
  const run = await LoadRun.open(seed, { hosts, faults });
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
