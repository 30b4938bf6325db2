/** The first seeds of the simulator of objects, which meet every situation. new-objects.long.test.ts runs others. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { GATE_SEEDS, volume } from "../../kit/volume.js";
import { SITUATIONS } from "./errand-history.js";
import { PAIRS } from "./object-faults.js";
import { objectRun } from "./object-run.js";

const ENOUGH_SEEDS = 31;
/** Drawn mixes seldom have a downtime next to a rollback, so the last seed has this one. */
const RARE_MIX = ["release", "rollback", "downtime"] as const;

test("objects satisfy their invariants in every mix of features and faults", async (t) => {
  const seeds = volume(GATE_SEEDS.objects, ENOUGH_SEEDS);
  const missed = new Set<string>([...SITUATIONS, ...PAIRS]);
  for (let seed = 1; seed <= seeds; seed++) {
    await t.test(`seed ${seed}`, async () => {
      const faults = seed === ENOUGH_SEEDS ? RARE_MIX : undefined;
      const { problems, log, situations, pairs } = await objectRun({ seed, faults });
      assert.ok(
        problems.length === 0,
        [...log, ...problems, `again: npm run sim -- objects --seed ${seed}`].join("\n"),
      );
      for (const met of [...situations, ...pairs]) missed.delete(met);
    });
  }
  if (seeds === ENOUGH_SEEDS) assert.deepEqual([...missed], [], "the seeds meet every situation and pair of features");
});
