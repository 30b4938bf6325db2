/**
 * The history of full backups, which are backups of all shards. The history is stored in shard 0. Every master
 * therefore knows the results of past backups and which scheduled backup is due, even after a restart. The backup data
 * itself is stored in directories.
 *
 * Invariant: if a former leading master finishes its backup late, that does not hide the result of a newer backup.
 */

import {
  bool,
  converted,
  type Infer,
  type InferKinds,
  orUndefined,
  record,
  text,
  u64,
} from "../../../shared/codec/record.js";
import { truncateCommandText } from "./check.js";

const TruncatedText = converted(text, (stored) => stored, truncateCommandText);

/** One full backup, running or ended, as shard 0 records it. */
export const BackupRecord = record({
  id: TruncatedText,
  /** Replica id of the master that made the backup. */
  masterId: u64,
  /** The directory to which the backup was written; "" if it was downloaded instead. */
  directory: TruncatedText,
  startedAtMs: u64,
  /** 0 while the backup is running. */
  endedAtMs: u64,
  /** Why the backup is incomplete. Empty if the backup is complete or still running. */
  error: TruncatedText,
});
export type BackupRecord = Infer<typeof BackupRecord>;

/** How far the masters have worked through the schedule of automatic backups. */
export const BackupScheduleProgress = record({
  /**
   * The schedule has been handled up to this time, so no backup is due for this or an earlier time. 0 if no master has
   * had a schedule.
   */
  doneUntilMs: u64,
  /** True if a master has begun the backup for the first scheduled time after `doneUntilMs`. */
  isBegun: bool,
});
export type BackupScheduleProgress = Infer<typeof BackupScheduleProgress>;

export const BackupHistory = record({
  running: orUndefined(BackupRecord),
  /** The last backup that has ended, complete or not. */
  last: orUndefined(BackupRecord),
  lastComplete: orUndefined(BackupRecord),
  /** The time at which the last failed backup ended; 0 if no backup has failed. */
  failedAtMs: u64,
  schedule: BackupScheduleProgress,
});
export type BackupHistory = Infer<typeof BackupHistory>;

/** The backup history of a deployment that has never made or scheduled a backup. */
export const NO_BACKUPS: BackupHistory = {
  running: undefined,
  last: undefined,
  lastComplete: undefined,
  failedAtMs: 0,
  schedule: { doneUntilMs: 0, isBegun: false },
};

export const BACKUP_COMMANDS = {
  recordBackup: record({ backup: BackupRecord }),
  setBackupSchedule: record({ schedule: BackupScheduleProgress }),
};
export type BackupCommand = InferKinds<typeof BACKUP_COMMANDS>;

export function applyBackupCommand(history: BackupHistory, c: BackupCommand): BackupHistory {
  if (c.kind === "setBackupSchedule") return { ...history, schedule: c.schedule };
  const { id, directory, error } = c.backup;
  const backup = {
    ...c.backup,
    id: truncateCommandText(id),
    directory: truncateCommandText(directory),
    error: truncateCommandText(error),
  };
  if (backup.endedAtMs === 0) return backup.id === history.last?.id ? history : { ...history, running: backup };
  // `backup` has ended. If the history has it as the running backup, it is the newest backup. Its start time is then
  // ignored, because the clock may have been set back since the previous backup.
  const wasRunning = backup.id === history.running?.id;
  const follows = (other: BackupRecord | undefined): boolean =>
    wasRunning || other === undefined || other.startedAtMs <= backup.startedAtMs;
  const isComplete = backup.error === "";
  // A new leading master may record a backup as interrupted just after the backup's own master has recorded it as
  // complete. Keep the record that says complete.
  if (!isComplete && backup.id === history.lastComplete?.id) return history;
  const isLast = follows(history.last);
  const lastComplete = isComplete && follows(history.lastComplete) ? backup : history.lastComplete;
  return {
    running: wasRunning ? undefined : history.running,
    last: isLast ? backup : history.last,
    lastComplete,
    failedAtMs: failedAtOf(isLast ? backup : history.last, lastComplete, history.failedAtMs),
    schedule: history.schedule,
  };
}

/**
 * Returns the new value of `failedAtMs`. Alerts compare it with `lastComplete.endedAtMs`, to see whether the last
 * backup has failed. The two times may come from different masters, whose clocks may differ. So the value is adjusted
 * to keep the true order:
 * - If the last backup failed, the value is greater than `lastComplete.endedAtMs`.
 * - Otherwise the value is at most `lastComplete.endedAtMs`.
 */
function failedAtOf(last: BackupRecord | undefined, lastComplete: BackupRecord | undefined, beforeMs: number): number {
  const completeAtMs = lastComplete?.endedAtMs ?? 0;
  return last?.error ? Math.max(last.endedAtMs, completeAtMs + 1) : Math.min(beforeMs, completeAtMs);
}
