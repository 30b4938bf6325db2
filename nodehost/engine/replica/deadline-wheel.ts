/**
 * A hashed timer wheel that finds the replicas with an expired deadline without looking at all other replicas.
 * Invariant: between two passes of the engine, the deadline of every scheduled ("armed") item is at or after the time
 * of its slot, so `take` misses no item that is due.
 */
import type { TimeMs } from "../../../shared/types/ids.js";

/**
 * Number of slots, one for each tick. An item whose deadline is more than this many ticks away is checked once per
 * revolution of the wheel.
 */
const SLOTS = 256;
/** Value of `armedSlot` for an item that is in no slot. */
export const NO_DEADLINE_SLOT = -1;

/** An item with a deadline, which a `DeadlineWheel` can schedule. */
export interface ItemWithDeadline {
  /** Infinity means that the item has no deadline until it is armed again. */
  readonly deadlineMs: TimeMs;
  /**
   * The slot in which the wheel has placed this item; `NO_DEADLINE_SLOT` at first. Only the wheel changes this field.
   */
  armedSlot: number;
}

/**
 * A timer wheel. Slot n holds the items that may be due during tick n. When a deadline changes, the item is not removed
 * from its slot:
 * - If the deadline moves later, nothing happens until that slot is checked. The item is then armed again.
 * - If the deadline moves earlier, the item is also added to the earlier slot. The old slot skips the item, because
 *   `armedSlot` no longer matches.
 *
 * For example, a follower's deadline moves later with every heartbeat. That costs a check only when the item's slot
 * comes up, and not one check per heartbeat.
 */
export class DeadlineWheel<T extends ItemWithDeadline> {
  readonly #tickMs: number;
  readonly #slots: T[][] = Array.from({ length: SLOTS }, () => []);
  /** The slot to check next. The cursor stays on a slot until its tick is over, so `take` may check it repeatedly. */
  #cursor: number;

  constructor(tickMs: number, nowMs: TimeMs) {
    this.#tickMs = tickMs;
    this.#cursor = Math.floor(nowMs / tickMs);
  }

  /** Schedules the item for its deadline. Must be called whenever the deadline may have become earlier. */
  arm(item: T): void {
    const { deadlineMs } = item;
    if (deadlineMs === Number.POSITIVE_INFINITY) return;
    const wanted = Math.max(this.#cursor, Math.floor(deadlineMs / this.#tickMs));
    const slot = Math.min(wanted, this.#cursor + SLOTS - 1);
    if (item.armedSlot !== NO_DEADLINE_SLOT && item.armedSlot <= slot) return;
    item.armedSlot = slot;
    this.#slots[slot % SLOTS]?.push(item);
  }

  /**
   * Returns all items that are due, and disarms them. The caller arms each one again when its next deadline is known.
   */
  take(nowMs: TimeMs): T[] {
    const due: T[] = [];
    const later: T[] = [];
    const end = Math.max(this.#cursor, Math.floor(nowMs / this.#tickMs));
    // After a long stall check every slot once, not every tick that was missed.
    const last = Math.min(end, this.#cursor + SLOTS - 1);
    for (let slot = this.#cursor; slot <= last; slot++) {
      const items = this.#slots[slot % SLOTS];
      if (items === undefined || items.length === 0) continue;
      this.#slots[slot % SLOTS] = [];
      for (const item of items) {
        if (item.armedSlot !== slot) continue;
        item.armedSlot = NO_DEADLINE_SLOT;
        if (item.deadlineMs <= nowMs) due.push(item);
        else later.push(item);
      }
    }
    this.#cursor = end;
    for (const item of later) this.arm(item);
    return due;
  }
}
