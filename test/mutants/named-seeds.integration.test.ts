/** The seeds that planted bugs name, without the bugs. Each reaches a rule of safety that the first seeds do not. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { HANG_MS } from "../kit/wait.js";
import { MUTANTS } from "./bank.js";
import { findTrees } from "./build.js";
import { firstFailure, namedRun, type SeedRun } from "./seed-runs.js";

function commandOf({ simulator, first, flags }: SeedRun): string {
  return ["npm run sim --", simulator === "simulation" ? "core" : simulator, "--seed", first, ...flags].join(" ");
}

const { root, compiled } = findTrees();
// Several bugs may name the same seed.
const runs = new Map(MUTANTS.flatMap((mutant) => namedRun(mutant) ?? []).map((run) => [commandOf(run), run]));

for (const [command, run] of runs) {
  test(command, async ({ signal }) => {
    assert.equal(await firstFailure(run, compiled, { cwd: root, stallMs: HANG_MS, signal }), undefined);
  });
}
