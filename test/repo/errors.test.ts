/** Checks that docs/reference/errors.md matches shared/errors.ts. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { ERROR_CODES } from "../../shared/errors.js";
import { codeFiles, ROOT, read } from "./scan.js";

test("docs/reference/errors.md is up to date (run: npm run build && node deploy/build/gen-errors.mjs)", async () => {
  const compiled = fileURLToPath(new URL("../../shared/errors.js", import.meta.url));
  const args = ["deploy/build/gen-errors.mjs", "--print", compiled];
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: ROOT });
  assert.equal(read("docs/reference/errors.md"), stdout);
});

test("every code is one line that fits into the table", () => {
  for (const [code, { text, try: hint }] of Object.entries(ERROR_CODES)) {
    assert.match(code, /^DL_ERR_[A-Z_]+$/);
    for (const line of [text, hint]) assert.match(line, /^[^\n|]+$/, code);
  }
});

test("error codes named in the code are in the table", () => {
  const known = new Set(Object.keys(ERROR_CODES));
  const named = codeFiles().flatMap((path) =>
    [...read(path).matchAll(/"(DL_ERR_[A-Z_]+)"/g)].map(([, code = ""]) => ({ path, code })),
  );
  assert.ok(named.length > 100);
  for (const { path, code } of named) assert.ok(known.has(code), `${path}: ${code}`);
});
