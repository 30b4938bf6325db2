/** Tests the hold in the state machine. master/backup/keyspace-cut.integration.test.ts tests whole backups. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeValue } from "../../../../shared/objects/value.js";
import { ObjectMachine, REFUSED_BY_BACKUP_HOLD_RESULT } from "../machine.js";
import {
  encodeBackupHoldEntry,
  encodeFeatureLevelEntry,
  encodeIncomingMessagesEntry,
  FEATURE_LEVEL_3,
} from "./entry.js";
import { BackupHoldState } from "./holds.js";
import { TaskKind } from "./task.js";

test("a delivery from a replica that did not know the hold yet is refused when it is applied", () => {
  const machine = new ObjectMachine(1, new Map());
  const apply = (cmd: Uint8Array) => machine.update([{ index: machine.index + 1, cmd }])[0];
  const message = {
    kind: TaskKind.Message,
    number: 1,
    type: "account",
    key: "a",
    name: "deposit",
    args: encodeValue([], "arguments"),
  };
  const hold = { id: "backup", untilMs: 1_000 };
  apply(encodeFeatureLevelEntry(FEATURE_LEVEL_3));
  apply(encodeBackupHoldEntry({ ...hold, state: BackupHoldState.Active }));
  assert.deepEqual(
    [apply(encodeIncomingMessagesEntry(2, [message])), machine.tasks.all.size],
    [REFUSED_BY_BACKUP_HOLD_RESULT, 0],
  );
  apply(encodeBackupHoldEntry({ ...hold, state: BackupHoldState.Released }));
  assert.deepEqual([apply(encodeIncomingMessagesEntry(2, [message])), machine.tasks.all.size], [{ value: 0 }, 1]);
});
