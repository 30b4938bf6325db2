/**
 * Runs the programs of a release (programs/<release>/) with its own package and with the present build. A list of names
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
import { releases } from "./pack.js";

const PROGRAMS = join(ROOT, "test", "compat", "programs");
const ENDINGS = { quick: /^[\w-]+\.mjs$/, long: /\.long\.mjs$/ };
/** Modules that programs import. */
const MODULES = ["shop.mjs"];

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

/** Declares a test for each program of this kind. */
export function testPrograms(kind: keyof typeof ENDINGS): void {
  for (const release of releases()) {
    const names = readdirSync(join(PROGRAMS, release)).filter((name) => ENDINGS[kind].test(name));
    for (const name of names.filter((one) => !MODULES.includes(one))) {
      test(`${name} of ${release} does the same with the present build`, async () => {
        const ports = await freePortTriples(4);
        const homes = [(await oldBuild(release)).home, ROOT];
        const runs = homes.map((home, i) => run(join(release, name), home, ports.slice(2 * i, 2 * i + 2)));
        // Both must have ended before their directories are removed.
        await Promise.allSettled(runs);
        const [then, now] = await Promise.all(runs);
        assert.notDeepEqual(then, [""]);
        assert.deepEqual(now, then);
      });
    }
  }
}
