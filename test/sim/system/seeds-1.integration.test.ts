/**
 * Masters, agents and hosts together on virtual time with seeded faults. The masters never violate M1–M9, and after the
 * faults the system recovers and stays stable (V1–V7). The full run runs four such files with different seeds.
 * For more seeds: npm run sim -- system --seeds 1000 --steps 20000.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { GATE_SEEDS, volume } from "../../kit/volume.js";
import { EVENTS, runSystemSeeds } from "./seed-tests.js";
import { systemRun } from "./seeded-run.js";

test("M1–M9 and V1–V7 hold in the whole system, from seed 1", async () => {
  await runSystemSeeds(1, volume(GATE_SEEDS.system, 15));
});

test("the same seed gives the same history", async () => {
  const { trace } = await systemRun(7, { events: EVENTS / 4 });
  assert.equal((await systemRun(7, { events: EVENTS / 4 })).trace, trace);
  assert.notEqual((await systemRun(8, { events: EVENTS / 4 })).trace, trace);
});
