/**
 * Memory outside of V8's heap, in blocks of a few kilobytes, which the garbage collector neither visits nor copies.
 *
 * A block's size is rounded up to a size class. The blocks of one class lie side by side in large buffers, called slabs.
 * A released block leaves a hole, which the next block of its class fills. `compact` moves the last blocks of each class
 * into the remaining holes, and returns the emptied slabs to the operating system.
 *
 * Invariant: only `compact` moves a block. So a block's `slab` and `start` must be read again after every `await`.
 */
import { assert, defined } from "../assert.js";

export const BLOCK_BYTES_MAX = 12 * 1024;
/** The distance between two size classes. */
const CLASS_BYTES = 256;
const SLAB_BYTES = 256 * 1024;
/** One call of `compact` moves and frees about this much, which takes a few milliseconds. */
const COMPACTED_BYTES = 8 * 1024 * 1024;
/** A size class keeps this part of a slab free, until it has had no new block for this many calls of `compact`. */
const RESERVE = { slabs: 0.5, calls: 100 };

/**
 * The thread's pool frees nothing until it has once been larger than this. The first time that any buffer shrinks, V8
 * discards all optimized code that uses typed arrays. A host with little data would lose more memory by that than it
 * could free.
 */
const SMALL_POOL_BYTES = 16 * 1024 * 1024;

/** `length` bytes of `slab`, from the offset `start` on. Only the pool changes the fields. */
export class Block {
  length: number;
  slab: Uint8Array;
  start = 0;
  /** The block's position among the blocks of its size class. */
  position = 0;

  constructor(length: number, slab: Uint8Array) {
    this.length = length;
    this.slab = slab;
  }
}

const NO_SLAB = new Uint8Array(0);

/** The blocks of one size. */
class SizeClass {
  readonly slabs: Uint8Array[] = [];
  readonly #blockBytes: number;
  readonly #blocksPerSlab: number;
  /** The blocks by position, with undefined for a hole. */
  readonly #blocks: (Block | undefined)[] = [];
  /** The positions of all holes, and perhaps some beyond the end of `#blocks`, which `#takeHole` skips. */
  readonly #holes: number[] = [];
  /** The number of calls of `compact` since a block was added. */
  #idleCalls = 0;

  constructor(blockBytes: number) {
    this.#blockBytes = blockBytes;
    this.#blocksPerSlab = Math.floor(SLAB_BYTES / blockBytes);
  }

  add(block: Block): void {
    this.#idleCalls = 0;
    this.#place(block, this.#takeHole() ?? this.#blocks.length);
  }

  remove(block: Block): void {
    this.#blocks[block.position] = undefined;
    this.#holes.push(block.position);
    // A released block must not keep a way into memory that another block will get.
    block.slab = NO_SLAB;
  }

  /** Fills holes and frees slabs, until about `bytesMax` bytes are moved or freed. Returns that number of bytes. */
  compact(bytesMax: number): number {
    const blocks = this.#blocks;
    let bytes = 0;
    // Fill the lowest holes first, so that no block moves twice.
    this.#holes.sort((a, b) => b - a);
    while (this.#holes.length > 0 && bytes < bytesMax) {
      const last = blocks.at(-1);
      if (last !== undefined || blocks.length === 0) {
        const hole = this.#takeHole();
        if (last === undefined || hole === undefined) break;
        const { slab, start, length } = last;
        this.#place(last, hole);
        last.slab.set(slab.subarray(start, start + length), last.start);
        bytes += length;
      }
      blocks.pop();
    }
    // A class in use keeps a reserve, so that a block that comes and goes does not map and unmap a slab each time.
    this.#idleCalls += 1;
    const slabsNeeded = Math.ceil(
      blocks.length / this.#blocksPerSlab + (this.#idleCalls < RESERVE.calls ? RESERVE.slabs : 0),
    );
    for (; this.slabs.length > slabsNeeded && bytes < bytesMax; bytes += SLAB_BYTES) freeSlab(this.slabs.pop());
    return bytes;
  }

  #takeHole(): number | undefined {
    let hole = this.#holes.pop();
    while (hole !== undefined && hole >= this.#blocks.length) hole = this.#holes.pop();
    return hole;
  }

  #place(block: Block, position: number): void {
    const slab = Math.floor(position / this.#blocksPerSlab);
    block.slab = this.slabs[slab] ??= createSlab();
    block.start = (position % this.#blocksPerSlab) * this.#blockBytes;
    block.position = position;
    this.#blocks[position] = block;
  }
}

/**
 * V8 maps a resizable buffer directly. So its unused part takes no memory, and resizing it to 0 frees it immediately. An
 * ordinary buffer is freed only by a full garbage collection, and `malloc` may then keep its memory.
 *
 * A slab must not be a `Buffer`. On resizable memory, V8 gives every instance of a subclass its own hidden class, which
 * makes each access many times slower.
 */
function createSlab(): Uint8Array {
  return new Uint8Array(new ArrayBuffer(SLAB_BYTES, { maxByteLength: SLAB_BYTES }), 0, SLAB_BYTES);
}

function freeSlab(slab: Uint8Array | undefined): void {
  (defined(slab, "a slab to free").buffer as ArrayBuffer).resize(0);
}

/** Allocates and frees blocks. */
export class BlockPool {
  /** The total length of the blocks in use. */
  bytes = 0;
  readonly #classes = Array.from({ length: BLOCK_BYTES_MAX / CLASS_BYTES }, (_, at) => {
    return new SizeClass((at + 1) * CLASS_BYTES);
  });
  readonly #abandoned = new FinalizationRegistry<Block[]>((blocks) => this.releaseAll(blocks));
  /** `slabBytes` after the last call of `compact`. */
  #compactedSlabBytes = 0;
  readonly #smallBytes: number;
  #wasLarge = false;

  /** `compact` does nothing until the slabs have once exceeded `smallBytes`. */
  constructor(smallBytes = 0) {
    this.#smallBytes = smallBytes;
  }

  /** The total size of the slabs, including holes and parts that were never used. */
  get slabBytes(): number {
    return this.#classes.reduce((sum, { slabs }) => sum + slabs.length * SLAB_BYTES, 0);
  }

  /** Returns a block whose content is arbitrary. */
  allocate(length: number): Block {
    const block = new Block(length, NO_SLAB);
    this.#classOf(length).add(block);
    this.bytes += length;
    return block;
  }

  /** Changes a block's length in place. Returns false and does nothing if that length needs another size class. */
  resize(block: Block, length: number): boolean {
    if (this.#classOf(length) !== this.#classOf(block.length)) return false;
    this.bytes += length - block.length;
    block.length = length;
    return true;
  }

  release(block: Block): void {
    assert(block.slab !== NO_SLAB, "a block is released twice");
    this.#classOf(block.length).remove(block);
    this.bytes -= block.length;
  }

  /** Releases the blocks of a list, and empties it. */
  releaseAll(blocks: Block[]): void {
    for (const block of blocks.splice(0)) this.release(block);
  }

  /** Releases the blocks that are still in the list when `owner` is garbage collected, so that none can leak. */
  releaseWith(owner: object, blocks: Block[]): void {
    this.#abandoned.register(owner, blocks);
  }

  /** Does a bounded step towards freeing the memory of released blocks. A host calls this ten times a second. */
  compact(): void {
    if (!this.#wasLarge) {
      if (this.slabBytes <= this.#smallBytes) return;
      this.#wasLarge = true;
      // Let V8 discard its optimized code now (see SMALL_POOL_BYTES). A restarting host has hardly any yet. Otherwise
      // it would compile the code for the replay of its log twice.
      freeSlab(createSlab());
    }
    // Keep pace with allocation. If all blocks change their size class, the old classes must shrink as fast as the new
    // ones grow, and freeing a slab may take moving as much again.
    let bytesLeft = COMPACTED_BYTES + 2 * Math.max(0, this.slabBytes - this.#compactedSlabBytes);
    for (const sizeClass of this.#classes) bytesLeft -= sizeClass.compact(bytesLeft);
    this.#compactedSlabBytes = this.slabBytes;
  }

  #classOf(length: number): SizeClass {
    return defined(this.#classes[Math.max(0, Math.ceil(length / CLASS_BYTES) - 1)], "a block is too large");
  }
}

/**
 * The pool of this thread. It extends V8's heap, which all hosts of a thread share too: `realHeap` counts its blocks
 * as heap, so that they fall under the heap limit.
 */
export const threadBlockPool = new BlockPool(SMALL_POOL_BYTES);
