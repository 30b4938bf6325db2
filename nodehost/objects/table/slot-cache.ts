/**
 * The decoded values that tables on disk keep in memory, within one budget. Those that were not read lately go first.
 */

/** One key of a table. */
export interface CachedSlot {
  /** Estimate of its memory. It must not change while the slot is in the cache. */
  readonly bytes: number;
  /** Set by each read. */
  isUsed: boolean;
  /** Called when the cache lets go of it. */
  forget(): void;
}

/** Evicting in batches keeps the cost for each slot constant. */
const LOW_WATER = 0.95;

export class SlotCache {
  readonly #bytesMax: number;
  /** The oldest first. */
  readonly #slots = new Set<CachedSlot>();
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** Makes room first, so the new slot stays at least until the next one comes. */
  add(slot: CachedSlot): void {
    if (this.#bytes + slot.bytes > this.#bytesMax) this.#evict(LOW_WATER * this.#bytesMax - slot.bytes);
    this.#slots.add(slot);
    this.#bytes += slot.bytes;
  }

  delete(slot: CachedSlot): void {
    if (this.#slots.delete(slot)) this.#bytes -= slot.bytes;
  }

  #evict(bytes: number): void {
    for (const slot of this.#slots) {
      if (this.#bytes <= bytes) return;
      this.#slots.delete(slot);
      if (slot.isUsed) this.#slots.add(slot);
      else {
        this.#bytes -= slot.bytes;
        slot.forget();
      }
      slot.isUsed = false;
    }
  }
}
