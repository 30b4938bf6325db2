/** The watchdog in a process with a preload. crash-guard.integration.test.ts has what follows when it ends a host. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { tempDir } from "../../../test/kit/temp.js";
import { HANG_MS } from "../../../test/kit/wait.js";

test("a preload that fails in a second thread does not keep the watchdog from its work", async () => {
  const preload = join(await tempDir(), "preload.cjs");
  writeFileSync(preload, 'if (!require("node:worker_threads").isMainThread) throw new Error("the port is in use");');
  const program = `import(${JSON.stringify(new URL("./watchdog.js", import.meta.url).href)}).then(({ Watchdog }) => {
    new Watchdog(100, 1).begin("room.spin");
    setInterval(() => {}, 1000);
  })`;
  const env = { ...process.env, NODE_OPTIONS: `--require ${JSON.stringify(preload)}` };
  const { signal, stderr } = spawnSync(process.execPath, ["-e", program], { env, encoding: "utf8", timeout: HANG_MS });
  assert.match(stderr, /room\.spin has not returned/);
  assert.equal(signal, "SIGKILL");
});
