/** Checks the manifest, the lockfile, the `drumline` command, and the bootstrap script behind the npm scripts. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { chmodSync, copyFileSync, cpSync, existsSync, mkdtempSync, rmSync, statSync, symlinkSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { ROOT, read } from "./scan.js";

interface Manifest {
  readonly dependencies: Record<string, string>;
  readonly devDependencies: Record<string, string>;
  readonly scripts: Record<string, string>;
  readonly exports: Record<string, string | { readonly types: string; readonly default: string }>;
}
const manifest: Manifest = JSON.parse(read("package.json"));

function run(args: readonly string[], cwd = ROOT): Promise<{ code: number; stdout: string; stderr: string }> {
  return new Promise((done) => {
    execFile(process.execPath, args, { cwd }, (error, stdout, stderr) => {
      done({ code: typeof error?.code === "number" ? error.code : 0, stdout, stderr });
    });
  });
}

test("versions are exact", () => {
  const all = { ...manifest.dependencies, ...manifest.devDependencies };
  for (const [name, version] of Object.entries(all)) assert.match(version, /^(npm:[a-z-]+@)?\d+\.\d+\.\d+$/, name);
});

test("the lockfile matches package.json and names no registry host", () => {
  const lock: {
    packages: Record<string, Partial<Manifest> & { resolved?: string; integrity?: string; link?: boolean }>;
  } = JSON.parse(read("package-lock.json"));
  const { "": top, ...packages } = lock.packages;
  assert.deepEqual(top?.dependencies, manifest.dependencies);
  assert.deepEqual(top?.devDependencies, manifest.devDependencies);
  for (const [path, { resolved, integrity }] of Object.entries(packages)) {
    assert.equal(resolved, undefined, path);
    assert.ok(integrity?.startsWith("sha512-"), path);
  }
});

/** npm runs these scripts automatically: when it installs the package from git, and when it packs it. */
const LIFE_CYCLE = ["prepare", "prepack"];

test("the only npm lifecycle scripts are prepare and prepack", () => {
  for (const name of Object.keys(manifest.scripts)) {
    if (!LIFE_CYCLE.includes(name)) assert.doesNotMatch(name, /^(pre|post)/);
  }
});

test("every package export has a source", () => {
  for (const [name, target] of Object.entries(manifest.exports)) {
    if (typeof target === "string") continue;
    for (const path of [target.types, target.default]) {
      const source = path.replace(/^\.\/dist\//, "").replace(/(\.d\.ts|\.js)$/, ".ts");
      assert.ok(existsSync(join(ROOT, source)), `${name}: no ${source}`);
    }
  }
});

test("the drumline command can be executed", () => {
  assert.equal(statSync(join(ROOT, "deploy/drumline.cjs")).mode & 0o111, 0o111);
  assert.ok(read("deploy/drumline.cjs").startsWith("#!/usr/bin/env node\n"));
});

test("without a build the drumline command says what to do, in a checkout and in a package", async () => {
  const folder = mkdtempSync(join(tmpdir(), "drumline not built "));
  try {
    for (const path of ["deploy/drumline.cjs", "deploy/launcher"])
      cpSync(join(ROOT, path), join(folder, path), { recursive: true });
    const status = [join(folder, "deploy/drumline.cjs"), "status"];
    const inPackage = "drumline: this package has no build: install it with its scripts\n";
    assert.deepEqual(await run(status, folder), { code: 1, stdout: "", stderr: inPackage });
    copyFileSync(join(ROOT, "tsconfig.json"), join(folder, "tsconfig.json"));
    const inCheckout = "drumline: not built yet: run npm start\n";
    assert.deepEqual(await run(status, folder), { code: 1, stdout: "", stderr: inCheckout });
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test("compiled code is cached only where no other user can write", (t) => {
  const cacheDirectory: (parent: string) => string | undefined = createRequire(import.meta.url)(
    join(ROOT, "deploy/launcher/cache-directory.cjs"),
  );
  const parent = mkdtempSync(join(tmpdir(), "drumline-cache-"));
  t.after(() => rmSync(parent, { recursive: true }));
  const path = cacheDirectory(parent);
  assert.ok(path !== undefined && statSync(path).mode % 0o1000 === 0o700);
  assert.equal(cacheDirectory(parent), path);
  chmodSync(path, 0o777);
  assert.equal(cacheDirectory(parent), undefined);
  rmSync(path, { recursive: true });
  symlinkSync(tmpdir(), path);
  assert.equal(cacheDirectory(parent), undefined);
});

test("the command and the bootstrap report a Node version that is too old", async () => {
  const old = 'Object.defineProperty(process, "versions", { value: { ...process.versions, node: "25.9.0" } });';
  const preload = ["--import", `data:text/javascript,${encodeURIComponent(old)}`];
  const stderr = "drumline: Node 25.9.0 is not supported, expected 26 or newer\n";
  for (const args of [
    ["deploy/drumline.cjs", "--version"],
    ["deploy/build/bootstrap.mjs", "build"],
  ]) {
    assert.deepEqual(await run([...preload, ...args]), { code: 1, stdout: "", stderr });
  }
});

test("an unknown verb of the bootstrap is a usage error that names the verbs", async () => {
  const { code, stdout, stderr } = await run(["deploy/build/bootstrap.mjs", "dance"]);
  assert.equal(code, 2);
  assert.equal(stdout, "");
  assert.match(stderr, /^drumline: unknown verb dance, expected one of: build docs lint fix test .*demo/);
});
