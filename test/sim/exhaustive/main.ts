/**
 * Visits all states of the small worlds in worlds.ts; with words only the worlds whose name contains one of them.
 *   npm run sim -- worlds [--states N] [word…]      --states: give up a world after N states
 * Prints a line per world. Exit code 1 if an invariant is violated, with the shortest path to the violation.
 */
import { command, positive, read } from "../../command.js";
import { explore } from "./explore.js";
import { WORLDS } from "./worlds.js";

const defined = command("sim -- worlds", "All states of small clusters, breadth first; code 1 if an invariant breaks")
  .argument("[word...]", "only worlds whose name contains one of them")
  .option("--states <n>", "give a world up after so many", positive, 1_000_000);
const { states: statesMax } = read<{ readonly states: number }>(defined);
const words = defined.args;
for (const { name, bounds, statesMin, reaches = [] } of WORLDS) {
  if (words.length > 0 && !words.some((word) => name.includes(word))) continue;
  const startedMs = performance.now();
  try {
    const { states, transitions, depth, complete, leaderships } = explore({ ...bounds, statesMax });
    const seconds = ((performance.now() - startedMs) / 1000).toFixed(1);
    const verdict = complete ? "all" : "given up";
    if (complete && states < statesMin) throw new Error(`only ${states} states, at least ${statesMin} expected`);
    const missing = reaches.find((leadership) => !leaderships.has(leadership));
    if (complete && missing !== undefined) throw new Error(`never reached: ${missing}`);
    process.stdout.write(`${name}: ${states} states (${verdict}), ${transitions} ways, depth ${depth}, ${seconds} s\n`);
  } catch (error) {
    process.stdout.write(`${name}: ${error instanceof Error ? error.message : error}\n`);
    process.exitCode = 1;
  }
}
