/**
 * The reporter of `npm test`: prints one line per finished file, every failure with the output of its file, and every
 * skip with its reason. Counts and seconds per file go to the file named in DRUMLINE_TEST_SUMMARY, for the summary of
 * test/run/run.mjs. It is written after every test file, so that a run which is ended early has a summary too.
 */
import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { SourceMap } from "node:module";
import { dirname, relative, resolve } from "node:path";
import { inspect } from "node:util";

/** Output kept per file; shown only if a test in the file fails. */
const OUTPUT_CHARS_MAX = 32_768;
/** The summary has the beginning of each error, for a reader who gets only the end of a long log. */
const SUMMARY_CHARS_MAX = 500;

// biome-ignore lint/style/noDefaultExport: node:test takes a reporter's default export
export default async function* report(source) {
  const counts = { passed: 0, failed: 0, skipped: 0, failures: [], skips: [], files: [], running: [] };
  const total = process.env.DRUMLINE_TEST_FILES;
  const output = new Map();
  for await (const { type, data } of source) {
    if (type === "test:stdout" || type === "test:stderr") {
      output.set(data.file, `${output.get(data.file) ?? ""}${data.message}`.slice(-OUTPUT_CHARS_MAX));
    } else if (type === "test:dequeue" && data.nesting === 0 && isFile(data)) {
      counts.running.push(shown(data));
      save(counts);
    } else if (type === "test:complete" && data.nesting === 0 && isFile(data)) {
      const seconds = data.details.duration_ms / 1000;
      counts.files.push({ path: shown(data), seconds });
      counts.running = counts.running.filter((path) => path !== shown(data));
      const number = total === undefined ? "" : ` ${counts.files.length}/${total}`;
      yield `done${number} ${shown(data)} (${seconds.toFixed(1)} s)\n`;
      save(counts);
    } else if (type === "test:pass") yield* passed(data, counts);
    else if (type === "test:fail") yield* failed(data, counts, output);
  }
  save(counts);
}

function save(counts) {
  const path = process.env.DRUMLINE_TEST_SUMMARY;
  if (path === undefined) return;
  writeFileSync(`${path}.new`, JSON.stringify(counts));
  renameSync(`${path}.new`, path);
}

function* passed(data, counts) {
  const reason = reasonOf(data.skip) ?? reasonOf(data.todo);
  if (reason !== undefined) {
    counts.skipped += 1;
    counts.skips.push(`${shown(data)}: ${data.name} (${reason})`);
    yield `skip ${shown(data)}: ${data.name} # ${reason}\n`;
  } else if (isFile(data)) {
    // node:test reports a file as a test only if the file contains none.
    counts.failed += 1;
    counts.failures.push(`${shown(data)}: no tests in it`);
    yield `FAIL ${shown(data)}: no tests in it\n`;
  } else if (data.details.type !== "suite") counts.passed += 1;
}

function* failed(data, counts, output) {
  const error = data.details.error;
  if (error?.failureType === "subtestsFailed") return; // the subtest was reported
  const title = `${shown(data)}: ${isFile(data) ? "the file itself" : data.name}`;
  counts.failed += 1;
  const cause = inSources(inspect(error?.cause ?? error, { depth: 6 }));
  counts.failures.push(`${title}: ${cause.replace(/\s+/g, " ").slice(0, SUMMARY_CHARS_MAX)}`);
  yield `FAIL ${title}\n${indent(cause)}\n`;
  const printed = output.get(data.file);
  if (printed === undefined) return;
  output.delete(data.file);
  yield `  it printed:\n${indent(inSources(printed.trimEnd()))}\n`;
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

/** `skip` and `todo` are true or a reason when set. */
function reasonOf(mark) {
  if (mark === undefined || mark === false) return undefined;
  return typeof mark === "string" && mark !== "" ? mark : "no reason given";
}

/** Node 20 names a test file by its absolute path, Node 24 by its relative path. */
function isFile(data) {
  return data.file !== undefined && resolve(data.name) === data.file;
}

function shown(data) {
  return relative(process.cwd(), data.file ?? "").replace(/^dist\/(.*)js$/, "$1ts");
}

function indent(text) {
  return text.replace(/^/gm, "    ");
}
