/** The first seeds of the simulator of hosts, with its default faults. `hosts.long.test.ts` adds sessions and other faults. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { FIRST_SEED, GATE_SEEDS, volume } from "../../kit/volume.js";
import { seededRun } from "./seeded-run.js";

const SEEDS = volume(GATE_SEEDS.hosts, 20);

test(`${SEEDS} seeded clusters satisfy every invariant and converge`, async () => {
  let acknowledged = 0;
  let reads = 0;
  for (let seed = FIRST_SEED; seed < FIRST_SEED + SEEDS; seed++) {
    const result = await seededRun({ seed });
    assert.deepEqual(result.problems, [], `seed ${seed}\n${result.log.join("\n")}`);
    acknowledged += result.acknowledged;
    reads += result.reads;
  }
  assert.ok(acknowledged > 100 * SEEDS && reads > 50 * SEEDS, `${acknowledged} appends, ${reads} reads`);
});

test("a compaction that is being recorded does not overtake a snapshot transfer", async () => {
  assert.deepEqual((await seededRun({ seed: 150_075, sessionClients: 3 })).problems, []);
});
