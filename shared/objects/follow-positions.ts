/**
 * Remembers where a client's `follow` loops have stopped. Browser clients load this file too.
 *
 * The row keys of a recreated object start at 1 again, so a key as `after` does not say which object it belongs to. If
 * it is the key at which this client has stopped, the loop resumes as if it had the cursor, and detects a replacement.
 */
import type { FollowPosition } from "./cursor.js";

const COLLECTIONS_MAX = 1_000;

/** The position of a client's latest reader in each of the collections that it has followed most recently. */
export class FollowPositions {
  readonly #latest = new Map<string, FollowPosition>();

  /** Records the position by reference, so later progress of its reader counts too. */
  remember(collection: string, position: FollowPosition): void {
    this.#latest.delete(collection);
    this.#latest.set(collection, position);
    const [oldest = ""] = this.#latest.keys();
    if (this.#latest.size > COLLECTIONS_MAX) this.#latest.delete(oldest);
  }

  /**
   * Completes a position that was given as a row's key. The record is used up, because the application may have read the
   * same key from the new object, and its next attempt must then succeed.
   */
  complete(collection: string, position: FollowPosition): void {
    const latest = this.#latest.get(collection);
    if (position.born !== 0 || position.after === 0 || latest?.after !== position.after) return;
    position.born = latest.born;
    this.#latest.delete(collection);
  }
}
