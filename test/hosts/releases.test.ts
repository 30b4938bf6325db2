/** The first seeds of the simulator of releases. `npm run sim -- releases` runs other seeds. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { volume } from "../kit/volume.js";
import { RELEASE_SITUATIONS, releaseRun } from "./release-run.js";

test("through releases, rollbacks and faults, every amount is booked once and in the right unit", async () => {
  const situations = new Set<string>();
  for (let seed = 1; seed <= volume(3, 8); seed++) {
    const { problems, log, met } = await releaseRun({ seed });
    assert.ok(problems.length === 0, [...log, ...problems, `again: npm run sim -- releases --seed ${seed}`].join("\n"));
    for (const situation of met) situations.add(situation);
  }
  const missed = RELEASE_SITUATIONS.filter((situation) => !situations.has(situation));
  assert.deepEqual(missed, [], "the seeds meet every situation that an invariant is about");
});
