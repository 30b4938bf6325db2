/** Seeds of the simulator of objects that differ with each full run. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { FIRST_SEED } from "../../kit/volume.js";
import { objectRun } from "./object-run.js";

/** Above the fixed seeds of objects.integration.test.ts. */
const FIRST = FIRST_SEED + 100;

for (let seed = FIRST; seed < FIRST + 10; seed++) {
  test(`objects satisfy their invariants: seed ${seed}`, async () => {
    const { problems, log } = await objectRun({ seed });
    assert.ok(problems.length === 0, [...log, ...problems, `again: npm run sim -- objects --seed ${seed}`].join("\n"));
  });
}
