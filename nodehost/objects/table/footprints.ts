/** Describes the memory that a value takes in its stored form, and adds up that memory for a table. */
import { heapPageGapBytesPerValue, type MemoryUse } from "../../../shared/types/heap.js";
import { characterBytesOf } from "./heap-size.js";
import { nameBytesOf } from "./page.js";

/**
 * The heap overhead of a table entry, besides its value and the characters of its key. It is the space that the entry
 * takes in the table's `Map` and in its sorted list of keys.
 */
const ENTRY_HEAP_BYTES = 80;
/**
 * The overhead of an entry that is packed into a page (page.ts): its own bytes, and its share of the page's overhead.
 * Pages are outside of V8's heap, but count as heap, because the heap limit bounds them too.
 */
const PAGED_HEAP_BYTES = 10;

/** The memory that a stored value takes, and the size of its encoding. */
export interface MemoryFootprint extends MemoryUse {
  readonly encodedBytes: number;
}

/** The running total of the footprints of a table's keys and values. */
export class Footprints implements MemoryFootprint {
  encodedBytes = 0;
  heapBytes = 0;
  gapBytes = 0;
  outsideBytes = 0;

  /** Counts the memory of a key. `sign` is 1 to add the key, and -1 to remove it. */
  addKey(key: string, sign: number, isPaged = false): void {
    const { length } = key;
    const pagedBytes = nameBytesOf(key);
    const isAscii = pagedBytes === length;
    const stringBytes = isAscii ? length : characterBytesOf(key);
    this.encodedBytes += sign * (isAscii ? length : Buffer.byteLength(key));
    this.heapBytes += sign * (isPaged ? PAGED_HEAP_BYTES + pagedBytes : ENTRY_HEAP_BYTES + stringBytes);
  }

  /** Adds a key of printable ASCII that is in a page. */
  addPlainPagedKey(length: number): void {
    this.encodedBytes += length;
    this.heapBytes += PAGED_HEAP_BYTES + length;
  }

  /** Counts a value that is stored as a string with one character per byte. */
  addString(length: number, sign: number): void {
    this.encodedBytes += sign * length;
    this.heapBytes += sign * length;
    this.gapBytes += sign * heapPageGapBytesPerValue(length);
  }

  add(footprint: MemoryFootprint, sign: number): void {
    this.encodedBytes += sign * footprint.encodedBytes;
    this.heapBytes += sign * footprint.heapBytes;
    this.gapBytes += sign * footprint.gapBytes;
    this.outsideBytes += sign * footprint.outsideBytes;
  }
}
