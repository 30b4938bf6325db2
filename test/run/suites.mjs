/**
 * Assigns each test file to a suite, by its suffix. docs/internals/testing.md describes the suites.
 *
 *   unit         x.test.ts
 *   integration  x.integration.test.ts
 *   e2e          x.e2e.test.ts
 *   long         x.long.test.ts, x.root.test.ts and x.registry.test.ts; with `--manual`, only x.manual.test.ts
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { listFiles, root } from "../../deploy/build/build.mjs";

const SUITE_OF_SUFFIX = {
  integration: "integration",
  e2e: "e2e",
  long: "long",
  root: "long",
  registry: "long",
  manual: "long",
};

/** The suites of each npm script. */
const SCRIPTS = {
  test: ["unit"],
  "test:integration": ["integration"],
  "test:e2e": ["e2e"],
  "test:long": ["long"],
  check: ["unit", "integration", "e2e"],
};

/** These tests run on virtual time, so other files cannot disturb them. They take longest, and therefore start first. */
const SIMULATED_FOLDERS = /^(master\/plan|nodehost\/raft|test\/(kit\/linearizability|mutants|sim))\//;

/**
 * The files of each of these folders share one process, because loading and optimizing the same code for each file would
 * take longer than most of their tests. Their code is pure, so one file cannot disturb another. They must declare their
 * tests themselves, and no hooks such as `after` outside of a `describe`.
 */
const PURE_FOLDERS = /^(master\/(db|detect|plan)|nodehost\/raft)\//;

/** The imports by which a file gets its amount of work or its seeds from the run. */
const VOLUME = /^import .* from ".*\/kit\/(volume|fast-check)\.js";$/m;

/** The number of files that run in parallel. It suits two cores, because most tests wait for a part of their time. */
const CONCURRENCY = 3;

/**
 * Returns the groups of files that a script runs, one group after the other. `processes` has the files of each process.
 * `words` select the files whose path contains one of them, and let `npm test` reach all suites of the gate.
 */
export function planOf(script, { words = [], extended = false, manual = false } = {}) {
  const suites = script === "test" && words.length > 0 ? SCRIPTS.check : SCRIPTS[script];
  const isSelected = (path) =>
    words.length > 0 ? words.some((word) => path.includes(word)) : !extended || hasVolume(path);
  // The sources count, so that the output of a deleted test cannot run.
  const selected = listFiles(["shared", "nodehost", "master", "deploy", "examples", "test"], ".test.ts")
    .filter((path) => manual === (suffixOf(path) === "manual") && isSelected(path))
    .sort((a, b) => Number(SIMULATED_FOLDERS.test(b)) - Number(SIMULATED_FOLDERS.test(a)));
  return suites.flatMap((suite) => {
    const own = selected.filter((path) => suiteOf(path) === suite);
    const hasLongVolume = extended || (suite === "long" && !manual);
    const sharesProcesses = words.length === 0 && !hasLongVolume;
    return [
      { name: suite, files: own.filter((path) => !runsAlone(path)), atOnce: CONCURRENCY },
      { name: `${suite}-serial`, files: own.filter(runsAlone), atOnce: 1 },
    ]
      .filter(({ files }) => files.length > 0)
      .map((group) => ({ ...group, processes: processesOf(group.files, sharesProcesses), hasLongVolume }));
  });
}

function suiteOf(path) {
  return SUITE_OF_SUFFIX[suffixOf(path)] ?? "unit";
}

/** Real processes have real deadlines, which they would miss if other files took the cores. */
function runsAlone(path) {
  const suite = suiteOf(path);
  return suite === "e2e" || path.startsWith("test/e2e/") || (suite === "long" && !SIMULATED_FOLDERS.test(path));
}

function processesOf(files, sharesProcesses) {
  const processes = new Map();
  for (const path of files) {
    const key = (sharesProcesses && PURE_FOLDERS.exec(path)?.[0]) || path;
    processes.set(key, [...(processes.get(key) ?? []), path]);
  }
  return [...processes.values()];
}

function suffixOf(path) {
  return /\.(\w+)\.test\.ts$/.exec(path)?.[1];
}

function hasVolume(path) {
  return VOLUME.test(readFileSync(join(root, path), "utf8"));
}
