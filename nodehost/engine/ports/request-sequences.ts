/**
 * Remembers the next request sequence of each stopped replica, so that a restart in the same process never reuses a
 * request key (replica, incarnation, sequence). Entries and responses from before the restart can still arrive, and
 * would be taken for those of a new request. The number is kept until the replica's data is removed.
 */
import type { ReplicaKey } from "../../logdb/port.js";

/** Keeps the next request sequence number of each stopped replica, so that a restart reuses no number. */
export class RequestSequences {
  readonly #next = new Map<string, number>();

  /** Returns the first request sequence number that a starting replica may use. */
  first(key: ReplicaKey): number {
    return this.#next.get(nameOf(key)) ?? 1;
  }

  /** Records that the replica has stopped. `next` is higher than every sequence number that it used. */
  ended(key: ReplicaKey, next: number): void {
    if (next > 1) this.#next.set(nameOf(key), next);
  }

  /**
   * Call this when the replica's data was removed. The replica never starts again, so its sequence number is not needed
   * anymore.
   */
  forget(key: ReplicaKey): void {
    this.#next.delete(nameOf(key));
  }
}

function nameOf({ shardId, replicaId }: ReplicaKey): string {
  return `${shardId}/${replicaId}`;
}
