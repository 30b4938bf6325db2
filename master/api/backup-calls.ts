/**
 * Admin calls that start a backup and report its progress. The leading master answers these calls. This file also has
 * the calls with which the leading master queries the other masters.
 */
import * as path from "node:path";
import { OpError } from "../../shared/errors.js";
import { invalidArgument } from "../../shared/input/arguments.js";
import { producerToIterable } from "../../shared/pulled.js";
import type { GrpcHandlers, MASTER_SERVICE } from "../../shared/wire/index.js";
import { type BackupDownloadPart, type BackupResult, type BackupRun, createDownloadTarget } from "../backup/index.js";
import type { Master } from "../loop/index.js";
import { listOwnBackups, readOwnBackupChunk, removeOwnBackup } from "./backup-files.js";
import type { AdminContext } from "./host-admin.js";

interface RunRequest {
  readonly directory: string;
  readonly keep: number;
  readonly mastersOnly: boolean;
  readonly detach: boolean;
}

/**
 * Starts a backup into a directory, and waits for its end unless the request has `detach`. If the request names no
 * directory, the backup goes into `backupDir`, which is a setting of this master.
 */
export async function handleBackupRequest(
  { master }: AdminContext,
  backupDir: string | undefined,
  request: RunRequest,
) {
  const { keep, mastersOnly } = request;
  const directory = request.directory || backupDir;
  if (directory === undefined)
    throw invalidArgument("directory is missing, and the masters have no backupDir: give one, or download");
  const isBackupDir = backupDir !== undefined && path.relative(backupDir, directory) === "";
  const options = { directory, isBackupDir, keep: keep === 0 ? Number.POSITIVE_INFINITY : keep, mastersOnly };
  const operation = master.beginBackup(options);
  if (!request.detach) await operation.ended;
  return replyOf(operation);
}

/**
 * Returns the progress or result of a recent backup. Throws DL_ERR_OPERATION_NOT_FOUND, or the error with which the
 * backup has failed.
 */
export function getBackupProgress({ master }: AdminContext, { id }: { readonly id: string }) {
  const operation = master.backups.recent.find((one) => one.id === id);
  if (operation !== undefined) return replyOf(operation);
  const why = "if another master has begun it, drumline backup list shows whether it is complete";
  throw new OpError("DL_ERR_OPERATION_NOT_FOUND", `the leading master has not run backup ${id.slice(0, 50)}; ${why}`);
}

function replyOf({ id, directory, progress, outcome }: BackupRun) {
  if (outcome !== undefined && "error" in outcome) throw outcome.error;
  const { entries = [], pruned = [], warnings = [], failed = 0 }: Partial<BackupResult> = outcome?.result ?? {};
  const lists = { entries: [...entries], pruned: [...pruned], warnings: [...warnings] };
  return { id, directory, ...progress, running: outcome === undefined, failed, ...lists };
}

/** Handles the admin call that makes a backup and streams it to the caller, without storing it on the master. */
export async function* downloadBackup(context: AdminContext, mastersOnly: boolean, signal: AbortSignal, stale = false) {
  const { env, master } = context;
  let operation: BackupRun | undefined;
  const parts = producerToIterable<BackupDownloadPart>((send) => {
    operation = master.backups.begin(mastersOnly, () => createDownloadTarget(env, send, signal), stale);
    return operation.ended;
  });
  for await (const part of parts) yield { ...part, id: operation?.id ?? "", ...operation?.progress };
}

/**
 * Returns the state of this master's certificates, and the backup that this master is running. The leader cannot read
 * these facts from shard 0.
 */
function describeMaster({ backups, certificates }: Master) {
  const { expiresAtMs = 0, caExpiresAtMs = 0 } = certificates.own ?? {};
  const access = { certificateExpiresAtMs: expiresAtMs, caExpiresAtMs, accessWarnings: certificates.warnings };
  return { ...access, runningBackupId: backups.running?.id ?? "" };
}

/**
 * Returns the handlers of the calls about this master's local state, such as the backups on its disk. Every master
 * answers these calls itself, whether it leads or not.
 */
export function createLocalMasterHandlers(
  master: Master,
  backupDir: string | undefined,
): Pick<GrpcHandlers<typeof MASTER_SERVICE>, OwnCalls> {
  return {
    listOwnBackups: ({ directory }) => listOwnBackups(master, backupDir, directory),
    readOwnBackup: (request) => readOwnBackupChunk(master, request),
    removeOwnBackup: ({ id }) => removeOwnBackup(master, backupDir, id),
    describeMaster: async () => describeMaster(master),
  };
}

type OwnCalls = "listOwnBackups" | "readOwnBackup" | "removeOwnBackup" | "describeMaster";
