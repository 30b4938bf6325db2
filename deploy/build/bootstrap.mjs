/**
 * The entry point of every npm script: makes a fresh checkout runnable, then runs one verb.
 *
 *   node deploy/build/bootstrap.mjs <verb> [arguments]      (npm start = demo; npm test = test; `npm run <verb> -- …`)
 *
 * 1. checks Node's version and the platform, 2. installs the locked packages unless node_modules matches
 * package-lock.json, 3. builds what is out of date, 4. runs the verb. If nothing changed, steps 2 and 3 use neither the
 * network nor the compiler. Import only node:* here, because nothing else may be installed yet. All output except the
 * verb's own goes to stderr.
 */
import { spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import problemOfNode from "../launcher/node-version.cjs";
import { build, Failure, npmCommand, root } from "./build.mjs";
import { withProgress } from "./progress.mjs";

// All child processes inherit this setting. deploy/launcher/command.cjs explains why it is needed.
process.env.UV_THREADPOOL_SIZE ??= "16";

/**
 * Verbs that are a program in dist. They are imported into this process, so that signals and exit codes need no
 * forwarding. `scope` is the part of the build that a program needs, by default everything.
 */
const PROGRAMS = {
  demo: { file: "deploy/cli/main.js", args: ["demo"], scope: "run" },
  example: { file: "examples/main.js", args: [], scope: "run" },
  sim: { file: "test/sim/main.js", args: [] },
  mutants: { file: "test/mutants/run.js", args: [] },
  bench: { file: "test/bench/main.js", args: [] },
  chaos: { file: "test/faults/main.js", args: [] },
};

const OTHER_VERBS = [
  "build",
  "docs",
  "lint",
  "fix",
  "test",
  "test:integration",
  "test:e2e",
  "test:long",
  "check",
  "coverage",
  "prepare",
];

async function main(verb, args) {
  if (!OTHER_VERBS.includes(verb) && PROGRAMS[verb] === undefined) {
    const verbs = [...OTHER_VERBS, ...Object.keys(PROGRAMS)].join(" ");
    throw new Failure(`unknown verb ${verb ?? "(none)"}, expected one of: ${verbs}`, 2);
  }
  checkNode();
  checkPlatform();
  if (verb === "prepare") {
    if (hasTools()) await withProgress(() => install().then(() => build("package")));
    return 0;
  }
  await install();
  if (verb === "lint") return await biome("ci", ".", ...args);
  if (verb === "fix") return await biome("check", "--write", ".", ...args);
  await build(PROGRAMS[verb]?.scope);
  if (verb === "build") return 0;
  if (verb === "docs") return await generateDocs();
  if (verb === "test" || verb === "check" || verb.startsWith("test:")) {
    const { runTests } = await import("../../test/run/run.mjs");
    return await runTests(verb, args);
  }
  if (verb === "coverage") {
    const { coverage } = await import("../../test/run/coverage.mjs");
    return await coverage(args);
  }
  return await runProgram(verb, args);
}

async function generateDocs() {
  for (const name of ["errors", "reference", "api", "api-reference"]) {
    const code = await exitCodeOf(process.execPath, [`deploy/build/gen-${name}.mjs`]);
    if (code !== 0) return code;
  }
  return 0;
}

async function runProgram(verb, args) {
  const program = PROGRAMS[verb];
  const file = join(root, "dist", program.file);
  if (!existsSync(file))
    throw new Failure(`${verb} is not part of this checkout (no ${program.file.replace(/js$/, "ts")})`);
  process.argv = [process.execPath, file, ...program.args, ...args];
  await import(pathToFileURL(file).href);
  return undefined; // the program decides when and how it ends
}

function checkNode() {
  const problem = problemOfNode(process.versions.node);
  if (problem !== "") throw new Failure(problem);
}

function checkPlatform() {
  const { platform, arch } = process;
  const fits = (platform === "linux" || platform === "darwin") && (arch === "x64" || arch === "arm64");
  if (!fits) throw new Failure(`${platform} ${arch} is not supported, expected linux or darwin on x64 or arm64`);
  if (platform !== "linux") return;
  process.report.excludeNetwork = true;
  const glibc = process.report.getReport().header.glibcVersionRuntime;
  if (glibc === undefined) throw new Failure("this Linux has no glibc (Alpine?), which the database needs");
}

async function install() {
  const lockText = readFileSync(join(root, "package-lock.json"), "utf8");
  const hash = createHash("sha256").update(lockText).digest("hex");
  const stampPath = join(root, "node_modules", ".drumline-stamp");
  if (existsSync(stampPath) && readFileSync(stampPath, "utf8") === hash) return;
  if (!installedMatches(JSON.parse(lockText))) {
    process.stderr.write("bootstrap: installing packages (npm ci)\n");
    const [command, first] = npmCommand();
    const code = await exitCodeOf(command, [
      ...first,
      "ci",
      "--include=dev",
      "--ignore-scripts",
      "--no-audit",
      "--no-fund",
    ]);
    if (code !== 0) throw new Failure(`npm ci failed (exit code ${code}); is the package registry reachable?`);
  }
  writeFileSync(stampPath, hash);
}

/**
 * True if the build tools are installed. npm runs `prepare` after an install in a checkout, and when it installs from a
 * git address. After `npm ci --omit=dev` there are no tools to build with, which is intended and no error.
 */
function hasTools() {
  return existsSync(join(root, "node_modules", "typescript-native"));
}

/** True if node_modules was installed from this lockfile, including development packages. */
function installedMatches(lock) {
  const path = join(root, "node_modules", ".package-lock.json");
  if (!existsSync(path)) return false;
  const installed = JSON.parse(readFileSync(path, "utf8")).packages ?? {};
  return Object.entries(lock.packages).every(([name, wanted]) => {
    if (name === "" || (wanted.optional === true && installed[name] === undefined)) return true;
    return installed[name]?.version === wanted.version && existsSync(join(root, name));
  });
}

async function biome(...args) {
  const colors = process.stdout.isTTY ? [] : ["--colors=off"];
  const script = join(root, "node_modules", "@biomejs", "biome", "bin", "biome");
  return await exitCodeOf(process.execPath, [script, ...args, ...colors], 1);
}

/** Runs a child process with its stdout on descriptor `out`; forwards signals to it. */
function exitCodeOf(command, args, out = 2) {
  return new Promise((done, fail) => {
    const child = spawn(command, args, { cwd: root, stdio: ["ignore", out, 2] });
    const pass = (signal) => child.kill(signal);
    process.on("SIGTERM", pass);
    process.on("SIGINT", pass);
    child.on("error", fail);
    child.on("exit", (code, signal) => {
      process.off("SIGTERM", pass);
      process.off("SIGINT", pass);
      if (signal !== null) process.kill(process.pid, signal);
      else done(code);
    });
  });
}

const [verb, ...rest] = process.argv.slice(2);
main(verb, rest).then(
  (code) => {
    if (code !== undefined) process.exitCode = code;
  },
  (error) => {
    process.stderr.write(`drumline: ${error instanceof Failure ? error.message : (error.stack ?? error)}\n`);
    process.exitCode = error instanceof Failure ? error.exitCode : 1;
  },
);
