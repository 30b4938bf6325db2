/**
 * Runs each program of programs/ with the package of the previous release and with the present build. A list of names
 * cannot show a change of behaviour; these programs can.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cpSync, mkdirSync, readdirSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { childEnvironment } from "../../deploy/cli/local/drumline-process.js";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import { tempDir } from "../kit/temp.js";
import { HANG_MS } from "../kit/wait.js";
import { ROOT } from "../repo/scan.js";
import { oldBuild } from "./old-build.js";

const PROGRAMS = join(ROOT, "test", "compat", "programs");

/** Runs a program in a new project that has the package in `home` installed. Resolves to its lines. */
async function run(program: string, home: string, ports: readonly number[]): Promise<string[]> {
  const cwd = await tempDir();
  cpSync(PROGRAMS, join(cwd, "programs"), { recursive: true });
  mkdirSync(join(cwd, "node_modules"));
  symlinkSync(home, join(cwd, "node_modules", "drumline"));
  const args = [join("programs", program), ...ports.map(String)];
  const { stdout } = await promisify(execFile)(process.execPath, args, {
    cwd,
    env: childEnvironment(),
    timeout: HANG_MS,
  });
  return stdout.trimEnd().split("\n");
}

for (const name of readdirSync(PROGRAMS).filter((one) => one !== "kit.mjs")) {
  test(`${name} does the same with the previous release and with the present build`, async () => {
    const ports = await freePortTriples(2);
    const runs = [(await oldBuild()).home, ROOT].map((home, i) => run(name, home, ports.slice(i, i + 1)));
    // Both must have ended before their directories are removed.
    await Promise.allSettled(runs);
    const [then, now] = await Promise.all(runs);
    assert.notDeepEqual(then, [""]);
    assert.deepEqual(now, then);
  });
}
