/**
 * State hashes at marks: every replica hashes its state exactly at the mark, whatever the boundaries of its batches.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { BlockBuilder, type EntryBlock, EntryType, sealBlock } from "../../shared/raft/block.js";
import { block, commands, concurrentRig, drain, key, memoryRig, SHARD } from "../../test/kit/rsm/rsm-kit.js";
import { isStateHashEntry, STATE_HASH_COMMAND } from "./state-checks.js";

function mark(index: number): EntryBlock {
  const builder = new BlockBuilder();
  builder.add(EntryType.Noop, key(0, 0, 0), STATE_HASH_COMMAND);
  return sealBlock(builder.finish(), { shardId: SHARD, firstIndex: index, term: 1 });
}

test("the hash of a mark describes the state at its index, whatever was applied since", async () => {
  const { rsm } = memoryRig();
  rsm.enqueue(commands(1, 3));
  await drain(rsm);
  const expected = rsm.hash();
  assert.deepEqual(rsm.stateAt(4), { state: "pending", hash: "" });
  rsm.enqueue([mark(4), ...commands(5, 9)]);
  await drain(rsm);
  assert.notEqual(rsm.hash(), expected);
  assert.deepEqual(rsm.stateAt(4), { state: "hashed", hash: expected });
  assert.equal(rsm.stateAt(5).state, "passed");
  // A replica that applies batches must get the same hash.
  const other = concurrentRig().rsm;
  other.enqueue([...commands(1, 3), mark(4), ...commands(5, 9)]);
  await drain(other);
  assert.equal(other.stateAt(4).state, "hashed");
});

test("the last four marks are remembered; barriers and commands are not marks", async () => {
  const { rsm } = memoryRig();
  rsm.enqueue([1, 2, 3, 4, 5].map(mark));
  rsm.enqueue([block(6, [{ noop: true }, { cmd: "\u0001" }])]);
  await drain(rsm);
  const states = [1, 2, 3, 4, 5, 6, 7].map((index) => rsm.stateAt(index).state);
  assert.deepEqual(states, ["passed", "hashed", "hashed", "hashed", "hashed", "passed", "passed"]);
  assert.equal(isStateHashEntry({ type: EntryType.Application, cmd: STATE_HASH_COMMAND }), false);
});

test("a machine without a hash, or whose hash throws, is unhashed and continues", async () => {
  const { rsm, machine } = memoryRig();
  machine.getHash = () => {
    throw new Error("no");
  };
  rsm.enqueue([mark(1), ...commands(2, 3)]);
  await drain(rsm);
  assert.equal(rsm.stateAt(1).state, "unhashed");
  assert.equal(rsm.stateAt(1).error, "Error: no");
  assert.equal(rsm.applied, 3);
});

test("polling a busy replica runs one asynchronous hash at a time, and never gives an outdated one", async () => {
  const { rsm, machine } = memoryRig();
  const asked: ((hash: string) => void)[] = [];
  Object.assign(machine, { getHash: () => new Promise((resolve) => asked.push(resolve)) });
  for (const index of [1, 2, 3]) {
    rsm.enqueue(commands(index, index));
    await drain(rsm);
    assert.deepEqual([rsm.hash(), asked.length], [undefined, 1]);
  }
  await asked[0]?.("at 1");
  assert.deepEqual([rsm.hash(), asked.length], [undefined, 2]);
  await asked[1]?.("at 3");
  assert.deepEqual([rsm.hash(), asked.length], ["at 3", 2]);
});
