/** What a host knows about the free space on its disk. */
import { LIMITS } from "../limits.js";

/** The size of one part of the disk reserve: its share of the disk, but at least 2 MiB and at most `bytesMax`. */
export function reservePart(shareBytes: number, bytesMax: number): number {
  return Math.max(2 * 1024 * 1024, Math.min(bytesMax, Math.floor(shareBytes)));
}

/**
 * The last free bytes of a disk. A host considers its disk full before it uses them, and the masters plan accordingly.
 */
export function keptFreeBytes(sizeBytes: number): number {
  return reservePart(sizeBytes / 16, LIMITS.diskReserveFreeBytesMax);
}

/**
 * "whole": the reserve is untouched. "inUse": the disk is full except for its reserve, so objects may only delete, or
 * fill the free pages of their files. "low": half of the reserve is used, and objects may only delete.
 */
export type ReserveState = "whole" | "inUse" | "low";

export interface DiskState {
  readonly reserve: ReserveState;
  /** Free bytes on the disk of the data directory, without the reserve. */
  readonly roomBytes: number;
  /** Free bytes on the disk of the log, without the reserve. */
  readonly logRoomBytes: number;
}
