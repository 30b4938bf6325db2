/**
 * Opens the data directory of a stopped host for the tools in this folder: lock, identity, log and snapshots.
 *
 * Opening the log runs the same recovery as a host's start, which removes a torn write. No replica runs, and nothing is
 * sent.
 */
import type { Env } from "../../shared/env/env.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import { OpError, toDiskOpError } from "../../shared/errors.js";
import type { Files } from "../../shared/files/port.js";
import { createRealFiles } from "../../shared/files/real-files.js";
import { FUNCTION, NAME, OBJECT, OptionTable } from "../../shared/input/option-table.js";
import type { ReplicaId, ShardId } from "../../shared/types/ids.js";
import { type DataPlace, type DirectoryLock, dataPathsOf, lockDirectory, readIdentity } from "../api/index.js";
import {
  type CheckpointStoreFactory,
  createLmdbCheckpointFactory,
  openWalLogDb,
  type WalLogDb,
} from "../logdb/index.js";
import type { RecoveredReplica } from "../logdb/port.js";
import { createSnapshotStore, type SnapshotStore } from "../rsm/index.js";

/** Checks `DataOptions`. */
export const DATA_OPTIONS = new OptionTable<DataOptions>({
  dataDir: NAME,
  walDir: NAME,
  env: OBJECT,
  files: OBJECT,
  lock: FUNCTION,
  checkpointStore: FUNCTION,
});

/**
 * The location of a stopped host's data. Callers normally set only the fields of `DataPlace`. The fields below let
 * tests substitute their own implementations.
 */
export interface DataOptions extends DataPlace {
  readonly env?: Env;
  readonly files?: Files;
  readonly lock?: (dataDir: string) => Promise<DirectoryLock>;
  readonly checkpointStore?: CheckpointStoreFactory;
}

/** The locked data directory of a stopped host, with its log and snapshots open. */
export interface OpenDataDirectory {
  readonly env: Env;
  readonly files: Files;
  readonly hostId: string;
  readonly deploymentId: number;
  readonly logDb: WalLogDb;
  readonly snapshots: SnapshotStore;
}

/**
 * Runs a tool, and converts disk errors to OpErrors. These errors have the outcome "unknown", because the tool may have
 * done its work.
 */
export async function withDiskErrorsAsOpErrors<T>(what: string, work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    throw toDiskOpError(error, what, "unknown");
  }
}

/**
 * Opens the directory for `work`, and closes it afterwards. Rejects with DL_ERR_DIRECTORY_LOCKED while the host runs,
 * with DL_ERR_INVALID_ARGUMENT if no host has used the directory, or with an error from opening the log, such as
 * DL_ERR_LOGDB_CORRUPT or DL_ERR_DATA_LOST.
 */
export async function withOpenDataDirectory<T>(
  options: DataOptions,
  work: (data: OpenDataDirectory) => Promise<T>,
): Promise<T> {
  const env = options.env ?? createRealEnv();
  const files = options.files ?? createRealFiles();
  const paths = dataPathsOf(options);
  if ((await readIdentity(files, options.dataDir)) === undefined) throw notAHost(options.dataDir);
  const lock = await (options.lock ?? lockDirectory)(options.dataDir);
  try {
    const identity = await readIdentity(files, options.dataDir);
    if (identity === undefined) throw notAHost(options.dataDir);
    const logDb = await openWalLogDb({
      files,
      walDir: paths.wal,
      dataDir: paths.logDb,
      dataSetId: identity.dataSetId,
      env,
      checkpointStore: options.checkpointStore ?? createLmdbCheckpointFactory(env.crc32),
      // A fatal storage error needs no handling here, because the next append, or `close`, reports it.
      onFatal: () => {},
    });
    try {
      const snapshots = createSnapshotStore({ files, directory: paths.snapshots, crc32: env.crc32 });
      const { hostId, deploymentId } = identity;
      return await work({ env, files, hostId, deploymentId, logDb, snapshots });
    } finally {
      await logDb.close();
    }
  } finally {
    await lock.release();
  }
}

function notAHost(dataDir: string): OpError {
  return new OpError("DL_ERR_INVALID_ARGUMENT", `${dataDir} is not the data directory of a host (it has no host.json)`);
}

/**
 * Returns the shard's replica in this directory. `replicaId` is required if the directory holds several replicas of the
 * shard.
 */
export function findStoredReplica(data: OpenDataDirectory, shardId: ShardId, replicaId?: ReplicaId): RecoveredReplica {
  const here = data.logDb.list().present.filter((key) => key.shardId === shardId);
  const ids = here.map((key) => key.replicaId).join(", ");
  const chosen = replicaId === undefined ? here : here.filter((key) => key.replicaId === replicaId);
  const [key] = chosen;
  if (key === undefined) {
    const what = here.length === 0 ? "has no data here" : `has replica ${ids} here, not ${replicaId ?? 0}`;
    throw new OpError("DL_ERR_SHARD_NOT_FOUND", `shard ${shardId} ${what}`);
  }
  if (chosen.length > 1) {
    throw new OpError("DL_ERR_INVALID_ARGUMENT", `shard ${shardId} has replicas ${ids} here: specify one`);
  }
  const found = data.logDb.state(key);
  if (found === undefined) throw new OpError("DL_ERR_SHARD_NOT_FOUND", `shard ${shardId} has no data here`);
  if (found.damage !== undefined) {
    const name = `shard ${shardId} replica ${found.replicaId}`;
    throw new OpError("DL_ERR_LOGDB_CORRUPT", `${name} is damaged and cannot be trusted: ${found.damage}`);
  }
  return found;
}
