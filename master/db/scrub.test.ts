/** Tests quarantine in shard 0: which requests it refuses, and that it is part of snapshots. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { confirm, create, membership, withShard } from "../../test/kit/db/db-fixtures.js";
import {
  applyEncodedMasterCommand,
  applyMasterCommand,
  encodeMasterCommand,
  encodeMasterSnapshot,
  type MasterCommand,
  MasterSnapshotDecoder,
} from "./index.js";

const DAY_MS = 24 * 3_600_000;
const request = (change: Partial<Extract<MasterCommand, { kind: "quarantine" }>> = {}): MasterCommand => ({
  kind: "quarantine",
  shardId: 1,
  replicaIds: [2],
  index: 90,
  lineage: 0,
  cci: 3,
  reason: "a: 1, 3; b: 2",
  atMs: 100,
  ...change,
});

test("a minority is quarantined, at most once a day, also after a restart", () => {
  const state = withShard();
  assert.equal(applyEncodedMasterCommand(state, encodeMasterCommand(request())).code, "ok");
  const event = state.events.at(-1);
  assert.deepEqual([event?.kind, event?.severity, event?.subject], ["shard.diverged", "alert", "shard:1"]);
  const decoder = new MasterSnapshotDecoder();
  for (const chunk of encodeMasterSnapshot(state.view())) decoder.push(chunk);
  const back = decoder.finish();
  assert.deepEqual(back.quarantines.get(1), { shardId: 1, replicaIds: [2], index: 90, atMs: 100 });

  // Replica 2 was replaced by replica 4.
  const next = membership(9, [
    [1, "h1"],
    [3, "h3"],
    [4, "h4"],
  ]);
  applyMasterCommand(back, confirm(next));
  const again = (atMs: number): string => applyMasterCommand(back, request({ replicaIds: [4], cci: 9, atMs })).code;
  assert.equal(again(100 + DAY_MS - 1), "DL_ERR_REJECTED");
  assert.equal(again(100 + DAY_MS), "ok");
});

test("refused: half of the voters, less than a quorum, non-members, an outdated membership", () => {
  const state = withShard();
  const code = (change: Parameters<typeof request>[0]): string => applyMasterCommand(state, request(change)).code;
  assert.equal(code({ replicaIds: [1, 2] }), "DL_ERR_UNSAFE");
  assert.equal(code({ replicaIds: [] }), "DL_ERR_INVALID_ARGUMENT");
  assert.equal(code({ replicaIds: [2, 2] }), "DL_ERR_INVALID_ARGUMENT");
  assert.equal(code({ replicaIds: [9] }), "DL_ERR_INVALID_ARGUMENT");
  assert.equal(code({ cci: 2 }), "DL_ERR_FENCED");
  assert.equal(code({ shardId: 8 }), "DL_ERR_SHARD_NOT_FOUND");
  assert.equal(state.quarantines.size, 0);
  const two = membership(4, [
    [1, "h1"],
    [2, "h2"],
  ]);
  applyMasterCommand(state, confirm(two));
  assert.equal(code({ cci: 4 }), "DL_ERR_UNSAFE");
  // With the witness the other voter would have a quorum, but it is unknown which of the two voters is right.
  applyMasterCommand(state, confirm({ ...two, configChangeIndex: 5, witnesses: new Map([[9, "h3"]]) }));
  assert.equal(code({ cci: 5 }), "DL_ERR_UNSAFE");
});

test("many shards that diverge at once are left alone: the app is the cause, not their states", () => {
  const state = withShard();
  const codes = [applyMasterCommand(state, request()).code];
  for (let i = 2; i <= 10; i++) {
    const { id: shardId } = applyMasterCommand(state, create());
    applyMasterCommand(
      state,
      confirm(
        membership(3, [
          [1, "h1"],
          [2, "h2"],
          [3, "h3"],
        ]),
        shardId,
      ),
    );
    codes.push(applyMasterCommand(state, request({ shardId })).code);
  }
  assert.deepEqual(codes, [...Array(8).fill("ok"), "DL_ERR_REJECTED", "DL_ERR_REJECTED"]);
});

test("after its release, the shard is left alone for the rest of the day", () => {
  const state = withShard();
  const release: MasterCommand = { kind: "releaseQuarantine", shardId: 1, reason: "an upgrade (by ann)", atMs: 200 };
  assert.equal(applyMasterCommand(state, release).code, "DL_ERR_REJECTED");
  applyMasterCommand(state, request());
  assert.equal(applyEncodedMasterCommand(state, encodeMasterCommand(release)).code, "ok");
  assert.deepEqual(state.quarantines.get(1)?.replicaIds, []);
  assert.equal(state.events.at(-1)?.kind, "shard.released");
  assert.equal(applyMasterCommand(state, request({ atMs: 300 })).code, "DL_ERR_REJECTED");
});
