/** Two minutes of `npm run chaos`, and a check that it detects clients that read stale values. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { tempDir } from "../../kit/temp.js";
import { type RunOptions, reportText, runLinear } from "./linear-run.js";

const MINUTES = 2;
const SEED = 1;

async function optionsOf(t: TestContext): Promise<RunOptions> {
  const dir = await tempDir();
  return { minutes: MINUTES, seed: SEED, dir, after: (step) => t.after(step), onFault: (line) => t.diagnostic(line) };
}

test("client histories during kills, stops, partitions and transfers are linearizable", async (t) => {
  const report = await runLinear(await optionsOf(t));
  t.diagnostic(reportText(report));
  for (const kind of ["kill", "stop", "cut", "transfer"]) assert.ok(report.faults.has(kind), `no ${kind}`);
  assert.ok(report.operations > 1000 && report.unknown > 0, reportText(report));
});

test("stale reads are detected, and shown with the seed, a short history and the faults", async (t) => {
  const run = runLinear({ ...(await optionsOf(t)), staleReads: true });
  await assert.rejects(run, ({ message }: Error) => {
    const [first = "", ...lines] = message.split("\n");
    assert.match(first, new RegExp(`^seed ${SEED}: .* is not linearizable$`));
    const history = lines.slice(0, lines.indexOf("faults:"));
    assert.ok(history.length >= 1 && history.length <= 12 && history.some((line) => line.includes("get()")), message);
    return true;
  });
});
