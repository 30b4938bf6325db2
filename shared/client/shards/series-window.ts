/**
 * Hands out the series ids of one session. The window reaches from the oldest series that is not confirmed to the newest
 * one, and the shard stores a result for each of them (nodehost/rsm/session-table.ts).
 *
 * Invariants:
 * - A series is confirmed only when its proposal has ended, because the shard then forgets its result.
 * - A series is used again only if its proposal has certainly had no effect. It must be used again then, or the series ids
 *   would outrun the index of the log.
 */
import type { SessionState } from "../../types/session.js";

/** The series ids of one session whose proposals may end in any order. */
export class SeriesWindow {
  readonly #opened: SessionState;
  #respondedTo: number;
  #next: number;
  /** The series above `#respondedTo` whose proposals have ended. */
  readonly #ended = new Set<number>();
  /** The series that were given back, the lowest last. */
  readonly #unused: number[] = [];

  constructor(opened: SessionState) {
    this.#opened = opened;
    this.#respondedTo = opened.respondedTo;
    this.#next = opened.seriesId;
  }

  /** True if `take` leaves the window at most this wide, or does not widen it. */
  hasSpace(widthMax: number): boolean {
    return this.#unused.length > 0 || this.#next - this.#respondedTo <= widthMax;
  }

  take(): number {
    return this.#unused.pop() ?? this.#next++;
  }

  /** Returns a series whose proposal was rejected. */
  giveBack(seriesId: number): void {
    this.#unused.splice(this.#unused.findLastIndex((other) => other > seriesId) + 1, 0, seriesId);
  }

  /** Records that the result of a series has arrived, or is no longer awaited. */
  end(seriesId: number): void {
    if (seriesId > this.#respondedTo + 1) this.#ended.add(seriesId);
    else if (seriesId > this.#respondedTo) this.#respondedTo = seriesId;
    while (this.#ended.delete(this.#respondedTo + 1)) this.#respondedTo += 1;
  }

  /** The state with which a series is proposed. A series that has ended can be repeated until a later one is proposed. */
  stateOf(seriesId: number, shardId = this.#opened.shardId): SessionState {
    const { clientId } = this.#opened;
    return { shardId, clientId, seriesId, respondedTo: Math.min(this.#respondedTo, seriesId - 1) };
  }

  /** The state with which the session is closed. */
  closingState(): SessionState {
    return { ...this.stateOf(this.#next), respondedTo: this.#next - 1 };
  }
}
