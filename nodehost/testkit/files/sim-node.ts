/**
 * Files and directories of SimDisk, with separate durable and unsynced state.
 *
 * A block (4 KiB) has its durable content and every version written since. A crash keeps one of these contents, or a
 * mixture of their 512-byte sectors. A directory has its durable names and the changes made since. Each change is a
 * whole operation, such as a rename. A crash keeps any subset of these operations.
 */
export const SIM_BLOCK_BYTES = 4096;
const SECTOR_BYTES = 512;
const ZERO_BLOCK = new Uint8Array(SIM_BLOCK_BYTES);

/** Data that a power loss has removed. */
export interface SimLosses {
  /** Number of blocks that fell back to an older version. */
  lostBlocks: number;
  /** Number of blocks that have sectors of several versions. */
  tornBlocks: number;
  /** Creations, renames and removals that were lost. */
  lostNames: number;
}

interface Block {
  durable: Uint8Array;
  /** Versions written after `durable`, oldest first. Reads see the last one. */
  unsynced: { readonly mark: number; readonly bytes: Uint8Array }[];
}

export class SimFile {
  size = 0;
  #durableSize = 0;
  readonly #blocks = new Map<number, Block>();
  readonly #dirty = new Set<number>();

  get blockCount(): number {
    return this.#blocks.size;
  }

  /** Number of blocks that a write to [position, position + length) would add. */
  newBlocks(position: number, length: number): number {
    let count = 0;
    for (let b = Math.floor(position / SIM_BLOCK_BYTES); b * SIM_BLOCK_BYTES < position + length; b++) {
      if (!this.#blocks.has(b)) count += 1;
    }
    return count;
  }

  read(target: Uint8Array, position: number): number {
    const end = Math.min(this.size, position + target.length);
    for (let at = position; at < end;) {
      const number = Math.floor(at / SIM_BLOCK_BYTES);
      const within = at - number * SIM_BLOCK_BYTES;
      const count = Math.min(SIM_BLOCK_BYTES - within, end - at);
      const block = this.#current(number);
      if (block === ZERO_BLOCK) target.fill(0, at - position, at - position + count);
      else target.set(count === SIM_BLOCK_BYTES ? block : block.subarray(within, within + count), at - position);
      at += count;
    }
    return Math.max(0, end - position);
  }

  /**
   * Writes bytes, which reads see immediately. `mark` is the write's sequence number: the write becomes durable when
   * `makeDurable` is called with at least this number.
   */
  write(bytes: Uint8Array, position: number, mark: number): void {
    // A block's content is never modified in place. So if this write fills blocks completely, those blocks can all be
    // views of one copy of `bytes`.
    const copy = new Uint8Array(bytes);
    for (let at = 0; at < bytes.length;) {
      const number = Math.floor((position + at) / SIM_BLOCK_BYTES);
      const within = position + at - number * SIM_BLOCK_BYTES;
      const count = Math.min(SIM_BLOCK_BYTES - within, bytes.length - at);
      this.#put(number, within, copy.subarray(at, at + count), mark);
      at += count;
    }
    this.size = Math.max(this.size, position + bytes.length);
  }

  truncate(size: number, mark: number): void {
    for (const number of this.#blocks.keys()) {
      const begin = number * SIM_BLOCK_BYTES;
      const within = Math.max(0, size - begin);
      if (within < SIM_BLOCK_BYTES) this.#put(number, within, ZERO_BLOCK.subarray(within), mark);
    }
    this.size = size;
  }

  /**
   * Makes the file size and the writes with sequence numbers up to `mark` durable. If `range` is given, only the blocks
   * that overlap the range become durable.
   */
  makeDurable(mark: number, range?: { readonly position: number; readonly length: number }): void {
    for (const number of [...this.#dirty]) {
      const begin = number * SIM_BLOCK_BYTES;
      if (range !== undefined) {
        if (begin >= range.position + range.length || begin + SIM_BLOCK_BYTES <= range.position) continue;
      }
      const block = this.#blocks.get(number);
      if (block === undefined) continue;
      for (const version of block.unsynced) if (version.mark <= mark) block.durable = version.bytes;
      block.unsynced = block.unsynced.filter((version) => version.mark > mark);
      if (block.unsynced.length === 0) this.#dirty.delete(number);
    }
    this.#durableSize = this.size;
  }

  /** Applies a power loss. */
  crash(random: () => number, losses: SimLosses): void {
    for (const number of this.#dirty) {
      const block = this.#blocks.get(number);
      if (block === undefined) continue;
      const contents = [block.durable, ...block.unsynced.map((v) => v.bytes)];
      block.durable = survivor(contents, random);
      if (!contents.includes(block.durable)) losses.tornBlocks += 1;
      else if (block.durable !== contents.at(-1)) losses.lostBlocks += 1;
      block.unsynced = [];
    }
    this.#dirty.clear();
    if (random() < 0.5) this.size = this.#durableSize;
    this.cut(this.size);
  }

  /** Drops a random number of the newest unsynced versions of each block. The file size stays the same. */
  forget(random: () => number): void {
    for (const number of [...this.#dirty]) {
      const block = this.#blocks.get(number);
      if (block === undefined) continue;
      block.unsynced.length = Math.floor(random() * (block.unsynced.length + 1));
      if (block.unsynced.length === 0) this.#dirty.delete(number);
    }
  }

  /** Shortens the file permanently. */
  cut(size: number): void {
    this.size = Math.min(this.size, size);
    this.#durableSize = this.size;
    for (const number of [...this.#blocks.keys()]) {
      if (number * SIM_BLOCK_BYTES >= this.size) this.#blocks.delete(number);
    }
  }

  /** A copy with the same content, all of it durable. */
  copy(): SimFile {
    const other = new SimFile();
    other.size = this.size;
    other.#durableSize = this.size;
    for (const number of this.#blocks.keys()) {
      other.#blocks.set(number, { durable: this.#current(number), unsynced: [] });
    }
    return other;
  }

  /** Damages a byte, both in the durable content and in the content that reads see. */
  damage(position: number, change: (byte: number) => number): void {
    const block = this.#blocks.get(Math.floor(position / SIM_BLOCK_BYTES));
    if (block === undefined) return;
    const bytes = this.#current(Math.floor(position / SIM_BLOCK_BYTES)).slice();
    bytes[position % SIM_BLOCK_BYTES] = change(bytes[position % SIM_BLOCK_BYTES] ?? 0);
    block.durable = bytes;
    block.unsynced = [];
  }

  #current(number: number): Uint8Array {
    const block = this.#blocks.get(number);
    return block?.unsynced.at(-1)?.bytes ?? block?.durable ?? ZERO_BLOCK;
  }

  #put(number: number, within: number, part: Uint8Array, mark: number): void {
    let bytes = part;
    if (part.length < SIM_BLOCK_BYTES) {
      bytes = this.#current(number).slice();
      bytes.set(part, within);
    } else if (Buffer.compare(part, ZERO_BLOCK) === 0) bytes = ZERO_BLOCK;
    const block = this.#blocks.getOrInsertComputed(number, () => ({ durable: ZERO_BLOCK, unsynced: [] }));
    block.unsynced.push({ mark, bytes });
    this.#dirty.add(number);
  }
}

/** Returns the content that a block has after a crash. Picks one of its `contents`, or mixes sectors of several. */
function survivor(contents: readonly Uint8Array[], random: () => number): Uint8Array {
  const pick = () => contents[Math.floor(random() * contents.length)] ?? ZERO_BLOCK;
  if (random() < 0.6) return pick();
  const torn = new Uint8Array(SIM_BLOCK_BYTES);
  for (let at = 0; at < SIM_BLOCK_BYTES; at += SECTOR_BYTES) {
    torn.set(pick().subarray(at, at + SECTOR_BYTES), at);
  }
  return torn;
}

/** What a name in a simulated directory refers to: a file or a subdirectory. */
export type SimEntry = SimFile | SimDirectory;

export class SimDirectory {
  readonly names = new Map<string, SimEntry>();
  readonly durable = new Map<string, SimEntry>();

  /** A copy with the same names, all of them durable. */
  copy(): SimDirectory {
    const other = new SimDirectory();
    for (const [name, entry] of this.names) {
      const same = entry.copy();
      other.names.set(name, same);
      other.durable.set(name, same);
    }
    return other;
  }

  /** Number of blocks of all files in the directory and below. */
  blockCount(): number {
    let count = 0;
    for (const entry of this.names.values()) {
      count += entry instanceof SimDirectory ? entry.blockCount() : entry.blockCount;
    }
    return count;
  }
}

/** A creation, rename or removal of a directory entry, which a crash keeps or loses as a whole. */
export interface DirectoryEntryChange {
  /** A sync of this directory makes the change durable. */
  readonly home: SimDirectory;
  readonly mark: number;
  readonly parts: readonly {
    readonly directory: SimDirectory;
    readonly name: string;
    readonly entry: SimEntry | undefined;
  }[];
}

/** Applies a change to the visible entries (`names`) or to the durable entries of the directories that it affects. */
export function applyDirectoryEntryChange(change: DirectoryEntryChange, which: "names" | "durable"): void {
  for (const { directory, name, entry } of change.parts) {
    if (entry === undefined) directory[which].delete(name);
    else directory[which].set(name, entry);
  }
}
