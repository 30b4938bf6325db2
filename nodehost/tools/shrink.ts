/**
 * Recovery after a loss of quorum: makes one surviving replica the only voter of its shard, so that it can lead and get
 * new members. Operators run this tool on the data directory of a stopped host. The masters never run it.
 *
 * The tool treats all entries in the survivor's log as committed, except for an uncommitted removal of the survivor
 * itself. It appends a config change that removes all other members. Unlike an ordinary config change, this one raises
 * the lineage by one, and leaves the config change index (CCI) as it is.
 *
 * Removed members that come back later learn from the survivor that they are superseded, and fence themselves. Removed
 * members that never reach the survivor may keep running the shard among themselves, so the operator must keep them
 * switched off.
 *
 * Writes are lost if they were acknowledged by a quorum without this survivor. So choose the survivor with the highest
 * (last term, last index), which a dry run shows. Entries that were never acknowledged may take effect.
 */

import { DRY_RUN, NUMBER, OptionTable, STRING } from "../../shared/input/option-table.js";
import type { HostId, Index, ReplicaId, ShardId, Target, Term } from "../../shared/types/ids.js";
import type { Membership } from "../../shared/types/membership.js";
import { throwIfDirectoryRefused } from "../api/index.js";
import { buildSoleMemberUpdate } from "../engine/index.js";
import {
  DATA_OPTIONS,
  type DataOptions,
  findStoredReplica,
  withDiskErrorsAsOpErrors,
  withOpenDataDirectory,
} from "./open-data.js";

const OPTIONS = new OptionTable<ShrinkOptions>({
  ...DATA_OPTIONS.rules,
  shardId: NUMBER,
  replicaId: NUMBER,
  target: STRING,
  dryRun: DRY_RUN,
});

/** The surviving replica and its data directory. */
export interface ShrinkOptions extends DataOptions {
  readonly shardId: ShardId;
  /** Required only if several replicas of the shard have data here. */
  readonly replicaId?: ReplicaId;
  /**
   * New address or host id of the survivor. Default: unchanged. This option can also give a new address to a replica
   * that is already the only member of its shard.
   */
  readonly target?: Target;
  /** Reports the result without changing anything. */
  readonly dryRun?: boolean;
}

/** Result: the changes made, or with `dryRun` the changes that would be made. */
export interface ShrinkReport {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  readonly hostId: HostId;
  readonly before: Membership;
  readonly after: Membership;
  readonly commit: Index;
  readonly lastIndex: Index;
  readonly lastTerm: Term;
  /** Number of entries that this replica does not know to be committed. These entries will count as committed. */
  readonly uncommittedEntries: number;
  readonly done: boolean;
}

/**
 * Makes the replica in a stopped host's data directory the only member of its shard. Rejects with
 * DL_ERR_DIRECTORY_LOCKED (the host still runs), DL_ERR_SHARD_NOT_FOUND, DL_ERR_LOGDB_CORRUPT (this replica is damaged:
 * use another one, or a backup), DL_ERR_REJECTED (a witness, a removed replica, or nothing to do), DL_ERR_DATA_STALE or
 * DL_ERR_HOST_CLONED (peers refused this directory permanently, so no replica starts there).
 */
export async function shrinkToSurvivors(options: ShrinkOptions): Promise<ShrinkReport> {
  OPTIONS.require("shrinkToSurvivors", options);
  return await withDiskErrorsAsOpErrors(`shrinking shard ${options.shardId}`, () => shrink(options));
}

function shrink(options: ShrinkOptions): Promise<ShrinkReport> {
  return withOpenDataDirectory(options, async (data) => {
    const { logDb, env, files, hostId } = data;
    await throwIfDirectoryRefused({ files, directory: options.dataDir, crc32: env.crc32 });
    const { shardId, replicaId, hardState, last } = findStoredReplica(data, options.shardId, options.replicaId);
    const key = { shardId, replicaId };
    const replica = findStoredReplica(data, shardId, replicaId);
    const { target = "" } = options;
    const { before, after, update } = await buildSoleMemberUpdate(logDb, env.crc32, replica, { target });
    const report = {
      ...key,
      hostId,
      before,
      after,
      commit: hardState.commit,
      lastIndex: last,
      lastTerm: logDb.term(key, last) ?? 0,
      uncommittedEntries: last - hardState.commit,
    };
    if (options.dryRun === true) return { ...report, done: false };
    await logDb.append([update]);
    return { ...report, done: true };
  });
}
