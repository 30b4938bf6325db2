/** What a host knows about the free space on its disk. */
import { LIMITS } from "../limits.js";

/**
 * Limits the size of one part of the disk reserve. The reserve has two parts: the reserve file, and the space that is
 * kept free. `shareBytes` is the part's share of the disk size, and is capped at `bytesMax`. The result is at least 2
 * MiB, even if `bytesMax` is lower.
 */
export function clampReserveBytes(shareBytes: number, bytesMax: number): number {
  return Math.max(2 * 1024 * 1024, Math.min(bytesMax, Math.floor(shareBytes)));
}

/**
 * Returns how many bytes a host keeps free on a disk of this size. The host considers the disk full when less than that
 * is free, and the masters plan accordingly.
 */
export function reservedFreeBytes(sizeBytes: number): number {
  return clampReserveBytes(sizeBytes / 16, LIMITS.diskReserveFreeBytesMax);
}

/**
 * The state of the disk space that a host keeps in reserve:
 * - "whole": the reserve is untouched.
 * - "inUse": the disk is full except for the reserve. Objects may only delete data, or fill the free pages of their
 *   files.
 * - "low": half of the reserve is used. Objects may only delete data.
 */
export type DiskReserveState = "whole" | "inUse" | "low";

/** The free space on a host's disks, and the state of its disk reserve. */
export interface DiskSpaceState {
  readonly reserve: DiskReserveState;
  /** Free bytes on the disk of the data directory, not counting the reserve. */
  readonly roomBytes: number;
  /** Free bytes on the disk of the log, not counting the reserve. */
  readonly logRoomBytes: number;
}
