/** Random sequences of releases agree with a plain model (release-run.ts). */
import assert from "node:assert/strict";
import { test } from "node:test";
import { seedsOf, volume } from "../../kit/volume.js";
import { counted } from "./object-run.js";
import { FAILURES } from "./release-checks.js";
import { CHANGES } from "./release-model.js";
import { releaseRun } from "./release-run.js";

test("queries, find, exports and the feed agree with the model through releases and rollbacks", async (t) => {
  const met: string[] = [];
  for (const seed of seedsOf(2, 60)) {
    await t.test(`seed ${seed}`, async () => {
      const { problem, log, changes, failures } = await releaseRun(seed);
      met.push(...changes, ...failures);
      const again = `again: DRUMLINE_TEST_SEED=${seed} node --test dist/test/sim/hosts/releases.integration.test.js`;
      if (problem !== undefined) throw new Error([...log, again].join("\n"), { cause: problem });
    });
  }
  t.diagnostic(counted(met).join(", "));
  const missed = [...CHANGES, ...FAILURES].filter((one) => !met.includes(one));
  if (volume(false, true)) assert.deepEqual(missed, [], "the seeds meet every change and every failure");
});
