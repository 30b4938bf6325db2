/**
 * Checks that the benchmark works: real processes, plausible figures, and the check at the end of a run. It never
 * judges a time.
 */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import * as path from "node:path";
import test from "node:test";
import { type Figure, type Row, runBench } from "./bench.js";
import { goVersion, newEnough } from "./peers.js";
import { DEFAULT_PLAN, type Plan } from "./plan.js";
import { BARE, bareHash, OURS } from "./programs.js";
import { ratiosOf, rowJson, table } from "./report.js";
import { SCENARIOS, type Scenario } from "./scenarios.js";
import { chart, curve } from "./svg.js";
import { Running, unmeasured } from "./system-run.js";
import { compare, traceRun } from "./trace.js";

const WINDOW = { warmupMs: 200, measureMs: 400 };
const CALLS = { shape: "batch", batch: 4 } as const;

function small(id: string, changes: Partial<Plan>): Scenario {
  const [first] = SCENARIOS;
  assert.ok(first !== undefined);
  return {
    ...first,
    id,
    goals: [{ against: "bare", ratio: 1 }],
    plan: { ...DEFAULT_PLAN, groups: 4, inFlight: 8, ...changes },
  };
}

test("rows of every shape run on real processes, which apply every acknowledged command alike", async (t) => {
  const under = await mkdtemp(path.join(tmpdir(), "bench-test-"));
  t.after(() => rm(under, { recursive: true, force: true }));
  const scenarios = [
    small("promise", {}),
    { ...small("apart", CALLS), only: ["ours"], env: { BENCH_GRPC: "apart" } },
    { ...small("load-100", CALLS), partOf: { row: "apart", share: 1 }, only: ["ours"], env: { BENCH_GRPC: "apart" } },
    { ...small("load-300", CALLS), partOf: { row: "apart", share: 3 }, only: ["ours"], env: { BENCH_GRPC: "apart" } },
    { ...small("new-leader", { groups: 1 }), kills: 2, only: ["ours"] },
    { ...small("instances", {}), instances: 2, only: ["ours"] },
    { ...small("calls", { groups: 1, readShare: 0.5 }), only: ["ours"], env: { BENCH_GRPC: "calls" } },
    small("batch", { shape: "batch", batch: 4 }),
    { ...small("mix", { readShare: 0.5, kind: "memory" }), only: ["ours"] },
    { ...small("grpc", { groups: 1 }), only: ["ours"], env: { BENCH_GRPC: "1" } },
    { ...small("disk", { kind: "onDisk" }), only: ["ours"] },
    { ...small("slow", { fsyncDelayMs: 1, shape: "callback" }), only: ["bare"] },
    { ...small("others", { inFlight: 1, hot: 8 }), only: ["ours"] },
    { ...small("idle", { quiesce: true }), idle: true, only: ["ours"] },
  ];
  const rows = await runBench({ scenarios, programs: [OURS, BARE], repetitions: 1, window: WINDOW, under });
  for (const row of rows) {
    assert.deepEqual([...row.errors], [], row.scenario.id);
    assert.ok(row.figures.size > 0, row.scenario.id);
    for (const [name, { measured }] of row.figures) {
      if (row.scenario.idle === true) continue;
      if (row.scenario.kills !== undefined) {
        assert.ok(measured.p50Ms > 0, "a new leader takes time");
        continue;
      }
      // At full load, and more so on a busy machine, some commands are refused or end without an answer.
      const { acked, applied, failed } = measured;
      assert.ok(acked > 0 && measured.opsPerSecond > 0, `${row.scenario.id} ${name}`);
      assert.ok(applied >= acked && applied <= acked + failed, `${row.scenario.id} ${name}: ${applied} of ${acked}`);
      assert.ok(measured.fsyncsPerSecond > 0 && measured.cores > 0 && measured.p50Ms > 0, `${row.scenario.id} ${name}`);
    }
  }
  const json = rows.map((row) => rowJson(row, rows));
  assert.match(table(rows), /ours \/ bare: \d/);
  assert.match(chart(json), /^<svg .*<\/svg>\n$/s);
  assert.match(curve(json) ?? "", /^<svg .*<polyline .*<\/svg>\n$/s);
  assert.equal(curve([]), undefined);
  assert.match(bareHash(), /^[0-9a-f]{16}$/);
});

test("no command is acknowledged before two logs have it", async (t) => {
  const under = await mkdtemp(path.join(tmpdir(), "bench-test-"));
  t.after(() => rm(under, { recursive: true, force: true }));
  const { commands, early } = await traceRun({ ...DEFAULT_PLAN, groups: 6, inFlight: 8 }, 100, under);
  assert.deepEqual({ commands, early }, { commands: 600, early: 0 });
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
  const dead = { ...BARE, args: ["-e", "process.exit(3)"] };
  await assert.rejects(Running.start(dead, DEFAULT_PLAN, under), /a process of bare ended: 3/);
});

test("a goal without its system is not measured; the others are reached or missed", () => {
  const [scenario] = SCENARIOS;
  assert.ok(scenario !== undefined);
  const figure = (median: number): Figure => ({ median, min: median, max: median, measured: unmeasured() });
  const row = (figures: readonly (readonly [string, number])[], lowerIsBetter = false): Row => ({
    scenario: { ...scenario, lowerIsBetter, goals: [{ against: "bare", ratio: 0.6 }, DRAGONBOAT] },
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
        ["bare", 100],
      ]),
    ),
    ["reached", "not measured"],
  );
  assert.deepEqual(
    verdicts(
      row([
        ["ours", 59],
        ["bare", 100],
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
          ["bare", 100],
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
        ["bare", 100],
        ["dragonboat", 20],
      ]),
    ),
    ["not measured", "not measured"],
  );
});

test("Go is used from 1.23 on", () => {
  const enough = (text: string): boolean | undefined => {
    const version = goVersion(text);
    return version === undefined ? undefined : newEnough(version);
  };
  assert.deepEqual(["go1.26.8\n", "go1.23", "go1.22.9", "devel"].map(enough), [true, true, false, undefined]);
});

const DRAGONBOAT = { against: "dragonboat", ratio: 2 };
