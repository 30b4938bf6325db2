/** Tests copies from a backup in shard 0. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { confirm, fresh, membership, place, spec } from "../../../test/kit/db/db-fixtures.js";
import {
  applyEncodedMasterCommand,
  encodeMasterCommand,
  encodeMasterSnapshot,
  keyspaceRestoreStateOf,
  type MasterCommand,
  MasterSnapshotDecoder,
  type MasterState,
} from "../index.js";

const AUDIT = { reason: "why", atMs: 5 };
const CREATE = {
  kind: "createCopy",
  spec: { ...spec, name: "copy" },
  places: [place(1), place(2)],
  isKeyspace: true,
  source: "monday",
  atMs: 5,
} as const;

function codeOf(state: MasterState, command: MasterCommand): string {
  return applyEncodedMasterCommand(state, encodeMasterCommand(command)).code;
}

/** The state of the keyspace after a snapshot. */
function stateOf(state: MasterState, name: string): string | undefined {
  const decoder = new MasterSnapshotDecoder();
  for (const chunk of encodeMasterSnapshot(state.view())) decoder.push(chunk);
  const { keyspaces, shards } = decoder.finish();
  const record = keyspaces.get(name);
  return record && keyspaceRestoreStateOf(record, shards);
}

test("a restored keyspace never starts empty, is finished only with all data, and is promoted only then", () => {
  const state = fresh();
  const finish = { kind: "finishCopy", shardId: 1, ...AUDIT } as const;
  const promote = { kind: "promoteCopy", keyspace: "copy", name: "main", ...AUDIT } as const;
  assert.equal(codeOf(state, { ...CREATE, places: [{ ...place(1), dataSetId: "other" }] }), "DL_ERR_NOT_PLACEABLE");
  assert.deepEqual([codeOf(state, CREATE), codeOf(state, CREATE)], ["ok", "DL_ERR_KEYSPACE_EXISTS"]);
  assert.deepEqual([state.shards.size, state.operations.size, stateOf(state, "copy")], [2, 0, "restoring"]);
  codeOf(state, confirm(membership(1, [[1, place(1).hostId]], 1), 1));
  assert.deepEqual([codeOf(state, finish), codeOf(state, promote)], ["DL_ERR_REJECTED", "DL_ERR_REJECTED"]);
  codeOf(state, confirm(membership(1, [[2, place(2).hostId]], 1), 2));
  assert.deepEqual([codeOf(state, finish), stateOf(state, "copy"), state.clientKeys.size], ["ok", "restored", 0]);
  assert.deepEqual([codeOf(state, promote), stateOf(state, "copy"), stateOf(state, "main")], ["ok", undefined, ""]);
  assert.deepEqual([...state.names.entries()].sort(), [
    ["main-1", 1],
    ["main-2", 2],
  ]);
});
