/** Command line of the seeded runs of objects: `npm run sim -- objects …`. */
import { clusterMain } from "../seeds/cluster-command.js";
import { OBJECT_FAULTS, PAIRS } from "./object-faults.js";
import { objectRun, STRIKES } from "./object-run.js";

const met = new Map(PAIRS.map((pair) => [pair, 0]));

process.exitCode = await clusterMain({
  name: "objects",
  about: "All features of objects together, under faults and on virtual time",
  faults: OBJECT_FAULTS,
  steps: { unit: "faults of hosts", normal: STRIKES },
  async run({ seed, steps, faults: names }) {
    const faults = names?.flatMap((name) => OBJECT_FAULTS.filter((one) => one === name));
    const result = await objectRun({ seed, strikes: steps, faults });
    for (const pair of result.pairs) met.set(pair, (met.get(pair) ?? 0) + 1);
    return result;
  },
  totals: () => `features that met: ${[...met].map(([pair, count]) => `${count} × ${pair}`).join(", ")}`,
});
