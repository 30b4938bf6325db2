/**
 * Splits of a custom state machine in the whole system. journal-clients.ts has the invariants.
 * For more seeds: npm run sim -- system-machine-splits --seeds 200.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { seedsOf } from "../../kit/volume.js";
import { machineKeyspaceOptions } from "./options.js";
import { systemRun } from "./seeded-run.js";

/** These catch the planted bugs of bank-machine-splits.ts. Odd seeds are on disk. */
const NAMED_SEEDS = [1, 4, 6];

for (const seed of [...NAMED_SEEDS, ...seedsOf(0, 6)]) {
  test(`M13, V6 and V9 hold with splits of a custom state machine, seed ${seed}`, async () => {
    const { problem, log, splits } = await systemRun(seed, machineKeyspaceOptions(seed));
    assert.equal(problem, "", `npm run sim -- system-machine-splits --seed ${seed}\n${log.slice(-60).join("\n")}`);
    assert.ok(splits > 0 || !NAMED_SEEDS.includes(seed), "the seed still splits a shard");
  });
}
