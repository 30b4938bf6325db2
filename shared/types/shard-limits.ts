/**
 * The limits of a shard or keyspace. The masters store them, and hosts enforce them before a call reaches the log
 * (nodehost/engine/limits/). They never change what a log entry does.
 */

import { mix32 } from "../codec/mix.js";
import { KEYSPACE_SLOT_COUNT } from "../codec/slots.js";
import type { OpError } from "../errors.js";
import { byteSizeText } from "../text/size-text.js";
import type { ShardId } from "./ids.js";

/** A value is stored as its position in this list. */
export const SHARD_ACCESS_MODES = ["read-write", "read-only", "none"] as const;

/** Which calls a shard or keyspace accepts. */
export type ShardAccess = (typeof SHARD_ACCESS_MODES)[number];

/** The limits of a shard or keyspace. A limit that is not set is absent. */
export interface ShardLimits {
  /** At this size, writes that add data are rejected. */
  readonly maxBytes?: number;
  /** Reads and writes per second, summed over all replicas. */
  readonly maxCallsPerSecond?: number;
  /** Absent for "read-write". */
  readonly access?: Exclude<ShardAccess, "read-write">;
}

/** New values for some limits. 0 and "read-write" remove a limit. */
export interface LimitChanges {
  readonly maxBytes?: number;
  readonly maxCallsPerSecond?: number;
  readonly access?: ShardAccess;
}

export const LIMIT_NAMES = ["maxBytes", "maxCallsPerSecond", "access"] as const;

/** The limits that a host enforces for one shard. */
export interface AssignedLimits {
  readonly shardId: ShardId;
  /** The shard's own limits, or the limits of its whole keyspace. */
  readonly limits: ShardLimits;
  /** The number of slots that the shard has in its keyspace; 0 if the limits are the shard's own. */
  readonly slots: number;
}

/** The codes with which a limit rejects a call. */
export const LIMIT_ERROR_CODES = ["DL_ERR_SIZE_LIMIT", "DL_ERR_RATE_LIMIT", "DL_ERR_ACCESS_LIMIT"] as const;
export type LimitErrorCode = (typeof LIMIT_ERROR_CODES)[number];

/** Checks calls against a shard's `access` and `maxCallsPerSecond`. The code that runs objects uses this interface. */
export interface CallLimiter {
  /** Returns the error if `access` forbids the call. */
  checkAccess(isWrite: boolean): OpError | undefined;
  /** Returns the error if either limit forbids the call, and otherwise counts the call. */
  admit(isWrite: boolean): OpError | undefined;
  /** Takes back calls that were counted, but did not run. */
  refund(calls: number): void;
}

/** The key of a method of object shards. It returns true for an entry that is no deletion, but passes `maxBytes`. */
export const PASSES_SIZE_LIMIT = Symbol.for("drumline.passesSizeLimit");

/** Returns the changed limits, or undefined if no limit remains. */
export function applyLimitChanges(limits: ShardLimits | undefined, changes: LimitChanges): ShardLimits | undefined {
  const { maxBytes = 0, maxCallsPerSecond = 0, access = "read-write" } = { ...limits, ...changes };
  if (maxBytes === 0 && maxCallsPerSecond === 0 && access === "read-write") return undefined;
  return {
    ...(maxBytes > 0 && { maxBytes }),
    ...(maxCallsPerSecond > 0 && { maxCallsPerSecond }),
    ...(access !== "read-write" && { access }),
  };
}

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
  for (const { shardId, slots, limits } of rows) {
    const { maxBytes = 0, maxCallsPerSecond = 0, access = "read-write" } = limits;
    let hash = 1;
    for (const value of [shardId, slots, maxBytes, maxCallsPerSecond, SHARD_ACCESS_MODES.indexOf(access)])
      hash = mix32(mix32(hash ^ value) + Math.floor(value / 2 ** 32));
    sum = (sum + hash) >>> 0;
  }
  return sum;
}

/** For example "maxBytes 500 MB, access read-only". */
export function limitsText({ maxBytes, maxCallsPerSecond, access }: LimitChanges): string {
  const parts = [];
  if (maxBytes !== undefined) parts.push(`maxBytes ${maxBytes === 0 ? "unlimited" : byteSizeText(maxBytes)}`);
  if (maxCallsPerSecond !== undefined) parts.push(`maxCallsPerSecond ${maxCallsPerSecond || "unlimited"}`);
  if (access !== undefined) parts.push(`access ${access}`);
  return parts.join(", ");
}
