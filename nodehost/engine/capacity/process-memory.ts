/**
 * Detects when the shards' Uint8Arrays bring the process close to the memory limit of its container or machine. The
 * bytes of these arrays are outside of V8's heap, so the heap limit does not bound them.
 */
import type { Heap } from "../../../shared/env/env.js";
import { HEAP_USE_THRESHOLDS } from "../../../shared/types/heap.js";

/**
 * If the shards' off-heap data (Uint8Arrays) takes less than this share of the memory limit, that data is not what
 * fills the memory, and refusing writes would not save the process.
 */
const OUTSIDE_SHARE = 0.1;

/** Measures how close the shards' data outside of the heap has brought the process to its memory limit. */
export class ProcessMemory {
  readonly limitBytes: number;
  /**
   * Memory use of the process at the last `measure`. It is 0 if the shards' off-heap data (Uint8Arrays) takes less than
   * `OUTSIDE_SHARE` of the limit, or if memory is not nearly full.
   */
  usedBytes = 0;
  readonly #heap: Heap | undefined;
  #peakOutsideBytes = 0;

  constructor(heap: Heap | undefined) {
    this.#heap = heap;
    this.limitBytes = heap?.process?.limitBytes() ?? Number.POSITIVE_INFINITY;
  }

  get share(): number {
    return this.usedBytes / this.limitBytes;
  }

  /**
   * Updates `usedBytes`. `outsideBytes` sums the off-heap bytes of all shards, and is called only if memory is nearly
   * full.
   */
  measure(outsideBytes: () => number): void {
    const residentBytes = this.#heap?.process?.residentBytes() ?? 0;
    const bytes = residentBytes < HEAP_USE_THRESHOLDS.nearlyFull * this.limitBytes ? 0 : outsideBytes();
    this.#peakOutsideBytes = bytes === 0 ? 0 : Math.max(this.#peakOutsideBytes, bytes);
    // Do not count memory that deletions have freed: the allocator may keep it, but reuses it for the next writes.
    const freedBytes = this.#peakOutsideBytes - bytes;
    this.usedBytes = bytes < OUTSIDE_SHARE * this.limitBytes ? 0 : Math.max(0, residentBytes - freedBytes);
  }
}
