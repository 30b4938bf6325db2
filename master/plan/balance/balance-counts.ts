/** The counts and tolerances of balancing. */
import type { HostId, ShardId } from "../../../shared/types/ids.js";
import type { HostRecord, MasterView, ShardRecord } from "../../db/index.js";
import type { PlanContext } from "../context.js";
import type { Imbalance } from "../waits.js";

/** Two hosts may always differ by this share of the mean. */
export const TOLERATED_SHARE = 0.05;

/**
 * The difference in replicas that balancing accepts between two hosts, and the difference in leaders that the relief of
 * hot shards may cause. A keyspace with automatic shards may have only one for each host, and then a difference of 2
 * would leave hosts without work.
 */
export function toleranceOf({ view }: PlanContext, mean: number): number {
  const hasAutoShards = [...view.db.keyspaces.values()].some(({ growth }) => growth?.wanted === "auto");
  return Math.max(hasAutoShards ? 1 : 2, Math.ceil(TOLERATED_SHARE * mean));
}

/** The number of replicas that each host will have after the open moves. */
export function replicaCounts(
  ctx: PlanContext,
  hosts: readonly HostRecord[],
): { readonly counts: Map<HostId, number>; readonly tolerance: number } {
  const counts = new Map(hosts.map(({ hostId }) => [hostId, ctx.weightOf(hostId)]));
  return { counts, tolerance: toleranceOf(ctx, [...counts.values()].reduce((a, b) => a + b, 0) / hosts.length) };
}

/** The hosts with the highest and the lowest count; undefined if they are within the tolerance. */
export function extremesOf(counts: ReadonlyMap<HostId, number>, tolerance: number): Imbalance | undefined {
  const sorted = [...counts].map(([hostId, count]) => ({ hostId, count })).sort((a, b) => a.count - b.count);
  const [fewest, most] = [sorted[0], sorted.at(-1)];
  return fewest && most && most.count - fewest.count > tolerance ? { most, fewest } : undefined;
}

/**
 * Balancing spreads each group of shards by itself, because the shards of one group tend to have a similar load. A group
 * is a keyspace, or the other shards of an app. Returns a function that names the group of a shard.
 */
export function groupNamer({ keyspaces }: MasterView): (shard: ShardRecord) => string {
  const names = new Map<ShardId, string>();
  for (const { name, ranges } of keyspaces.values()) {
    const group = `keyspace ${name}`;
    for (const { shardId } of ranges) names.set(shardId, group);
  }
  return ({ shardId, spec }) => names.get(shardId) ?? `app ${spec.app}`;
}
