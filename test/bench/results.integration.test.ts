/** Rows from separate benchmark runs are merged into one JSON file. */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import * as path from "node:path";
import test from "node:test";
import { rowJson } from "./report.js";
import { type SavedRow, saveResults } from "./results.js";
import { GOAL_ROWS, rowsFor, SCENARIOS } from "./scenarios.js";
import { unmeasured } from "./system-run.js";

function row(id: string, commit: string, medians: Readonly<Record<string, number>>): SavedRow {
  const scenario = SCENARIOS.find((one) => one.id === id) ?? assert.fail(id);
  const figures = new Map(
    Object.entries(medians).map(([name, median]) => [
      name,
      { median, min: median, max: median, measured: unmeasured() },
    ]),
  );
  return { commit, ...rowJson({ scenario, figures, loadAverage: 0, runs: new Map(), errors: new Map() }, []) };
}

test("a later run replaces only its own rows, and a ratio is to the best setup of a peer", async (t) => {
  const folder = await mkdtemp(path.join(tmpdir(), "bench-test-"));
  t.after(() => rm(folder, { recursive: true, force: true }));
  await saveResults(folder, { rows: GOAL_ROWS.map((id) => row(id, "a", { ours: 0 })) });
  const later = row("promise", "b", { ours: 4_000, "dragonboat-pebble-1": 1_000, "dragonboat-tan-2": 2_000 });
  const rows = await saveResults(folder, { rows: [later] });
  assert.deepEqual(
    rows.map(({ commit }) => commit),
    GOAL_ROWS.map((id) => (id === "promise" ? "b" : "a")),
  );
  const [ratio] = rows.find(({ scenario }) => scenario === "promise")?.ratios ?? [];
  assert.deepEqual([ratio?.against, ratio?.ratio], ["dragonboat-tan-2", 2]);
});

test("a row brings the rows that it needs, and the other figures of its runs", () => {
  assert.deepEqual(
    rowsFor(["overload-p99"]).map(({ id }) => id),
    ["calls-max", "overload", "overload-p99", "overload-leaders"],
  );
});
