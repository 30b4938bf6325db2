/**
 * Which writes a replica accepts while its host is short of disk or memory. nodehost/engine/capacity/answer.ts decides
 * this.
 */
import { OpError } from "../errors.js";
import type { HostId, TimeMs } from "./ids.js";

export type AcceptedWriteKinds = "all" | WriteRefusal["accepts"];
/** The resource that is full when a replica refuses writes. */
export type WriteRefusalCause = WriteRefusal["cause"];

export const WRITE_REFUSAL_CAUSES: readonly WriteRefusalCause[] = ["log", "disk", "heap", "memory"];

/** Why a replica refuses writes. */
export interface WriteRefusal {
  /** Which writes the replica still accepts. "deletions" includes other writes that add no data. */
  readonly accepts: "deletions" | "nothing";
  /**
   * What is full. "log" means that the log is too long, because compaction is impossible or does not keep up. "memory"
   * means the process's memory outside the heap.
   */
  readonly cause: "log" | "disk" | "heap" | "memory";
  /**
   * If the heap or memory of another member's host is full, this is the id of that host. Empty if the cause is on the
   * replica's own host.
   */
  readonly peerId: HostId;
  /** True if the replica still accepts entries from a leader on another host. */
  readonly takesEntries: boolean;
}

/** The time limit of a call that wants to write. */
export interface CallDeadline {
  readonly timeoutMs: number;
  readonly deadlineMs: TimeMs;
}

/**
 * Tells which writes a shard accepts. The code that runs objects consults this interface before calling application
 * code.
 */
export interface ShardWriteAdmission {
  accepts(): AcceptedWriteKinds;
  /**
   * Returns the error for a write that is not accepted. The call can have a side effect: if the disk is short of space,
   * a leader may start to look for a voter with free space, to transfer its leadership there.
   */
  refuse(): OpError;
  /** False if too many bytes are in flight to accept a command with arguments of this size. */
  hasRoom(bytes: number): boolean;
  /** False while the log is so busy that a write of this size must wait before it is appended. */
  fitsInLog(call: CallDeadline, bytes: number, nowMs: TimeMs): boolean;
  /**
   * Reserves `bytes` for outcomes that are about to be proposed. The bytes then count as in flight, so that `fitsInLog`
   * includes them. A negative size releases the reservation.
   */
  reserveLog(bytes: number): void;
  /** Calls `resume` whenever capacity may have been freed, until `resume` returns false. */
  wait(resume: () => boolean): void;
}

/** Writes up to this size may overtake larger writes that are waiting. */
export const SMALL_WRITE_BYTES_MAX = 64 * 1024;

/**
 * Returns the error for a write that exceeds the budget of bytes in flight. Such a write gets this error if it does not
 * wait for capacity, or if it waits and reaches its deadline. It may also get this error if it cannot wait, because the
 * queue of waiting writes is full.
 */
export function inFlightLimitError(): OpError {
  return new OpError("DL_ERR_SYSTEM_BUSY", "the writes in flight would not fit into the heap of this host");
}

/** A `ShardWriteAdmission` that accepts every write, for objects that run without a host. */
export const UNLIMITED_WRITE_ADMISSION: ShardWriteAdmission = {
  accepts: () => "all",
  refuse: () => new OpError("DL_ERR_INTERNAL"),
  hasRoom: () => true,
  fitsInLog: () => true,
  reserveLog() {},
  wait() {},
};

/**
 * The key of a method that some built-in state machines have. The method returns true if a command may be proposed
 * while the shard accepts only deletions.
 */
export const IS_DELETE_ONLY_COMMAND = Symbol.for("drumline.onlyDeletes");

/**
 * The symbol that names a method which only object state machines have. The method returns true if the state machine's
 * file can take writes without growing.
 *
 * Having this method also decides what happens while the host uses its disk reserve. Only state machines that have it
 * are restricted to deletions. Other state machines keep writing until the log is full.
 */
export const HAS_FREE_PAGES = Symbol.for("drumline.hasFreePages");

/**
 * The optional methods that let a shard accept only deletions while its host is short of disk or memory. Custom state
 * machines have neither.
 */
export interface DeletionAwareStateMachine {
  [IS_DELETE_ONLY_COMMAND]?(command: Uint8Array): boolean;
  [HAS_FREE_PAGES]?(): boolean;
}
