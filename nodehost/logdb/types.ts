/** Optional interfaces of a log: how much it can accept while the disk is full, and what occupies its disk space. */
import type { Index } from "../../shared/types/ids.js";
import type { ReplicaKey } from "./port.js";

/**
 * How much the log can still accept while the disk is full:
 * - "ample": everything.
 * - "short": the remaining space is kept for terms, votes and entries in flight. The host refuses new proposals, except
 *   deletions by replicated objects.
 * - "none": the host refuses all new proposals, and also entries from leaders on other hosts.
 */
export type LogSpaceState = "ample" | "short" | "none";

/** The optional method with which a log says how much it can still accept on a full disk. */
export interface LogSpaceReporter {
  /**
   * Returns how much the log can still accept. It must be cheap, because it is called for every proposal. A log without
   * this method is treated as if it always returned "ample".
   */
  room?(): LogSpaceState;
}

/** A replica, with the bytes that its entries occupy in the log. */
export interface ReplicaLogUsage extends ReplicaKey {
  readonly liveBytes: number;
}

/** The disk space that the log occupies, and the replicas whose entries occupy it. */
export interface LogDiskUsage {
  /** Number of segments in use. */
  readonly segments: number;
  readonly bytes: number;
  /** The part of `bytes` that cannot be freed until replicas compact their logs. */
  readonly neededBytes: number;
  holders(): Iterable<ReplicaLogUsage>;
}

/** The optional methods with which a log can be made to use less disk space. */
export interface ShrinkableLog {
  /** Limits the length of new segments to `bytes`, unless a single append needs more. */
  limitSegments?(bytes: number): void;
  /**
   * Switches the log to a new, short segment if the current segment or the prepared next segment is more than twice
   * `segmentBytes` long. Also removes the files without live entries. Rejects with DL_ERR_DISK_FULL if there is no
   * space for these changes.
   */
  shrink?(segmentBytes: number): Promise<void>;
}

/** The optional methods with which a log reports what occupies its disk space. */
export interface LogDiskUsageReporter {
  use?(): LogDiskUsage;
  /**
   * The index up to which the replica's log must be compacted so that the rest takes at most `bytes`. In a log without
   * this method, replicas keep `compactionOverhead` entries.
   */
  compactionIndexFor?(key: ReplicaKey, bytes: number): Index;
  /**
   * The replica's last entry in the oldest segment, or 0. In a log without this method, the replicas that `pinning`
   * returns give up all their entries.
   */
  lastInOldestSegment?(key: ReplicaKey): Index;
}
