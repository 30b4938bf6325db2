/**
 * Measures the branch coverage of the pure folders by unit tests, golden traces and some hundred simulator seeds. Fails
 * below the minimum, and prints every uncovered branch. A branch that cannot be covered needs a reason in the code: the
 * comment "c8 ignore next -- reason" on the line before.
 *
 *   npm run coverage [-- --seeds 300]
 */
import { spawn } from "node:child_process";
import { mkdirSync, readFileSync, rmSync } from "node:fs";
import { join, relative } from "node:path";
import { parseArgs } from "node:util";
import { Report } from "c8";
import { Failure, listFiles, root } from "../../deploy/build/build.mjs";

/** Minimum share of covered branches, in percent. */
const BARS = [
  { name: "nodehost/raft", has: (path) => /^nodehost\/raft\//.test(path), percent: 98 },
  { name: "pure part of nodehost/rsm", has: (path) => /^nodehost\/rsm\//.test(path), percent: 98 },
];
const INCLUDED = ["nodehost/raft/**", "nodehost/rsm/{applier,apply-queue,hash,members,session-table}.ts"];
const EXCLUDED = ["**/*.test.ts", "**/test-*.ts", "**/suite*.ts"];

/** The unit tests of the folders, without those that run the same branches thousands of times. */
function testFiles() {
  const slow = /(worlds|snapshot-crash)\.integration\.test\.ts$/;
  return listFiles(["nodehost/raft", "nodehost/rsm", "test/sim/golden"], ".test.ts")
    .filter((path) => !slow.test(path))
    .map((path) => `dist/${path.replace(/ts$/, "js")}`);
}

export async function coverage(args) {
  const { values } = parseArgs({ args, options: { seeds: { type: "string", default: "300" } } });
  const raw = join(root, ".build", "coverage");
  rmSync(raw, { recursive: true, force: true });
  mkdirSync(raw, { recursive: true });
  await run(["test/run/group.mjs", "--at-once=2", ...testFiles()], raw);
  await run(["dist/test/sim/raft/main.js", "--seeds", values.seeds, "--steps", "3000"], raw);
  return show(await coverageMap(raw));
}

function coverageMap(raw) {
  const where = { tempDirectory: raw, reportsDirectory: raw, src: [root], all: false, allowExternal: false };
  const what = { include: INCLUDED, exclude: EXCLUDED, excludeAfterRemap: true, excludeNodeModules: true };
  return new Report({
    ...where,
    ...what,
    reporter: [],
    resolve: "",
    omitRelative: true,
  }).getCoverageMapFromAllCoverageFiles();
}

/** Prints the uncovered branches and the shares; returns the exit code. */
function show(map) {
  const files = map.files().map((file) => ({ path: relative(root, file), data: map.fileCoverageFor(file) }));
  for (const { path, data } of files.sort((a, b) => a.path.localeCompare(b.path, "en"))) {
    const lines = readFileSync(join(root, path), "utf8").split("\n");
    for (const [id, hits] of Object.entries(data.b)) {
      for (const [i, count] of hits.entries()) {
        if (count > 0) continue;
        const { line } = data.branchMap[id].locations[i].start;
        process.stdout.write(`${path}:${line}: ${lines[line - 1]?.trim()}\n`);
      }
    }
  }
  let low = false;
  for (const { name, has, percent } of BARS) {
    let total = 0;
    let covered = 0;
    for (const { path, data } of files) {
      if (!has(path)) continue;
      const { branches } = data.toSummary();
      total += branches.total;
      covered += branches.covered;
    }
    const share = total === 0 ? 0 : (100 * covered) / total;
    if (share < percent) low = true;
    const verdict = share < percent ? `below ${percent} %` : `at least ${percent} % asked for`;
    process.stdout.write(`${name}: ${covered} of ${total} branches, ${share.toFixed(2)} %, ${verdict}\n`);
  }
  return low ? 1 : 0;
}

function run(args, raw) {
  return new Promise((done, fail) => {
    const env = { ...process.env, NODE_V8_COVERAGE: raw };
    const child = spawn(process.execPath, args, { cwd: root, env, stdio: ["ignore", 1, 2] });
    child.on("error", fail);
    child.on("exit", (code) => {
      if (code === 0) done();
      else fail(new Failure(`node ${args[0]} failed (exit code ${code})`));
    });
  });
}
