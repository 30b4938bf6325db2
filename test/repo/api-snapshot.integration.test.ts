/**
 * Checks that api.txt matches the compiled declarations and the defaults in the code, so that every change of the public
 * interface is visible.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { ROOT, read } from "./scan.js";

const COMPILED = fileURLToPath(new URL("../../", import.meta.url));

async function report(flag: string): Promise<string> {
  const { stdout } = await promisify(execFile)(process.execPath, ["deploy/build/gen-api.mjs", flag, COMPILED], {
    cwd: ROOT,
  });
  return stdout;
}

test("test/repo/api.txt is up to date (run: npm run docs)", async () => {
  assert.equal(read("test/repo/api.txt"), await report("--print"));
});

test("every exported symbol, and every method of an exported class or interface, has a doc comment", async () => {
  assert.equal(await report("--undocumented"), "");
});
