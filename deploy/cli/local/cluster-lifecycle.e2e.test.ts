/** Tests that a local deployment stops when its parent process ends, as it does when its terminal is closed. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync } from "node:fs";
import { test } from "node:test";
import { tempDir } from "../../../test/kit/temp.js";
import { HANG_MS } from "../../../test/kit/wait.js";

const PROGRAM = `
import { exitCodeOf, withCluster } from ${JSON.stringify(new URL("./cluster-lifecycle.js", import.meta.url).href)};
const view = { phase() {}, note() {}, end() {} };
process.exitCode = await withCluster({ name: "test" }, view, async (_cluster, stop) => {
  process.send("running");
  await new Promise((resolve) => stop.addEventListener("abort", resolve));
  return exitCodeOf(stop);
});`;

test("the end of the parent stops the work, and removes the directory", { timeout: HANG_MS }, async (t) => {
  const directory = await tempDir();
  const child = spawn(process.execPath, ["--input-type=module", "-e", PROGRAM], {
    env: { ...process.env, TMPDIR: directory },
    stdio: ["ignore", "inherit", "inherit", "ipc"],
  });
  t.after(() => child.kill("SIGKILL"));
  const exited = once(child, "exit");
  await Promise.race([once(child, "message"), exited]);
  assert.equal(readdirSync(directory).length, 1);
  child.disconnect();
  assert.deepEqual(await exited, [129, null]);
  assert.deepEqual(readdirSync(directory), []);
});
