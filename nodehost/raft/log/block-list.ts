/**
 * A list of contiguous blocks, oldest first, with cheap removal at both ends. Lookups are binary searches over blocks;
 * there is no object per entry. Removed slots at the start of the array are cut off when they outnumber the rest, so
 * that removal takes amortised constant time.
 */
import { assert, defined } from "../../../shared/assert.js";
import type { EntryBlock } from "../../../shared/raft/block.js";
import type { Index } from "../../../shared/types/ids.js";

const HEAD_SLACK = 8;

/** A list of contiguous blocks of log entries, oldest first, with cheap removal at both ends. */
export class BlockList {
  #blocks: (EntryBlock | undefined)[] = [];
  /** Array position of the oldest block. */
  #head = 0;

  get size(): number {
    return this.#blocks.length - this.#head;
  }

  /** Index of the first entry in the list; undefined if the list is empty. */
  get first(): Index | undefined {
    return this.#blocks[this.#head]?.first;
  }

  get newest(): EntryBlock | undefined {
    return this.size === 0 ? undefined : this.#blocks[this.#blocks.length - 1];
  }

  /** Block at `position`; the oldest one is at 0. */
  at(position: number): EntryBlock | undefined {
    return this.#blocks[this.#head + position];
  }

  push(block: EntryBlock): void {
    const newest = this.newest;
    assert(newest === undefined || newest.last + 1 === block.first, "blocks of the log are contiguous");
    // An array literal saves memory: on the first `push`, V8 would reserve 17 slots.
    if (this.#blocks.length === 0) this.#blocks = [block];
    else this.#blocks.push(block);
  }

  /** Removes and returns the oldest block. The list must not be empty. */
  shift(): EntryBlock {
    const block = defined(this.#blocks[this.#head], "no block to take");
    this.#blocks[this.#head] = undefined;
    this.#head += 1;
    if (this.size === 0) this.clear();
    else if (this.#head > HEAD_SLACK && this.#head * 2 > this.#blocks.length) {
      this.#blocks.splice(0, this.#head);
      this.#head = 0;
    }
    return block;
  }

  clear(): void {
    this.#blocks = [];
    this.#head = 0;
  }

  /**
   * Removes all entries ≥ `index`. Calls `removed` with each affected block and the part of it that is kept, if any.
   */
  truncate(index: Index, removed: (old: EntryBlock, kept: EntryBlock | undefined) => void): void {
    for (;;) {
      const newest = this.newest;
      if (newest === undefined || newest.last < index) return;
      this.#blocks.pop();
      const kept = newest.first < index ? newest.clip(newest.first, index - 1) : undefined;
      if (kept !== undefined) this.#blocks.push(kept);
      removed(newest, kept);
    }
  }

  /** Position of the block that contains `index`, which must be in the list. */
  find(index: Index): number {
    const blocks = this.#blocks;
    let low = this.#head;
    let high = blocks.length - 1;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const block = blocks[middle];
      if (block !== undefined && block.last < index) low = middle + 1;
      else high = middle;
    }
    return low - this.#head;
  }

  /** Position of the first block whose term is above `term`; `size` if none (terms never fall along a log). */
  findTermAbove(term: number): number {
    const blocks = this.#blocks;
    let low = this.#head;
    let high = blocks.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const block = blocks[middle];
      if (block !== undefined && block.term > term) high = middle;
      else low = middle + 1;
    }
    return low - this.#head;
  }
}
