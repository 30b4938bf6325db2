/** Tests what shard 0 remembers of backups when their records come late, twice, or from a wrong clock. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { applyBackupCommand, type BackupHistory, type BackupRecord, NO_BACKUPS } from "./backups.js";

function begun(startedAtMs: number): BackupRecord {
  return { id: `at ${startedAtMs}`, masterId: 1, directory: "/b", startedAtMs, endedAtMs: 0, error: "" };
}

function ended(startedAtMs: number, endedAtMs: number, error = ""): BackupRecord {
  return { ...begun(startedAtMs), endedAtMs, error };
}

/** The ids of the running, the last and the last complete backup, and whether the alert about a failure fires. */
function after(...records: BackupRecord[]): unknown[] {
  const apply = (history: BackupHistory, backup: BackupRecord) =>
    applyBackupCommand(history, { kind: "recordBackup", backup });
  const { running, last, lastComplete, failedAtMs } = records.reduce(apply, NO_BACKUPS);
  return [running?.id, last?.id, lastComplete?.id, failedAtMs > (lastComplete?.endedAtMs ?? 0)];
}

test("a failure stays visible while the next backup runs, and does not hide the last complete one", () => {
  const records = [begun(10), ended(10, 11), begun(20), ended(20, 21, "full"), begun(30)];
  assert.deepEqual(after(...records), ["at 30", "at 20", "at 10", true]);
  assert.deepEqual(after(...records, ended(30, 31)), [undefined, "at 30", "at 30", false]);
});

test("the late result of a former leader does not replace that of a later backup", () => {
  assert.deepEqual(after(ended(20, 21), ended(10, 25, "hold broken")), [undefined, "at 20", "at 20", false]);
  assert.deepEqual(after(ended(20, 21, "full"), ended(10, 25)), [undefined, "at 20", "at 10", true]);
});

test("a backup that was recorded both as interrupted and as complete counts as complete, in either order", () => {
  const records = [ended(10, 12, "interrupted"), ended(10, 11)];
  for (const order of [records, records.toReversed()]) {
    assert.deepEqual(after(begun(10), ...order, begun(10)), [undefined, "at 10", "at 10", false]);
  }
});

test("after the clock was set back, the newest backup still decides", () => {
  assert.deepEqual(after(ended(90, 91), begun(10), ended(10, 11, "full")), [undefined, "at 10", "at 90", true]);
  assert.deepEqual(after(ended(90, 91, "full"), begun(10), ended(10, 11)), [undefined, "at 10", "at 10", false]);
});
