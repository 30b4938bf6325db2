/** Which shards a recovery leaves out. recover.integration.test.ts recovers real shards. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { spec, withShard } from "../../test/kit/db/db-fixtures.js";
import { applyEncodedMasterCommand, encodeMasterCommand, type MasterCommand } from "../db/index.js";
import { childrenDeletedByRecovery } from "./recover-shards.js";

test("the child of an unpublished split is not recovered together with its parent", () => {
  const state = withShard();
  const apply = (command: MasterCommand): void =>
    assert.equal(applyEncodedMasterCommand(state, encodeMasterCommand(command)).code, "ok");
  const leftOut = (...shardIds: number[]) => childrenDeletedByRecovery(state.view(), shardIds).map((c) => c.shardId);
  apply({ kind: "createKeyspace", spec: { ...spec, name: "main" }, shardIds: [1], atMs: 8 });
  const split = { shardId: 1, atSlot: 100, lineage: 0, cci: 3, afterSplitId: 0, pauseMaxMs: 1 };
  apply({ kind: "beginSplit", ...split, reason: "", atMs: 9 });
  assert.deepEqual([leftOut(1, 2), leftOut(3, 2, 1), leftOut(1), leftOut(2, 3)], [[2], [2, 3], [], []]);
  apply({ kind: "publishSplit", shardId: 1, splitId: state.splits.get(1)?.splitId ?? 0, atMs: 9 });
  assert.deepEqual(leftOut(1, 2, 3), []);
});
