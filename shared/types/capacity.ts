/** What a replica accepts while its host is short of disk or memory. nodehost/engine/capacity/answer.ts decides it. */
import { OpError } from "../errors.js";
import type { HostId, TimeMs } from "./ids.js";

export type Accepts = "all" | WriteRefusal["accepts"];
export type RefusalCause = WriteRefusal["cause"];

export const REFUSAL_CAUSES: readonly RefusalCause[] = ["log", "disk", "heap", "memory"];

/** Why a replica refuses writes. */
export interface WriteRefusal {
  /** "deletions" also allows other writes that add no data. */
  readonly accepts: "deletions" | "nothing";
  /** "log": the log is full and cannot shrink. "memory": the process's memory outside the heap is full. */
  readonly cause: "log" | "disk" | "heap" | "memory";
  /** The host of another member whose heap or memory is full. Empty if the cause is on the replica's own host. */
  readonly peerId: HostId;
  /** False if the replica also refuses entries from a leader on another host. */
  readonly takesEntries: boolean;
}

/** The time limit of a call that wants to write. */
export interface CallTime {
  readonly timeoutMs: number;
  readonly deadlineMs: TimeMs;
}

/** Says which writes a shard accepts. The object runtime checks it before it runs application code. */
export interface ShardCapacity {
  accepts(): Accepts;
  /** Returns the error for a write that is not accepted. A leader also looks for a voter with free capacity. */
  refuse(): OpError;
  /** False if too many bytes are in flight to accept a command with arguments of this size. */
  hasRoom(bytes: number): boolean;
  /** False while the log is so busy that an entry of this size must wait in front of it. */
  fitsInLog(call: CallTime, bytes: number, nowMs: TimeMs): boolean;
  /** Calls `resume` whenever capacity may have been freed, until it returns false. */
  wait(resume: () => boolean): void;
}

/** Writes up to this size may overtake larger writes that are waiting. */
export const SMALL_WRITE_BYTES = 64 * 1024;

/** The error for a write that exceeds the budget of bytes in flight, and does not wait. */
export function inFlightLimitError(): OpError {
  return new OpError("DL_ERR_SYSTEM_BUSY", "the writes in flight would not fit into the heap of this host");
}

/** For objects without a host. */
export const UNLIMITED: ShardCapacity = {
  accepts: () => "all",
  refuse: () => new OpError("DL_ERR_INTERNAL"),
  hasRoom: () => true,
  fitsInLog: () => true,
  wait() {},
};

/**
 * A method of Drumline's own state machines. It says whether a command may be proposed while the shard accepts only
 * deletions.
 */
export const ONLY_DELETES = Symbol.for("drumline.onlyDeletes");

/**
 * A method of the objects' state machine. It says whether its file can take writes without growing. Only machines with
 * this method are restricted to deletions while the disk reserve is in use; others keep writing until the log is full.
 */
export const HAS_FREE_PAGES = Symbol.for("drumline.hasFreePages");

/** Custom state machines have neither method. */
export interface DeletingMachine {
  [ONLY_DELETES]?(command: Uint8Array): boolean;
  [HAS_FREE_PAGES]?(): boolean;
}
