/** Checks that docs/reference/api/ is what TypeDoc generates from the current comments and types. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { tempDir } from "../kit/temp.js";
import { ROOT, read } from "./scan.js";

const PAGES = "docs/reference/api";

test("the reference of the API is up to date (run: npm run docs)", async () => {
  const parent = await tempDir();
  await promisify(execFile)(process.execPath, ["deploy/build/gen-api-reference.mjs", parent], { cwd: ROOT });
  const names = readdirSync(join(parent, "api")).sort();
  assert.deepEqual(readdirSync(join(ROOT, PAGES)).sort(), names);
  const outdated = names.filter((name) => read(`${PAGES}/${name}`) !== readFileSync(join(parent, "api", name), "utf8"));
  assert.deepEqual(outdated, []);
});
