/** The Node systems that can be measured, and the commands that start their processes. */
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import * as path from "node:path";
import { fileURLToPath } from "node:url";
import { oldBuild } from "../compat/old-build.js";
import type { Program } from "./system-run.js";
import { hostVariables } from "./v8-flags.js";

/** Root of the checkout, seen from dist/test/bench. */
export const ROOT = path.resolve(fileURLToPath(new URL("../../../", import.meta.url)));

export const OURS: Program = {
  name: "ours",
  command: process.execPath,
  args: [path.join(ROOT, "dist", "test", "bench", "ours", "process.js")],
  env: hostVariables(),
};
/** Drumline with one host per machine: the baseline of rows that run several `instances`. */
export const ONE_HOST = { ...OURS, name: "one host" };

export function isRelease(build: string): boolean {
  return existsSync(path.join(ROOT, "test", "compat", build, "package.tgz"));
}

/** Returns an error message unless `homeOf` can resolve `build`. */
export function checkBuild(build: string): string | undefined {
  if (isRelease(build) || existsSync(path.join(build, "dist"))) return undefined;
  return `${build} is neither a built checkout nor a release of test/compat`;
}

/** The folder of a built checkout, or of the package of a release that is named by its commit. */
export async function homeOf(build: string): Promise<string> {
  return isRelease(build) ? (await oldBuild(build)).home : path.resolve(build);
}

/** Each process writes a CPU profile to this directory when it ends. */
export function profiled(program: Program, dir: string): Program {
  return { ...program, args: ["--cpu-prof", "--cpu-prof-interval=500", `--cpu-prof-dir=${dir}`, ...program.args] };
}

/** The commit of the checkout, with "+" if the sources differ from it. */
export function commit(): string {
  const git = (...args: string[]) => spawnSync("git", args, { cwd: ROOT, encoding: "utf8" });
  const head = git("rev-parse", "--short", "HEAD");
  if (head.status !== 0) return "unknown";
  return head.stdout.trim() + (git("diff", "--quiet", "HEAD", "--", "*.ts", "*.go", "*.proto").status === 0 ? "" : "+");
}

/** Rows that are programs of their own and print their own lines. They only run if `--rows` names them. */
export const SEPARATE: ReadonlyMap<string, string> = new Map([
  ["keyspace", "keyspace.js"],
  ["objects", "objects.js"],
  ["objects-data", "objects-data.js"],
  ["objects-effects", "objects-effects.js"],
  ["objects-feed", "objects-feed.js"],
  ["objects-queue", "objects-queue.js"],
  ["open", "accounts/open-main.js"],
  ["pages", "pages.js"],
  ["workers", "worker-cost.js"],
]);

/** True if the program succeeds. It and its children may write core files (crashes.ts). */
export function runSeparate(file: string, args: readonly string[] = []): boolean {
  const script = path.join(ROOT, "dist", "test", "bench", file);
  const withCoreFiles = 'ulimit -c "$(ulimit -H -c)"; exec "$@"';
  return (
    spawnSync("sh", ["-c", withCoreFiles, "sh", process.execPath, script, ...args], { stdio: "inherit" }).status === 0
  );
}
