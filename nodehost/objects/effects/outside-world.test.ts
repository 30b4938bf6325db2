/**
 * The first seeds of the simulator of objects: effects, timers, expiry and replies on virtual time, in memory and on
 * disk, while hosts crash, stop and stay down. `npm run sim -- objects` runs other seeds.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SITUATIONS, type Situation } from "../../../test/hosts/errand-history.js";
import { errandRun } from "../../../test/hosts/errand-run.js";
import { volume } from "../../../test/kit/volume.js";

test("effects, timers, expiry and replies keep their promises, whatever happens to the hosts", async (t) => {
  const met = new Set<Situation>();
  for (let seed = 1; seed <= volume(3, 10); seed++) {
    await t.test(`seed ${seed}`, async () => {
      const { problems, log, situations } = await errandRun({ seed });
      assert.ok(
        problems.length === 0,
        [...log, ...problems, `again: npm run sim -- objects --seed ${seed}`].join("\n"),
      );
      for (const situation of situations.keys()) met.add(situation);
    });
  }
  const missed = SITUATIONS.filter((situation) => !met.has(situation));
  assert.deepEqual(missed, [], "the seeds meet every situation that an invariant is about");
});
