/** The command line of the simulators that draw a workload. A seed fails there if it misses any outcome. */
import { type ClusterSimulator, clusterMain } from "../seeds/cluster-command.js";
import type { Measurement } from "./load-oracle.js";

export function workloadMain(
  simulator: Pick<ClusterSimulator, "name" | "about">,
  measure: (seed: number) => Promise<Measurement>,
): Promise<number> {
  const counts = { drawn: 0, judged: 0 };
  return clusterMain({
    ...simulator,
    faults: [],
    steps: { unit: "workloads", normal: 1 },
    async run({ seed }) {
      const { name, run, isJudged, misses, figures } = await measure(seed);
      counts.drawn += 1;
      counts.judged += Number(isJudged);
      const { problem, trace, events, log } = run.result();
      const problems = [...(problem === "" ? [] : [problem]), ...misses.map((miss) => `${miss}: ${figures}`)];
      return { problems, trace, summary: `${name}: ${figures}; ${events} events`, faults: [], log };
    },
    totals: () => `${counts.judged} of ${counts.drawn} workloads were judged`,
  });
}
