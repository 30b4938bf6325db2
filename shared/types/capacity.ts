/** What a replica accepts while its host is short of disk or memory. nodehost/engine/capacity/answer.ts decides it. */
import { OpError } from "../errors.js";
import type { HostId } from "./ids.js";

export type Accepts = "all" | WriteRefusal["accepts"];
export type RefusalCause = WriteRefusal["cause"];

export const REFUSAL_CAUSES: readonly RefusalCause[] = ["log", "disk", "heap", "memory"];

/** Why a replica refuses writes. */
export interface WriteRefusal {
  /** "deletions" also covers other writes that add nothing. */
  readonly accepts: "deletions" | "nothing";
  /** "log": it cannot shrink. "memory": that of the process, outside of the heap. */
  readonly cause: "log" | "disk" | "heap" | "memory";
  /** The host of another member whose heap or memory is full. Empty if the cause is on the replica's own host. */
  readonly peerId: HostId;
  /** False if it also stores no entries from a leader on another host. */
  readonly takesEntries: boolean;
}

/** The answer for the objects of one shard, who ask before they run code of the application. */
export interface ShardCapacity {
  accepts(): Accepts;
  /** Returns the error for a write that is not accepted. A leader looks for a voter with room. */
  refuse(): OpError;
  /** False if too many bytes are under way for a command with arguments of this size. */
  hasRoom(bytes: number): boolean;
  /** Calls `resume` whenever there may be room again, until it returns false. */
  wait(resume: () => boolean): void;
}

/** Writes up to this size pass larger ones that are held back. */
export const SMALL_WRITE_BYTES = 64 * 1024;

/** For a write that finds no room, and does not wait for it. */
export function underWayError(): OpError {
  return new OpError("DL_ERR_SYSTEM_BUSY", "the writes in flight would not fit into the heap of this host");
}

/** For objects without a host. */
export const UNLIMITED: ShardCapacity = {
  accepts: () => "all",
  refuse: () => new OpError("DL_ERR_INTERNAL"),
  hasRoom: () => true,
  wait() {},
};

/** The method of a state machine of Drumline that tells whether a command may be proposed while only deletions are. */
export const ONLY_DELETES = Symbol.for("drumline.onlyDeletes");

/**
 * The method of a machine of objects that tells whether its file takes writes without growing. Only machines that have it
 * delete on the reserve of a disk; others write until the log is full.
 */
export const HAS_FREE_PAGES = Symbol.for("drumline.hasFreePages");

/** The machines of applications have neither method. */
export interface DeletingMachine {
  [ONLY_DELETES]?(command: Uint8Array): boolean;
  [HAS_FREE_PAGES]?(): boolean;
}
