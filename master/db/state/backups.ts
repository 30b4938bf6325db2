/**
 * The history of full backups, which are backups of all shards. The history is stored in shard 0. Every master
 * therefore knows the results of past backups and which scheduled backup is due, even after a restart. The backup data
 * itself is stored in directories.
 *
 * Invariant: if a former leading master finishes its backup late, that does not hide the result of a newer backup.
 */
import type { ByteReader, ByteWriter } from "../../../shared/codec/bytes.js";
import { truncateCommandText } from "./check.js";

/** One full backup, running or ended, as shard 0 records it. */
export interface BackupRecord {
  readonly id: string;
  /** Replica id of the master that made the backup. */
  readonly masterId: number;
  /** The directory to which the backup was written; "" if it was downloaded instead. */
  readonly directory: string;
  readonly startedAtMs: number;
  /** 0 while the backup is running. */
  readonly endedAtMs: number;
  /** Why the backup is incomplete. Empty if the backup is complete or still running. */
  readonly error: string;
}

/** How far the masters have worked through the schedule of automatic backups. */
export interface BackupScheduleProgress {
  /**
   * The schedule has been handled up to this time, so no backup is due for this or an earlier time. 0 if no master has
   * had a schedule.
   */
  readonly doneUntilMs: number;
  /** True if a master has begun the backup for the first scheduled time after `doneUntilMs`. */
  readonly isBegun: boolean;
}

export interface BackupHistory {
  readonly running: BackupRecord | undefined;
  /** The last backup that has ended, complete or not. */
  readonly last: BackupRecord | undefined;
  readonly lastComplete: BackupRecord | undefined;
  /** The time at which the last failed backup ended; 0 if no backup has failed. */
  readonly failedAtMs: number;
  readonly schedule: BackupScheduleProgress;
}

/** The backup history of a deployment that has never made or scheduled a backup. */
export const NO_BACKUPS: BackupHistory = {
  running: undefined,
  last: undefined,
  lastComplete: undefined,
  failedAtMs: 0,
  schedule: { doneUntilMs: 0, isBegun: false },
};

export type BackupCommand =
  | { readonly kind: "recordBackup"; readonly backup: BackupRecord }
  | { readonly kind: "setBackupSchedule"; readonly schedule: BackupScheduleProgress };

export function isBackupCommand(c: { readonly kind: string }): c is BackupCommand {
  return Object.hasOwn(BACKUP_COMMAND_READERS, c.kind);
}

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

export function writeBackupCommand(w: ByteWriter, c: BackupCommand): void {
  if (c.kind === "recordBackup") writeBackup(w, c.backup);
  else writeSchedule(w, c.schedule);
}

type Readers = {
  readonly [K in BackupCommand["kind"]]: (r: ByteReader) => Extract<BackupCommand, { readonly kind: K }>;
};

/** The decoder for each kind of backup command. */
export const BACKUP_COMMAND_READERS: Readers = {
  recordBackup: (r) => ({ kind: "recordBackup", backup: readBackup(r) }),
  setBackupSchedule: (r) => ({ kind: "setBackupSchedule", schedule: readSchedule(r) }),
};

export function writeBackupHistory(w: ByteWriter, history: BackupHistory): void {
  for (const backup of [history.running, history.last, history.lastComplete]) {
    w.u8(backup === undefined ? 0 : 1);
    if (backup !== undefined) writeBackup(w, backup);
  }
  writeSchedule(w.u64(history.failedAtMs), history.schedule);
}

export function readBackupHistory(r: ByteReader): BackupHistory {
  const optional = (): BackupRecord | undefined => (r.bool() ? readBackup(r) : undefined);
  return {
    running: optional(),
    last: optional(),
    lastComplete: optional(),
    failedAtMs: r.u64(),
    schedule: readSchedule(r),
  };
}

function writeBackup(w: ByteWriter, b: BackupRecord): void {
  w.text(truncateCommandText(b.id))
    .u64(b.masterId)
    .text(truncateCommandText(b.directory))
    .u64(b.startedAtMs)
    .u64(b.endedAtMs)
    .text(truncateCommandText(b.error));
}

/** Do not reorder the fields: they are evaluated from left to right, and each field reads the next bytes. */
function readBackup(r: ByteReader): BackupRecord {
  return {
    id: r.text(),
    masterId: r.u64(),
    directory: r.text(),
    startedAtMs: r.u64(),
    endedAtMs: r.u64(),
    error: r.text(),
  };
}

function writeSchedule(w: ByteWriter, { doneUntilMs, isBegun }: BackupScheduleProgress): void {
  w.u64(doneUntilMs).u8(isBegun ? 1 : 0);
}

function readSchedule(r: ByteReader): BackupScheduleProgress {
  return { doneUntilMs: r.u64(), isBegun: r.bool() };
}
