/** Optional parts of a log: how much it can accept while the disk is full, and what occupies its disk space. */
import type { ReplicaKey } from "./port.js";

/**
 * "short": refuse new proposals, so that terms, votes and entries in flight still fit. "none": also refuse entries from
 * other leaders.
 */
export type LogRoom = "ample" | "short" | "none";

export interface HasRoom {
  /** Must be cheap, because it is called for every proposal. A log without this method always has room. */
  room?(): LogRoom;
}

/** Log entries held by one replica, in bytes. */
export interface LogHolder extends ReplicaKey {
  readonly liveBytes: number;
}

export interface LogUse {
  /** Number of segments in use. */
  readonly segments: number;
  readonly bytes: number;
  /** The part of `bytes` that cannot be freed until replicas compact their logs. */
  readonly neededBytes: number;
  holders(): Iterable<LogHolder>;
}

export interface CanShrink {
  /** New segments get at most this length, unless one append needs more. */
  limitSegments?(bytes: number): void;
  /**
   * Leaves a segment that is longer than twice this for a short one, and removes the files that hold nothing live.
   * DL_ERR_DISK_FULL.
   */
  shrink?(segmentBytes: number): Promise<void>;
}

export interface HasUse {
  use?(): LogUse;
}
