import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { HANG_MS } from "../../test/kit/wait.js";

const PROGRAM = fileURLToPath(new URL("../../test/kit/stray-process.js", import.meta.url));

for (const order of ["before", "after"]) {
  test(`only the errors of an effect are kept from the process, with signal-exit imported ${order} it`, async () => {
    const { stdout } = await promisify(execFile)(process.execPath, [PROGRAM, order], { timeout: HANG_MS });
    const whens = ["effect first", "effect loaded", "effect unloaded", "effect redefined", "process outside"];
    const expected = whens.flatMap((when) => ["promise", "microtask", "timer"].map((how) => `${when} ${how}`));
    assert.deepEqual(JSON.parse(stdout), expected.sort());
  });
}
