/** Tests keyspaces in shard 0: their ranges, their shards, and that they are part of snapshots. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { KEYSPACE_SLOT_COUNT } from "../../../shared/codec/slots.js";
import { create, fresh, place, spec } from "../../../test/kit/db/db-fixtures.js";
import {
  applyEncodedMasterCommand,
  encodeMasterCommand,
  encodeMasterSnapshot,
  hashMasterState,
  type MasterCommand,
  type MasterCommandResult,
  MasterSnapshotDecoder,
  type MasterState,
} from "../index.js";

const accounts = { ...spec, name: "accounts" };
const places = [place(1), place(2), place(3)];

function made(shardIds: readonly number[], change: Partial<typeof spec> = {}): MasterCommand {
  return { kind: "createKeyspace", spec: { ...accounts, ...change }, shardIds, atMs: 5 };
}
function shardOf(firstSlot: number, keyspace = "accounts"): MasterCommand {
  return { kind: "createKeyspaceShard", keyspace, firstSlot, places, atMs: 6 };
}
function gone(deletesShards: boolean): MasterCommand {
  return { kind: "deleteKeyspace", keyspace: "accounts", deletesShards, reason: "unused", atMs: 7 };
}
function apply(state: MasterState, command: MasterCommand): MasterCommandResult {
  return applyEncodedMasterCommand(state, encodeMasterCommand(command));
}
function shardsOf(state: MasterState): (readonly [number, number])[] {
  return (state.keyspaces.get("accounts")?.ranges ?? []).map((range) => [range.firstSlot, range.shardId]);
}

test("a keyspace has equal ranges, and each gets one shard, however often that is requested", () => {
  const state = fresh();
  assert.equal(apply(state, made([0, 0])).code, "ok");
  assert.deepEqual(shardsOf(state), [
    [0, 0],
    [KEYSPACE_SLOT_COUNT / 2, 0],
  ]);
  apply(state, create({ spec: { ...spec, name: "accounts-1" } }));
  for (const firstSlot of [KEYSPACE_SLOT_COUNT / 2, 0, 0, KEYSPACE_SLOT_COUNT / 2])
    assert.equal(apply(state, shardOf(firstSlot)).code, "ok");
  assert.deepEqual(shardsOf(state), [
    [0, 3],
    [KEYSPACE_SLOT_COUNT / 2, 2],
  ]);
  assert.deepEqual(
    [state.shards.size, state.shards.get(2)?.spec.name, state.shards.get(3)?.spec.name],
    [3, "accounts-2", ""],
  );
  assert.equal(apply(state, shardOf(1)).code, "DL_ERR_REJECTED");
  assert.equal(apply(state, shardOf(0, "other")).code, "DL_ERR_KEYSPACE_NOT_FOUND");

  const decoder = new MasterSnapshotDecoder();
  for (const chunk of encodeMasterSnapshot(state.view())) decoder.push(chunk);
  const back = decoder.finish();
  assert.deepEqual(back.keyspaces.get("accounts"), state.keyspaces.get("accounts"));
  assert.equal(hashMasterState(back.view()), hashMasterState(state.view()));
});

test("a repeated request changes nothing; a different one under the same name is refused", () => {
  const state = fresh();
  for (const command of [made([0, 0]), shardOf(0), made([0, 0]), made([1, 0])]) {
    assert.equal(apply(state, command).code, "ok");
  }
  for (const command of [made([0]), made([0, 1]), made([0, 0], { voters: 1 })]) {
    assert.equal(apply(state, command).code, "DL_ERR_KEYSPACE_EXISTS");
  }
  assert.equal(apply(state, made([0], { name: "" })).code, "DL_ERR_INVALID_ARGUMENT");
  assert.equal(apply(state, made([], { name: "b" })).code, "DL_ERR_INVALID_ARGUMENT");
});

test("a shard outlives its keyspace unless its deletion is requested, and another keyspace can take it over", () => {
  const state = fresh();
  const isDeleted = (): unknown => state.shards.get(1)?.tombstone;
  for (const command of [made([0]), shardOf(0), gone(false)]) assert.equal(apply(state, command).code, "ok");
  assert.deepEqual([state.keyspaces.size, isDeleted()], [0, false]);
  assert.equal(apply(state, gone(false)).code, "DL_ERR_KEYSPACE_NOT_FOUND");
  assert.equal(apply(state, made([1, 1])).code, "DL_ERR_INVALID_ARGUMENT");
  assert.equal(apply(state, made([9])).code, "DL_ERR_SHARD_NOT_FOUND");
  assert.equal(apply(state, made([1], { app: "x" })).code, "DL_ERR_INVALID_ARGUMENT");
  assert.equal(apply(state, made([1])).code, "ok");
  assert.equal(apply(state, made([1], { name: "b" })).code, "DL_ERR_INVALID_ARGUMENT", "it belongs to accounts");
  assert.equal(apply(state, gone(true)).code, "ok");
  assert.equal(isDeleted(), true);
  assert.deepEqual(state.events.at(-1)?.text, "keyspace accounts, with its shards: unused");
});

test("from feature level 12, the shards of a deleted keyspace get no other slots than they had", () => {
  const outcome = (featureLevel: number, shardIds: readonly number[]): string => {
    const state = fresh();
    state.featureLevel = featureLevel;
    for (const command of [made([0, 0]), shardOf(0), shardOf(KEYSPACE_SLOT_COUNT / 2), create(), gone(false)])
      assert.equal(apply(state, command).code, "ok");
    return apply(state, made(shardIds)).code;
  };
  for (const shardIds of [[1, 2, 3], [2, 1], [1]]) {
    assert.deepEqual([outcome(11, shardIds), outcome(12, shardIds)], ["ok", "DL_ERR_INVALID_ARGUMENT"], `${shardIds}`);
  }
  assert.deepEqual([outcome(12, [1, 2]), outcome(12, [3, 2])], ["ok", "ok"], "another shard may replace a lost one");
});

test("a change reaches all shards, also later ones, or none; what it does not name stays", () => {
  const state = fresh();
  const changed = (members: Partial<typeof spec>): MasterCommandResult =>
    apply(state, { kind: "changeKeyspace", keyspace: "accounts", members, reason: "growth", atMs: 8 });
  const specs = () => [...state.shards.values()].map(({ spec: s }) => [s.voters, s.witnesses, s.placement]);
  assert.equal(changed({ voters: 5 }).code, "DL_ERR_KEYSPACE_NOT_FOUND");
  apply(state, made([0, 0, 0, 0]));
  apply(state, shardOf(0));
  const { id: shardId } = apply(state, shardOf(KEYSPACE_SLOT_COUNT / 4));
  apply(state, { kind: "updateSpec", shardId, spec: { ...spec, name: "accounts-2", witnesses: 2 }, atMs: 7 });

  assert.equal(changed({ voters: 1 }).code, "DL_ERR_INVALID_ARGUMENT");
  assert.deepEqual(specs(), [
    [3, 0, []],
    [3, 2, []],
  ]);
  assert.equal(state.keyspaces.get("accounts")?.spec.voters, 3);

  assert.equal(changed({ voters: 5, placement: ["vary=zone"] }).code, "ok");
  assert.deepEqual(specs(), [
    [5, 0, ["vary=zone"]],
    [5, 2, ["vary=zone"]],
  ]);
  assert.equal(state.keyspaces.get("accounts")?.spec.voters, 5);
  assert.equal(state.events.at(-1)?.kind, "keyspace.changed");
});

test("the event of a keyspace has a subject only from feature level 11, because masters of 0.10 store none", () => {
  const subjects = [10, 11].map((featureLevel) => {
    const state = fresh();
    state.featureLevel = featureLevel;
    assert.equal(apply(state, made([0])).code, "ok");
    return state.events.at(-1)?.subject;
  });
  assert.deepEqual(subjects, ["", "keyspace:accounts"]);
});
