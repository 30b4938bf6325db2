/**
 * Runs the packed package in one process with libraries that applications use. Their versions are locked in this folder,
 * so that nothing else installs them. Each program starts its own mock server, and checks its results itself.
 */
import assert from "node:assert/strict";
import { cpSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { printed } from "../../kit/recipes.js";
import { tempDir } from "../../kit/temp.js";
import { HANG_MS } from "../../kit/wait.js";
import { ROOT } from "../../repo/scan.js";
import { npm, pack, run } from "../package/pack.js";

const QUIET = ["--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline"];
const SOURCE = join(ROOT, "test", "e2e", "libraries");
/** Two are parts of the others, and Next has tests of its own below. */
const LEFT_OUT = ["kit.mjs", "counter.mjs", "next.mjs"];

const project = await tempDir();
for (const name of ["package.json", "package-lock.json", "programs"])
  cpSync(join(SOURCE, name), join(project, name), { recursive: true });
writeFileSync(join(project, "drumline-spans.mjs"), printed("docs/operate/tracing.md", "bindStore"));
const installed = await npm(["install", ...QUIET, await pack(project)], project);
assert.equal(installed.code, 0, installed.stderr);

for (const program of readdirSync(join(SOURCE, "programs")).filter((name) => !LEFT_OUT.includes(name))) {
  test(`the package works together with ${program.replace(".mjs", "")}`, { timeout: 2 * HANG_MS }, async () => {
    const { code, stdout, stderr } = await run(process.execPath, [join(project, "programs", program)], await tempDir());
    assert.deepEqual([code, stdout], [0, "passed\n"], stderr);
  });
}

for (const uses of ["connect", "open"]) {
  test(`Next builds and runs an application that uses ${uses}`, { timeout: 4 * HANG_MS }, async () => {
    const program = join(project, "programs", "next.mjs");
    const { code, stdout, stderr } = await run(process.execPath, [program, uses], await tempDir());
    assert.deepEqual([code, stdout], [0, "passed\n"], stderr);
  });
}
