/**
 * The simulator's model of a log. Each node has two: the durable one and the one handed to the disk. Blocks are held by
 * reference, one slot per index, so appends, truncations and comparisons cost only what changed.
 */
import type { EntryBlock } from "../../../shared/raft/block.js";

export class SimLog {
  first = 1;
  precedingTerm = 0;
  /** Slot i holds the block of index `first + i − head`, clipped to its valid entries. */
  #slots: EntryBlock[] = [];
  #head = 0;

  get last(): number {
    return this.first + this.#slots.length - this.#head - 1;
  }

  blockAt(index: number): EntryBlock | undefined {
    return index < this.first ? undefined : this.#slots[index - this.first + this.#head];
  }

  term(index: number): number | undefined {
    if (index === this.first - 1) return this.precedingTerm;
    return this.blockAt(index)?.term;
  }

  /** Appends blocks. The first one truncates the log from its index on. */
  append(blocks: readonly EntryBlock[]): void {
    for (const block of blocks) {
      if (block.first <= this.last) this.truncateFrom(block.first);
      if (block.first !== this.last + 1) throw new RangeError(`gap: append ${block.first} after ${this.last}`);
      for (let i = block.first; i <= block.last; i++) this.#slots.push(block);
    }
  }

  truncateFrom(index: number): void {
    if (index < this.first) {
      this.#slots.length = this.#head;
      this.first = index;
      return;
    }
    this.#slots.length = index - this.first + this.#head;
    for (let i = index - 1; i >= this.first; i--) {
      const block = this.blockAt(i);
      if (block === undefined || block.last < index) break;
      this.#slots[i - this.first + this.#head] = block.clip(block.first, index - 1);
    }
  }

  /** Removes entries ≤ index. */
  compactTo(index: number): void {
    const to = Math.min(index, this.last);
    if (to < this.first) return;
    this.precedingTerm = this.term(to) ?? 0;
    this.#head += to - this.first + 1;
    this.first = to + 1;
    if (this.#head > 1024 && this.#head * 2 > this.#slots.length) {
      this.#slots = this.#slots.slice(this.#head);
      this.#head = 0;
    }
  }

  /** Removes all entries: the log begins after a snapshot. */
  reset(index: number, term: number): void {
    this.#slots = [];
    this.#head = 0;
    this.first = index + 1;
    this.precedingTerm = term;
  }

  /** Blocks of [first, last] up to about `maxBytes`, at least one block. */
  slice(first: number, last: number, maxBytes: number): EntryBlock[] {
    const blocks: EntryBlock[] = [];
    let bytes = 0;
    for (let at = first; at <= last;) {
      const block = this.blockAt(at);
      if (block === undefined) break;
      const end = Math.min(block.last, last);
      blocks.push(block.clip(at, end));
      bytes += block.bytes.length;
      if (bytes >= maxBytes) break;
      at = end + 1;
    }
    return blocks;
  }

  copy(): SimLog {
    const other = new SimLog();
    other.first = this.first;
    other.precedingTerm = this.precedingTerm;
    other.#slots = this.#slots.slice(this.#head);
    return other;
  }
}
