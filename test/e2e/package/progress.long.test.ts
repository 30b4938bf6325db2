/** A build during `npm install` says on the terminal that it runs, although npm hides the output of scripts. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { tempDir } from "../../kit/temp.js";
import { HANG_MS } from "../../kit/wait.js";
import { ROOT } from "../../repo/scan.js";

const skip = process.platform !== "linux" && "needs script and setsid of util-linux";

test("a build with hidden output reports to the terminal, and runs without one", { skip }, async () => {
  const cwd = await tempDir();
  const module = JSON.stringify(pathToFileURL(join(ROOT, "deploy/build/progress.mjs")));
  writeFileSync(
    join(cwd, "build.mjs"),
    `import { withProgress } from ${module}; 
    await withProgress(() => new Promise((done) => setTimeout(done, 1_100)).then(() => console.log("work")));`,
  );
  const run = (program: string, args: readonly string[], level = "notice"): string => {
    const env = { ...process.env, BUILD_NODE: process.execPath, npm_config_loglevel: level };
    const { status, stdout } = spawnSync(program, args, { cwd, env, timeout: HANG_MS });
    assert.equal(status, 0);
    return String(stdout);
  };
  const onTerminal = ["-qec", '"$BUILD_NODE" build.mjs >/dev/null 2>&1', "/dev/null"];
  assert.match(run("script", onTerminal), /drumline: building from source.*drumline: built in \d+ s/s);
  assert.equal(run("script", onTerminal, "silent"), "");
  assert.equal(run("setsid", ["--wait", process.execPath, "build.mjs"]), "work\n");
});
