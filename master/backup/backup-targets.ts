/** Where a backup goes: into a directory of the master, or through the master to the caller. */
import * as path from "node:path";
import { EXPORT_SNAPSHOT_FILE, readChunks, SnapshotReader, writeExport } from "../../nodehost/backups.js";
import type { Env } from "../../shared/env/env.js";
import { errorText, OpError } from "../../shared/errors.js";
import type { Files } from "../../shared/files/port.js";
import { createRealFiles } from "../../shared/files/real-files.js";
import { LIMITS } from "../../shared/limits.js";
import { type Index, MASTER_SHARD_ID, type ShardId } from "../../shared/types/ids.js";
import type { ExportSource } from "./backup-hosts.js";
import {
  type BackupManifest,
  type BackupPruneOptions,
  type BackupStartInfo,
  formatManifest,
  type PrunableBackup,
  pruneIncompleteBackups,
  pruneOldBackups,
  removeUncheckedExports,
  shardExportDirectoryName,
  writeBackupStartedFile,
  writeManifest,
} from "./backup-runs.js";
import { verifyExportByRestoring } from "./restore-test.js";

/** The destination of a backup: a directory on the master, or a download by the caller. */
export interface BackupTarget {
  /** The directory that stores the backup; "" if the backup is streamed to the caller as a download. */
  readonly directory: string;
  /** Number of shards that are saved at the same time. */
  readonly atOnce: number;
  begin(plan: BackupStartInfo): Promise<void>;
  /** Saves and checks the export of one shard, replacing the export of an earlier attempt. */
  save(shardId: ShardId, source: ExportSource): Promise<Index>;
  /** Restores the saved export of shard 0 as a test, and removes the export if that fails. */
  testRestore?(): Promise<void>;
  /** Writes the manifest, and resolves to the names of the older backups that retention has removed. */
  finish(manifest: BackupManifest): Promise<readonly string[]>;
  /** Throws if the receiver of the backup has gone away, or has stopped reading. */
  checkWanted(): void;
}

/** The options of a backup into a directory: its id, and how many backups to keep there. */
export interface DirectoryTargetOptions {
  /** The name of the backup's directory. Retention only considers directories whose name is the id of a backup. */
  readonly id: string;
  readonly keep: number;
  /** Lists the backups on other masters that count towards `keep`. */
  readonly elsewhere?: (() => Promise<readonly PrunableBackup[]>) | undefined;
  readonly isExempt?: BackupPruneOptions["isExempt"];
}

/**
 * Returns a target that stores the backup under `base`, the directory with this deployment's backups. The master
 * fetches the exports and writes them there, so hosts need no access to the directory.
 */
export function createDirectoryTarget(
  env: Env,
  base: string,
  { id, keep, elsewhere, isExempt }: DirectoryTargetOptions,
): BackupTarget {
  const files = createRealFiles();
  const directory = path.join(base, id);
  const prunes = Number.isFinite(keep);
  return {
    directory,
    atOnce: 4,
    async begin(plan) {
      // Prune before the first export too, because backups that are interrupted never reach `finish`.
      if (prunes && (await files.exists(base))) {
        const made = { name: id, mastersOnly: plan.mastersOnly, keep, isExempt };
        await pruneIncompleteBackups(files, base, made).catch((error: unknown) => {
          env.logger.warn({ directory: base, error: errorText(error) }, "cannot remove old incomplete backups");
        });
      }
      try {
        await files.makeDirectory(directory);
        await writeBackupStartedFile(files, directory, plan);
      } catch (error) {
        await files.remove(directory).catch(() => {});
        throw new OpError("DL_ERR_INVALID_ARGUMENT", `the master cannot create ${directory}: ${errorText(error)}`);
      }
    },
    async save(shardId, source) {
      const exportPath = path.join(directory, shardExportDirectoryName(shardId));
      await files.remove(exportPath);
      const index = await collect(files, exportPath, source);
      try {
        const found = await readBack(env, files, exportPath);
        if (found === index) return index;
        throw new OpError("DL_ERR_REJECTED", `${exportPath} has index ${found}, expected ${index}`);
      } catch (error) {
        await files.remove(exportPath);
        throw error;
      }
    },
    async testRestore() {
      const exportPath = path.join(directory, shardExportDirectoryName(MASTER_SHARD_ID));
      await verifyExportByRestoring(env, exportPath, MASTER_SHARD_ID).catch(async (error: unknown) => {
        await files.remove(exportPath);
        throw error;
      });
    },
    async finish(manifest) {
      const made = { name: id, mastersOnly: manifest.mastersOnly, keep, isExempt };
      await removeUncheckedExports(files, directory, manifest.entries);
      await writeManifest(files, directory, manifest).catch(async (error: unknown) => {
        // The disk may be full of earlier failed backups. Remove those, so that the next backup has space, and then
        // report the error.
        await pruneIncompleteBackups(files, base, made);
        throw error;
      });
      if (!prunes) return [];
      if (manifest.failed > 0) return await pruneIncompleteBackups(files, base, made);
      return await pruneOldBackups(files, base, made, await elsewhere?.());
    },
    checkWanted() {},
  };
}

/** Writes an export at the pace of the disk, one piece at a time. Resolves to the log index of the export. */
async function collect(files: Files, exportPath: string, source: ExportSource): Promise<Index> {
  const parts = source.stream()[Symbol.asyncIterator]();
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for (let part = await parts.next(); part.done !== true; part = await parts.next()) yield part.value.data;
  }
  try {
    const first = await parts.next();
    if (first.done === true) throw new OpError("DL_ERR_MALFORMED", "the host has sent an empty export");
    return (await writeExport(files, exportPath, JSON.parse(first.value.description), chunks())).index;
  } finally {
    await parts.return?.();
  }
}

/** Checks every block of a stored export, and resolves to the log index of the export. */
async function readBack(env: Env, files: Files, exportPath: string): Promise<Index> {
  const file = path.join(exportPath, EXPORT_SNAPSHOT_FILE);
  const reader = new SnapshotReader(
    readChunks(files, file, new Uint8Array(LIMITS.backupPieceBytes)),
    env.crc32,
    file,
    true,
  );
  return (await reader.verify()).header.index;
}

/** One message of a download; see BackupPart in proto/backups.proto. */
export interface BackupDownloadPart {
  readonly shardId?: ShardId;
  readonly description?: string;
  readonly data?: Uint8Array;
  readonly isSaved?: boolean;
  readonly manifest?: string;
}

/**
 * Returns a target that streams the backup to the caller, without storing it. Each shard is sent completely before the
 * next, at the pace of the caller.
 */
export function createDownloadTarget(
  env: Env,
  offer: (part: BackupDownloadPart) => Promise<void>,
  left: AbortSignal,
): BackupTarget {
  let stall: OpError | undefined;
  const send = (part: BackupDownloadPart): Promise<void> =>
    new Promise((resolve, reject) => {
      const timer = env.timers.after(LIMITS.backupStallMs, () => {
        stall = new OpError("DL_ERR_ABORTED", `the caller has not read the download for ${LIMITS.backupStallMs} ms`);
        reject(stall);
      });
      offer(part)
        .finally(() => timer.cancel())
        .then(resolve, () => reject(interrupted()));
    });
  return {
    directory: "",
    atOnce: 1,
    begin: () => send({}),
    async save(shardId, source) {
      async function* relayed(): AsyncGenerator<Uint8Array> {
        for await (const { description, data } of source.stream()) {
          await send({ shardId, description, data });
          if (data.length > 0) yield data;
        }
      }
      const { header } = await new SnapshotReader(relayed(), env.crc32, `the export of shard ${shardId}`).verify();
      await send({ shardId, isSaved: true });
      return header.index;
    },
    async finish(manifest) {
      await send({ manifest: formatManifest(manifest) });
      return [];
    },
    checkWanted() {
      if (stall !== undefined) throw stall;
      if (left.aborted) throw interrupted();
    },
  };
}

function interrupted(): OpError {
  return new OpError("DL_ERR_ABORTED", "the download was interrupted");
}
