/** Seeds of leader-work.ts. Three consecutive seeds cover the three kinds of state machines. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { seedsOf } from "../../kit/volume.js";
import { leaderWorkRun } from "./leader-work.js";

for (const seed of seedsOf(3, 60)) {
  test(`whileLeader keeps its rules through elections, transfers, faults and recoveries (seed ${seed})`, async (t) => {
    const { problems, ...counts } = await leaderWorkRun(seed);
    t.diagnostic(JSON.stringify(counts));
    assert.deepEqual(problems.slice(0, 10), []);
    assert.ok(counts.terms >= 5 && counts.applied >= 50 && counts.rejected > 0, JSON.stringify(counts));
  });
}
