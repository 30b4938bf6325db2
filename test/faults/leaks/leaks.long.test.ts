/** Shards that are started and stopped leave no handles, timers or memory behind. `npm run chaos -- leaks` runs more of them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { BYTES_PER_REPLICA_MAX, grown, slope, startAndStop } from "./rounds.js";

test("shards started and stopped on three hosts leave no handle, timer or memory", async () => {
  const report = await startAndStop({ rounds: 6, shardsPerRound: 100 });
  for (const round of report.rounds) assert.deepEqual(grown(report.before.resources, round.resources), []);
  assert.deepEqual(grown(report.initial, report.closed), []);
  const heaps = report.rounds.map(({ heapBytes }) => heapBytes).join(", ");
  assert.ok(report.bytesPerReplica < BYTES_PER_REPLICA_MAX, `${report.bytesPerReplica} bytes per replica: ${heaps}`);
});

test("the slope of a line is its increase per step", () => {
  assert.equal(slope([5, 5, 5]), 0);
  assert.equal(slope([1, 3, 5, 7]), 2);
});
