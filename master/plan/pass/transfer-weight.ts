/**
 * Computes the weight of an operation, which is how much it counts towards the limits on concurrent repairs and moves.
 * Repairing a small shard is mostly waiting for reports and commits, so counting it like a large shard would leave the
 * hosts idle.
 *
 * Invariant: the limits also bound the bytes in flight, because a small shard's weight grows with its size. Small
 * shards whose weights add up to 1 have about `LARGE_SNAPSHOT_TRANSFER_BYTES` in total. The weight counts only the
 * largest of a shard's snapshot, heap use and log. So if the snapshot and the log are equally large, the total can be
 * up to twice as high.
 */
import type { ShardId } from "../../../shared/types/ids.js";
import { DEFAULT_MASTER_LIMITS, type MasterLimits } from "../../db/index.js";
import type { PlanView } from "./types.js";

/** From this size on, a shard counts as large: copying it takes longer than the membership changes of its repair. */
export const LARGE_SNAPSHOT_TRANSFER_BYTES = 32 * 1024 * 1024;
/**
 * This many of the smallest shards together count as one operation. The number is a power of two, so sums of weights
 * are exact.
 */
export const SMALL_SHARDS_PER_OPERATION = 32;

/**
 * True if the repair limits have their default values. Weights apply only then, because an operator who has changed a
 * limit expects it to count whole operations.
 */
function hasDefaultCopyLimits({ repairsMax, repairsPerHostMax }: MasterLimits): boolean {
  return (
    repairsMax === DEFAULT_MASTER_LIMITS.repairsMax && repairsPerHostMax === DEFAULT_MASTER_LIMITS.repairsPerHostMax
  );
}

/**
 * Returns how much a repair of this shard counts against the limits on concurrent repairs: a fraction for a shard that
 * is known to be small, and 1 otherwise.
 */
export function shardRepairWeight({ db, reports }: PlanView, shardId: ShardId): number {
  const leader = hasDefaultCopyLimits(db.limits) ? reports.lastLeaderOf(shardId)?.info : undefined;
  if (leader === undefined) return 1;
  const { sizeBytes = 0, heapBytes = 0, workBytes = 0, logBytes = 0 } = leader.load ?? {};
  // Only shards of objects always know their size. For other shards, 0 means not measured yet.
  if (sizeBytes === 0 && (leader.split === undefined || leader.split.machine !== undefined)) return 1;
  // Take the largest measure, because `sizeBytes` alone can be too low. `sizeBytes` may be the size of an old snapshot,
  // whereas the heap shows what has been written since. A tiny state can also have megabytes of log, for example a
  // counter that is incremented often.
  const share = Math.max(1, sizeBytes + workBytes, heapBytes, logBytes) / LARGE_SNAPSHOT_TRANSFER_BYTES;
  return Math.min(1, Math.ceil(share * SMALL_SHARDS_PER_OPERATION) / SMALL_SHARDS_PER_OPERATION);
}
