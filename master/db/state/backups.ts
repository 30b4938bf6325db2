/**
 * What shard 0 remembers of backups of all shards, so that every master knows their results, and which scheduled one is
 * due, also after a restart. The backups themselves are in directories.
 *
 * Invariant: a former leader that ends its backup late does not hide the result of a later one.
 */
import type { ByteReader, ByteWriter } from "../../../shared/codec/bytes.js";
import { clip } from "./check.js";

export interface BackupRecord {
  readonly id: string;
  /** Replica id of the master that made it. */
  readonly masterId: number;
  /** "" for a download. */
  readonly directory: string;
  readonly startedAtMs: number;
  /** 0 while it runs. */
  readonly endedAtMs: number;
  /** Why the backup is incomplete. Empty if the backup is complete or still running. */
  readonly error: string;
}

export interface BackupScheduleRecord {
  /** Scheduled times up to this one need no backup any more; 0 = no master has had a schedule. */
  readonly doneUntilMs: number;
  /** True if a master has begun the backup for the next scheduled time. */
  readonly isBegun: boolean;
}

export interface BackupHistory {
  readonly running: BackupRecord | undefined;
  /** The last backup that has ended, complete or not. */
  readonly last: BackupRecord | undefined;
  readonly lastComplete: BackupRecord | undefined;
  /** When the last failure ended; 0 = never. */
  readonly failedAtMs: number;
  readonly schedule: BackupScheduleRecord;
}

export const NO_BACKUPS: BackupHistory = {
  running: undefined,
  last: undefined,
  lastComplete: undefined,
  failedAtMs: 0,
  schedule: { doneUntilMs: 0, isBegun: false },
};

export type BackupCommand =
  | { readonly kind: "recordBackup"; readonly backup: BackupRecord }
  | { readonly kind: "setBackupSchedule"; readonly schedule: BackupScheduleRecord };

export function isBackupCommand(c: { readonly kind: string }): c is BackupCommand {
  return Object.hasOwn(BACKUP_READERS, c.kind);
}

export function applyBackupCommand(history: BackupHistory, c: BackupCommand): BackupHistory {
  if (c.kind === "setBackupSchedule") return { ...history, schedule: c.schedule };
  const { id, directory, error } = c.backup;
  const backup = { ...c.backup, id: clip(id), directory: clip(directory), error: clip(error) };
  if (backup.endedAtMs === 0) return backup.id === history.last?.id ? history : { ...history, running: backup };
  // The backup that was running is the latest whatever its time is, because the clock may have been set back.
  const wasRunning = backup.id === history.running?.id;
  const follows = (other: BackupRecord | undefined): boolean =>
    wasRunning || other === undefined || other.startedAtMs <= backup.startedAtMs;
  const isComplete = backup.error === "";
  // A new leader may consider a backup interrupted although its master has just recorded it as complete.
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
 * Alerts compare the times of the last failure and the last success, so these are kept in order even if clocks differ.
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

export const BACKUP_READERS: Readers = {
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
  w.text(clip(b.id)).u64(b.masterId).text(clip(b.directory)).u64(b.startedAtMs).u64(b.endedAtMs).text(clip(b.error));
}

/** Object literals are evaluated from left to right, so the order of the fields is the order of the bytes. */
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

function writeSchedule(w: ByteWriter, { doneUntilMs, isBegun }: BackupScheduleRecord): void {
  w.u64(doneUntilMs).u8(isBegun ? 1 : 0);
}

function readSchedule(r: ByteReader): BackupScheduleRecord {
  return { doneUntilMs: r.u64(), isBegun: r.bool() };
}
