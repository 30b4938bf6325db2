/**
 * The limits of a shard or keyspace. The masters store them, and hosts enforce them before a call reaches the log
 * (nodehost/engine/limits/). They never change what a log entry does.
 */

import type { OpError } from "../errors.js";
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
  /** Set if the masters have deleted the shard's keyspace, so that the shard starts no task. From feature level 12. */
  readonly isKeyspaceDeleted?: true;
  /** Set if the access is "none" because the deployment waits for a restore. */
  readonly awaitsRestore?: true;
}

/** The codes with which a limit rejects a call. */
export const LIMIT_ERROR_CODES = ["DL_ERR_SIZE_LIMIT", "DL_ERR_RATE_LIMIT", "DL_ERR_ACCESS_LIMIT"] as const;
export type LimitErrorCode = (typeof LIMIT_ERROR_CODES)[number];

/** Checks calls against a shard's `access` and `maxCallsPerSecond`. The code that runs objects uses this interface. */
export interface CallLimiter {
  /** See `AssignedLimits.isKeyspaceDeleted`. */
  readonly isKeyspaceDeleted: boolean;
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
