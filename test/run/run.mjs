/**
 * Runs the compiled tests of one npm script, and prints a summary. suites.mjs chooses the files.
 *
 *   test                lint, then the unit tests
 *   test word…          the files of the gate whose path contains one of the words; no lint
 *   test:SUITE [word…]  the files of the suite integration, e2e or long
 *   check               lint, then all suites of the gate
 *
 *   --extended          runs the files that can use more seeds and cases, with all of them
 *   --manual            for test:long: runs the files named x.manual.test.ts
 *   --minutes <n>       ends and fails a run that takes longer, including installation and build
 *   --list              prints the files in the order of their start, and runs nothing
 *
 * With DRUMLINE_TEST_NO_SKIP=1 a skipped test fails the run. DRUMLINE_TEST_SEED is the first seed of random tests.
 */
import { spawn } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { Failure, root } from "../../deploy/build/build.mjs";
import { planOf } from "./suites.mjs";

const SLOWEST = 20;
/** Ends a group that hangs in a run without `--minutes`. It is far longer than any machine needs. */
const HANG_MS = 8 * 3_600_000;

export async function runTests(verb, args) {
  const { words, budget, list, extended, manual } = optionsOf(args);
  const groups = planOf(verb, { words, extended, manual });
  if (groups.length === 0) throw new Failure(`no file of ${verb} matches; slow files need \`npm run test:long\``, 2);
  if (list) {
    for (const path of groups.flatMap(({ files }) => files)) print(path);
    return 0;
  }
  if ((verb === "test" || verb === "check") && words.length === 0 && !(await lint())) return 1;
  const results = [];
  for (const group of groups) {
    results.push(await runGroup(group, budget));
    endBySignal(...results);
  }
  return summarize(verb, results);
}

/** `budget` is the number of seconds from the start of this process until the run is ended. */
function optionsOf(args) {
  const { values, positionals } = parsed(args);
  const minutes = Number(values.minutes ?? Number.POSITIVE_INFINITY);
  if (!(minutes > 0)) throw new Failure(`--minutes is ${values.minutes}, expected a number above 0`, 2);
  const seed = process.env.DRUMLINE_TEST_SEED ?? "1";
  if (!/^[1-9]\d{0,8}$/.test(seed)) throw new Failure(`DRUMLINE_TEST_SEED is ${seed}, expected 1 to 999999999`, 2);
  return { ...values, words: positionals, budget: minutes * 60 };
}

function parsed(args) {
  try {
    const [string, flag] = [{ type: "string" }, { type: "boolean" }];
    const options = { minutes: string, list: flag, extended: flag, manual: flag };
    return parseArgs({ args, options, allowPositionals: true });
  } catch (error) {
    throw new Failure(error.message, 2);
  }
}

async function lint() {
  print("== lint");
  const biome = join(root, "node_modules", "@biomejs", "biome", "bin", "biome");
  const colors = process.stdout.isTTY ? [] : ["--colors=off"];
  const result = await run(process.execPath, [biome, "ci", ".", ...colors], process.env);
  endBySignal(result);
  const { code } = result;
  if (code !== 0) print("lint failed: `npm run fix` corrects most of it");
  return code === 0;
}

async function runGroup({ name, files, processes, atOnce, hasLongVolume }, budget) {
  print(`== ${name}: ${files.length} files`);
  const folder = join(root, ".build", "test");
  mkdirSync(folder, { recursive: true });
  const summary = join(folder, `summary-${name}-${process.pid}.json`);
  rmSync(summary, { force: true });
  const env = testEnvironment({ DRUMLINE_TEST_SUMMARY: summary, DRUMLINE_TEST_LONG: hasLongVolume ? "1" : "" });
  // Only the npm registry may need the machine's extra certificates. Node would load them in every process.
  if (!files.some((path) => /(\.registry|\/image\.root)\.test\.ts$/.test(path))) delete env.NODE_EXTRA_CA_CERTS;
  const program = ["test/run/group.mjs", `--at-once=${atOnce}`];
  const compiled = processes.map((paths) => paths.map((path) => `dist/${path.replace(/ts$/, "js")}`).join(","));
  const startedMs = performance.now();
  const limitMs = Math.min(budget * 1000 - startedMs, HANG_MS);
  const { code, ended, signal } = await run(process.execPath, [...program, ...compiled], env, limitMs);
  const counts = existsSync(summary) ? JSON.parse(readFileSync(summary, "utf8")) : emptyCounts("the runner crashed");
  rmSync(summary, { force: true });
  if (ended) {
    counts.failed += 1;
    counts.failures.push(overBudget(Math.min(budget, HANG_MS / 1000), counts));
  } else if (code !== 0 && (counts.failed === 0 || counts.files.length < processes.length)) {
    counts.failed += 1;
    counts.failures.push(`runner: exit code ${code} after ${counts.files.length} of ${processes.length} processes`);
  }
  if (counts.skipped > 0 && process.env.DRUMLINE_TEST_NO_SKIP === "1") {
    counts.failed += counts.skipped;
    counts.failures.push(...counts.skips.map((text) => `skipped, which is not allowed here: ${text}`));
  }
  return { ...counts, name, signal, seconds: (performance.now() - startedMs) / 1000 };
}

function overBudget(budget, { files, running }) {
  const slowest = slowestOf(files).map(({ path, seconds }) => `${path} (${seconds.toFixed(0)} s)`);
  return `over its budget of ${budget / 60} minutes; running: ${running.join(", ")}; slowest: ${slowest.join(", ")}`;
}

function slowestOf(files) {
  return [...files].sort((a, b) => b.seconds - a.seconds).slice(0, SLOWEST);
}

function emptyCounts(failure) {
  return { passed: 0, failed: 1, skipped: 0, failures: [failure], skips: [], files: [], running: [] };
}

/** The environment of the tests, without Drumline settings and without an outer test runner. */
function testEnvironment(extra) {
  const env = { ...process.env, ...extra };
  delete env.NODE_TEST_CONTEXT;
  // Hundreds of processes load the same modules, so they share compiled code.
  env.NODE_COMPILE_CACHE ??= join(root, ".build", "compile-cache");
  for (const name of Object.keys(env)) {
    if (name.startsWith("DRUMLINE_") && !name.startsWith("DRUMLINE_TEST_")) delete env[name];
  }
  return env;
}

function summarize(verb, results) {
  const sum = (key) => results.reduce((total, result) => total + result[key], 0);
  const files = results.flatMap((result) => result.files);
  const column = (seconds) => `${seconds.toFixed(1).padStart(8)} s`;
  if (files.length > 1) {
    print("== slowest files: wall time, processor time");
    for (const { path, seconds, cpuSeconds } of slowestOf(files))
      print(`${column(seconds)}${column(cpuSeconds)} ${path}`);
  }
  const cpuSeconds = files.reduce((total, file) => total + file.cpuSeconds, 0);
  print(
    `== ${verb}: ${(performance.now() / 1000).toFixed(0)} s, processor time of the tests ${cpuSeconds.toFixed(0)} s`,
  );
  for (const { name, passed, failed, skipped, seconds } of results) {
    print(`   ${name}: ${passed} passed, ${failed} failed, ${skipped} skipped (${seconds.toFixed(0)} s)`);
  }
  for (const { failures } of results) for (const failure of failures) print(`   FAIL ${failure}`);
  print(`${sum("passed")} passed, ${sum("failed")} failed, ${sum("skipped")} skipped`);
  return sum("failed") === 0 ? 0 : 1;
}

/**
 * Runs a child in its own process group, so that SIGTERM and SIGINT reach it and all test processes below it exactly
 * once; `signal` of the result is the one that came. Ends the group after `limitMs`.
 */
function run(command, args, env, limitMs = Number.POSITIVE_INFINITY) {
  return new Promise((done, fail) => {
    const child = spawn(command, args, { cwd: root, stdio: ["ignore", 1, 2], env, detached: true });
    let received;
    let ended = false;
    const signalGroup = (signal) => {
      if (child.pid !== undefined) process.kill(-child.pid, signal);
    };
    const pass = (signal) => {
      received = signal;
      signalGroup(signal);
    };
    const limit = Number.isFinite(limitMs)
      ? setTimeout(
          () => {
            ended = true;
            signalGroup("SIGKILL");
          },
          Math.max(0, limitMs),
        )
      : undefined;
    process.on("SIGTERM", pass);
    process.on("SIGINT", pass);
    child.on("error", fail);
    child.on("exit", (code, signal) => {
      clearTimeout(limit);
      process.off("SIGTERM", pass);
      process.off("SIGINT", pass);
      done({ code: code ?? `of signal ${signal}`, ended, signal: received });
    });
  });
}

/** Ends this process by the signal that its children were sent, once all of them have ended. */
function endBySignal(...results) {
  const signal = results.find((result) => result.signal !== undefined)?.signal;
  if (signal !== undefined) process.kill(process.pid, signal);
}

function print(text) {
  process.stdout.write(`${text}\n`);
}
