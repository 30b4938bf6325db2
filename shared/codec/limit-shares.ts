/** Derives from assigned limits what masters and hosts must compute alike: the share of a shard, and a digest. */
import { type AssignedLimits, SHARD_ACCESS_MODES, type ShardLimits } from "../types/shard-limits.js";
import { mix32 } from "./mix.js";
import { KEYSPACE_SLOT_COUNT } from "./slots.js";

/** Returns the part of the limits that applies to the shard. Its rate may be a fraction. */
export function shareOfLimits({ limits, slots }: AssignedLimits): ShardLimits {
  if (slots === 0) return limits;
  const { maxBytes, maxCallsPerSecond } = limits;
  const share = slots / KEYSPACE_SLOT_COUNT;
  return {
    ...limits,
    ...(maxBytes !== undefined && { maxBytes: Math.ceil(maxBytes * share) }),
    ...(maxCallsPerSecond !== undefined && { maxCallsPerSecond: maxCallsPerSecond * share }),
  };
}

/** Like `shareOfLimits`, but rounds the rate up, because stored limits are integers. */
export function roundedShareOfLimits(assigned: AssignedLimits): ShardLimits {
  const share = shareOfLimits(assigned);
  const { maxCallsPerSecond } = share;
  return maxCallsPerSecond === undefined ? share : { ...share, maxCallsPerSecond: Math.ceil(maxCallsPerSecond) };
}

/**
 * Returns a 32-bit hash of the rows, in any order. It is 0 without rows. Hosts and masters of different versions
 * compare it, so it must never change.
 */
export function digestOfLimits(rows: Iterable<AssignedLimits>): number {
  let sum = 0;
  for (const { shardId, slots, isKeyspaceDeleted, awaitsRestore, limits } of rows) {
    const { maxBytes = 0, maxCallsPerSecond = 0, access = "read-write" } = limits;
    let hash = awaitsRestore ? 2 : 1;
    for (const value of [shardId, slots, maxBytes, maxCallsPerSecond, SHARD_ACCESS_MODES.indexOf(access)])
      hash = mix32(mix32(hash ^ value) + Math.floor(value / 2 ** 32));
    sum = (sum + (isKeyspaceDeleted ? mix32(hash + 1) : hash)) >>> 0;
  }
  return sum;
}
