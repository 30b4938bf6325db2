/** What a replica accepts while its host is short of disk or memory. nodehost/engine/capacity/answer.ts decides it. */
import { OpError } from "../errors.js";

/** "deletions" also covers other writes that add nothing. */
export type Accepts = "all" | "deletions" | "nothing";

/** "log": it cannot shrink, although its disk may have space. "memory": that of the process, outside of the heap. */
export type RefusalCause = "log" | "disk" | "heap" | "memory";

/** The answer for the objects of one shard, who ask before they run code of the application. */
export interface ShardCapacity {
  accepts(): Accepts;
  /** Returns the error for a write that is not accepted. A leader looks for a voter with room. */
  refuse(): OpError;
}

/** For objects without a host. */
export const UNLIMITED: ShardCapacity = { accepts: () => "all", refuse: () => new OpError("DL_ERR_INTERNAL") };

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
