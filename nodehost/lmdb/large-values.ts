/**
 * Brings a large value into the page cache with one read. If the value were read through the memory map instead, the
 * event loop would wait for the disk once per page. lmdb does not expose the position of a value, so this module
 * searches the B-tree with ordinary file reads.
 *
 * Invariant: as in read-ahead.ts, loading is only a hint. The loader gives up if it finds anything unexpected.
 */
import { closeSync, openSync, readSync } from "node:fs";
import {
  findChildPageNumber,
  findOverflowValue,
  LMDB_MAGIC,
  LMDB_META_OFFSETS,
  LMDB_PAGE_LAYOUT,
  LMDB_TREE_DEPTH_MAX,
  pickNewerMetaPage,
  readUint48At,
} from "./pages.js";

const CHUNK_BYTES = 1024 * 1024;
const META_BYTES = 256;
/**
 * The size from which a value counts as large. For a smaller value, the B-tree search costs about as much as it saves.
 */
const LARGE_BYTES = 16 * 1024;
/**
 * After a large value has been read, this many further reads are expected to find a large value too. Only such reads
 * use `LargeValueLoader`, because its B-tree search is wasted on a small value.
 */
const READS_AFTER_LARGE = 64;

/** Predicts from the previous values of a file whether the next one is large. */
export class LargeValuePredictor {
  #remaining = 0;

  get isLikely(): boolean {
    return this.#remaining > 0;
  }

  record(bytes: number): void {
    this.#remaining = bytes >= LARGE_BYTES ? READS_AFTER_LARGE : Math.max(0, this.#remaining - 1);
  }
}

/** Brings a large LMDB value into the kernel's page cache with ordinary reads, which avoids a fault per page. */
export class LargeValueLoader {
  #buffer: Buffer | undefined;

  /**
   * Loads the key's value if it is stored in overflow pages, and returns the loaded range of the file. Never throws.
   */
  load(file: string, key: Buffer): { readonly start: number; readonly end: number } | undefined {
    try {
      const descriptor = openSync(file, "r");
      try {
        return this.#load(descriptor, key);
      } finally {
        closeSync(descriptor);
      }
    } catch {
      return undefined;
    }
  }

  #load(descriptor: number, key: Buffer): ReturnType<LargeValueLoader["load"]> {
    this.#buffer ??= Buffer.allocUnsafeSlow(CHUNK_BYTES);
    const buffer = this.#buffer;
    const read = (position: number, length: number, offset = 0): Buffer => {
      if (readSync(descriptor, buffer, offset, length, position) < length) throw new RangeError("short read of a page");
      return buffer.subarray(offset, offset + length);
    };
    const first = read(0, META_BYTES);
    if (first.readUInt32LE(LMDB_META_OFFSETS.magic) !== LMDB_MAGIC) return undefined;
    const pageSize = first.readUInt32LE(LMDB_META_OFFSETS.pageSize);
    const meta = pickNewerMetaPage(first, read(pageSize, META_BYTES, META_BYTES));
    let page = readUint48At(meta, LMDB_META_OFFSETS.root);
    for (let depth = Math.min(meta.readUInt16LE(LMDB_META_OFFSETS.depth), LMDB_TREE_DEPTH_MAX); depth > 1; depth--)
      page = findChildPageNumber(read(page * pageSize, pageSize), key);
    const value = findOverflowValue(read(page * pageSize, pageSize), key);
    if (value === undefined) return undefined;
    const start = value.first * pageSize + LMDB_PAGE_LAYOUT.header;
    const end = start + value.bytes;
    for (let at = start; at < end; at += CHUNK_BYTES) read(at, Math.min(CHUNK_BYTES, end - at));
    return { start, end };
  }
}
