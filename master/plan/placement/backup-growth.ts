/**
 * Forecasts how much the files of on-disk shards grow during a backup. LMDB reuses no page while a reader is open, so
 * every change takes new pages until the backup has saved the shard. The backup may read from any replica, so the
 * growth is counted for every voter.
 */
import type { SteppedComputation } from "../../../shared/scheduling/sliced.js";
import type { HostId } from "../../../shared/types/ids.js";
import type { ShardLoad } from "../../../shared/types/replica-report.js";
import { storageOfApp } from "../../../shared/types/storage.js";
import type { PlanView } from "../pass/types.js";

/** A conservative estimate of the speed of a backup while the hosts also serve calls. */
const BACKUP_BYTES_PER_SECOND = 25_000_000;
/**
 * The estimated file growth per change: each change copies its leaf page in the B-tree, and some of the pages above it.
 */
const CHANGE_BYTES = 8 * 1_024;

/** Returns the expected growth of each host's files, in bytes. */
export function* forecastDiskGrowthDuringBackup({ db, reports }: PlanView): SteppedComputation<Map<HostId, number>> {
  const growth = new Map<HostId, number>();
  const loadOf = (shardId: number): ShardLoad | undefined => reports.lastLeaderOf(shardId)?.info.load;
  for (const { spec, ranges } of db.keyspaces.values()) {
    if (storageOfApp(spec.app) !== "disk") continue;
    // A backup opens a reader on all shards of a keyspace at the same time, and then saves them one by one. A shard's
    // files grow until it is saved. On average, that takes as long as saving half of the other shards' bytes and all of
    // its own, which is `(bytes + sizeBytes) / 2`.
    const bytes = ranges.reduce((sum, { shardId }) => sum + (loadOf(shardId)?.sizeBytes ?? 0), 0);
    for (const { shardId } of ranges) {
      const { writesPerSecond = 0, bytesPerSecond = 0, sizeBytes = 0, items = 0 } = loadOf(shardId) ?? {};
      const seconds = (bytes + sizeBytes) / 2 / BACKUP_BYTES_PER_SECOND;
      const perSecond = bytesPerSecond + writesPerSecond * (CHANGE_BYTES + (items && sizeBytes / items));
      for (const hostId of db.shards.get(shardId)?.confirmed?.voters.values() ?? []) {
        growth.set(hostId, (growth.get(hostId) ?? 0) + seconds * perSecond);
      }
      yield;
    }
  }
  return growth;
}
