/**
 * The segment files of the WAL: creates and zero-fills them in advance, and reuses or removes them when they have no
 * live entries. One operation runs at a time, concurrently with appends.
 *
 * Invariants: a file is durably added to the segment list in the checkpoint store before its first frame is written,
 * and leaves the list before it is reused or removed. So a listed file that is missing or short is damage, and an
 * unlisted file is garbage. Ids increase; the generation of a file increases with each use.
 */
import { assert } from "../../shared/assert.js";
import { ByteReader, ByteWriter } from "../../shared/codec/bytes.js";
import type { Crc32 } from "../../shared/codec/crc32.js";
import { isDiskFull, OpError } from "../../shared/errors.js";
import type { FileHandle, Files } from "../../shared/files/port.js";
import { LIMITS } from "../../shared/limits.js";
import type { DataSetId } from "../../shared/types/ids.js";
import type { CheckpointChange, CheckpointStore } from "./checkpoint-store.js";
import type { IoWatchdog } from "./io-watchdog.js";
import { FRAME_HEADER_BYTES, isStartOfSegment, roundUpToWalBlock, segmentChecksumSeed } from "./wal-format.js";
import type { WalSegment } from "./wal-replica.js";

/**
 * Size of each write that fills a segment with zeros. It is small on purpose. The kernel caches a file in units that
 * are as large as the writes that created the file. If a later write changes part of a unit, the kernel counts it as a
 * write of the whole unit. With large units, the I/O statistics would overstate what the log writes.
 */
const ZERO_PIECE_BYTES = 32 * 1024;
/**
 * Minimum size of a zero-fill step. The next segment is filled with zeros in steps, each of which ends with a sync. If
 * the current segment is almost full, the steps grow, so that fewer syncs are needed and the next segment is ready in
 * time.
 */
const ZERO_STEP_BYTES_MIN = 1024 * 1024;
/**
 * Maximum size of a zero-fill step. On a slow disk the steps stay smaller, because each must finish within the write
 * deadline.
 */
const ZERO_STEP_BYTES_MAX = 32 * 1024 * 1024;
const ZERO_SPEED_FACTOR = 2;

/** Key of the checkpoint store's row that holds the `SegmentList`. */
export const SEGMENT_LIST_ROW_KEY = "segments";
/**
 * Maximum number of spare files that are kept for reuse. When its replicas are compacted, a busy log frees up to this
 * many segments at once. With fewer spares, some files would be removed, and soon be created and zero-filled again.
 */
const SPARES_MAX = LIMITS.logSegmentsMax;
/** Length of the shortest segment that is created when the disk has no space for a longer one. */
const LEAST_BYTES = 1024 * 1024;
const FILE_PREFIX = "wal-";
const FILE_SUFFIX = ".seg";

/** One file in the segment list, which is kept in the checkpoint store. */
export interface SegmentListItem {
  readonly id: number;
  readonly generation: number;
  readonly length: number;
}

/** The durable list of the log's segment files: those in use, oldest first, and the spare ones. */
export interface SegmentList {
  readonly used: readonly SegmentListItem[];
  /** Zero-filled files that can be reused under a new id. */
  readonly spares: readonly SegmentListItem[];
}

/** Returns the file name of the log segment with this id. */
export function segmentFileName(id: number): string {
  return `${FILE_PREFIX}${String(id).padStart(10, "0")}${FILE_SUFFIX}`;
}

/** True if the file name has the prefix of the log's segment files. */
export function isSegmentFileName(name: string): boolean {
  return name.startsWith(FILE_PREFIX);
}

/** The lengths of new segment files of the log. */
export interface SegmentSizes {
  /** Length of the first segment. Each next one is twice as long, up to `maxBytes`. */
  readonly firstBytes: number;
  readonly maxBytes: number;
}

/** The dependencies and settings of a `WalSegments`. */
export interface WalSegmentsOptions {
  readonly files: Files;
  readonly walDir: string;
  readonly dataSetId: DataSetId;
  readonly crc32: Crc32;
  readonly store: CheckpointStore;
  readonly watch: IoWatchdog;
  readonly sizes: SegmentSizes;
}

/** Creates, reuses and removes the segment files of the write-ahead log, and keeps their durable list. */
export class WalSegments {
  readonly #options: WalSegmentsOptions;
  /** The segments in the durable list, oldest first. */
  readonly #used: WalSegment[] = [];
  readonly #spares: SegmentListItem[] = [];
  #tail: Promise<unknown> = Promise.resolve();
  /** The files of the segments up to this id are not kept as spares. */
  #unreusableId = 0;
  /** Maximum length of new segments. It is lowered while the disk has little free space. */
  lengthMax = Number.POSITIVE_INFINITY;

  constructor(options: WalSegmentsOptions) {
    this.#options = options;
  }

  get used(): readonly WalSegment[] {
    return this.#used;
  }

  get diskBytes(): number {
    let bytes = 0;
    for (const { length } of [...this.#used, ...this.#spares]) bytes += length;
    return bytes;
  }

  path(fileName: string): string {
    return `${this.#options.walDir}/${fileName}`;
  }

  /**
   * Opens the listed files during recovery, and removes unlisted ones. Rejects with DL_ERR_LOGDB_CORRUPT if an unlisted
   * file is newer than the list and contains frames. The list is then outdated, and the file must not be lost.
   */
  async openListed(list: SegmentList): Promise<void> {
    const { files, walDir, watch } = this.#options;
    const present = new Set((await files.list(walDir)).filter(isSegmentFileName));
    for (const record of list.used) {
      const fileName = segmentFileName(record.id);
      const handle = present.has(fileName) ? await files.open(this.path(fileName), { durable: true }) : undefined;
      this.#used.push(segmentFromListItem(this.#options, record, handle));
    }
    for (const record of list.spares) if (present.has(segmentFileName(record.id))) this.#spares.push(record);
    const records = [...list.used, ...list.spares];
    const named = new Set(records.map((record) => segmentFileName(record.id)));
    const newest = segmentFileName(Math.max(0, ...records.map((record) => record.id)));
    for (const name of present) if (name > newest) await this.#refuseWritten(name);
    for (const name of present) {
      if (!named.has(name)) await watch.during("removing a segment", files.remove(this.path(name)));
    }
  }

  async #refuseWritten(fileName: string): Promise<void> {
    const { files, dataSetId, crc32 } = this.#options;
    const handle = await files.open(this.path(fileName), { readOnly: true });
    try {
      const bytes = new Uint8Array(FRAME_HEADER_BYTES);
      const count = await handle.read(bytes, 0);
      const id = Number(fileName.slice(FILE_PREFIX.length, -FILE_SUFFIX.length));
      if (!isStartOfSegment(bytes.subarray(0, count), { dataSetId, id }, crc32)) return;
    } finally {
      await handle.close();
    }
    const what = "holds frames, and the segment list does not name it: the list is an older one";
    throw new OpError("DL_ERR_LOGDB_CORRUPT", `${this.path(fileName)} ${what}`);
  }

  /**
   * Creates an empty segment of at least `minBytes`, and adds it to the list. `spaceLeft` returns the free bytes of the
   * current segment. If possible, the new segment is zero-filled fast enough to be ready before the current one is
   * full. Rejects with DL_ERR_DISK_FULL if the disk is full.
   */
  prepare(minBytes: number, spaceLeft: () => number): Promise<WalSegment> {
    return this.#inOrder(() => this.#prepare(this.#nextLength(minBytes), minBytes, spaceLeft));
  }

  /** Like `prepare`, for a segment of this length. */
  prepareExactly(length: number): Promise<WalSegment> {
    return this.#inOrder(() => this.#prepare(length, length, () => 0));
  }

  /**
   * Releases the oldest `count` segments. It commits `rows` to the checkpoint store together with the new segment list.
   * On DL_ERR_DISK_FULL nothing has changed.
   */
  retire(count: number, rows: readonly CheckpointChange[]): Promise<void> {
    return this.#inOrder(() => this.#retire(count, rows));
  }

  /** Removes the spare files. On DL_ERR_DISK_FULL none was removed. */
  trim(): Promise<void> {
    return this.#inOrder(() => this.#trim());
  }

  /** Like `trim`. No file that exists now is reused later either. Resolves to the id of the newest segment. */
  forbidReuse(): Promise<number> {
    return this.#inOrder(async () => {
      await this.#trim();
      this.#unreusableId = this.#used.at(-1)?.id ?? 0;
      return this.#unreusableId;
    });
  }

  /**
   * Commits rows other than the segment list to the checkpoint store. The commit runs in order with the changes to the
   * segment list.
   */
  commit(rows: readonly CheckpointChange[]): Promise<void> {
    return this.#inOrder(() => this.#commit("a checkpoint commit", rows));
  }

  /** Resolves when no operation is running. */
  async idle(): Promise<void> {
    await this.#tail;
  }

  async closeFiles(): Promise<void> {
    for (const { handle } of this.#used) await handle?.close();
  }

  #inOrder<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#tail.then(work);
    this.#tail = result.catch(() => undefined);
    return result;
  }

  #nextLength(minBytes: number): number {
    const { firstBytes, maxBytes } = this.#options.sizes;
    const newest = this.#used.at(-1);
    const regular = newest === undefined ? firstBytes : Math.max(firstBytes, Math.min(maxBytes, newest.length * 2));
    return roundUpToWalBlock(Math.max(Math.min(regular, Math.max(maxBytes, firstBytes), this.lengthMax), minBytes));
  }

  async #prepare(length: number, minBytes: number, spaceLeft: () => number): Promise<WalSegment> {
    const id = Math.max(0, ...this.#used.map((s) => s.id), ...this.#spares.map((s) => s.id)) + 1;
    const fit = this.#spares.findIndex((spare) => spare.length >= minBytes && spare.length >= length / 2);
    const spare = fit < 0 ? undefined : this.#spares[fit];
    const record =
      spare === undefined
        ? await this.#createWhatFits({ id, generation: 1, length }, minBytes, spaceLeft)
        : await this.#reuse(spare, { id, generation: spare.generation + 1, length: spare.length });
    const { files, watch } = this.#options;
    const path = this.path(segmentFileName(record.id));
    const handle = await watch.during("opening a segment", files.open(path, { durable: true }));
    const segment = segmentFromListItem(this.#options, record, handle);
    this.#used.push(segment);
    if (spare !== undefined) this.#spares.splice(fit, 1);
    await this.#commitList([]).catch(async (error: unknown) => {
      // If the disk has no space to commit the list, keep the segment as a spare for the next attempt. It was never
      // used.
      if (!isDiskFull(error)) throw error;
      this.#used.pop();
      this.#spares.push(record);
      await handle.close();
      throw error;
    });
    return segment;
  }

  /**
   * Creates a segment file. If the disk has no space for the regular length, the file is shorter, but at least
   * `minBytes` long.
   */
  async #createWhatFits(record: SegmentListItem, minBytes: number, spaceLeft: () => number): Promise<SegmentListItem> {
    const { files, walDir, sizes, watch } = this.#options;
    const least = roundUpToWalBlock(Math.max(minBytes, Math.min(LEAST_BYTES, sizes.firstBytes)));
    const freeBytes = await watch
      .during("looking at the disk", files.freeBytes(walDir))
      .catch(() => Number.POSITIVE_INFINITY);
    let { length } = record;
    // Leave some space for the checkpoint store, which must list the segment.
    while (length > least && length + length / 8 > freeBytes) length = Math.max(least, roundUpToWalBlock(length / 2));
    try {
      return await this.#create({ ...record, length }, spaceLeft);
    } catch (error) {
      // The disk may have a quota, which `freeBytes` does not reflect. Retry with the shortest length.
      if (!isDiskFull(error) || length === least) throw error;
      return this.#create({ ...record, length: least }, spaceLeft);
    }
  }

  async #create(record: SegmentListItem, spaceLeft: () => number): Promise<SegmentListItem> {
    const { files, walDir, watch } = this.#options;
    const path = this.path(segmentFileName(record.id));
    try {
      const handle = await watch.during("creating a segment", files.open(path, { create: true }));
      try {
        await writeZeros({ handle, length: record.length, spaceLeft, watch });
      } finally {
        await handle.close();
      }
      await watch.during("syncing the directory", files.syncDirectory(walDir));
    } catch (error) {
      if (!isDiskFull(error)) throw error;
      await watch.during("removing a segment", files.remove(path));
      throw new OpError("DL_ERR_DISK_FULL", `no room for a segment of ${record.length} bytes`, { cause: error });
    }
    return record;
  }

  /**
   * Renames a spare file for use as a new segment. A crash may happen before the segment list is updated. The list then
   * lacks the new name and still has the old name, whose file is gone. Recovery drops both the stale list item and the
   * unlisted file.
   */
  async #reuse(spare: SegmentListItem, record: SegmentListItem): Promise<SegmentListItem> {
    const { files, walDir, watch } = this.#options;
    const from = this.path(segmentFileName(spare.id));
    const to = this.path(segmentFileName(record.id));
    await watch.during("renaming a segment", files.rename(from, to));
    await watch.during("syncing the directory", files.syncDirectory(walDir));
    return record;
  }

  async #retire(count: number, rows: readonly CheckpointChange[]): Promise<void> {
    assert(count < this.#used.length, "the segment with the newest checkpoint is never released");
    const isUnused = this.#used.every((segment, at) => at >= count || segment.liveRanges === 0);
    assert(isUnused, "a released segment has no live entries");
    const gone = this.#used.splice(0, count);
    const sparesBefore = this.#spares.length;
    const removed: WalSegment[] = [];
    for (const segment of gone) {
      const isReusable = !segment.damaged && segment.id > this.#unreusableId;
      const useful = isReusable && this.#spares.length < SPARES_MAX && segment.length >= this.#nextLength(0) / 2;
      if (useful) this.#spares.push({ id: segment.id, generation: segment.generation, length: segment.length });
      else removed.push(segment);
    }
    await this.#commitList(rows).catch((error: unknown) => {
      if (!isDiskFull(error)) throw error;
      this.#used.unshift(...gone);
      this.#spares.length = sparesBefore;
      throw error;
    });
    const { files, watch } = this.#options;
    for (const segment of gone) await segment.handle?.close();
    for (const { fileName } of removed) {
      await watch.during("removing a segment", files.remove(this.path(fileName)));
    }
  }

  async #trim(): Promise<void> {
    const gone = this.#spares.splice(0);
    if (gone.length === 0) return;
    await this.#commitList([]).catch((error: unknown) => {
      this.#spares.unshift(...gone);
      throw error;
    });
    const { files, watch } = this.#options;
    for (const { id } of gone) await watch.during("removing a segment", files.remove(this.path(segmentFileName(id))));
  }

  #commitList(rows: readonly CheckpointChange[]): Promise<void> {
    const value = encodeSegmentList({ used: this.#used, spares: this.#spares });
    return this.#commit("the segment list", [...rows, { key: SEGMENT_LIST_ROW_KEY, value }]);
  }

  async #commit(what: string, rows: readonly CheckpointChange[]): Promise<void> {
    await this.#options.watch.during(what, this.#options.store.commit(rows));
  }
}

/**
 * Builds the in-memory `WalSegment` for a segment file. It starts without live entries, and is marked as damaged if
 * there is no `handle`.
 */
export function segmentFromListItem(
  owner: { readonly crc32: Crc32; readonly dataSetId: DataSetId },
  record: SegmentListItem,
  handle: FileHandle | undefined,
): WalSegment {
  const { id, generation, length } = record;
  const seed = segmentChecksumSeed(owner.crc32, owner.dataSetId, id, generation);
  const damaged = handle === undefined;
  const empty = { liveRanges: 0, liveBytes: 0, placedBytes: 0, movedBytes: 0 };
  return { id, generation, length, seed, fileName: segmentFileName(id), handle, ...empty, damaged };
}

function encodeSegmentList(list: SegmentList): Uint8Array {
  const w = new ByteWriter(256);
  for (const records of [list.used, list.spares]) {
    w.u32(records.length);
    for (const { id, generation, length } of records) w.u64(id).u64(generation).u64(length);
  }
  return w.finish();
}

/** Decodes the value of `SEGMENT_LIST_ROW_KEY`. Throws MalformedError. */
export function decodeSegmentList(bytes: Uint8Array): SegmentList {
  const r = new ByteReader(bytes);
  const read = (): SegmentListItem[] => {
    const records: SegmentListItem[] = [];
    const count = r.u32();
    for (let i = 0; i < count; i++) records.push({ id: r.u64(), generation: r.u64(), length: r.u64() });
    return records;
  };
  const used = read();
  const spares = read();
  r.end();
  return { used, spares };
}

interface ZeroFill {
  readonly handle: FileHandle;
  /** Length of the file. */
  readonly length: number;
  /** Bytes of the current segment that are still free. */
  readonly spaceLeft: () => number;
  readonly watch: IoWatchdog;
}

/**
 * Fills a new segment with zeros, so that later durable writes do not change the file's metadata.
 *
 * On a busy host each `await` costs one iteration of the event loop, which takes tens of milliseconds. Meanwhile
 * appends keep filling the current segment. So the writes of a step run in parallel, and the steps grow with the append
 * rate: zeros are written at least twice as fast as the current segment fills up. Otherwise appends would stall until
 * the next segment is ready.
 */
async function writeZeros({ handle, length, spaceLeft, watch }: ZeroFill): Promise<void> {
  let space = spaceLeft();
  let step = ZERO_STEP_BYTES_MIN;
  for (let from = 0; from < length;) {
    const to = Math.min(length, from + step);
    const writeMs = await watch.time("zero-writing a segment", writeStep(handle, from, to));
    const syncMs = await watch.time("syncing a segment", handle.sync());
    const safeBytes = ZERO_PIECE_BYTES * Math.floor(watch.safeBytes(to - from, writeMs + syncMs) / ZERO_PIECE_BYTES);
    const left = spaceLeft();
    step = zeroFillStepBytes({ zerosLeft: length - to, spaceLeft: left, filled: space - left });
    step = Math.min(step, Math.max(ZERO_STEP_BYTES_MIN, safeBytes));
    space = left;
    from = to;
  }
}

/**
 * Returns how many zero bytes to write to the new segment in the next step of `writeZeros`. `zerosLeft` is what remains
 * to be zeroed, and `spaceLeft` is the free space in the current segment. `filled` is the number of bytes that the log
 * wrote to the current segment during the previous step.
 */
export function zeroFillStepBytes(now: {
  readonly zerosLeft: number;
  readonly spaceLeft: number;
  readonly filled: number;
}): number {
  const stepsLeft = now.spaceLeft / Math.max(1, now.filled);
  const bytes = Math.min(ZERO_STEP_BYTES_MAX, (ZERO_SPEED_FACTOR * now.zerosLeft) / Math.max(1, stepsLeft));
  return Math.max(ZERO_STEP_BYTES_MIN, Math.ceil(bytes / ZERO_PIECE_BYTES) * ZERO_PIECE_BYTES);
}

async function writeStep(handle: FileHandle, from: number, to: number): Promise<void> {
  const zeros = new Uint8Array(Math.min(ZERO_PIECE_BYTES, to - from));
  const writes: Promise<void>[] = [];
  for (let at = from; at < to; at += zeros.length) writes.push(handle.write(zeros.subarray(0, to - at), at));
  await Promise.all(writes);
}
