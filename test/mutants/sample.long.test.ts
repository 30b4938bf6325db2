/** Hunts the quick planted bugs, which shows that the simulators and tests can fail. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { runProgram } from "../kit/child.js";
import { HANG_MS } from "../kit/wait.js";
import { findTrees } from "./build.js";

test("every quick planted bug is caught", async (t) => {
  // The quick volume of a test must be enough to catch its bug, as in `npm run mutants`.
  delete process.env["DRUMLINE_TEST_LONG"];
  const args = [fileURLToPath(new URL("./run.js", import.meta.url)), "--quick", "--tests-first", "--parallel", "1"];
  const { code, lines, errors } = await runProgram(args, { cwd: findTrees().root, stallMs: HANG_MS, signal: t.signal });
  assert.equal(code, 0, `${lines.join("\n")}\n${errors}`);
});
