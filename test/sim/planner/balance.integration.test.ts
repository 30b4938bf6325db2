/** Seeded runs of balancing, checked by the oracle. `npm run sim -- balance --seed N` repeats one. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { seedsOf } from "../../kit/volume.js";
import { balanceRun, OPERATIONS_PER_RUN } from "./balance-run.js";

/** Four hosts die one after another, which must not count as many hosts that keep failing. */
const SERIAL_DEATHS_SEED = 3_256;
/** These seeds have layouts that few seeds draw, and that the planted bugs of placement need. */
const LAYOUT_SEEDS = [69, 75, 96, 102];
/** The only host that may take a shard's replica is not among the emptiest hosts. */
const RARE_TARGET_SEED = 3_530_292;

for (const seed of new Set([SERIAL_DEATHS_SEED, RARE_TARGET_SEED, ...LAYOUT_SEEDS, ...seedsOf(24, 300)])) {
  test(`leaders and replicas are balanced in time after ordinary operations, and then settle: seed ${seed}`, () => {
    assert.deepEqual(balanceRun({ seed, steps: OPERATIONS_PER_RUN }).problems, []);
  });
}
