import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync } from "node:fs";
import { test } from "node:test";
import { tempDir } from "../../../test/kit/temp.js";

const PROGRAM = `
import { ProcessLifecycle } from ${JSON.stringify(new URL("./process-lifecycle.js", import.meta.url).href)};
new ProcessLifecycle().becomeReady();
process.kill(process.pid, "SIGKILL");
`;

test("a process that is killed after it became ready leaves its compiled code for the next start", async () => {
  const cache = await tempDir();
  const env = { NODE_COMPILE_CACHE: cache };
  const [, signal] = await once(spawn(process.execPath, ["--input-type=module", "-e", PROGRAM], { env }), "exit");
  assert.equal(signal, "SIGKILL");
  assert.ok(readdirSync(cache, { recursive: true, withFileTypes: true }).some((entry) => entry.isFile()));
});
