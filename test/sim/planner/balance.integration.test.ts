/** Seeded runs of balancing, checked by the oracle. `npm run sim -- balance --seed N` repeats one. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { seedsOf } from "../../kit/volume.js";
import { balanceRun, OPERATIONS_PER_RUN } from "./balance-run.js";

for (const seed of seedsOf(24, 300)) {
  test(`leaders and replicas are balanced in time after ordinary operations, and then rest: seed ${seed}`, () => {
    assert.deepEqual(balanceRun({ seed, steps: OPERATIONS_PER_RUN }).problems, []);
  });
}
