/**
 * Reads a data directory without changing it, even if the directory is damaged. The report contains the identity, the
 * log segments, and the snapshot files with their checksums. For every replica, the report contains the term, vote,
 * commit index, last entry, membership and damage. Unreadable parts are reported as problems, together with the parts
 * that could be read.
 */
import { createRealEnv } from "../../shared/env/real-env.js";
import { errorText, OpError } from "../../shared/errors.js";
import { createRealFiles } from "../../shared/files/real-files.js";
import { isWitnessSnapshot, type SnapshotMeta } from "../../shared/raft/message.js";
import type { Index, ReplicaId, ShardId, Term } from "../../shared/types/ids.js";
import type { Membership } from "../../shared/types/membership.js";
import { dataPathsOf, lockDirectory, readIdentity } from "../api/index.js";
import { createLmdbCheckpointFactory, type InspectedLog, inspectWal } from "../logdb/index.js";
import type { MachineKind, RecoveredReplica } from "../logdb/port.js";
import { createSnapshotStore, type SnapshotStore } from "../rsm/index.js";
import { DATA_OPTIONS, type DataOptions, withDiskErrorsAsOpErrors } from "./open-data.js";

/** The stored state of one replica. */
export interface InspectedReplica {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  readonly app: string;
  readonly kind: MachineKind;
  readonly term: Term;
  /** 0 if the replica has not voted in this term. */
  readonly vote: ReplicaId;
  readonly commit: Index;
  readonly first: Index;
  readonly last: Index;
  /**
   * Membership of the newest snapshot, or the initial membership if there is no snapshot. It does not reflect config
   * changes in the log.
   */
  readonly membership: Membership;
  readonly snapshotIndex: Index;
  /** State of the newest snapshot's file: "ok", "none", or what is wrong with it. */
  readonly snapshotFile: string;
  /** Why the replica would not start. */
  readonly damage: string | undefined;
}

/** The identity, log and replicas of a data directory, and the problems that `inspectData` found in it. */
export interface Inspection {
  readonly dataDir: string;
  readonly hostId: string;
  readonly deploymentId: number;
  readonly dataSetId: string;
  /** How many times the host has started so far. */
  readonly starts: number;
  /** The state of the log; undefined if it is unreadable, see `problems`. */
  readonly log: InspectedLog | undefined;
  readonly replicas: readonly InspectedReplica[];
  /** Descriptions of all problems. Empty if the host would find nothing wrong when it starts. */
  readonly problems: readonly string[];
}

/**
 * Reads the data directory of a stopped host without changing it. Rejects with DL_ERR_DIRECTORY_LOCKED while the host
 * runs, and with DL_ERR_INVALID_ARGUMENT if no host has used the directory.
 */
export async function inspectData(options: DataOptions): Promise<Inspection> {
  DATA_OPTIONS.require("inspectData", options);
  return await withDiskErrorsAsOpErrors(`inspection of ${options.dataDir}`, () => inspect(options));
}

async function inspect(options: DataOptions): Promise<Inspection> {
  const { dataDir } = options;
  const env = options.env ?? createRealEnv();
  const files = options.files ?? createRealFiles();
  if ((await readIdentity(files, dataDir)) === undefined) {
    const what = `${dataDir} is not the data directory of a host (it has no host.json)`;
    throw new OpError("DL_ERR_INVALID_ARGUMENT", what);
  }
  const lock = await (options.lock ?? lockDirectory)(dataDir);
  try {
    return await inspectLocked({ ...options, env, files });
  } finally {
    await lock.release();
  }
}

type Locked = DataOptions & Required<Pick<DataOptions, "env" | "files">>;

async function inspectLocked(options: Locked): Promise<Inspection> {
  const { env, files, dataDir } = options;
  const paths = dataPathsOf(options);
  const identity = await readIdentity(files, dataDir);
  const problems: string[] = [];
  const log = await readLog(options, problems);
  if (log !== undefined) problems.push(...problemsOf(log, identity?.dataSetId ?? ""));
  const snapshots = createSnapshotStore({ files, directory: paths.snapshots, crc32: env.crc32 });
  const replicas: InspectedReplica[] = [];
  for (const replica of log?.replicas ?? []) replicas.push(await inspectReplica(replica, { snapshots, problems }));
  replicas.sort((a, b) => a.shardId - b.shardId || a.replicaId - b.replicaId);
  return {
    dataDir,
    hostId: identity?.hostId ?? "",
    deploymentId: identity?.deploymentId ?? 0,
    dataSetId: identity?.dataSetId ?? "",
    starts: identity?.incarnation ?? 0,
    log,
    replicas,
    problems,
  };
}

async function readLog(options: Locked, problems: string[]): Promise<InspectedLog | undefined> {
  const { env, files } = options;
  const { wal, logDb } = dataPathsOf(options);
  const { crc32 } = env;
  const checkpointStore = options.checkpointStore ?? createLmdbCheckpointFactory(crc32, { readOnly: true });
  try {
    return await inspectWal({ files, walDir: wal, dataDir: logDb, crc32, checkpointStore });
  } catch (error) {
    problems.push(`the log cannot be read: ${errorText(error)}`);
    return undefined;
  }
}

function problemsOf(log: InspectedLog, dataSetId: string): string[] {
  const problems: string[] = [];
  if (log.dataSetId !== dataSetId)
    problems.push(`the log is of data set ${log.dataSetId}, the directory of ${dataSetId}`);
  for (const { fileName, foundBytes, lengthBytes } of log.segments) {
    if (foundBytes === undefined) problems.push(`${fileName} is missing`);
    else if (foundBytes < lengthBytes) problems.push(`${fileName} has ${foundBytes} of ${lengthBytes} bytes`);
  }
  if (log.incomplete !== undefined) problems.push(`records of unknown replicas are lost: ${log.incomplete}`);
  else if (log.corrupt) problems.push("records are lost; the replicas concerned are damaged");
  return problems;
}

async function inspectReplica(
  replica: RecoveredReplica,
  context: { readonly snapshots: SnapshotStore; readonly problems: string[] },
): Promise<InspectedReplica> {
  const { shardId, replicaId, bootstrap, hardState, snapshot, first, last, damage } = replica;
  const name = `shard ${shardId} replica ${replicaId}`;
  if (damage !== undefined) context.problems.push(`${name} is damaged: ${damage}`);
  const snapshotFile = snapshot === undefined ? "none" : await describeSnapshotIntegrity(context.snapshots, snapshot);
  if (snapshotFile !== "none" && snapshotFile !== "ok") context.problems.push(`${name}: ${snapshotFile}`);
  return {
    shardId,
    replicaId,
    app: bootstrap.app,
    kind: bootstrap.kind,
    ...hardState,
    first,
    last,
    membership: snapshot?.membership ?? bootstrap.initial,
    snapshotIndex: snapshot?.index ?? 0,
    snapshotFile,
    damage,
  };
}

/**
 * Reads the whole snapshot file, and verifies its header and checksums. Returns "ok" or the error's text. For a
 * witness, which has no file, returns "none".
 */
export async function describeSnapshotIntegrity(snapshots: SnapshotStore, meta: SnapshotMeta): Promise<string> {
  if (isWitnessSnapshot(meta)) return "none";
  try {
    for await (const _ of snapshots.load(meta)) {
      // Reading verifies the checksums; the payload itself is not needed.
    }
    await snapshots.files(meta);
    return "ok";
  } catch (error) {
    return errorText(error);
  }
}
