/**
 * Builds the files that are not committed: proto/gen (by pbjs and gen-proto.mjs, from proto/*.proto) and dist (by tsc and esbuild,
 * from *.ts). A step is skipped if a hash of its inputs equals the stamp of its last success, so a second run costs only a
 * directory scan. Progress goes to stderr, because stdout belongs to the program that runs afterwards.
 *
 *   node deploy/build/build.mjs          both steps
 *   node deploy/build/build.mjs --gen    only proto/gen
 *   node deploy/build/build.mjs --force  both steps, even if up to date
 *
 * Loads only node:* at its start, because the packages may not be installed yet.
 */
import { spawn } from "node:child_process";
import { createHash } from "node:crypto";
import {
  appendFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { basename, join, resolve, sep } from "node:path";
import { fileURLToPath } from "node:url";

export const root = resolve(fileURLToPath(import.meta.url), "..", "..", "..");

const SOURCE_FOLDERS = ["shared", "nodehost", "master", "deploy", "test", "examples"];
const GEN_STAMP = join(root, "proto", "gen", ".stamp");
const DIST_STAMP = join(root, "dist", ".stamp");
const BUILD_INFO = join(root, "dist", ".tsbuildinfo");
const PACKAGE_PROJECT = "deploy/build/tsconfig.package.json";

/**
 * The arguments of tsc for each scope of a build. A scope includes the ones before it, and all give the same JavaScript:
 * `run` is the product and its examples, `package` adds their declarations, and `all` the tests and the type check.
 */
const SCOPES = {
  run: ["-p", PACKAGE_PROJECT, "--declaration", "false", "--noResolve"],
  package: ["-p", PACKAGE_PROJECT],
  all: ["-p", "tsconfig.json"],
};

/** An error that the user must correct: shown as one line, without a stack trace. */
export class Failure extends Error {
  constructor(message, exitCode = 1) {
    super(message);
    this.exitCode = exitCode;
  }
}

/**
 * Runs the steps that are out of date for a scope. Throws a Failure. A checkout that was once built with its tests is
 * always built with them, because tsc's record of that build is only right if nothing else writes to dist.
 */
export async function build(wanted = "all", { onlyGen = false, force = false } = {}) {
  const scope = existsSync(BUILD_INFO) ? "all" : wanted;
  await buildGen(force);
  if (!onlyGen) await buildDist(scope, force);
}

/** All files with one of the endings in the given folders, as sorted paths relative to the root. */
export function listFiles(folders, ...endings) {
  const found = [];
  const walk = (folder) => {
    for (const item of readdirSync(join(root, folder), { withFileTypes: true })) {
      const path = `${folder}/${item.name}`;
      if (item.isDirectory()) {
        if (item.name !== "node_modules" && path !== "proto/gen") walk(path);
      } else if (endings.some((ending) => item.name.endsWith(ending))) found.push(path);
    }
  };
  for (const folder of folders) if (existsSync(join(root, folder))) walk(folder);
  return found.sort();
}

/** The npm that started this process, for the same version and settings; otherwise the one on the PATH. */
export function npmCommand() {
  const path = process.env.npm_execpath;
  if (path !== undefined && basename(path) === "npm-cli.js" && existsSync(path)) return [process.execPath, [path]];
  return ["npm", []];
}

async function buildGen(force) {
  const protos = listFiles(["proto"], ".proto");
  const tools = ["deploy/build/build.mjs", "deploy/build/gen-proto.mjs", "node_modules/protobufjs-cli/package.json"];
  const stamp = contentHash([...protos, ...tools]);
  if (protos.length === 0 || (readStamp(GEN_STAMP) === stamp && !force)) return;
  say(`generating proto/gen from ${protos.length} files`);
  const target = join(root, "proto", "gen");
  const fresh = `${target}.new`;
  rmSync(fresh, { recursive: true, force: true });
  mkdirSync(fresh, { recursive: true });
  const js = join(fresh, "drumline.js");
  // Generated code registers its messages in a table that all users of protobufjs in a process share. Each version
  // needs its own key there; otherwise the version loaded last would encode the messages of all others.
  const messages = `drumline-${stamp.slice(0, 16)}`;
  const pbjs = ["-t", "static-module", "-w", "esm", "-r", messages, "--force-number", "--no-service", "--no-verify"];
  await run("protobufjs-cli/bin/pbjs", [...pbjs, "--no-delimited", "--no-typeurl", "-o", js, ...protos]);
  forceNumbers(js);
  dropComments(js);
  const { generate } = await import("./gen-proto.mjs");
  const derived = generate(protos.map((path) => join(root, path)));
  appendFileSync(js, derived.js);
  writeFileSync(join(fresh, "drumline.d.ts"), derived.types);
  writeFileSync(join(fresh, ".stamp"), stamp);
  rmSync(target, { recursive: true, force: true });
  renameSync(fresh, target);
}

/**
 * Replaces protobufjs's setter for a oneof; its source is copied into the generated code. It deletes only fields that
 * are set: `delete` is slow, and each remote call has a oneof.
 */
function oneOfSetter(names) {
  return function (kept) {
    for (const name of names) if (name !== kept && this[name] !== null) delete this[name];
  };
}

/**
 * Makes the generated code use numbers for uint64. --force-number changes only its comments: absent uint64 fields
 * would still be Long objects wherever the package `long` is installed. Generated code reads `$util.Long`, so it gets
 * its own `$util` without Long; the global one of protobufjs belongs to the application.
 */
function forceNumbers(path) {
  const text = readFileSync(path, "utf8");
  const parts = text.split("$util = $protobuf.util;");
  if (parts.length !== 2) throw new Failure("pbjs writes another form of code than the one that build.mjs knows");
  const own = `{ Long: { value: null }, oneOfSetter: { value: ${oneOfSetter} } }`;
  writeFileSync(path, parts.join(`$util = Object.create($protobuf.util, ${own});`));
}

/**
 * Removes the comments from the generated code. V8 keeps the text of a module in memory, at two
 * bytes per character if any character is beyond Latin-1. That would take 6 MB in every process.
 */
function dropComments(path) {
  writeFileSync(path, readFileSync(path, "utf8").replace(/^ *\/\*\*[\s\S]*?\*\/\n|^ +/gm, ""));
}

async function buildDist(scope, force) {
  const sources = listFiles(SOURCE_FOLDERS, ".ts");
  const settings = ["tsconfig.json", PACKAGE_PROJECT, "package.json", "node_modules/typescript-native/package.json"];
  const inputs = `${statHash(sources)} ${contentHash(settings)} ${readStamp(GEN_STAMP)}`;
  const scopes = Object.keys(SCOPES);
  const isCurrent = scopes.slice(scopes.indexOf(scope)).some((built) => readStamp(DIST_STAMP) === `${built} ${inputs}`);
  if (isCurrent && !force) return;
  say(scope === "all" ? `compiling ${sources.length} files` : "compiling the package, without its tests");
  rmSync(DIST_STAMP, { force: true });
  removeOrphans(new Set(sources));
  await run("typescript-native/bin/tsc", SCOPES[scope]);
  await bundleBrowserClient();
  writeFileSync(DIST_STAMP, `${scope} ${inputs}`);
}

/** Writes `drumline/browser` as the one file that `attach` serves. It fails if the client imports a module of Node. */
export async function bundleBrowserClient() {
  const esbuild = await import("esbuild");
  const files = {
    entryPoints: ["shared/client/web/browser/index.ts"],
    outfile: "dist/browser.min.mjs",
    absWorkingDir: root,
  };
  await esbuild.build({ ...files, bundle: true, minify: true, format: "esm", target: "es2022", logLevel: "error" });
}

/** Removes the output of deleted sources, which must not be run or packed. */
function removeOrphans(sources) {
  if (!existsSync(join(root, "dist"))) return;
  let removed = 0;
  for (const path of listFiles(["dist"], ".js", ".js.map", ".d.ts")) {
    const source = path.slice("dist/".length).replace(/(\.d\.ts|\.js\.map|\.js)$/, ".ts");
    if (sources.has(source)) continue;
    rmSync(join(root, path));
    removed += 1;
  }
  // tsc would otherwise assume that the removed files still exist.
  if (removed > 0) rmSync(BUILD_INFO, { force: true });
}

function contentHash(paths) {
  const hash = createHash("sha256");
  for (const path of paths) hash.update(`${path}\0`).update(readFileSync(join(root, path)));
  return hash.digest("hex");
}

function statHash(paths) {
  const hash = createHash("sha256");
  for (const path of paths) {
    const { mtimeMs, size } = statSync(join(root, path));
    hash.update(`${path}\0${mtimeMs}\0${size}\0`);
  }
  return hash.digest("hex");
}

function readStamp(path) {
  return existsSync(path) ? readFileSync(path, "utf8") : "";
}

/** Runs a tool from node_modules with this Node; its output goes to stderr. */
function run(tool, args) {
  return new Promise((done, fail) => {
    const script = join(root, "node_modules", ...tool.split("/"));
    const child = spawn(process.execPath, [script, ...args], { cwd: root, stdio: ["ignore", 2, 2] });
    child.on("error", fail);
    child.on("exit", (code, signal) => {
      if (code === 0) done();
      else fail(new Failure(`${tool.split("/").at(-1)} failed (${signal ?? `exit code ${code}`})`));
    });
  });
}

function say(text) {
  process.stderr.write(`build: ${text}\n`);
}

if (process.argv[1] !== undefined && resolve(process.argv[1]) === [root, "deploy", "build", "build.mjs"].join(sep)) {
  const flags = new Set(process.argv.slice(2));
  build("all", { onlyGen: flags.has("--gen"), force: flags.has("--force") }).catch((error) => {
    say(error.message);
    process.exitCode = 1;
  });
}
