/**
 * Committed blocks that wait for the state machine, and a cursor within the first of them. The checksum of a block is
 * verified when its first entry is read. The leader computed that checksum, so the check covers the block's whole path
 * from the leader to the state machine.
 *
 * Invariant: entries come out once, in index order, and never from a block with a wrong checksum. A new block may
 * overlap the entries that were already queued, and the repeated entries are skipped. A gap before a new block is a bug
 * in the caller.
 */
import { AssertionError, assert } from "../../shared/assert.js";
import { u32At } from "../../shared/codec/bytes.js";
import type { Crc32 } from "../../shared/codec/crc32.js";
import { errorText } from "../../shared/errors.js";
import type { Entry, EntryBlock, EntryCursor } from "../../shared/raft/block.js";
import type { Index } from "../../shared/types/ids.js";
import { decompressedEntryCursor } from "./snappy.js";

/**
 * The maximum number of consumed blocks at the front of the array. Removing them in bulk saves copying the rest of the
 * array for each block.
 */
const CONSUMED_BLOCKS_MAX = 64;

/** The index of a queued entry that cannot be read, and the reason. */
export interface UnreadableEntry {
  readonly index: Index;
  readonly message: string;
}

/** The committed entries that wait to be applied to the state machine, in index order. */
export class ApplyQueue {
  readonly #crc32: Crc32;
  #blocks: EntryBlock[] = [];
  /** Position of the block that the cursor is in, or of the next block. */
  #head = 0;
  #cursor: EntryCursor | undefined;
  #peeked: Entry | undefined;
  /** Entries that were taken and put back. They come out again before all others. */
  #returned: readonly Entry[] = [];
  #last: Index = 0;
  #damage: UnreadableEntry | undefined;

  constructor(crc32: Crc32) {
    this.#crc32 = crc32;
  }

  /** Highest index that was enqueued, or is covered by a restored snapshot. */
  get last(): Index {
    return this.#last;
  }

  /** Set when the next entry cannot be read; `peek` then always returns undefined. */
  get damage(): UnreadableEntry | undefined {
    return this.#damage;
  }

  push(block: EntryBlock): void {
    if (block.last <= this.#last) return;
    // This is not an `assert`, whose message would be built for every block on this hot path.
    if (block.first > this.#last + 1) {
      throw new AssertionError(`entries up to ${this.#last} are queued, the next block is ${block.first}`);
    }
    this.#blocks.push(block.clip(this.#last + 1, block.last));
    this.#last = block.last;
  }

  /** Returns the next entry without consuming it. */
  peek(): Entry | undefined {
    if (this.#returned.length > 0) return this.#returned[0];
    if (this.#peeked !== undefined) return this.#peeked;
    while (this.#damage === undefined) {
      this.#cursor ??= this.#open();
      if (this.#cursor === undefined) return undefined;
      this.#peeked = this.#cursor.next();
      if (this.#peeked !== undefined) return this.#peeked;
      this.#cursor = undefined;
      this.#head += 1;
      if (this.#head > CONSUMED_BLOCKS_MAX || this.#head === this.#blocks.length) {
        this.#blocks = this.#blocks.slice(this.#head);
        this.#head = 0;
      }
    }
    return undefined;
  }

  /** Consumes the entry that `peek` returns. */
  take(): Entry {
    const entry = this.peek();
    assert(entry !== undefined, "take from an empty apply queue");
    this.skip();
    return entry;
  }

  /** Consumes the entry that `peek` has just returned. */
  skip(): void {
    if (this.#returned.length > 0) this.#returned = this.#returned.slice(1);
    else this.#peeked = undefined;
  }

  /** Puts back the entries that were taken last, in their order. */
  putBack(entries: readonly Entry[]): void {
    this.#returned = [...entries, ...this.#returned];
  }

  /** Drops all entries up to `index`, because a snapshot covers them. */
  dropTo(index: Index): void {
    this.#returned = this.#returned.filter((entry) => entry.index > index);
    const before = this.#returned.at(-1)?.index ?? index;
    const rest: EntryBlock[] = [];
    for (const block of this.#blocks.slice(this.#head)) {
      if (block.last > before) rest.push(block.clip(before + 1, block.last));
    }
    this.#blocks = rest;
    this.#head = 0;
    this.#cursor = undefined;
    this.#peeked = undefined;
    this.#damage = undefined;
    this.#last = Math.max(this.#last, index);
  }

  clear(): void {
    this.#blocks = [];
    this.#head = 0;
    this.#cursor = undefined;
    this.#peeked = undefined;
    this.#returned = [];
  }

  #open(): EntryCursor | undefined {
    const block = this.#blocks[this.#head];
    if (block === undefined) return undefined;
    const { bytes } = block;
    const claimed = u32At(bytes, 0);
    const found = this.#crc32(bytes.subarray(4));
    if (claimed !== found) {
      this.#damage = { index: block.first, message: `block checksum is ${found}, expected ${claimed}` };
      return undefined;
    }
    try {
      // The checksum covers only the bytes as they are stored. The content of a compressed block is checked when the
      // block is expanded, so expanding can still fail.
      return decompressedEntryCursor(block);
    } catch (error) {
      this.#damage = { index: block.first, message: `block cannot be expanded: ${errorText(error)}` };
      return undefined;
    }
  }
}
