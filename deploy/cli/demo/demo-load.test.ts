/** Tests the demo's writers with a scripted shard: what they record of each write, and how they measure gaps. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { type KvShards, KvStatus } from "../../../nodehost/apps/index.js";
import { OpError, type Outcome } from "../../../shared/errors.js";
import { DemoLoad } from "./demo-load.js";

/** The shard answers a write after `ms` on a simulated clock: with an error of the outcome `fails`, or with success. */
interface Answer {
  readonly ms: number;
  readonly fails?: Outcome;
}

/** Runs a load until the shard has given all answers. The load is stopped while the last write is in flight. */
async function run(t: TestContext, answers: Answer[], options = { isChecked: true }): Promise<DemoLoad> {
  let nowMs = 0;
  t.mock.method(performance, "now", () => nowMs);
  const load = new DemoLoad();
  const stopped = Promise.withResolvers<void>();
  const shards: KvShards = {
    async propose() {
      await Promise.resolve();
      const { ms, fails } = answers.shift() ?? assert.fail("a write after the stop");
      if (answers.length === 0) stopped.resolve(load.stop());
      nowMs += ms;
      if (fails !== undefined) throw new OpError("DL_ERR_TIMEOUT", undefined, { outcome: fails });
      return { value: KvStatus.Ok, data: new Uint8Array(8) };
    },
    read: () => assert.fail("writers do not read"),
  };
  load.start(shards, [7], options);
  await stopped.promise;
  return load;
}

test("the outcome of each write is recorded, and a new value follows a failed write", async (t) => {
  const load = await run(t, [{ ms: 1 }, { ms: 1, fails: "unknown" }, { ms: 1, fails: "rejected" }, { ms: 1 }]);
  assert.deepEqual(load.ledgers, [{ shardId: 7, outcomes: ["acked", "unknown", "refused", "acked"], acked: 2 }]);
  assert.deepEqual(load.totals, { acked: 2, refused: 1, unknown: 1 });
});

test("a load without a check counts its writes and does not keep them", async (t) => {
  const load = await run(t, [{ ms: 1 }, { ms: 1 }], { isChecked: false });
  assert.deepEqual(load.ledgers, [{ shardId: 7, outcomes: [], acked: 2 }]);
});

test("the gap is the longest time between acknowledgements, and a failed write does not end it", async (t) => {
  const load = await run(t, [{ ms: 40 }, { ms: 70, fails: "rejected" }, { ms: 30 }, { ms: 90 }]);
  assert.deepEqual([load.maxGapMs, load.maxGapEndedMs], [100, 140]);
});

test("silence at the end counts as a gap", async (t) => {
  const load = await run(t, [{ ms: 40 }, { ms: 160, fails: "unknown" }]);
  assert.equal(load.maxGapMs, 160);
});
