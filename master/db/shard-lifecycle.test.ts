/** Tests the commands that change existing shards: recovery, a new spec, and removal from shard 0. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../shared/limits.js";
import { confirm, create, membership, open, place, spec, THREE, withShard } from "../../test/kit/db/db-fixtures.js";
import {
  applyEncodedMasterCommand,
  encodeMasterCommand,
  encodeMasterSnapshot,
  hashMasterState,
  type MasterCommand,
  MasterSnapshotDecoder,
  type MasterState,
  type ShardToRecover,
} from "./index.js";

function recover(change: Partial<ShardToRecover> = {}): MasterCommand {
  const entry = { shardId: 1, survivor: place(3, 3), lineage: 0, cci: 3, ...change };
  return { kind: "recoverShards", entries: [entry], lostHosts: ["h1", "h2", "gone"], reason: "fire", atMs: 50 };
}

function apply(state: MasterState, command: MasterCommand) {
  return applyEncodedMasterCommand(state, encodeMasterCommand(command));
}

test("a recovery cancels planned operations, declares silent hosts as lost, and exists once", () => {
  const state = withShard();
  const replace = apply(state, open()).id;
  assert.equal(apply(state, recover()).code, "ok");
  const shard = state.shards.get(1);
  const operation = state.operations.get(shard?.operationId ?? 0);
  assert.deepEqual([operation?.kind, operation?.steps[0]?.kind], ["recover", "goOnAlone"]);
  assert.equal(state.operations.get(replace), undefined);
  assert.equal(state.history.at(-1)?.state, "canceled");
  assert.deepEqual(
    ["h1", "h2", "h3"].map((id) => state.hosts.get(id)?.acknowledgedAtMs),
    [50, 50, 0],
  );
  assert.equal(state.events.at(-1)?.severity, "alert");
  assert.equal(apply(state, recover()).code, "DL_ERR_OPERATION_OPEN");
  const { operationId } = operation ?? {};
  assert.equal(apply(state, open()).code, "DL_ERR_OPERATION_OPEN");
  // After a failed recovery another survivor can be chosen.
  const end = { kind: "finishOperation", operationId: operationId ?? 0, fromStep: 0, state: "failed" } as const;
  assert.equal(apply(state, { ...end, note: "lost too", atMs: 60 }).code, "ok");
  assert.equal(apply(state, recover({ survivor: place(2, 2) })).code, "ok");
});

test("refused without any change: outdated membership, non-member, witness, other disk, repeated request", () => {
  const state = withShard();
  const refusals: readonly [Partial<ShardToRecover>, string][] = [
    [{ cci: 2 }, "DL_ERR_FENCED"],
    [{ lineage: 1 }, "DL_ERR_FENCED"],
    [{ shardId: 9 }, "DL_ERR_SHARD_NOT_FOUND"],
    [{ survivor: place(4, 9) }, "DL_ERR_REJECTED"],
    [{ survivor: place(1, 3) }, "DL_ERR_REJECTED"],
    [{ survivor: { ...place(3, 3), dataSetId: "new" } }, "DL_ERR_FENCED"],
  ];
  for (const [change, code] of refusals) assert.equal(apply(state, recover(change)).code, code);
  const command = recover();
  if (command.kind !== "recoverShards") throw new Error("another command");
  const [entry] = command.entries;
  const twice = { ...command, entries: [...command.entries, ...command.entries] };
  assert.equal(apply(state, twice).code, "DL_ERR_INVALID_ARGUMENT");
  const second = { ...(entry ?? assert.fail()), shardId: 2 };
  assert.equal(apply(state, { ...command, entries: [...command.entries, second] }).code, "DL_ERR_SHARD_NOT_FOUND");
  assert.deepEqual([state.operations.size, state.hosts.get("h1")?.acknowledgedAtMs], [0, 0]);

  const witnessed = withShard();
  const m = membership(7, [...THREE.voters].slice(0, 2));
  apply(witnessed, confirm({ ...m, witnesses: new Map([[3, "h3"]]) }));
  assert.equal(apply(witnessed, recover({ cci: 7 })).code, "DL_ERR_REJECTED");
});

test("two operators: the second one, who saw a state that the first one changed, is refused", () => {
  const state = withShard();
  const shard = state.shards.get(1) ?? assert.fail();
  const seen = shard.specRevision;
  assert.ok(seen > 0);
  const change = (voters: number, revision: number): string => {
    const reason = `${voters} voters`;
    const spec = { ...shard.spec, voters };
    return apply(state, { kind: "changeSpec", shardId: 1, spec, revision, reason, atMs: 9 }).code;
  };
  assert.equal(change(5, seen), "ok");
  assert.equal(change(1, seen), "DL_ERR_CHANGED_MEANWHILE");
  assert.equal(state.shards.get(1)?.spec.voters, 5);
  assert.equal(state.events.at(-1)?.text, "5 voters");
  assert.equal(change(1, state.shards.get(1)?.specRevision ?? 0), "ok");
  assert.equal(change(0, state.shards.get(1)?.specRevision ?? 0), "DL_ERR_INVALID_ARGUMENT");
});

test("only deleted shards are forgotten; their keys and ids stay reserved, also after a restart", () => {
  const state = withShard();
  const keyed = create({ clientKey: "k", spec: { ...spec, name: "n" } });
  assert.equal(apply(state, keyed).id, 2);
  assert.equal(apply(state, { kind: "forgetShards", shardIds: [1, 2, 9] }).id, 0);
  apply(state, { kind: "tombstoneShard", shardId: 2, reason: "", atMs: 9 });
  assert.equal(apply(state, { kind: "forgetShards", shardIds: [1, 2] }).id, 1);
  assert.deepEqual([state.shards.has(1), state.shards.has(2)], [true, false]);
  const decoder = new MasterSnapshotDecoder();
  for (const chunk of encodeMasterSnapshot(state.view())) decoder.push(chunk);
  const restored = decoder.finish();
  assert.equal(hashMasterState(restored.view()), hashMasterState(state.view()));
  for (const one of [state, restored]) {
    const again = apply(one, keyed);
    assert.deepEqual([again.code, again.detail], ["DL_ERR_SHARD_EXISTS", "key k made shard 2, which is deleted"]);
    assert.equal(apply(one, create({ clientKey: "other", spec: { ...spec, name: "n" } })).id, 3, "the name is free");
  }
});

test("the number of reserved keys is bounded: the key of the lowest shard is released first", () => {
  const state = withShard();
  for (let shardId = 0; shardId < LIMITS.spentKeysMax; shardId++) state.spendKey(1_000 + shardId, `k${shardId}`);
  assert.equal(state.clientKeys.get("k0"), 1_000);
  state.spendKey(7, "low");
  assert.deepEqual([state.clientKeys.get("low"), state.clientKeys.get("k0")], [undefined, 1_000]);
  state.spendKey(999_999, "high");
  assert.deepEqual([state.clientKeys.get("high"), state.clientKeys.get("k0")], [999_999, undefined]);
});
