/** Command line of the seeded runs that lose a failure domain during moves: `npm run sim -- system-moves …`. */
import { clusterMain } from "../seeds/cluster-command.js";
import { COMPLICATIONS, DomainLossRun, drawDomainLoss } from "./domain-loss-run.js";

process.exitCode = await clusterMain({
  name: "system-moves",
  about: "Masters and hosts on virtual time lose a zone or a machine permanently while replicas move",
  faults: COMPLICATIONS,
  steps: { unit: "runs", normal: 1 },
  run: async ({ seed, faults }) => {
    const chosen = faults && { complications: COMPLICATIONS.filter((one) => faults.includes(one)) };
    const run = new DomainLossRun(drawDomainLoss(seed, chosen));
    const { problem, trace, log } = await run.run();
    return {
      problems: problem === "" ? [] : [problem],
      trace,
      summary: run.summary,
      faults: run.loss.complications,
      log,
    };
  },
});
