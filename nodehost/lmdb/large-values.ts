/**
 * Brings a large value into the page cache with one read. If the value were read through the memory map instead, the
 * event loop would wait for the disk once per page. lmdb does not expose the position of a value, so this module
 * searches the B-tree with ordinary file reads.
 *
 * Invariant: as in read-ahead.ts, loading is only a hint. The loader gives up if it finds anything unexpected.
 */
import { closeSync, openSync, readSync } from "node:fs";
import { DEPTH_MAX, findChild, findLargeValue, MAGIC, META, newerMeta, PAGE, readUint48At } from "./pages.js";

const CHUNK_BYTES = 1024 * 1024;
const META_BYTES = 256;
/**
 * The size from which a value counts as large. For a smaller value, the B-tree search costs about as much as it saves.
 */
const LARGE_BYTES = 16 * 1024;
/**
 * After a large value has been read, this many further reads are expected to find a large value too. These reads
 * therefore use the B-tree search.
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
    if (first.readUInt32LE(META.magic) !== MAGIC) return undefined;
    const pageSize = first.readUInt32LE(META.pageSize);
    const meta = newerMeta(first, read(pageSize, META_BYTES, META_BYTES));
    let page = readUint48At(meta, META.root);
    for (let depth = Math.min(meta.readUInt16LE(META.depth), DEPTH_MAX); depth > 1; depth--)
      page = findChild(read(page * pageSize, pageSize), key);
    const value = findLargeValue(read(page * pageSize, pageSize), key);
    if (value === undefined) return undefined;
    const start = value.first * pageSize + PAGE.header;
    const end = start + value.bytes;
    for (let at = start; at < end; at += CHUNK_BYTES) read(at, Math.min(CHUNK_BYTES, end - at));
    return { start, end };
  }
}
