/**
 * Writes frames to the current segment and continues in the next one when it is full.
 *
 * Invariants: sequence and offset change only after a frame's write has settled; the first frame of a segment is a
 * checkpoint; after `stop` a late write changes nothing. The caller starts one write or rotation at a time.
 */
import { assert, defined } from "../../shared/assert.js";
import type { Env, Histogram } from "../../shared/env/env.js";
import { isOpError, OpError } from "../../shared/errors.js";
import type { IoWatchdog } from "./io-watchdog.js";
import type { LogDbMetrics } from "./port.js";
import type { LogSpaceState } from "./types.js";
import { type PreparedAppend, prepareCheckpoint, writeCheckpoint } from "./wal-batch.js";
import { FrameBuilder, FrameKind, frameLayout, roundUpToWalBlock, WAL_BLOCK_BYTES } from "./wal-format.js";
import type { WalBlockLocation, WalReplicaTable, WalSegment } from "./wal-replica.js";
import type { WalSegments } from "./wal-segments.js";

/**
 * Maximum size of the reserve at the end of each segment. Only appends without new entries, such as compactions and
 * relocations of existing entries, may use the reserve. Those appends free disk space, so they must still fit when new
 * entries have filled the rest of the segment.
 */
const RESERVE_BYTES_MAX = 256 * 1024;
/**
 * Every append leaves this much space free in its segment, so that a final seal (an empty frame; see `seal`) always
 * fits.
 */
const SEAL_BYTES = frameLayout(0, 0).totalBytes;
const FRAME_BYTES_MAX = 1024 * 1024 * 1024;
/**
 * Minimum size of the pieces in which a large frame is written. Each piece costs a flush. A disk must be able to write
 * this much within the write deadline.
 */
export const PIECE_BYTES_MIN = 2 * 1024 * 1024;
const PREPARE_RETRY_MS = 1000;
/**
 * While the disk has no space for the next segment, this fraction of the current segment is reserved for terms, votes
 * and entries in flight.
 */
const KEPT_PART = 1 / 4;
const KEPT_BYTES_MAX = 4 * 1024 * 1024;

/** The dependencies of a `WalWriter`, and the position in the log at which it continues after recovery. */
export interface WalWriterOptions {
  readonly env: Env;
  readonly segments: WalSegments;
  readonly watch: IoWatchdog;
  readonly lastSequence: number;
  /** Where to continue; undefined if the first frame needs a new segment. */
  readonly place: { readonly segment: WalSegment; readonly offset: number; readonly sealed: boolean } | undefined;
  /** A listed segment that is still empty. */
  readonly spare: WalSegment | undefined;
}

/** Writes frames durably to the log's current segment, and continues in a new segment when that one is full. */
export class WalWriter {
  readonly #env: Env;
  readonly #segments: WalSegments;
  readonly #watch: IoWatchdog;
  readonly #table: WalReplicaTable;
  readonly #frame: FrameBuilder;
  readonly #writeMs: Histogram;
  #segment: WalSegment | undefined;
  #offset: number;
  #sequence: number;
  #sealed: boolean;
  #lastWriteMs = 0;
  #spare: Promise<WalSegment | undefined> | undefined;
  #prepareAfterMs = 0;
  /** True if the disk had no space for the next segment at the last attempt. */
  #noNext = false;
  /** True while an append waits for the next segment. */
  #rotating = false;
  #triesLater = false;
  #failed: (error: unknown) => void = () => {};
  #stopped = false;
  /** True from the start of a frame's write until the frame is durable. */
  #isWriting = false;
  /** The size of the next write. A larger frame is written in pieces, because each write has a deadline. */
  #pieceBytes = PIECE_BYTES_MIN;
  #writes = 0;
  #bytesWritten = 0;
  #tookMs = 0;

  constructor(start: WalWriterOptions, table: WalReplicaTable) {
    this.#env = start.env;
    this.#segments = start.segments;
    this.#watch = start.watch;
    this.#table = table;
    this.#frame = new FrameBuilder(start.env.crc32);
    this.#writeMs = start.env.metrics.histogram("drumline_wal_write_ms", "Time of a durable write of the log");
    this.#segment = start.place?.segment;
    this.#offset = start.place?.offset ?? 0;
    this.#sealed = start.place?.sealed ?? true;
    this.#sequence = start.lastSequence;
    if (start.spare !== undefined) this.#spare = Promise.resolve(start.spare);
  }

  /** Sequence of the last durable frame. */
  get sequence(): number {
    return this.#sequence;
  }

  get segment(): WalSegment | undefined {
    return this.#segment;
  }

  /** True if the last frame is a seal (an empty frame; see `seal`), or there is no frame. */
  get sealed(): boolean {
    return this.#sealed;
  }

  get lastWriteMs(): number {
    return this.#lastWriteMs;
  }

  /** How much the log can still accept while the disk is full; see LogSpaceState. */
  get room(): LogSpaceState {
    if (!this.#noNext || this.#segment === undefined) return "ample";
    const { length } = this.#segment;
    const keptBytes = Math.min(KEPT_BYTES_MAX, length * KEPT_PART);
    const leftBytes = usable(length, true) - this.#offset;
    if (leftBytes > keptBytes) return "ample";
    return leftBytes > keptBytes / 2 ? "short" : "none";
  }

  get totals(): Pick<LogDbMetrics, "bytesWritten" | "durableWrites" | "writeMs"> {
    return { bytesWritten: this.#bytesWritten, durableWrites: this.#writes, writeMs: this.#tookMs };
  }

  stop(): void {
    this.#stopped = true;
  }

  /** Returns the size of the append's frame. Throws DL_ERR_PAYLOAD_TOO_BIG if it exceeds `FRAME_BYTES_MAX`. */
  frameBytes(append: PreparedAppend): number {
    const { totalBytes } = frameLayout(append.recordCount, append.bodyBytes);
    if (totalBytes > FRAME_BYTES_MAX) throw new OpError("DL_ERR_PAYLOAD_TOO_BIG", `an append of ${totalBytes} bytes`);
    return totalBytes;
  }

  /** True if a frame of this size fits into the current segment. */
  fits(bytes: number, hasBlocks: boolean): boolean {
    const segment = this.#segment;
    return segment !== undefined && !segment.damaged && this.#offset + bytes <= usable(segment.length, hasBlocks);
  }

  /**
   * Writes an append for which `fits` is true. The frame is built before this returns, and durable when `durable`
   * resolves.
   */
  write(append: PreparedAppend): { readonly durable: Promise<void>; readonly ranges: readonly WalBlockLocation[] } {
    const place = { sequence: this.#sequence + 1, segment: this.#segment as WalSegment, offset: this.#offset };
    this.#frame.begin(append.recordCount, append.bodyBytes);
    const ranges = append.write(this.#frame, place);
    return { durable: this.#put(FrameKind.Data), ranges };
  }

  /**
   * Writes a seal: a frame without records, which proves that the previous frame was durable. Later damage of that
   * frame then cannot be mistaken for a torn write. Returns undefined if the current segment cannot take the frame.
   */
  seal(): Promise<void> | undefined {
    const segment = this.#segment;
    if (segment === undefined || segment.damaged || this.#offset + SEAL_BYTES > segment.length) return undefined;
    this.#frame.begin(0, 0);
    return this.#put(FrameKind.Seal);
  }

  /**
   * Continues in a new segment, which begins with a checkpoint frame. Rejects with DL_ERR_DISK_FULL if there is no
   * space for a new segment.
   */
  async rotate(frameBytes: number): Promise<void> {
    const checkpoint = prepareCheckpoint(this.#table);
    const need = checkpoint.totalBytes + frameBytes;
    this.#rotating = true;
    const spare = await this.#spare;
    this.#rotating = false;
    this.#spare = undefined;
    const fits = spare !== undefined && usable(spare.length, true) >= Math.max(need, checkpoint.totalBytes * 2);
    const segment = fits ? spare : await this.#prepareNow(Math.max(need, checkpoint.totalBytes * 4));
    await this.#continueIn(segment, checkpoint);
  }

  /**
   * Switches to a new segment that is about `bytes` long, if that saves disk space. If it rejects with
   * DL_ERR_DISK_FULL, nothing has changed.
   */
  async shorten(bytes: number): Promise<void> {
    const checkpoint = prepareCheckpoint(this.#table);
    const length = Math.max(bytes, checkpoint.totalBytes * 8);
    const spare = await this.#spare;
    if (Math.max(this.#segment?.length ?? 0, spare?.length ?? 0) <= 2 * length) return;
    const segment = await this.#segments.prepareExactly(length);
    // The spare segment stays empty, and is released with the older segments.
    if (spare !== undefined) this.#spare = undefined;
    await this.#continueIn(segment, checkpoint);
  }

  async #continueIn(segment: WalSegment, checkpoint: ReturnType<typeof prepareCheckpoint>): Promise<void> {
    if (this.#stopped) throw new Error("the log has failed");
    assert(
      segment.id > (this.#segment?.id ?? 0) && segment.placedBytes === 0,
      "the log continues in an unused segment",
    );
    writeCheckpoint(this.#frame, checkpoint);
    this.#segment = segment;
    this.#offset = 0;
    this.#noNext = false;
    await this.#put(FrameKind.Checkpoint);
  }

  /**
   * Creates the next segment when the current one is half full. Retries while the disk is full; other errors go to
   * `failed`.
   */
  prepareAhead(failed: (error: unknown) => void): void {
    this.#failed = failed;
    if (this.#stopped) return;
    if (this.#spare !== undefined || this.#offset <= (this.#segment?.length ?? 0) / 2) return;
    if (this.#env.now() < this.#prepareAfterMs) return;
    // `prepare` zero-fills the new segment at a pace that depends on the space left in the current one. Reporting 0
    // free bytes selects full speed. Do so while an append waits for the new segment. Also do so after the disk had no
    // space for the new segment, because proposals may then be waiting for it.
    const spaceLeft = (): number => (this.#noNext || this.#rotating ? 0 : (this.#segment?.length ?? 0) - this.#offset);
    this.#setSpare(this.#segments.prepare(0, spaceLeft), failed);
  }

  /**
   * Like `prepareAhead`, for a rotation before the current segment is full. The segments of an idle log must not grow,
   * so the next one has the current length. Resolves when the attempt has ended. No rotation may be in flight.
   */
  async prepareSameLength(failed: (error: unknown) => void): Promise<void> {
    this.#failed = failed;
    const length = Math.min(this.#segment?.length ?? 0, this.#segments.lengthMax);
    if (this.#spare === undefined) this.#setSpare(this.#segments.prepareExactly(roundUpToWalBlock(length)), failed);
    await this.#spare;
  }

  #setSpare(preparing: Promise<WalSegment>, failed: (error: unknown) => void): void {
    this.#spare = preparing.then(
      (segment) => {
        this.#noNext = false;
        return segment;
      },
      (error: unknown) => {
        this.#spare = undefined;
        if (isOpError(error)) this.#tryLater();
        else failed(error);
        return undefined;
      },
    );
  }

  /**
   * Schedules a retry after a full disk. The retry needs a timer: while the disk is full, entries are refused before
   * they reach the log, so no append would trigger the retry. The timer may fire slightly before `#prepareAfterMs`, so
   * its callback resets that field. Otherwise `prepareAhead` would skip the retry.
   */
  #tryLater(): void {
    this.#noNext = true;
    this.#prepareAfterMs = this.#env.now() + PREPARE_RETRY_MS;
    if (this.#triesLater) return;
    this.#triesLater = true;
    this.#env.timers.after(PREPARE_RETRY_MS, () => {
      this.#triesLater = false;
      this.#prepareAfterMs = this.#env.now();
      this.prepareAhead(this.#failed);
    });
  }

  /** Creates a segment with space for `bytes`, at full speed. Fails immediately if the disk was full a moment ago. */
  async #prepareNow(bytes: number): Promise<WalSegment> {
    if (this.#env.now() < this.#prepareAfterMs) throw new OpError("DL_ERR_DISK_FULL", "no room for a new segment");
    try {
      const used = bytes + SEAL_BYTES;
      return await this.#segments.prepare(used + Math.min(RESERVE_BYTES_MAX, Math.ceil(used / 15)), () => 0);
    } catch (error) {
      if (isOpError(error)) this.#tryLater();
      throw error;
    }
  }

  /** Writes the frame that was built in `#frame` to the segment, after the previous frame. */
  async #put(kind: FrameKind): Promise<void> {
    const segment = this.#segment as WalSegment;
    const sequence = this.#sequence + 1;
    const startBlock = this.#offset / WAL_BLOCK_BYTES;
    const bytes = this.#frame.finish({ kind, sequence, startBlock, segment });
    const handle = defined(segment.handle, "a segment that gets frames has a file");
    assert(!this.#isWriting, "one frame is written at a time");
    assert((this.#offset === 0) === (kind === FrameKind.Checkpoint), "a segment begins with its only checkpoint");
    // Recovery reads a segment only up to its listed length.
    assert(this.#offset + bytes.length <= segment.length, "a frame ends within its segment");
    this.#isWriting = true;
    const sinceMs = this.#env.now();
    // Writing in pieces adds no new kind of failure: a crash between two pieces leaves a torn frame, as a crash during
    // one write can.
    for (let from = 0; from < bytes.length && !this.#stopped;) {
      const piece = bytes.subarray(from, from + this.#pieceBytes);
      const ticket = this.#watch.begin("a write of the log");
      await handle.write(piece, this.#offset + from);
      const safeBytes = this.#watch.safeBytes(piece.length, this.#watch.end(ticket));
      this.#pieceBytes = roundUpToWalBlock(Math.max(PIECE_BYTES_MIN, safeBytes));
      from += piece.length;
    }
    // A writer that was stopped meanwhile, as when the write exceeded its deadline, must not report success: the
    // callers have been told that the write failed, and that must stay true.
    if (this.#stopped) throw new Error("the log has failed");
    this.#lastWriteMs = this.#env.now();
    this.#tookMs += this.#lastWriteMs - sinceMs;
    this.#writeMs.observe(this.#lastWriteMs - sinceMs);
    this.#isWriting = false;
    this.#sequence = sequence;
    this.#offset += bytes.length;
    this.#sealed = kind === FrameKind.Seal;
    this.#writes += 1;
    this.#bytesWritten += bytes.length;
  }
}

/**
 * Returns the bytes of a segment that an append may use. `hasBlocks` is true if the append adds new entries. Only
 * appends without new entries may use the reserve at the segment's end (see RESERVE_BYTES_MAX).
 */
function usable(length: number, hasBlocks: boolean): number {
  return length - SEAL_BYTES - (hasBlocks ? Math.min(RESERVE_BYTES_MAX, length / 16) : 0);
}
