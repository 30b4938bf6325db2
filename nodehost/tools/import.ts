/**
 * Creates a replica from an exported snapshot in the directory of a stopped host. Use this tool if a shard was lost
 * entirely, or has lost both its quorum and too much of its log. Run the tool for each host of the new membership,
 * always with the same members, then start the hosts. nodehost/api/transfers/import-replica.ts explains the steps, and
 * why the replica ids must be new.
 */
import * as path from "node:path";
import type { Env } from "../../shared/env/env.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import type { Files } from "../../shared/files/port.js";
import { createRealFiles } from "../../shared/files/real-files.js";
import { OptionTable } from "../../shared/input/option-table.js";
import { isUuid, type ReplicaId } from "../../shared/types/ids.js";
import {
  buildPlannedImportReport,
  dataPathsOf,
  EXPORT_SNAPSHOT_FILE,
  executeImportPlan,
  type ImportedReplica,
  type ImportReport,
  lockDirectory,
  openIdentity,
  planImport,
  readExportDescription,
  readIdentity,
  usedReplicaIds,
} from "../api/index.js";
import { IMPORTED_REPLICA } from "../api/transfers/import-replica.js";
import type { LogUpdate } from "../logdb/port.js";
import { readSnapshotHeader } from "../rsm/index.js";
import { DATA_OPTIONS, type DataOptions, withDiskErrorsAsOpErrors, withOpenDataDirectory } from "./open-data.js";

const OPTIONS = new OptionTable<ImportOptions>({ ...DATA_OPTIONS.rules, ...IMPORTED_REPLICA.rules });

/** The options of `importSnapshot`: the exported snapshot, the new replica, and the data directory of its host. */
export interface ImportOptions extends DataOptions, ImportedReplica {}

/**
 * Creates a replica from an exported snapshot, in the data directory of a stopped host. Rejects with
 * DL_ERR_DIRECTORY_LOCKED (the host still runs), DL_ERR_INVALID_ARGUMENT (not an export, or invalid ids or members),
 * DL_ERR_SHARD_ALREADY_EXISTS (the shard has data here: use `replace`), DL_ERR_LOGDB_CORRUPT or DL_ERR_DISK_FULL.
 */
export async function importSnapshot(options: ImportOptions): Promise<ImportReport> {
  OPTIONS.require("importSnapshot", options);
  return await withDiskErrorsAsOpErrors(`import from ${options.from}`, () => importFrom(options));
}

async function importFrom(options: ImportOptions): Promise<ImportReport> {
  const env = options.env ?? createRealEnv();
  const files = options.files ?? createRealFiles();
  const plan = await planImport(files, env.crc32, options);
  if ((await readIdentity(files, options.dataDir)) === undefined) {
    if (options.dryRun === true) return buildPlannedImportReport(options, plan);
    await makeHost({ ...options, env, files }, plan.description.deploymentId);
  }
  return withOpenDataDirectory({ ...options, env, files }, ({ logDb, snapshots, hostId }) => {
    const { shardId } = plan.description;
    const append = async (update: LogUpdate): Promise<void> => void (await logDb.append([update]));
    const remove = async (replicaId: ReplicaId): Promise<void> => {
      await append({ shardId, replicaId, remove: true });
      await snapshots.removeAll(shardId, replicaId);
    };
    return executeImportPlan({ files, hostId, logDb, snapshots, append, remove }, options, plan);
  });
}

/**
 * Reads the exported snapshot in the directory `from`, and returns all replica ids that the shard had used before the
 * export. New members must not reuse these ids.
 */
export async function exportedIds(from: string): Promise<ReadonlySet<ReplicaId>> {
  const files = createRealFiles();
  const { crc32 } = createRealEnv();
  await readExportDescription(files, from);
  const header = await readSnapshotHeader(files, path.join(from, EXPORT_SNAPSHOT_FILE), crc32);
  return usedReplicaIds(header.membership);
}

/** Prepares a directory that no host has used yet. */
async function makeHost(
  options: ImportOptions & { readonly env: Env; readonly files: Files },
  deploymentId: number,
): Promise<void> {
  const { dataDir, files, env, members, replicaId } = options;
  const lock = await (options.lock ?? lockDirectory)(dataDir);
  try {
    // Create the log directory before the identity file. In the opposite order, a crash in between would leave an
    // identity without a log directory, which looks as if the host had lost its log.
    await files.makeDirectory(dataPathsOf(options).logDb);
    const target = members.get(replicaId) ?? "";
    await openIdentity(files, dataDir, { hostId: isUuid(target) ? target : undefined, deploymentId }, env);
  } finally {
    await lock.release();
  }
}
