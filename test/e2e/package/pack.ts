/** Packs the package as it would be published, and installs it into an empty folder. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cpSync, existsSync, mkdirSync, readdirSync, symlinkSync, writeFileSync } from "node:fs";
import * as path from "node:path";
import { promisify } from "node:util";
import { ROOT, read } from "../../repo/scan.js";

export interface Outcome {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs a program to its end, whatever its exit code. */
export function run(command: string, args: readonly string[], cwd: string): Promise<Outcome> {
  return new Promise((done) => {
    execFile(command, args, { cwd, maxBuffer: 64 * 1024 * 1024 }, (error, stdout, stderr) => {
      done({ code: error === null ? 0 : typeof error.code === "number" ? error.code : 1, stdout, stderr });
    });
  });
}

/** Runs the npm that started this process, or else the one on the PATH. */
export function npm(args: readonly string[], cwd: string): Promise<Outcome> {
  const script = process.env.npm_execpath;
  const known = script !== undefined && path.basename(script) === "npm-cli.js" && existsSync(script);
  return known ? run(process.execPath, [script, ...args], cwd) : run("npm", args, cwd);
}

interface Packed {
  readonly filename: string;
  readonly files: readonly { readonly path: string }[];
}

/** Returns the report of `npm pack`. */
export async function npmPack(cwd: string, ...flags: string[]): Promise<Packed> {
  const { code, stdout, stderr } = await npm(["pack", "--json", ...flags], cwd);
  if (code !== 0) throw new Error(`npm pack: ${stderr}`);
  const [packed]: Packed[] = JSON.parse(stdout);
  if (packed === undefined) throw new Error(`npm pack answered ${stdout}`);
  return packed;
}

/** Packs the built checkout into `folder`; resolves to the path of the tarball. */
export async function pack(folder: string): Promise<string> {
  const { filename } = await npmPack(ROOT, "--ignore-scripts", "--pack-destination", folder);
  return path.join(folder, filename);
}

/** Copies the checkout without installed packages and build output, like a fresh clone. */
export function copyCheckout(folder: string): void {
  const left = new Set(["node_modules", "dist", ".build", ".git", "coverage", path.join("proto", "gen")]);
  cpSync(ROOT, folder, { recursive: true, filter: (from) => !left.has(path.relative(ROOT, from)) });
}

/**
 * Installs the tarball into `folder` without a registry: unpacks it below node_modules and links its dependencies from
 * the checkout.
 */
export async function installPacked(tarball: string, folder: string): Promise<string> {
  const modules = path.join(folder, "node_modules");
  const target = path.join(modules, "drumline");
  mkdirSync(target, { recursive: true });
  await promisify(execFile)("tar", ["-xzf", tarball, "-C", target, "--strip-components=1"]);
  const from = path.join(ROOT, "node_modules");
  for (const name of readdirSync(from)) {
    if (!name.startsWith(".") && name !== "drumline") symlinkSync(path.join(from, name), path.join(modules, name));
  }
  return target;
}

/** Runs the installed command, a small program, and a strict type check. */
export async function tryPackage(folder: string): Promise<void> {
  const { version } = JSON.parse(read("package.json"));
  const { stdout } = await run(path.join(folder, "node_modules/.bin/drumline"), ["--version"], folder);
  assert.equal(stdout.trim(), version);
  const program = 'import { NodeHost } from "drumline"; console.log(typeof NodeHost.open);';
  const { stdout: printed } = await run(process.execPath, ["--input-type=module", "-e", program], folder);
  assert.equal(printed.trim(), "function");
  const typed = 'import { NodeHost } from "drumline"; export const open: typeof NodeHost.open = NodeHost.open;';
  writeFileSync(path.join(folder, "program.mts"), typed);
  const types = ["--types", "node", "--typeRoots", path.join(ROOT, "node_modules/@types")];
  const strict = ["--ignoreConfig", "--strict", "--noEmit", "--module", "nodenext", "--target", "es2025", ...types];
  const compiler = path.join(ROOT, "node_modules/typescript/bin/tsc");
  const compiled = await run(process.execPath, [compiler, ...strict, "program.mts"], folder);
  assert.deepEqual([compiled.code, compiled.stdout], [0, ""]);
}
