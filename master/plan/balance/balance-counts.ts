/** The replica counts that balancing compares, and the differences between hosts that it tolerates. */

import { sumOf } from "../../../shared/collections/sum.js";
import type { HostId, ShardId } from "../../../shared/types/ids.js";
import type { HostRecord, MasterStateView, ShardRecord } from "../../db/index.js";
import type { PlanContext } from "../pass/plan-context.js";

/** The counts of two hosts may always differ by this fraction of the mean count per host. */
export const IMBALANCE_TOLERANCE_FRACTION = 0.05;

/**
 * Returns by how many replicas two hosts may differ before balancing moves one: 5 % of the `mean` count per host,
 * rounded up, and normally at least 2.
 *
 * The minimum is 1 if a keyspace has `--shards auto`. Such a keyspace may have only one shard per host, and a
 * difference of 2 would allow one host to have two shards while another host is idle.
 *
 * Moves of hot (CPU-intensive) shards use the same limit for the difference in leaders that they may cause.
 */
export function balanceToleranceOf({ view }: PlanContext, mean: number): number {
  const hasAutoShards = [...view.db.keyspaces.values()].some(({ growth }) => growth?.wanted === "auto");
  return Math.max(hasAutoShards ? 1 : 2, Math.ceil(IMBALANCE_TOLERANCE_FRACTION * mean));
}

/**
 * Divides the hosts into pools: the hosts that are reserved for the same label, and the hosts that are not reserved.
 * Counts are compared only within a pool, because a reserved host is meant to have fewer shards than the others.
 */
export function poolsOf(hosts: readonly HostRecord[]): HostRecord[][] {
  return [...Map.groupBy(hosts, (host) => host.reserved).values()];
}

/** The number of replicas that each host will have after the open moves. */
export function forecastReplicaCounts(
  ctx: PlanContext,
  hosts: readonly HostRecord[],
): { readonly counts: Map<HostId, number>; readonly tolerance: number } {
  const counts = new Map(hosts.map(({ hostId }) => [hostId, ctx.weightOf(hostId)]));
  return { counts, tolerance: balanceToleranceOf(ctx, sumOf(counts.values(), Number) / hosts.length) };
}

interface HostCount {
  readonly hostId: HostId;
  readonly count: number;
}

/**
 * Returns the hosts with the highest and the lowest count, or undefined if their counts differ by at most `tolerance`.
 */
export function findCountImbalance(
  counts: ReadonlyMap<HostId, number>,
  tolerance: number,
): { readonly most: HostCount; readonly fewest: HostCount } | undefined {
  const sorted = [...counts].map(([hostId, count]) => ({ hostId, count })).sort((a, b) => a.count - b.count);
  const [fewest, most] = [sorted[0], sorted.at(-1)];
  return fewest && most && most.count - fewest.count > tolerance ? { most, fewest } : undefined;
}

/**
 * Returns a function that names the balancing group of a shard. The shards of a keyspace form one group. Shards that
 * belong to no keyspace form one group per app. Balancing spreads each group separately, because the shards of one
 * group tend to have a similar load.
 */
export function createBalanceGroupNamer({ keyspaces }: MasterStateView): (shard: ShardRecord) => string {
  const names = new Map<ShardId, string>();
  for (const { name, ranges } of keyspaces.values()) {
    const group = `keyspace ${name}`;
    for (const { shardId } of ranges) names.set(shardId, group);
  }
  return ({ shardId, spec }) => names.get(shardId) ?? `app ${spec.app}`;
}
