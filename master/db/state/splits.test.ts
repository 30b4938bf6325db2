/** Tests splits in shard 0: their two outcomes, what they exclude, and that any order of commands keeps the slots whole. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { KEYSPACE_SLOT_COUNT } from "../../../shared/codec/slots.js";
import { confirm, membership, open, place, spec, withShard } from "../../../test/kit/db/db-fixtures.js";
import { fc } from "../../../test/kit/fast-check.js";
import {
  applyEncodedMasterCommand,
  areValidRangeStarts,
  encodeMasterCommand,
  encodeMasterSnapshot,
  findSplitThatRetiredShard,
  hashMasterState,
  keyspaceGrowthOf,
  listOpenSplits,
  type MasterCommand,
  MasterSnapshotDecoder,
  type MasterState,
  retiredShardsOf,
} from "../index.js";

const main = { ...spec, name: "main" };
const AT = { reason: "test", atMs: 9 };

function apply(state: MasterState, command: MasterCommand) {
  return applyEncodedMasterCommand(state, encodeMasterCommand(command));
}
/** Shard 1 has all slots. */
function withKeyspace(): MasterState {
  const state = withShard();
  apply(state, { kind: "createKeyspace", spec: main, shardIds: [1], atMs: 8 });
  return state;
}
function begin(state: MasterState, shardId: number, atSlot: number, afterSplitId = 0): MasterCommand {
  const cci = state.shards.get(shardId)?.confirmed?.configChangeIndex ?? 0;
  return { kind: "beginSplit", shardId, atSlot, lineage: 0, cci, afterSplitId, pauseMaxMs: 1, ...AT };
}
function step(state: MasterState, kind: "publishSplit" | "endSplit", shardId: number): MasterCommand {
  return { kind, shardId, splitId: state.splits.get(shardId)?.splitId ?? 0, atMs: 9 };
}
function split(state: MasterState, shardId: number, atSlot: number): void {
  assert.equal(apply(state, begin(state, shardId, atSlot)).code, "ok");
  for (const kind of ["publishSplit", "endSplit"] as const)
    assert.equal(apply(state, step(state, kind, shardId)).code, "ok");
}
function rangesOf(state: MasterState): number[][] {
  return (state.keyspaces.get("main")?.ranges ?? []).map(({ firstSlot, shardId }) => [firstSlot, shardId]);
}
const cancel = (operationId: number): MasterCommand => ({
  kind: "cancelOperation",
  operationId,
  holdUntilMs: 0,
  ...AT,
});
const gone = (deletesShards: boolean): MasterCommand => ({
  kind: "deleteKeyspace",
  keyspace: "main",
  deletesShards,
  ...AT,
});

test("the children appear with the publication, after which the split cannot be canceled", () => {
  const state = withKeyspace();
  assert.equal(apply(state, begin(state, 1, 100, 40)).id, 41, "the id is above the last one that the shard knows");
  assert.deepEqual([state.shards.size, rangesOf(state)], [1, [[0, 1]]]);
  assert.equal(apply(state, open()).code, "DL_ERR_OPERATION_OPEN", "its members do not change meanwhile");
  assert.equal(apply(state, step(state, "endSplit", 1)).code, "DL_ERR_FENCED");
  apply(state, step(state, "publishSplit", 1));
  assert.deepEqual(rangesOf(state), [
    [0, 2],
    [100, 3],
  ]);
  assert.deepEqual(
    [...(state.shards.get(3)?.confirmed?.voters ?? [])],
    [
      [7, "h1"],
      [8, "h2"],
      [9, "h3"],
    ],
  );
  assert.equal(apply(state, cancel(41)).code, "DL_ERR_REJECTED");
  assert.equal(apply(state, begin(state, 2, 50)).code, "DL_ERR_OPERATION_OPEN", "one split of a keyspace at a time");
  apply(state, step(state, "endSplit", 1));
  assert.deepEqual([state.operations.size, retiredShardsOf(state, "main")], [0, [1]]);
  assert.deepEqual(
    state.events.slice(-3).map(({ kind }) => kind),
    ["operation.opened", "shard.split", "operation.done"],
  );
  apply(state, gone(true));
  assert.deepEqual([state.view().tombstones, state.splits.size], [3, 0]);
});

test("a shard in a joint configuration is not split", () => {
  const state = withKeyspace();
  const before = state.shards.get(1)?.confirmed ?? assert.fail();
  const voters = new Map(before.voters).set(4, "h4");
  const paired = { ...before, configChangeIndex: 9, voters, joint: { outgoing: 3, incoming: 4 } };
  assert.equal(apply(state, confirm(paired)).code, "ok");
  assert.equal(apply(state, begin(state, 1, 100)).code, "DL_ERR_REJECTED");
});

const ENDINGS: Readonly<Record<string, MasterCommand>> = {
  "a cancellation": cancel(2),
  "a failure": { kind: "finishOperation", operationId: 2, fromStep: 0, state: "failed", note: "late", atMs: 9 },
  "a recovery": {
    kind: "recoverShards",
    entries: [{ shardId: 1, survivor: place(1, 1), lineage: 0, cci: 3 }],
    lostHosts: [],
    ...AT,
  },
  "the deletion of the keyspace alone": gone(false),
};

for (const [what, ending] of Object.entries(ENDINGS)) {
  test(`${what} aborts an unpublished split, and a late publication is refused`, () => {
    const state = withKeyspace();
    apply(state, begin(state, 1, 100));
    assert.equal(apply(state, ending).code, "ok");
    assert.deepEqual([state.splits.get(1)?.stage, state.view().tombstones], ["aborted", 2]);
    assert.equal(apply(state, step(state, "publishSplit", 1)).code, "DL_ERR_FENCED");
    assert.equal(state.shards.get(1)?.failure, undefined, "no member is blamed");
    apply(state, step(state, "endSplit", 1));
    assert.deepEqual(listOpenSplits(state), []);
  });
}

test("a repeated creation is compared with the first one, or with the wanted number", () => {
  const state = withShard();
  const create = (count: number, isAuto = false) => {
    const shardIds = new Array<number>(count).fill(0);
    return apply(state, { kind: "createKeyspace", spec: main, shardIds, ...(isAuto && { isAuto }), atMs: 8 }).code;
  };
  const want = (wanted: number | "auto") =>
    apply(state, { kind: "setWantedShards", keyspace: "main", wanted, allowsPause: false, ...AT });
  create(2);
  assert.equal(create(2, true), "DL_ERR_KEYSPACE_EXISTS");
  want(5);
  assert.deepEqual([create(2), create(5), create(3)], ["ok", "ok", "DL_ERR_KEYSPACE_EXISTS"]);
  apply(state, gone(true));
  create(2, true);
  want(24);
  assert.equal(create(7, true), "ok");
  assert.equal(keyspaceGrowthOf(state.keyspaces.get("main") ?? assert.fail()).wanted, 24);
});

test("shards with unequal ranges keep them for their next keyspace", () => {
  const state = withKeyspace();
  split(state, 1, 100);
  apply(state, gone(false));
  const create = (...shardIds: number[]) =>
    apply(state, { kind: "createKeyspace", spec: main, shardIds, atMs: 8 }).code;
  for (const wrong of [[3, 2], [2], [2, 0], [1]]) assert.equal(create(...wrong), "DL_ERR_INVALID_ARGUMENT", `${wrong}`);
  assert.equal(create(2, 3), "ok");
  assert.deepEqual(
    [rangesOf(state), retiredShardsOf(state, "main")],
    [
      [
        [0, 2],
        [100, 3],
      ],
      [1],
    ],
  );
});

test("a deleted parent ends its split, whose record stays until the last descendant is gone", () => {
  const state = withKeyspace();
  apply(state, begin(state, 1, 100));
  apply(state, step(state, "publishSplit", 1));
  apply(state, { kind: "tombstoneShard", shardId: 1, ...AT });
  apply(state, { kind: "forgetShards", shardIds: [1] });
  assert.deepEqual(
    [listOpenSplits(state), findSplitThatRetiredShard(state, 1)?.stage, state.shards.has(1)],
    [[], "done", false],
  );
  split(state, 2, 50);
  assert.deepEqual(retiredShardsOf(state, "main"), [2]);
  apply(state, gone(true));
  assert.equal(state.splits.size, 0);
});

test("in any order of commands every slot has one living shard, and a snapshot has all of it", async () => {
  const id = fc.integer({ min: 1, max: 7 });
  const slot = fc.constantFrom(0, 1, 100, 4_096, 8_192, 12_000, KEYSPACE_SLOT_COUNT - 1, KEYSPACE_SLOT_COUNT);
  const commandsFor = (state: MasterState, shardId: number, at: number): MasterCommand[] => [
    ...new Array<MasterCommand>(3).fill(begin(state, shardId, at)),
    ...listOpenSplits(state).flatMap((one) => [
      step(state, "publishSplit", one.shardId),
      step(state, "endSplit", one.shardId),
    ]),
    cancel(state.nextOperationId - 1),
    { kind: "setWantedShards", keyspace: "main", wanted: shardId % 2 === 0 ? "auto" : at, allowsPause: true, ...AT },
    {
      kind: "adoptShards",
      entries: [{ shardId: state.nextShardId, spec, membership: membership(1, [[90, "h1"]]) }],
      highestShardId: 0,
      atMs: 9,
    },
    {
      kind: "adoptSplit",
      shardId,
      splitId: at,
      children: [0, 1].map((i) => ({ shardId: state.nextShardId - 1 - i, firstSlot: i * at })),
      atMs: 9,
    },
    confirm(membership(4, [[1, "h1"]]), shardId),
  ];
  let splits = 0;
  const run = (draws: readonly (readonly [number, number, number])[]): void => {
    let state = withKeyspace();
    for (const [which, shardId, at] of draws) {
      const commands = commandsFor(state, shardId, at);
      apply(state, commands[which % commands.length] ?? assert.fail());
      const { ranges } = state.keyspaces.get("main") ?? assert.fail();
      assert.ok(areValidRangeStarts(ranges.map(({ firstSlot }) => firstSlot)));
      assert.equal(new Set(ranges.map((range) => range.shardId)).size, ranges.length);
      for (const { shardId: own } of ranges)
        assert.ok(state.shards.get(own)?.tombstone === false && !findSplitThatRetiredShard(state, own));
      assert.ok(listOpenSplits(state).length <= 1);
      const decoder = new MasterSnapshotDecoder();
      for (const chunk of encodeMasterSnapshot(state.view())) decoder.push(chunk);
      const restored = decoder.finish();
      assert.equal(hashMasterState(restored.view()), hashMasterState(state.view()));
      assert.deepEqual([...restored.keyspaces.values()], [...state.keyspaces.values()]);
      state = restored;
    }
    splits += rangesOf(state).length - 1;
  };
  await fc.assert(fc.property(fc.array(fc.tuple(fc.nat(99), id, slot), { minLength: 40, maxLength: 60 }), run), {
    seed: 1,
    numRuns: 25,
  });
  assert.ok(splits >= 10, `${splits} splits`);
});
