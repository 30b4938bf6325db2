/** Command line of the seeded runs with splits: `npm run sim -- splits …`. */
import { clusterMain } from "../kit/seeds/cluster-command.js";
import { ROUNDS } from "./errand-run.js";
import { OBJECT_FAULTS } from "./object-faults.js";
import { splitRun } from "./split-run.js";

process.exitCode = await clusterMain({
  name: "splits",
  about: "Shards of objects that split under calls and faults, on virtual time",
  faults: OBJECT_FAULTS,
  steps: { unit: "rounds of calls", normal: ROUNDS },
  run: ({ seed, steps, faults }) =>
    splitRun({ seed, rounds: steps, faults: faults?.flatMap((name) => OBJECT_FAULTS.filter((one) => one === name)) }),
});
