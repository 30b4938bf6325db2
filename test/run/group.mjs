/**
 * Runs one group of compiled test files for test/run/run.mjs, in the given order and with the Node that is under test.
 * Files that are joined by commas share a process.
 *
 *   node test/run/group.mjs --at-once N file[,file…]…
 *
 * It prints a line for each process that ends, every failure with the output of its process, and every skip with its
 * reason. It does not use the runner of node:test, which holds back the results of a file until all earlier files have
 * ended, so that one file that hangs hides all later failures.
 *
 * Counts and times go to the file named in DRUMLINE_TEST_SUMMARY. It is written after every failure and every process,
 * so that a run which is ended early has a summary too.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { SourceMap } from "node:module";
import { dirname, relative, resolve } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";

/** Output kept per process; shown only if a test in it fails. */
const OUTPUT_CHARS_MAX = 32_768;
/** The summary has the beginning of each error, for a reader who gets only the end of a long log. */
const SUMMARY_CHARS_MAX = 500;
const REPORTER = new URL("./reporter.mjs", import.meta.url).href;
const TOGETHER = fileURLToPath(new URL("./together.mjs", import.meta.url));
/** Node cannot tell the CPU time of a child. The shell's `times` can, and includes the children of the child. */
const TIMED = '"$@" 4>&-; code=$?; times >&4; exit $code';

const { values, positionals } = parseArgs({ options: { "at-once": { type: "string" } }, allowPositionals: true });
const queue = positionals.map((list) => list.split(",").map((path) => resolve(path)));
const total = queue.length;
const counts = { passed: 0, failed: 0, skipped: 0, failures: [], skips: [], files: [], running: [] };

await Promise.all(Array.from({ length: Number(values["at-once"]) }, work));
process.exitCode = counts.failed === 0 ? 0 : 1;

async function work() {
  for (let files = queue.shift(); files !== undefined; files = queue.shift()) {
    const path = files.length === 1 ? shown(files[0]) : `${shown(files[0])} and ${files.length - 1} more`;
    counts.running.push(path);
    save();
    const startedMs = performance.now();
    const cpuSeconds = await runProcess(files, path);
    const seconds = (performance.now() - startedMs) / 1000;
    counts.files.push({ path, seconds, cpuSeconds });
    counts.running = counts.running.filter((other) => other !== path);
    save();
    print(
      `done ${counts.files.length}/${total} ${path} (${seconds.toFixed(1)} s, processor ${cpuSeconds.toFixed(1)} s)`,
    );
  }
}

/** Resolves to the CPU time in seconds. */
async function runProcess(files, path) {
  const program = files.length === 1 ? files : [TOGETHER, ...files];
  const args = ["-c", TIMED, "sh", process.execPath, `--test-reporter=${REPORTER}`, ...program];
  const child = spawn("/bin/sh", args, { stdio: ["ignore", "pipe", "pipe", "pipe", "pipe"] });
  const [, stdout, stderr, results, timesOutput] = child.stdio;
  const withoutTests = new Set(files);
  let [output, times, hasFailed] = ["", "", false];
  const printOutput = () => {
    if (output.trim() !== "") print(`  ${path} printed:\n${indent(inSources(output.trimEnd()))}`);
    output = "";
  };
  for (const stream of [stdout, stderr]) {
    stream.setEncoding("utf8").on("data", (text) => {
      output = `${output}${text}`.slice(-OUTPUT_CHARS_MAX);
    });
  }
  timesOutput.on("data", (text) => {
    times += text;
  });
  createInterface({ input: results }).on("line", (line) => {
    const result = JSON.parse(line);
    // A test may be declared in a helper of its file.
    const file = files.length === 1 ? files[0] : asPath(result.file);
    withoutTests.delete(file);
    count(`${shown(file)}: ${result.name}`, result);
    if (result.kind !== "failed") return;
    hasFailed = true;
    printOutput();
  });
  const [code, signal] = await once(child, "close");
  if (code === 0) for (const file of withoutTests) fail(shown(file), "no tests in it");
  else if (!hasFailed) fail(`${path}: the process itself`, `exit code ${code ?? signal}`);
  if (code !== 0) printOutput();
  return [...times.matchAll(/(\d+)m([\d.]+)s/g)].reduce((sum, [, min, s]) => sum + 60 * Number(min) + Number(s), 0);
}

function count(title, { kind, text }) {
  if (kind === "passed") counts.passed += 1;
  else if (kind === "failed") fail(title, inSources(text));
  else {
    counts.skipped += 1;
    counts.skips.push(`${title} (${text})`);
    print(`skip ${title} # ${text}`);
  }
}

function fail(title, cause) {
  counts.failed += 1;
  counts.failures.push(`${title}: ${cause.replace(/\s+/g, " ").slice(0, SUMMARY_CHARS_MAX)}`);
  save();
  print(`FAIL ${title}\n${indent(cause)}`);
}

function save() {
  const path = process.env.DRUMLINE_TEST_SUMMARY;
  if (path === undefined) return;
  writeFileSync(`${path}.new`, JSON.stringify(counts));
  renameSync(`${path}.new`, path);
}

/**
 * Converts positions in compiled files to positions in the sources. Only for the text that is shown: with
 * --enable-source-maps Node would read the source map of every module it loads.
 */
function inSources(text) {
  return text.replaceAll(
    /(?:file:\/\/)?(\/[^\s():]+\/dist\/[^\s():]+\.js):(\d+):(\d+)/g,
    (place, file, line, column) => {
      try {
        const map = new SourceMap(JSON.parse(readFileSync(`${file}.map`, "utf8")));
        const { originalSource, originalLine, originalColumn } = map.findEntry(line - 1, column - 1);
        return `${resolve(dirname(file), originalSource)}:${originalLine + 1}:${originalColumn + 1}`;
      } catch {
        return place;
      }
    },
  );
}

/** Some versions of Node name the file of a test by its URL. */
function asPath(file) {
  return file.startsWith("file:") ? fileURLToPath(file) : file;
}

function shown(file) {
  return relative(process.cwd(), file).replace(/^dist\/(.*)js$/, "$1ts");
}

function indent(text) {
  return text.replace(/^/gm, "    ");
}

function print(text) {
  process.stdout.write(`${text}\n`);
}
