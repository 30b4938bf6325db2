/**
 * Tests what is printed about a failed seed of whole hosts: the smaller run, the command that repeats it, the diagram.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { commandOf } from "./cluster-command.js";
import { type ClusterRun, type ClusterSpec, shrinkCluster } from "./cluster-shrink.js";
import { drawLog } from "./log-diagram.js";

const FAULTS = ["crash", "split", "stall"];

/** A fake run: violates R1 with at least 700 steps and both faults; otherwise violates R9 if it has sessions. */
async function run({ steps, faults = FAULTS, sessions = 3 }: ClusterSpec): Promise<ClusterRun> {
  const fails = steps >= 700 && faults.includes("crash") && faults.includes("split");
  const problems = fails ? [`R1: index ${steps} differs`] : sessions === 0 ? [] : ["R9: another problem"];
  return { problems, trace: "", summary: "", faults, log: [] };
}

test("a smaller run has the same problem, fewer faults, no sessions and a shorter time", async () => {
  const spec = { seed: 7, steps: 6_000, sessions: 3 };
  const { spec: smaller, result, runs } = await shrinkCluster(run, spec, await run(spec), 100);
  assert.deepEqual(smaller, { seed: 7, steps: 777, sessions: 0, faults: ["crash", "split"] });
  assert.deepEqual([result.problems, runs > 5], [["R1: index 777 differs"], true]);
  const limited = await shrinkCluster(run, spec, await run(spec), 2);
  assert.deepEqual([limited.runs, limited.spec.steps], [2, 3_600]);
});

test("the command repeats exactly what ran", () => {
  const simulator = { name: "hosts", steps: { unit: "ms", normal: 6_000 } } as const;
  assert.equal(commandOf(simulator, { seed: 7, steps: 6_000 }), "npm run sim -- hosts --seed 7");
  assert.equal(
    commandOf(simulator, { seed: 7, steps: 777, faults: ["crash", "split"], sessions: 0 }),
    "npm run sim -- hosts --seed 7 --steps 777 --faults crash,split --sessions 0",
  );
});

test("the log diagram shows lines at their machine, requests as arrows, and other events across all columns", () => {
  const log = [
    "10.4 crash 1",
    "11.2 host 1 is dead",
    "20 master 2 wants 1.0.1.2: create 1/3 of host 01.1, term 2",
    "25 calm",
    "30 host 1 is back",
  ];
  assert.deepEqual(
    drawLog(log).map((line) => line.replace(/\s+/g, " ").replace(/[─═]+/g, "─")),
    [
      " ms machine 0 machine 1 machine 2",
      " 10 │ crash 1",
      " 11 · host 1 is dead",
      " 20 │◀─create 1/3─┼─│",
      " 25 ─ calm ─",
      " 30 │ │ host 1 is back │",
    ],
  );
});
