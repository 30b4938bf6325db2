/**
 * Tests of the packed package that need the npm registry: a real installation into an empty folder, and checks by
 * publint and Are The Types Wrong. Run with `npm run test:long -- checks.registry`.
 */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import * as path from "node:path";
import { test } from "node:test";
import { tempDir } from "../../kit/temp.js";
import { ROOT, read } from "../../repo/scan.js";
import { copyCheckout, npm, npmPack, run, tryPackage } from "./pack.js";

const QUIET = ["--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline"];

// The tests share one tarball, packed in a clone that was never built.
const unbuilt = await tempDir();
copyCheckout(unbuilt);
const packed = await npmPack(unbuilt);
const tarball = path.join(unbuilt, packed.filename);

test("npm installs the packed package into an empty folder, and its command runs there", async () => {
  const folder = await tempDir();
  writeFileSync(path.join(folder, "package.json"), JSON.stringify({ private: true }));
  const installed = await npm(["install", ...QUIET, tarball, "typescript@5.5.4"], folder);
  assert.equal(installed.code, 0, installed.stderr);
  await tryPackage(folder);
  await checkObjectTypes(folder);
  await checkLibraryTypes(folder);
});

/** Without `skipLibCheck`, a project also compiles the types of every package that ours lead to. */
async function checkLibraryTypes(folder: string): Promise<void> {
  const entries = ["", "/client", "/kv", "/objects", "/objects/testing", "/server", "/testing"];
  writeFileSync(path.join(folder, "all.mts"), entries.map((entry) => `import "drumline${entry}";\n`).join(""));
  const compilerOptions = { strict: true, noEmit: true, module: "nodenext", types: ["node"] };
  writeFileSync(path.join(folder, "all.json"), JSON.stringify({ compilerOptions, files: ["all.mts"] }));
  const compiler = path.join(ROOT, "node_modules/typescript-native/bin/tsc");
  const { code, stdout } = await run(process.execPath, [compiler, "-p", "all.json"], folder);
  assert.deepEqual([code, stdout], [0, ""]);
}

const CLIENT = `import { connect } from "drumline/objects";
import type { Account } from "./account.mjs";
const alice = (await connect("")).object<typeof Account>("account", "alice");
export const sum: number = (await alice.deposit(100)) + (await alice.balance());
// @ts-expect-error a wrong argument
await alice.deposit("100");
// @ts-expect-error a misspelt command
await alice.depositt(100);
`;

/** The JavaScript object of README.md gives a client its types, and definitions check themselves, with TypeScript 5.5, 6 and 7. */
async function checkObjectTypes(folder: string): Promise<void> {
  writeFileSync(path.join(folder, "account.mjs"), /```js\n([^`]*)```/.exec(read("README.md"))?.[1] ?? "");
  writeFileSync(path.join(folder, "client.mts"), CLIENT);
  const definitions = read("shared/objects/own-types.test.ts").split("\ntest(")[0] ?? "";
  const own = definitions
    .replace(/^import .* from "node:.*\n/gm, "")
    .replace(/"\.\/defin\w+\.js"/g, '"drumline/objects"');
  writeFileSync(path.join(folder, "own.mts"), own);
  const compilerOptions = {
    strict: true,
    allowJs: true,
    noEmit: true,
    skipLibCheck: true,
    module: "nodenext",
    types: [],
  };
  writeFileSync(
    path.join(folder, "tsconfig.json"),
    JSON.stringify({ compilerOptions, files: ["client.mts", "own.mts"] }),
  );
  for (const [base, name] of [
    [folder, "typescript"],
    [ROOT, "typescript"],
    [ROOT, "typescript-native"],
  ] as const) {
    const compiler = path.join(base, "node_modules", name, "bin/tsc");
    const { code, stdout } = await run(process.execPath, [compiler, "-p", "."], folder);
    assert.deepEqual([code, stdout], [0, ""], compiler);
  }
}

test("npm pack in a clone that was never built builds it first", () => {
  assert.ok(packed.files.some((file) => file.path === "dist/nodehost/index.js"));
});

test("an old Node gets a message from the command", async () => {
  const folder = await tempDir();
  const name = `node-${process.platform}-${process.arch}`;
  const installed = await npm(["install", ...QUIET, "--prefix", folder, `${name}@14.21.3`], folder);
  assert.equal(installed.code, 0, installed.stderr);
  const command = path.join(ROOT, "deploy/drumline.cjs");
  const { code, stderr } = await run(path.join(folder, "node_modules", name, "bin/node"), [command], folder);
  assert.deepEqual([code, stderr], [1, "drumline: Node 14.21.3 is not supported, expected 26 or newer\n"]);
});

test("publint reports no problems", async () => {
  const folder = await tempDir();
  const tool = ["exec", "--yes", "--prefer-offline", "--package=publint@0.3.25", "--"];
  const { code, stdout, stderr } = await npm([...tool, "publint", "run", tarball, "--strict"], folder);
  assert.equal(code, 0, stdout + stderr);
  assert.match(stdout, /All good/);
});

test("types resolve for importers and bundlers, and for require of modules", async () => {
  const folder = await tempDir();
  const tool = ["exec", "--yes", "--prefer-offline", "--package=@arethetypeswrong/cli@0.18.5", "--"];
  const args = ["attw", tarball, "--profile", "esm-only", "--format", "ascii", "--no-emoji"];
  const { code, stdout, stderr } = await npm([...tool, ...args], folder);
  assert.equal(code, 0, stdout + stderr);
});
