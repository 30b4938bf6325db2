/**
 * Stores state hashes, so that replicas can be compared at the same log index while writes continue. `markState`
 * appends a "mark": a no-op entry with a command of one byte. Every replica hashes its state machine when it applies
 * the mark. Releases that do not know about marks treat them as plain no-ops.
 *
 * Invariant: a stored hash describes the state exactly at the index of its mark.
 */

import { LazyMap } from "../../shared/collections/lazy-map.js";
import { type Entry, EntryType } from "../../shared/raft/block.js";
import type { Index } from "../../shared/types/ids.js";

/**
 * The command of the no-op entry that `markState` appends. Every replica hashes its state when it applies this entry.
 */
export const STATE_HASH_COMMAND: Uint8Array = Uint8Array.of(1);

/** Number of recent `markState` entries whose hashes are kept. */
const KEPT_MAX = 4;
const ERROR_LENGTH_MAX = 400;

/**
 * The state hash of a replica at the entry that `markState` has appended. `state` says whether there is a hash:
 * - `pending`: the entry is not applied yet.
 * - `passed`: there is no hash, because a snapshot skipped the index, the entry is not from `markState`, or its hash
 *   was dropped.
 * - `unhashed`: the state machine has no hash.
 * - `hashed`: `hash` is valid.
 */
export type StateAt = {
  readonly state: "pending" | "passed" | "unhashed" | "hashed";
  readonly hash: string;
  /** Only if unhashed: the error that `getHash` has thrown. */
  readonly error?: string;
};

export function isStateHashEntry({ type, cmd }: Pick<Entry, "type" | "cmd">): boolean {
  return type === EntryType.Noop && cmd.length === 1 && cmd[0] === STATE_HASH_COMMAND[0];
}

/** The state hashes at a replica's most recent `markState` entries. */
export class StateHashHistory {
  readonly #hashes = new LazyMap<Index, StateAt>();

  /** `hash` is undefined if the state machine has none. */
  note(index: Index, hash: string | undefined): void {
    this.#keep(index, hash === undefined ? { state: "unhashed", hash: "" } : { state: "hashed", hash });
  }

  noteFailure(index: Index, error: string): void {
    this.#keep(index, { state: "unhashed", hash: "", error: error.slice(0, ERROR_LENGTH_MAX) });
  }

  #keep(index: Index, state: StateAt): void {
    this.#hashes.set(index, state);
    for (const oldest of this.#hashes.keys()) {
      if (this.#hashes.size <= KEPT_MAX) return;
      this.#hashes.delete(oldest);
    }
  }

  at(index: Index, applied: Index): StateAt {
    if (index > applied) return { state: "pending", hash: "" };
    return this.#hashes.get(index) ?? { state: "passed", hash: "" };
  }
}
