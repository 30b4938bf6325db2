/** What a host knows about the room on its disk. */
import { LIMITS } from "../limits.js";

/** Both parts of the reserve have this size on the smallest disks, and their share of larger ones up to a limit. */
export function reservePart(shareBytes: number, bytesMax: number): number {
  return Math.max(2 * 1024 * 1024, Math.min(bytesMax, Math.floor(shareBytes)));
}

/** The last free bytes of a disk. A host counts as full before they are used, and masters plan with that. */
export function keptFreeBytes(sizeBytes: number): number {
  return reservePart(sizeBytes / 16, LIMITS.diskReserveFreeBytesMax);
}

/**
 * "inUse": the disk is full but for its reserve, so objects may only delete, or fill the free pages of their files.
 * "low": half of the reserve is gone, and they may only delete.
 */
export type ReserveState = "whole" | "inUse" | "low";

export interface DiskState {
  readonly reserve: ReserveState;
  /** Free bytes on the disk of the data directory, without the reserve. */
  readonly roomBytes: number;
  /** Free bytes on the disk of the log, without the reserve. */
  readonly logRoomBytes: number;
}
