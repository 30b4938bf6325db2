/**
 * Checks that the processes of the benchmark start, that they acknowledge no command early, and how goals are judged.
 * bench.manual.test.ts runs its rows.
 */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import * as path from "node:path";
import test from "node:test";
import { type Figure, type Row, runBench } from "./bench.js";
import { goVersion, newEnough } from "./peers.js";
import { DEFAULT_PLAN } from "./plan.js";
import { OURS } from "./programs.js";
import { ratiosOf } from "./report.js";
import { rowsFor, SCENARIOS } from "./scenarios.js";
import { Running, unmeasured } from "./system-run.js";
import { compare, traceRun } from "./trace.js";

test("no command is acknowledged before two logs have it", async (t) => {
  const under = await mkdtemp(path.join(tmpdir(), "bench-test-"));
  t.after(() => rm(under, { recursive: true, force: true }));
  const { commands, early } = await traceRun({ ...DEFAULT_PLAN, groups: 6, inFlight: 8 }, 100, under);
  assert.deepEqual({ commands, early }, { commands: 600, early: 0 });
});

test("the first seconds are a figure of their own, from the same processes", async (t) => {
  const under = await mkdtemp(path.join(tmpdir(), "bench-test-"));
  t.after(() => rm(under, { recursive: true, force: true }));
  const plan = { ...DEFAULT_PLAN, groups: 3, inFlight: 8 };
  const scenarios = rowsFor(["promise"]).map((row) => ({ ...row, plan, firstMs: 100 }));
  const window = { warmupMs: 100, measureMs: 100 };
  const rows = await runBench({ scenarios, programs: [OURS], repetitions: 1, window, under });
  const [warm, first] = rows.map(({ figures }) => figures.get("ours"));
  assert.ok(warm !== undefined && first !== undefined && first.median > 0);
  assert.equal(first.median, warm.measured.firstOpsPerSecond);
  assert.equal(warm.measured.applied, warm.measured.acked);
});

test("an acknowledgement is early unless two of three processes flushed before", () => {
  const logs = [new Map([[1, 5]]), new Map([[1, 7]]), new Map([[1, 9]])];
  const acked = (atMs: number) => compare([[1, atMs]], logs);
  assert.deepEqual(acked(7), { commands: 1, early: 0, leastMs: 0 });
  assert.deepEqual(acked(6.5), { commands: 1, early: 1, leastMs: -0.5 });
  assert.equal(compare([[2, 100]], logs).early, 1, "found in no log");
});

test("a process that ends early is an error of its row, without a figure", async (t) => {
  const under = await mkdtemp(path.join(tmpdir(), "bench-test-"));
  t.after(() => rm(under, { recursive: true, force: true }));
  const dead = { ...OURS, args: ["-e", "process.exit(3)"] };
  await assert.rejects(Running.start(dead, DEFAULT_PLAN, under), /a process of ours ended: 3/);
});

test("a goal without its system is not measured; the others are reached or missed", () => {
  const [scenario] = SCENARIOS;
  assert.ok(scenario !== undefined);
  const figure = (median: number): Figure => ({ median, min: median, max: median, measured: unmeasured() });
  const row = (figures: readonly (readonly [string, number])[], lowerIsBetter = false): Row => ({
    scenario: { ...scenario, lowerIsBetter, goals: [{ against: "etcd", ratio: 0.6 }, DRAGONBOAT] },
    loadAverage: 0,
    runs: new Map(),
    figures: new Map(figures.map(([name, median]) => [name, figure(median)])),
    errors: new Map(),
  });
  const verdicts = (one: Row): string[] => ratiosOf(one, [one]).map((ratio) => ratio.verdict);
  assert.deepEqual(
    verdicts(
      row([
        ["ours", 61],
        ["etcd", 100],
      ]),
    ),
    ["reached", "not measured"],
  );
  assert.deepEqual(
    verdicts(
      row([
        ["ours", 59],
        ["etcd", 100],
        ["dragonboat", 20],
      ]),
    ),
    ["short", "reached"],
  );
  assert.deepEqual(
    verdicts(
      row(
        [
          ["ours", 59],
          ["etcd", 100],
          ["dragonboat", 20],
        ],
        true,
      ),
    ),
    ["reached", "short"],
  );
  assert.deepEqual(
    verdicts(
      row([
        ["etcd", 100],
        ["dragonboat", 20],
      ]),
    ),
    ["not measured", "not measured"],
  );
});

test("Go is used from 1.27 on", () => {
  const enough = (text: string): boolean | undefined => {
    const version = goVersion(text);
    return version === undefined ? undefined : newEnough(version);
  };
  assert.deepEqual(["go1.28.1\n", "go1.27", "go1.26.9", "devel"].map(enough), [true, true, false, undefined]);
});

const DRAGONBOAT = { against: "dragonboat", ratio: 2 };
