/** Hunts a sample of the planted bugs, which shows that the simulators and tests can fail. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { runProgram } from "../kit/child.js";
import { HANG_MS } from "../kit/wait.js";
import { MUTANTS } from "./bank.js";
import { findTrees } from "./build.js";

// The volume and the seeds of the gate must be enough to catch a bug, as in `npm run mutants`.
delete process.env["DRUMLINE_TEST_LONG"];
delete process.env["DRUMLINE_TEST_SEED"];

async function hunt(flags: readonly string[], signal: AbortSignal): Promise<void> {
  const args = [fileURLToPath(new URL("./run.js", import.meta.url)), ...flags, "--parallel", "1"];
  const { code, lines, errors } = await runProgram(args, { cwd: findTrees().root, stallMs: HANG_MS, signal });
  assert.equal(code, 0, `${lines.join("\n")}\n${errors}`);
}

test("every quick planted bug is caught", (t) => hunt(["--quick", "--tests-first"], t.signal));

// What a seed does changes with the code that it runs.
test("the gate still catches every bug that names a seed", (t) => {
  const ids = MUTANTS.filter(({ seed }) => seed !== undefined).map(({ id }) => id);
  return hunt(["--gate", "--only", ids.join(",")], t.signal);
});
