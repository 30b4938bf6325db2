/** Runs a row of each shape on real processes, and checks its figures. It never judges a time. */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import * as path from "node:path";
import test from "node:test";
import { runBench } from "./bench.js";
import { DEFAULT_PLAN, type Plan } from "./plan.js";
import { OURS } from "./programs.js";
import { rowJson, table } from "./report.js";
import { SCENARIOS, type Scenario } from "./scenarios.js";
import { chart, curve } from "./svg.js";

const WINDOW = { warmupMs: 200, measureMs: 400 };
const CALLS = { shape: "batch", batch: 4 } as const;

function small(id: string, changes: Partial<Plan>): Scenario {
  const first = SCENARIOS.find(({ id }) => id === "promise-128");
  assert.ok(first !== undefined);
  return {
    ...first,
    id,
    goals: [{ against: "promise", row: "promise", ratio: 1 }],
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
    { ...small("slow", { fsyncDelayMs: 1, shape: "callback" }), only: ["ours"] },
    { ...small("others", { inFlight: 1, hot: 8 }), only: ["ours"] },
    { ...small("idle", { quiesce: true }), idle: true, only: ["ours"] },
  ];
  const rows = await runBench({ scenarios, programs: [OURS], repetitions: 1, window: WINDOW, under });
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
  assert.match(table(rows), /ours \/ promise: \d/);
  assert.match(chart(json), /^<svg .*<\/svg>\n$/s);
  assert.match(curve(json) ?? "", /^<svg .*<polyline .*<\/svg>\n$/s);
  assert.equal(curve([]), undefined);
});
