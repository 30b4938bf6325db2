/** A benchmark keeps its directory after a native crash, but not after a kill. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { test } from "node:test";
import { tempDir } from "../kit/temp.js";
import { removeUnlessCrashed } from "./crashes.js";

test("a directory is removed after a kill, and kept after a crash", async (t) => {
  t.mock.method(process.stderr, "write", () => true);
  for (const signal of ["KILL", "SEGV"]) {
    const directory = await tempDir();
    await once(spawn("sh", ["-c", `kill -${signal} $$`], { cwd: directory }), "exit");
    removeUnlessCrashed(directory);
    assert.equal(existsSync(directory), signal === "SEGV");
  }
});
