/**
 * The in-memory index of one replica's log: its first and last index, the term before the first entry, and a list of
 * ranges. A range describes one stored block of entries, or the part of that block that is still in the log. The index
 * therefore does no work per entry. All LogDb implementations use this class, so that they agree on truncation,
 * compaction and reset.
 *
 * Invariants: ranges are sorted, disjoint and within [first, last]. In a running host they cover [first, last]
 * completely. During recovery, missing segments may leave holes. `hole` finds these holes at the end of recovery.
 */
import { copyAndAppend } from "../../shared/collections/lazy-list.js";
import type { Index, Term } from "../../shared/types/ids.js";

/**
 * What a stored block costs besides its own bytes: its record in a frame, and its range on the heap. Without this, a
 * log of tiny blocks that is bounded by size could take more heap than disk.
 */
const BLOCK_OVERHEAD_BYTES = 128;

/** Entries [first, last] of one stored block, all of the same term. ReplicaLog narrows these bounds in place. */
export interface LogRange {
  first: Index;
  last: Index;
  readonly term: Term;
  /** Size of the whole block in bytes. */
  readonly length: number;
}

/** The in-memory index of one replica's log: its bounds, and the stored blocks that hold its entries. */
export class ReplicaLog<R extends LogRange> {
  #first: Index = 1;
  #last: Index = 0;
  #precedingTerm: Term = 0;
  #ranges: R[] = [];
  #bytes = 0;
  readonly #dropped: (range: R) => void;

  /** `dropped` is called for every range that has no live entries any more. */
  constructor(dropped: (range: R) => void) {
    this.#dropped = dropped;
  }

  get first(): Index {
    return this.#first;
  }

  get last(): Index {
    return this.#last;
  }

  get precedingTerm(): Term {
    return this.#precedingTerm;
  }

  /** Number of stored blocks. */
  get rangeCount(): number {
    return this.#ranges.length;
  }

  /** Total size of the stored blocks. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Term of the entry at `index`, which may also be the entry just before the log's first; undefined if unknown. */
  term(index: Index): Term | undefined {
    if (index === this.#first - 1) return this.#precedingTerm;
    const range = this.#ranges[this.#lowerBound(index)];
    return range !== undefined && range.first <= index ? range.term : undefined;
  }

  /** Ranges that overlap [first, last], in order. They have at most `maxBytes`, unless the first one is larger. */
  slice(first: Index, last: Index, maxBytes: number = Number.POSITIVE_INFINITY): readonly R[] {
    const from = this.#lowerBound(first);
    let to = from;
    for (let bytes = 0; to < this.#ranges.length; to++) {
      const range = this.#ranges[to] as R;
      bytes += range.length;
      if (range.first > last || (bytes > maxBytes && to > from)) break;
    }
    return this.#ranges.slice(from, to);
  }

  /** The index up to which the log must be compacted so that the rest costs at most `bytes`. */
  compactionIndexFor(bytes: number): Index {
    let excess = this.#bytes + this.#ranges.length * BLOCK_OVERHEAD_BYTES - bytes;
    let index = this.#first - 1;
    for (const range of this.#ranges) {
      if (excess <= 0) break;
      excess -= range.length + BLOCK_OVERHEAD_BYTES;
      index = range.last;
    }
    return index;
  }

  /** True while `range` belongs to this log. Used to detect that the log was compacted or changed during a read. */
  holds(range: R): boolean {
    return this.#ranges[this.#lowerBound(range.last)] === range;
  }

  /** Adds the next block, after removing all entries from its first index on. */
  append(range: R): void {
    if (range.first <= this.#last) this.truncate(range.first);
    // `copyAndAppend` reserves no spare slots, which saves memory: idle replicas often have only two blocks.
    if (this.#ranges.length < 2) this.#ranges = copyAndAppend(this.#ranges, range);
    else this.#ranges.push(range);
    this.#last = range.last;
    this.#bytes += range.length;
  }

  /**
   * Records that entries have moved to another position on disk: `range` replaces the range with the same entries, or
   * fills a hole. Returns false and changes nothing if neither is possible.
   */
  place(range: R): boolean {
    if (range.first < this.#first || range.last > this.#last) return false;
    const at = this.#lowerBound(range.first);
    const found = this.#ranges[at];
    const same = found !== undefined && found.first === range.first && found.last === range.last;
    if (!same && found !== undefined && found.first <= range.last) return false;
    this.#ranges.splice(at, same ? 1 : 0, range);
    this.#bytes += range.length;
    if (same) this.#drop(found);
    return true;
  }

  some(wanted: (range: R) => boolean): boolean {
    return this.#ranges.some(wanted);
  }

  findLast(wanted: (range: R) => boolean): R | undefined {
    return this.#ranges.findLast(wanted);
  }

  /** Ranges for which `wanted` returns true, in order. */
  filter(wanted: (range: R) => boolean): R[] {
    return this.#ranges.filter(wanted);
  }

  /** Removes all entries from `index` on. */
  truncate(index: Index): void {
    if (index > this.#last) return;
    let top = this.#ranges[this.#ranges.length - 1];
    while (top !== undefined && top.first >= index) {
      this.#ranges.pop();
      this.#drop(top);
      top = this.#ranges[this.#ranges.length - 1];
    }
    if (top !== undefined && top.last >= index) top.last = index - 1;
    this.#last = index - 1;
    if (this.#first > index) this.#first = index;
  }

  /** Removes all entries up to `index`, whose term is `term`. */
  compact(index: Index, term: Term): void {
    if (index < this.#first) return;
    let count = 0;
    for (const range of this.#ranges) {
      if (range.last > index) break;
      this.#drop(range);
      count += 1;
    }
    if (count > 0) this.#ranges.splice(0, count);
    const head = this.#ranges[0];
    if (head !== undefined && head.first <= index) head.first = index + 1;
    this.#first = index + 1;
    this.#precedingTerm = term;
    if (this.#last < index) this.#last = index;
  }

  /** Removes all entries; the log continues after (index, term). */
  reset(index: Index, term: Term): void {
    for (const range of this.#ranges) this.#drop(range);
    this.#ranges = [];
    this.#first = index + 1;
    this.#last = index;
    this.#precedingTerm = term;
  }

  /**
   * Sets the bounds from a checkpoint during recovery, and drops all existing ranges. Ranges are added later, when the
   * positions of the entries on disk are known.
   */
  adopt(first: Index, last: Index, precedingTerm: Term): void {
    this.reset(first - 1, precedingTerm);
    this.#last = last;
  }

  /** First entry within [first, last] that no range contains; undefined if the log is complete. */
  hole(): Index | undefined {
    let next = this.#first;
    for (const range of this.#ranges) {
      if (range.first !== next) return next;
      next = range.last + 1;
    }
    return next === this.#last + 1 ? undefined : next;
  }

  #drop(range: R): void {
    this.#bytes -= range.length;
    this.#dropped(range);
  }

  /** Position of the first range that ends at or after `index`. */
  #lowerBound(index: Index): number {
    const ranges = this.#ranges;
    let low = 0;
    let high = ranges.length;
    const top = ranges[high - 1];
    if (top !== undefined && top.first <= index) low = index <= top.last ? high - 1 : high;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((ranges[middle] as R).last < index) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
