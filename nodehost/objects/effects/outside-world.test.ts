/**
 * The first seeds of the simulator of objects: effects, timers, expiry and replies on virtual time, in memory and on
 * disk, while hosts crash, stop and stay down. `npm run sim -- objects` runs other seeds.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { errandRun } from "../../../test/hosts/errand-run.js";
import { volume } from "../../../test/kit/volume.js";

for (let seed = 1; seed <= volume(3, 10); seed++) {
  test(`effects, timers, expiry and replies keep their promises, whatever happens to the hosts: seed ${seed}`, async () => {
    const { problems, log } = await errandRun({ seed });
    assert.deepEqual(problems, [], [...log, ...problems, `again: npm run sim -- objects --seed ${seed}`].join("\n"));
  });
}
