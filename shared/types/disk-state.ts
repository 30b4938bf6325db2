/** What a host knows about the room on its disk. */

/**
 * "inUse": the disk is full but for its reserve, so objects may only delete, or fill the free pages of their files.
 * "low": half of the reserve is gone, and they may only delete.
 */
export type ReserveState = "whole" | "inUse" | "low";

export interface DiskState {
  readonly reserve: ReserveState;
  /** Free bytes on the disk of the log, without the reserve. */
  readonly logRoomBytes: number;
}
