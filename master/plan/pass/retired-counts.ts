/**
 * Counts each host's replicas and leaders of shards that a split has retired. These shards only forward calls, so
 * balancing neither counts nor moves them.
 */
import type { HostId } from "../../../shared/types/ids.js";
import { findSplitThatRetiredShard, type MasterStateView, membersOfShard } from "../../db/index.js";
import type { CurrentReports } from "../../detect/index.js";

/** For each host, how many of its replicas and leaders belong to shards that a split has retired. */
export interface RetiredShardCounts {
  readonly replicas: ReadonlyMap<HostId, number>;
  readonly leaders: ReadonlyMap<HostId, number>;
}

/** Counts each host's replicas and leaders of retired shards, which a split has replaced by two new shards. */
export function countRetiredShardsByHost(db: MasterStateView, current: CurrentReports): RetiredShardCounts {
  const [replicas, leaders] = [new Map<HostId, number>(), new Map<HostId, number>()];
  for (const { shardId } of db.splits.values()) {
    const shard = db.shards.get(shardId);
    if (shard === undefined || shard.tombstone || findSplitThatRetiredShard(db, shardId) === undefined) continue;
    for (const [, hostId] of membersOfShard(shard)) replicas.set(hostId, (replicas.get(hostId) ?? 0) + 1);
    const leader = current.leaderOf(shardId)?.hostId;
    if (leader !== undefined) leaders.set(leader, (leaders.get(leader) ?? 0) + 1);
  }
  return { replicas, leaders };
}
