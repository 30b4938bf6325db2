/** What values take in memory while they rest, and the sums of a table. */
import { type MemoryUse, pageGapOf } from "../../../shared/types/heap.js";

/** What an entry takes of the heap besides its value and the characters of its key: its places in map and order. */
const ENTRY_HEAP_BYTES = 80;
/** The same for an entry of a page (pages.ts): its head, and its share of the page's own heap. */
const PAGED_HEAP_BYTES = 10;

export interface Footprint extends MemoryUse {
  readonly encodedBytes: number;
}

export class Footprints implements Footprint {
  encodedBytes = 0;
  heapBytes = 0;
  gapBytes = 0;
  outsideBytes = 0;

  /** `sign` is 1 for what comes, and -1 for what goes. */
  addKey({ length }: string, sign: number, isPaged = false): void {
    this.encodedBytes += sign * length;
    this.heapBytes += sign * ((isPaged ? PAGED_HEAP_BYTES : ENTRY_HEAP_BYTES) + length);
  }

  /** A value that rests as a string with one character per byte. */
  addString(length: number, sign: number): void {
    this.encodedBytes += sign * length;
    this.heapBytes += sign * length;
    this.gapBytes += sign * pageGapOf(length);
  }

  add(footprint: Footprint, sign: number): void {
    this.encodedBytes += sign * footprint.encodedBytes;
    this.heapBytes += sign * footprint.heapBytes;
    this.gapBytes += sign * footprint.gapBytes;
    this.outsideBytes += sign * footprint.outsideBytes;
  }
}
