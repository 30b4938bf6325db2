/**
 * Checks that `npm run bench -- storage --quick --json` works and prints a row for every measurement. It judges no
 * figure.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { runProgram } from "../../kit/child.js";
import { type Row, ratioRow } from "./report.js";

const MAIN = fileURLToPath(new URL("./main.js", import.meta.url));

/** Scenarios, each with a pattern for its rows and their number. */
const SCENARIOS: Readonly<Record<string, readonly (readonly [RegExp, number])[]>> = {
  append: [[/^WAL append/, 1]],
  stream: [
    [/streamed/, 1],
    [/p99/, 1],
  ],
  volume: [
    [/disk used/, 3],
    [/bytes written/, 2],
  ],
  restart: [
    [/restart of/, 2],
    [/heap/, 1],
  ],
};
const NAMES = Object.keys(SCENARIOS);

test(`${NAMES.join(", ")}: the last line is one JSON object with all rows`, async () => {
  const options = { cwd: process.cwd(), stallMs: 240_000 };
  const { code, lines, errors } = await runProgram([MAIN, "--quick", "--json", "--only", NAMES.join(",")], options);
  assert.equal(code, 0, errors);
  const { rows, quick, machine }: { rows: Row[]; quick: boolean; machine: Record<string, unknown> } = JSON.parse(
    lines.at(-1) ?? "",
  );
  assert.equal(quick, true);
  assert.ok(["cores", "cpu", "disk", "kernel", "node", "threadPool"].every((name) => name in machine));
  for (const [pattern, count] of NAMES.flatMap((name) => SCENARIOS[name] ?? [])) {
    assert.equal(rows.filter(({ scenario }) => pattern.test(scenario)).length, count, JSON.stringify(rows));
  }
  for (const { scenario, ours, bare, unit, goal, met } of rows) {
    assert.ok(Number.isFinite(ours) && ours > 0 && (bare === null || bare > 0), `${scenario}: ${ours} ${bare}`);
    assert.ok(unit !== "" && goal !== "", scenario);
    assert.equal(met, null, "a goal is for the whole load");
  }
});

test("an unknown scenario is refused", async () => {
  const { code, errors } = await runProgram([MAIN, "--only", "append,nothing"], {
    cwd: process.cwd(),
    stallMs: 60_000,
  });
  assert.equal(code, 2);
  assert.match(errors, /There is no scenario nothing/);
});

test("a goal is judged by the median of the repetitions' ratios", () => {
  const row = ratioRow("x", { ours: [10, 30, 9], bare: [10, 10, 10], unit: "/s" }, 1);
  assert.deepEqual([row.samples, row.met, row.ours], [[1, 3, 0.9], true, 10]);
  assert.equal(ratioRow("x", { ours: [9, 30, 9], bare: [10, 10, 10], unit: "/s" }, 1).met, false);
});
