/** Command line of the seeded runs of objects: `npm run sim -- objects …`. */
import { clusterMain } from "../kit/seeds/cluster-command.js";
import { errandRun, ROUNDS } from "./errand-run.js";
import { OBJECT_FAULTS } from "./object-faults.js";

process.exitCode = await clusterMain({
  name: "objects",
  about: "Effects, timers, expiry and replies of objects on virtual time",
  faults: OBJECT_FAULTS,
  steps: { unit: "rounds of calls", normal: ROUNDS },
  run: ({ seed, steps, faults }) =>
    errandRun({ seed, rounds: steps, faults: faults?.flatMap((name) => OBJECT_FAULTS.filter((one) => one === name)) }),
});
