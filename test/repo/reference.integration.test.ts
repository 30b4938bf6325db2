/** Checks that docs/reference/configuration.md, docs/reference/commands.md and docs/reference/metrics.md match the compiled product. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { ROOT, read } from "./scan.js";

test("the generated pages are up to date (run: npm run build && node deploy/build/gen-reference.mjs)", async () => {
  const dist = fileURLToPath(new URL("../../", import.meta.url));
  const args = ["deploy/build/gen-reference.mjs", "--print", dist];
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: ROOT });
  const pages: Record<string, string> = JSON.parse(stdout);
  assert.equal(Object.keys(pages).length, 3);
  for (const [path, text] of Object.entries(pages)) assert.equal(read(path), text, path);
});
