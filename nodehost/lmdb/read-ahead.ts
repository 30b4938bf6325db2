/**
 * Brings the pages of an LMDB file into the page cache, ahead of a scan of all its records. Two simpler ways are not
 * available. The kernel's read-ahead is off, because it would read hundreds of kilobytes for every uncached record. And
 * lmdb cannot move a cursor on another thread. So this module follows the B-tree with ordinary reads. It loads one
 * group of pages (a "window") at a time, and reads the pages of each window in file order.
 *
 * Invariant: the read-ahead is only a hint. No byte that it reads reaches a caller. On anything unexpected, such as
 * damage or another platform's layout, the read-ahead stops, and the scan loads its pages through page faults.
 */

import { type FileHandle, open } from "node:fs/promises";
import { defined } from "../../shared/assert.js";
import {
  childPageNumbersOf,
  type LeafPageSummary,
  LMDB_MAGIC,
  LMDB_META_OFFSETS,
  LMDB_PAGE_LAYOUT,
  LMDB_TREE_DEPTH_MAX,
  parseLeafPage,
  pickNewerMetaPage,
  readUint48At,
} from "./pages.js";

/**
 * The amount of data that is read ahead at a time. A scan needs space for about three such windows in the page cache.
 */
const WINDOW_BYTES = 32 * 1024 * 1024;
const BRANCHES_PER_STEP = 256;
/**
 * The largest size of one read, the largest gap between two wanted pages that one read may span, and the number of
 * concurrent reads. Reading across a gap of `gapBytes` costs less than a second read.
 */
const READ = { bytes: 512 * 1024, gapBytes: 64 * 1024, concurrency: 2 };

class ReadAhead {
  readonly #windows: AsyncGenerator<number>;
  readonly #closed = new AbortController();
  #next: Promise<number> | undefined;
  /**
   * The number of records in all loaded windows (groups of pages) except the newest. Once the scan has read this many
   * records, it has entered the newest window, and `pass` makes it wait until another window is loaded.
   */
  #safe = 0;
  /** The number of records that have been loaded. */
  #read = 0;

  /**
   * The caller must ensure that LMDB reuses no page during the scan, because the read-ahead follows page numbers that
   * it has read earlier. So either the scan must have a read transaction, or the file must have no writer.
   */
  constructor(file: string) {
    this.#windows = readPagesInWindows(file, WINDOW_BYTES, this.#closed.signal);
  }

  /**
   * Waits until the read-ahead is one whole window (`WINDOW_BYTES` of pages) ahead of a scan that has read `records`
   * records. That margin is needed because one step of the scan may cross the end of a window. Never rejects.
   */
  async pass(records: number): Promise<void> {
    while (records >= this.#safe) {
      const more = await (this.#next ?? this.#nextWindow());
      this.#safe = this.#read;
      this.#read += more;
      this.#next = this.#nextWindow();
    }
  }

  async close(): Promise<void> {
    this.#closed.abort();
    await this.#windows.return(undefined).catch(() => {});
  }

  #nextWindow(): Promise<number> {
    const all = Number.POSITIVE_INFINITY;
    return this.#windows.next().then(
      ({ done, value }) => (done === true ? all : value),
      () => all,
    );
  }
}

/**
 * Runs `scan` while the file's pages are loaded ahead of it. `scan` must read all records in steps, starting with the
 * first record. Between two steps it must await `pass(records)`, where `records` is the number of records that it has
 * read so far. `file` is undefined on a simulated disk.
 *
 * Reading ahead can slow down the scan of a cached file: each read of the file waits for an iteration of the event
 * loop, and on a busy host that wait takes longer than scanning the cached pages. So nothing is read ahead until
 * `isNeeded` first returns true. The scan then waits while the read-ahead catches up from the first record.
 */
export async function withReadAhead(
  file: string | undefined,
  scan: (pass: (records: number) => Promise<void> | undefined) => Promise<void>,
  isNeeded: () => boolean = () => true,
): Promise<void> {
  if (file === undefined) return await scan(() => undefined);
  const ahead = new ReadAhead(file);
  let hasBegun = false;
  const pass = (records: number): Promise<void> | undefined => {
    hasBegun ||= isNeeded();
    return hasBegun ? ahead.pass(records) : undefined;
  };
  try {
    await pass(0);
    await scan(pass);
  } finally {
    await ahead.close();
  }
}

/**
 * Reads the file's pages, about `windowBytes` at a time, and yields the number of records in each such window. The
 * windows follow each other in key order, but the pages within a window are read in file order.
 */
export async function* readPagesInWindows(
  file: string,
  windowBytes: number,
  signal: AbortSignal,
): AsyncGenerator<number> {
  const handle = await open(file, "r");
  try {
    const metaAt = async (position: number) => (await handle.read({ buffer: Buffer.alloc(256), position })).buffer;
    const first = await metaAt(0);
    const pageSize = first.readUInt32LE(LMDB_META_OFFSETS.pageSize);
    if (first.readUInt32LE(LMDB_META_OFFSETS.magic) !== LMDB_MAGIC || pageSize < 512 || READ.bytes % pageSize !== 0)
      return;
    const meta = pickNewerMetaPage(first, await metaAt(pageSize));
    const [depth, leaves] = [meta.readUInt16LE(LMDB_META_OFFSETS.depth), readUint48At(meta, LMDB_META_OFFSETS.leaves)];
    if (depth === 0 || depth > LMDB_TREE_DEPTH_MAX || leaves === 0) return;
    const windowPages = Math.ceil(windowBytes / pageSize);
    const windowLeaves = Math.ceil(
      (windowPages * leaves) / (leaves + readUint48At(meta, LMDB_META_OFFSETS.valuePages)),
    );
    const tree = new Tree({ handle, signal, pageSize, windowPages, windowLeaves });
    yield* tree.below([readUint48At(meta, LMDB_META_OFFSETS.root)], depth);
  } finally {
    await handle.close();
  }
}

interface TreeFile {
  readonly handle: FileHandle;
  readonly signal: AbortSignal;
  readonly pageSize: number;
  readonly windowPages: number;
  /** The average number of leaves that fill a window, including the overflow pages of their values. */
  readonly windowLeaves: number;
}

class Tree {
  readonly #file: TreeFile;
  readonly #buffers = Array.from({ length: READ.concurrency }, () => Buffer.allocUnsafeSlow(READ.bytes));

  constructor(file: TreeFile) {
    this.#file = file;
  }

  /**
   * Loads the subtrees below `pages`, and yields the number of records in each window. `pages` must be in key order.
   * Leaves have the depth 1.
   */
  async *below(pages: readonly number[], depth: number): AsyncGenerator<number> {
    const step = depth > 1 ? BRANCHES_PER_STEP : this.#file.windowLeaves;
    for (let at = 0; at < pages.length; at += step) {
      const some = pages.slice(at, at + step);
      if (depth > 1) yield* this.below((await this.#parse(some, childPageNumbersOf)).flat(), depth - 1);
      else yield* this.#readValues(await this.#parse(some, parseLeafPage));
    }
  }

  async *#readValues(leaves: readonly LeafPageSummary[]): AsyncGenerator<number> {
    const { pageSize, windowPages } = this.#file;
    const pages: number[] = [];
    let count = 0;
    for (const { records, values } of leaves) {
      for (const { first, bytes } of values) {
        // End the window early if it has grown too large, because some leaves have far larger values than the average.
        if (pages.length >= 2 * windowPages) {
          await this.#read(pages.splice(0));
          yield count;
          count = 0;
        }
        for (let at = 0; at * pageSize < LMDB_PAGE_LAYOUT.header + bytes; at++) pages.push(first + at);
        count += 1;
      }
      count += records - values.length;
    }
    await this.#read(pages);
    yield count;
  }

  async #parse<T>(pages: readonly number[], parse: (page: Buffer) => T): Promise<T[]> {
    const parsed = new Map<number, T>();
    await this.#read(pages, (number, page) => parsed.set(number, parse(page)));
    return pages.map((number) => defined(parsed.get(number), "a page that was read"));
  }

  async #read(pages: readonly number[], onPage?: (number: number, page: Buffer) => void): Promise<void> {
    const { handle, pageSize, signal } = this.#file;
    const runs = runsOf(pages, pageSize);
    const readRuns = async (buffer: Buffer): Promise<void> => {
      for (const run of runs) {
        signal.throwIfAborted();
        const [first, last] = [run[0] ?? 0, run.at(-1) ?? 0];
        const length = (last - first + 1) * pageSize;
        const { bytesRead } = await handle.read(buffer, 0, length, first * pageSize);
        if (bytesRead < length) throw new RangeError(`page ${last} is not in the file`);
        for (const page of run)
          onPage?.(page, buffer.subarray((page - first) * pageSize, (page - first + 1) * pageSize));
      }
    };
    await Promise.all(this.#buffers.map(readRuns));
  }
}

/** Sorts the pages, and yields them in groups that one read can cover. */
function* runsOf(pages: readonly number[], pageSize: number): Generator<number[]> {
  let run: number[] = [];
  for (const page of Float64Array.from(pages).sort()) {
    const [length, gap] = [page - (run[0] ?? page) + 1, page - (run.at(-1) ?? page)];
    if (length * pageSize > READ.bytes || gap * pageSize > READ.gapBytes) {
      yield run;
      run = [];
    }
    run.push(page);
  }
  if (run.length > 0) yield run;
}
