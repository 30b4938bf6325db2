/** Installs the package from a git address. A file of its own, so that this build runs beside that of the tarball. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import * as path from "node:path";
import { test } from "node:test";
import { tempDir } from "../../kit/temp.js";
import { copyCheckout, npm, run, tryPackage } from "./pack.js";

test("npm installs a clone from its git address, and builds it without its tests", async () => {
  const [clone, folder] = [await tempDir(), await tempDir()];
  copyCheckout(clone);
  // An install must not spend its time on the tests, so it does not notice these.
  for (const name of ["test/kit/broken.ts", "shared/broken.test.ts"])
    writeFileSync(path.join(clone, name), "not { code");
  const author = ["-c", "user.name=test", "-c", "user.email=test@localhost"];
  for (const args of [
    ["init", "--quiet"],
    ["add", "--all"],
    [...author, "commit", "--quiet", "--message", "all"],
  ]) {
    const { code, stderr } = await run("git", args, clone);
    assert.equal(code, 0, stderr);
  }
  writeFileSync(path.join(folder, "package.json"), JSON.stringify({ private: true }));
  writeFileSync(path.join(folder, ".npmrc"), "allow-git=root\n");
  const flags = ["--no-audit", "--no-fund", "--prefer-offline"];
  const installed = await npm(["install", ...flags, `git+file://${clone}`], folder);
  assert.equal(installed.code, 0, installed.stderr);
  await tryPackage(folder);
});
