/** Totals of the splits of all keyspaces, for metrics. */

import { sumOf } from "../../shared/collections/sum.js";
import { findSplitThatRetiredShard, type KeyspaceRecord, keyspaceGrowthOf, listOpenSplits } from "../db/index.js";
import { countOversizedShards, largeShardWarnings, type PlanView } from "../plan/index.js";

/** Returns the metrics about splits. All are 0 if `view` is undefined, as on a master that does not lead. */
export function collectSplitMetrics(view: PlanView | undefined) {
  if (view === undefined) return { open: 0, oldestMs: 0, failures: 0, oversized: 0, large: 0, retired: 0 };
  const { db, wallClockMs } = view;
  const open = listOpenSplits(db);
  const most = (values: readonly number[]): number => values.reduce((a, b) => Math.max(a, b), 0);
  return {
    open: open.length,
    oldestMs: most(open.map(({ begunAtMs }) => wallClockMs - begunAtMs)),
    failures: most([...db.keyspaces.values()].map(failuresOf)),
    oversized: countOversizedShards(view),
    large: sumOf(largeShardWarnings(view), ({ count }) => count),
    retired: [...db.splits.values()].filter(
      ({ shardId }) => findSplitThatRetiredShard(db, shardId) && db.shards.get(shardId)?.tombstone === false,
    ).length,
  };
}

/**
 * Returns the number of consecutive failed splits of the keyspace. Returns 0 once an operator has stopped further
 * splits, by requesting at most as many shards as the keyspace already has.
 */
function failuresOf(keyspace: KeyspaceRecord): number {
  const { wanted, failures } = keyspaceGrowthOf(keyspace);
  return wanted === "auto" || wanted > keyspace.ranges.length ? failures : 0;
}
