/** What `object status` says about indexes, and about objects of a newer version. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ObjectShardStatus } from "../../../nodehost/objects.js";
import { formatObjectDataStatus } from "./objects.js";

const IDLE = { alarms: 0, messages: 0, written: {}, versions: {}, failingCount: 0, failing: [] };

test("status adds up the shards, and names the index that is being filled or leaves objects out", () => {
  const shards = [1, 2].map((shardId): ObjectShardStatus => {
    const team = { isReady: false, filled: 4, failed: shardId, error: `"k${shardId}": no team` };
    const each = [
      { name: "email", isReady: true, filled: 0, failed: 0, error: "" },
      { name: "team", ...team },
    ];
    const indexes = [{ type: "user", version: 1, names: ["email", "team"], ...team, each }];
    return { ...IDLE, shardId, objects: { user: 10 }, newer: { user: 2 }, indexes };
  });
  assert.deepEqual(formatObjectDataStatus(shards), [
    "objects of user that a newer version has changed, and the hosts refuse: 4",
    "indexes of user (email, team): team filled for 8 of 20 objects",
    '  team has left out 3 objects whose values could not be calculated, first "k1": no team',
  ]);
});
