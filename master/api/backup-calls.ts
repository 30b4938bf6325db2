/**
 * Admin calls that start a backup, report its progress, and restore from it. The leading master answers them. This file
 * also has the calls with which the leading master queries the other masters.
 */
import * as path from "node:path";
import { producerToIterable } from "../../shared/collections/pulled.js";
import { pause } from "../../shared/env/env.js";
import { OpError } from "../../shared/errors.js";
import { createRealFiles } from "../../shared/files/real-files.js";
import { invalidArgument } from "../../shared/input/arguments.js";
import {
  type GrpcHandlers,
  type MASTER_SERVICE,
  messages,
  type Received,
  type Sent,
  toPlain,
} from "../../shared/wire/index.js";
import {
  type BackupDownloadPart,
  type BackupReader,
  type BackupResult,
  type BackupRun,
  type BackupSelectionRequest,
  createDownloadTarget,
  type RestoreContext,
  restoreTenant,
  StoredBackup,
  selectForBackup,
} from "../backup/index.js";
import type { Master } from "../loop/index.js";
import { listBackups, listOwnBackups, readBackupChunk, readOwnBackupChunk, removeOwnBackup } from "./backup-files.js";
import type { AdminContext } from "./host-admin.js";

const RESTORE_POLL_MS = 100;

/**
 * Starts a backup into a directory, and waits for its end unless the request has `detach`. If the request names no
 * directory, the backup goes into `backupDir`, which is a setting of this master.
 */
export async function handleBackupRequest(
  { master }: AdminContext,
  backupDir: string | undefined,
  request: Received.RunBackupRequest,
) {
  const { keep, mastersOnly } = request;
  const directory = request.directory || backupDir;
  if (directory === undefined)
    throw invalidArgument("directory is missing, and the masters have no backupDir: give one, or download");
  const isBackupDir = backupDir !== undefined && path.relative(backupDir, directory) === "";
  const options = { directory, isBackupDir, keep: keep === 0 ? Number.POSITIVE_INFINITY : keep, mastersOnly };
  const operation = master.beginBackup({ ...options, only: selectForBackup(master.store.view(), request) });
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
  return { id, directory, ...progress, running: outcome === undefined, failed, entries, pruned, warnings };
}

/** Handles the admin call that makes a backup and streams it to the caller, without storing it on the master. */
export async function* downloadBackup(
  context: AdminContext,
  request: BackupSelectionRequest & { readonly stale: boolean },
  signal: AbortSignal,
) {
  const { env, master } = context;
  const { mastersOnly, stale } = request;
  const only = selectForBackup(master.store.view(), request);
  let operation: BackupRun | undefined;
  const parts = producerToIterable<BackupDownloadPart>((send) => {
    operation = master.backups.begin(mastersOnly, () => createDownloadTarget(env, send, signal), { stale, only });
    return operation.ended;
  });
  for await (const part of parts) yield { ...part, id: operation?.id ?? "", ...operation?.progress };
}

/** What a restore that runs on the leading master needs from the admin API. */
export interface RestoreParts {
  readonly backupDir: string | undefined;
  readonly restoreCopy: RestoreContext["calls"]["restoreCopy"];
}

/**
 * Handles the admin call that restores one shard or keyspace from a backup on the masters. It does what the command
 * `restore` does in its own process, and yields the progress. The restore stops if the caller leaves.
 */
export function restoreStoredBackup(
  { env, master }: AdminContext,
  parts: RestoreParts,
  request: Received.RestoreBackupRequest,
) {
  const { from, replace, force, dryRun, reason } = request;
  const reader: BackupReader = {
    async listWithGaps(directory = "") {
      const reply = await listBackups(master, parts.backupDir, directory);
      return toPlain.ListBackupsReply(messages.ListBackupsReply.fromObject(reply));
    },
    async read(file, offset) {
      const { found, data } = await readBackupChunk(master, { path: file, offset });
      return found ? (data ?? new Uint8Array(0)) : undefined;
    },
  };
  return producerToIterable<Sent.RestoreProgress>(async (send) => {
    let { copyShardId } = request;
    const restoreCopy: RestoreParts["restoreCopy"] = async (...args) => {
      const reply = await parts.restoreCopy(...args);
      copyShardId = reply.shards[0]?.shardId ?? copyShardId;
      await send({ copyShardId });
      return reply;
    };
    const progress = (text: string): Promise<void> => send({ copyShardId, progress: text });
    const wait = (what: string) => progress(`waiting for ${what}`).then(() => pause(env.timers, RESTORE_POLL_MS));
    const access = { tls: master.options.mutualTls };
    const context = { calls: { restoreCopy }, access, timeoutMs: 0, progress, pause: wait };
    const isHere = path.isAbsolute(from) && (await createRealFiles().exists(from));
    const backup = isHere ? await StoredBackup.local(from) : await StoredBackup.onMasters(() => reader, from);
    const warning = backup.demandComplete(force);
    const [shard, keyspace, as] = [request.shard, request.keyspace, request.name].map((word) => word || undefined);
    const options = { shard, keyspace, as, replace, force, copyShardId, dryRun, reason };
    const restored = await restoreTenant(context, backup, options);
    const plan = [...restored.plan, ...(warning === undefined ? [] : [warning])];
    await send({ ...restored, plan, copyShardId, finished: true });
  });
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
