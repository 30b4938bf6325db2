import assert from "node:assert/strict";
import { test } from "node:test";
import { describeShardTimeAheadOfHosts } from "./keyspace-views.js";

test("a shard that is ahead by a step of the clocks waits for the masters, not for its slow time", () => {
  const ahead = { shardId: 1, ms: 8 * 3_600_000 };
  assert.match(describeShardTimeAheadOfHosts(ahead, ahead.ms - 2_000), /objects follow within 5 min/);
  for (const stepMs of [0, -ahead.ms, 60_000])
    assert.match(describeShardTimeAheadOfHosts(ahead, stepMs), /wait about 3 d/);
});
