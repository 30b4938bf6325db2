/** Two minutes of `npm run chaos -- --workload objects`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { tempDir } from "../../kit/temp.js";
import { FAULTS, runObjects } from "./objects/run.js";

test("healthy objects stay correct through bugs of others, kills, pauses, wrong clocks, splits, releases and a restore", async (t) => {
  const dir = await tempDir();
  const onFault = (line: string): void => t.diagnostic(line);
  const report = await runObjects({ minutes: 2, seed: 1, dir, after: (step) => t.after(step), onFault });
  t.diagnostic(report.text);
  assert.equal(report.faults.size, FAULTS.length);
  assert.ok(report.transfers > 200, report.text);
});
