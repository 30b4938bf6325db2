import assert from "node:assert/strict";
import { test } from "node:test";
import type { MasterStateView, SplitRecord } from "../db/index.js";
import { markFailedIfSplitOverlapped, splitsInProgressBetween } from "./backup-splits.js";

function split(shardId: number, splitId: number, stage: SplitRecord["stage"]): SplitRecord {
  const children = [{ shardId: 10 * shardId }, { shardId: 10 * shardId + 1 }];
  return { shardId, splitId, stage, children } as unknown as SplitRecord;
}

function state(...splits: readonly SplitRecord[]): MasterStateView {
  return { splits: new Map(splits.map((one) => [one.shardId, one])) } as unknown as MasterStateView;
}

test("a split that is open at any time of a backup fails the exports of shard 0, its parent and its children", () => {
  const before = state(split(1, 1, "done"), split(2, 2, "published"), split(3, 3, "undone"), split(4, 4, "undone"));
  const after = state(
    split(1, 1, "done"),
    split(2, 2, "done"),
    split(3, 3, "undone"),
    split(4, 5, "undone"),
    split(5, 6, "preparing"),
  );
  const splits = splitsInProgressBetween(before, after);
  const isFailed = (shardId: number): boolean =>
    markFailedIfSplitOverlapped(splits, { shardId, index: 1, hostId: "a", checked: true, error: "" }).error !== "";
  assert.deepEqual([0, 1, 2, 3, 4, 5, 10, 20, 21].filter(isFailed), [0, 2, 4, 5, 20, 21]);
  assert.deepEqual(splitsInProgressBetween(state(split(1, 1, "done")), state(split(1, 1, "done"))), []);
});
