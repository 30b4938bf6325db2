/**
 * Receives a backup as a stream from the masters, and writes it into a directory on this machine.
 *
 * Invariant: backup.json is written last, after every export was read back from the disk. So an interrupted download
 * never looks complete.
 */

import { mkdir, readdir, rm } from "node:fs/promises";
import * as path from "node:path";
import {
  BACKUP_STARTED_FILE_NAME,
  parseManifest,
  removeUncheckedExports,
  StoredBackup,
  shardExportDirectoryName,
  writeBackupStartedFile,
  writeManifestText,
} from "../../../master/backup/index.js";
import { writeExport } from "../../../nodehost/backups.js";
import type { BackupProgress } from "../../../shared/client/index.js";
import type { BackupChoice, BackupPart } from "../../../shared/client/masters/backup-calls.js";
import { errorText, hasErrorCode, isOpError, OpError } from "../../../shared/errors.js";
import { createRealFiles } from "../../../shared/files/real-files.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import type { CliContext } from "../common/call.js";

type OnProgress = (progress: Pick<BackupProgress, "id" | "done" | "total">) => void;

/** Downloads a new backup into the directory `to`, which must be new or empty. After a failure, `to` is empty again. */
export async function download(
  { admin }: CliContext,
  to: string,
  { mastersOnly, stale, ...only }: { readonly mastersOnly: boolean; readonly stale: boolean } & BackupChoice,
  onProgress: OnProgress,
): Promise<BackupProgress> {
  const directory = path.resolve(to);
  await prepare(directory);
  const parts = admin.backups.download(mastersOnly, stale, only);
  const next = async (): Promise<BackupPart> => {
    const { done, value } = await parts.next();
    if (done === true) throw new OpError("DL_ERR_UNREACHABLE", "the master has ended the download early");
    onProgress(value);
    return value;
  };
  try {
    let part = await next();
    await writeBackupStartedFile(createRealFiles(), directory, { shards: part.total, mastersOnly });
    while (part.manifest === "") part = part.description === "" ? await next() : await receive(directory, part, next);
    // Wait for the end of the streaming call. The master records the backup before it ends the call, and only then
    // accepts another backup.
    await parts.next();
    return { ...(await complete(directory, part.manifest)), id: part.id, done: part.done, total: part.total };
  } catch (error) {
    const names = await readdir(directory).catch(() => []);
    for (const name of names.filter((one) => one === BACKUP_STARTED_FILE_NAME || /^shard-\d+$/.test(one))) {
      await rm(path.join(directory, name), { recursive: true, force: true });
    }
    throw isOpError(error) ? error : unwritable(directory, error);
  } finally {
    await parts.return(undefined);
  }
}

async function prepare(directory: string): Promise<void> {
  const names = await mkdir(directory, { recursive: true, mode: 0o700 })
    .then(() => readdir(directory))
    .catch((error: unknown) => Promise.reject(unwritable(directory, error)));
  if (names.length > 0)
    throw new OpError("DL_ERR_FILE_EXISTS", `${directory} is not empty: download into a new directory`);
}

/**
 * Writes one export to disk, and resolves to the first message that follows the export's data. If that message lacks
 * `isSaved`, the master has abandoned the export, and the export is removed.
 */
async function receive(directory: string, first: BackupPart, next: () => Promise<BackupPart>): Promise<BackupPart> {
  const files = createRealFiles();
  const exportPath = path.join(directory, shardExportDirectoryName(first.shardId));
  let last = first;
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for (last = await next(); last.data.length > 0; last = await next()) yield last.data;
  }
  await files.remove(exportPath);
  await writeExport(files, exportPath, JSON.parse(first.description), chunks()).catch((error: unknown) => {
    throw hasErrorCode(error, "DL_ERR_STORAGE_FAILED") ? unwritable(directory, error.cause) : error;
  });
  if (!last.isSaved) await files.remove(exportPath);
  return last;
}

async function complete(directory: string, text: string) {
  const files = createRealFiles();
  const manifest = parseManifest(text);
  if (manifest === undefined) throw new OpError("DL_ERR_MALFORMED", "the master has sent no readable backup.json");
  const { entries, warnings } = manifest;
  const stored = await StoredBackup.local(directory);
  for (const { shardId, checked } of entries) if (checked) await stored.verify(shardId);
  await removeUncheckedExports(files, directory, entries);
  await writeManifestText(files, directory, text);
  await files.syncDirectory(path.dirname(directory));
  const failed = entries.filter(({ error }) => error !== "").length;
  return { directory, entries, failed, pruned: [], warnings, running: false };
}

function unwritable(directory: string, error: unknown): OpError {
  return invalidArgument(`${directory} cannot be written: ${errorText(error)}`);
}
