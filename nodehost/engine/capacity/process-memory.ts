/**
 * Detects when the shards' Uint8Arrays bring the process close to the memory limit of its container or machine. Their bytes
 * are outside of V8's heap, so the heap limit does not bound them.
 */
import type { Heap } from "../../../shared/env/env.js";
import { HEAP_SHARES } from "../../../shared/types/heap.js";

/**
 * Below this share of the memory limit, the Uint8Arrays are not what fills the memory, and refusing writes would not save the
 * process.
 */
const OUTSIDE_SHARE = 0.1;

export class ProcessMemory {
  readonly limitBytes: number;
  /** At the last `measure`; 0 if the shards account for too little of it. */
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

  /** `outsideBytes` sums the off-heap bytes of all shards. It is called only if the memory is nearly full. */
  measure(outsideBytes: () => number): void {
    const residentBytes = this.#heap?.process?.residentBytes() ?? 0;
    const bytes = residentBytes < HEAP_SHARES.nearlyFull * this.limitBytes ? 0 : outsideBytes();
    this.#peakOutsideBytes = bytes === 0 ? 0 : Math.max(this.#peakOutsideBytes, bytes);
    // The allocator may keep what deletions have freed, and then uses it for the next writes.
    const freedBytes = this.#peakOutsideBytes - bytes;
    this.usedBytes = bytes < OUTSIDE_SHARE * this.limitBytes ? 0 : Math.max(0, residentBytes - freedBytes);
  }
}
