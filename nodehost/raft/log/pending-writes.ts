/**
 * Updates that the log store is writing, oldest first. A truncation at index i lowers the last index of every pending
 * write to i − 1. Otherwise a write of the old entries could complete late, and would count for the new entries that
 * have replaced them at the same indexes (P10 in docs/internals/pitfalls.md).
 */
import { EMPTY_LIST, pushOrCreate } from "../../../shared/collections/lazy-list.js";
import type { Index, ReplicaId, Term } from "../../../shared/types/ids.js";

/** One update that the log store is writing, and has not confirmed as durable yet. */
export interface PendingWrite {
  readonly sequence: number;
  /** Last index of the current log that this write makes durable. */
  lastIndex: Index;
  readonly term: Term;
  readonly vote: ReplicaId;
  /** Index of the snapshot that this update resets the log to, 0 if none. */
  readonly snapshotIndex: Index;
}

/** The updates that the log store is writing and has not confirmed as durable yet, oldest first. */
export class PendingWrites {
  #writes: readonly PendingWrite[] = EMPTY_LIST;

  get size(): number {
    return this.#writes.length;
  }

  push(write: PendingWrite): void {
    this.#writes = pushOrCreate(this.#writes, write);
  }

  /**
   * Call this when the entries above `index` were removed from the log. A pending write that completes later then marks
   * entries as durable only up to `index`.
   */
  lowerTo(index: Index): void {
    for (const write of this.#writes) if (write.lastIndex > index) write.lastIndex = index;
  }

  /**
   * Removes all writes up to `sequence` and returns them merged: the newest term and vote, and the highest last index
   * and snapshot index. Undefined if there are none, because the sequence is repeated or unknown.
   */
  complete(sequence: number): PendingWrite | undefined {
    const writes = this.#writes;
    const [only] = writes;
    if (writes.length === 1 && only !== undefined && only.sequence <= sequence) {
      this.#writes = EMPTY_LIST;
      return only;
    }
    let done = 0;
    let snapshotIndex = 0;
    let lastIndex = 0;
    let newest: PendingWrite | undefined;
    for (const write of writes) {
      if (write.sequence > sequence) break;
      newest = write;
      snapshotIndex = Math.max(snapshotIndex, write.snapshotIndex);
      lastIndex = Math.max(lastIndex, write.lastIndex);
      done += 1;
    }
    if (newest === undefined) return undefined;
    this.#writes = writes.slice(done);
    return { sequence: newest.sequence, lastIndex, term: newest.term, vote: newest.vote, snapshotIndex };
  }
}
