/**
 * Moves live blocks (those whose entries are still in a replica's log) out of the oldest segment, so that its file can
 * be reused. Moving starts when there are too many segments. By then the engine has asked the replicas with entries in
 * that segment to take snapshots, so the remaining blocks belong to busy, stopped or idle replicas.
 *
 * A block is moved by appending it to the log again, because a second store for such blocks would need its own ordering
 * and recovery. Appending is also cheap: an idle block is written again only once each time the log cycles through its
 * segments.
 *
 * Moving must free space, or a log full of live blocks would rewrite itself forever. So blocks are moved only if the
 * oldest segments contain enough dropped entries (see `GAIN_PART`). New dropped entries come only from new appends, so
 * the bytes moved are limited by the bytes written. A segment may also be moved once just to pack its blocks more
 * densely. Only `evacuate` moves blocks without any gain.
 *
 * Invariants:
 * - A block is moved unchanged. Its record says which of its entries are live at the time when the record is written.
 * - The block's old position stays valid until the new position is durable.
 * - One record is in flight at a time.
 * - A block with a wrong checksum stays where it is, and reads report it.
 */

import { assert } from "../../shared/assert.js";
import { MalformedError } from "../../shared/codec/bytes.js";
import type { Env, TimerHandle } from "../../shared/env/env.js";
import { errorText, isOpError } from "../../shared/errors.js";
import { parseBlock } from "../../shared/raft/block.js";
import type { TimeMs } from "../../shared/types/ids.js";
import type { ReplicaKey } from "./port.js";
import { describeReplicaKey } from "./update-check.js";
import type { FramePosition, PreparedAppend } from "./wal-batch.js";
import type { FrameBuilder } from "./wal-format.js";
import { type BlockToWrite, relocationRecordBytes, writeRelocationRecord } from "./wal-record.js";
import type { WalBlockLocation, WalReplica, WalReplicaTable, WalSegment } from "./wal-replica.js";

/** Maximum size of the blocks in one record. */
const CHUNK_BYTES_MAX = 1024 * 1024;
/**
 * The log counts as "far too long" if it has more than `above + HURRY_SEGMENTS` segments, where `above` is the
 * threshold at which moving starts (see `WalRelocatorDeps`). Moves are then not rate-limited, provided that they
 * free enough space (`HURRY_GAIN_PART`).
 */
const HURRY_SEGMENTS = 2;
/**
 * A segment counts as shrinking if it has lost at least this fraction of its live bytes (blocks whose entries are still
 * in a replica's log) since the last check.
 */
const PROGRESS_PART = 1 / 16;
/**
 * If the log is far too long (`HURRY_SEGMENTS`) and at most this fraction of the oldest segment is live (still needed),
 * that segment's blocks are moved without delay.
 */
const REST_PART = 1 / 8;
/** Blocks are moved out of the oldest segments only if that frees at least this fraction of those segments' size. */
const GAIN_PART = 1 / 5;
/**
 * If the log is far too long (`HURRY_SEGMENTS`), appends may be waiting for space. Moves are then not rate-limited,
 * provided that they free at least this fraction of their segments.
 */
const HURRY_GAIN_PART = 1 / 4;
/** How long to wait before retrying after the disk was full. */
const RETRY_MS = 1_000;

/** What a `WalRelocator` needs from the log, and its settings. */
export interface WalRelocatorDeps {
  readonly env: Env;
  readonly table: WalReplicaTable;
  readonly used: readonly WalSegment[];
  /** The segment for appends. Its blocks are never moved. */
  current(): WalSegment | undefined;
  /**
   * Queues an append. When its turn comes, `make` is called to build the append. `make` returns undefined if there is
   * nothing left to write. Rejects with DL_ERR_DISK_FULL if the disk is full.
   */
  append(make: () => PreparedAppend | undefined): Promise<unknown>;
  /** Reports any error except a full disk. */
  fail(error: unknown): void;
  /** Blocks are moved if the log has more segments than this. */
  readonly above: number;
  /** Rate limit; Infinity means no limit. */
  readonly bytesPerSecond: number;
  /** How long a segment's live bytes must stay unchanged before its blocks are moved. */
  readonly delayMs: number;
}

interface Move {
  readonly replica: WalReplica;
  readonly range: WalBlockLocation;
}

interface MovedBlock extends BlockToWrite {
  readonly range: WalBlockLocation;
}

/** Moves the blocks that are still needed out of the log's oldest segment, so that its file can be reused. */
export class WalRelocator {
  readonly #deps: WalRelocatorDeps;
  #running: Promise<void> | undefined;
  #stopped = false;
  #wake: () => void = () => undefined;
  /** The damaged blocks, which cannot be moved. They are not tried again. */
  readonly #damagedRanges = new WeakSet<WalBlockLocation>();
  /** The segments in which only damaged blocks are left. These segments are not tried again. */
  readonly #pinned = new WeakSet<WalSegment>();
  #bytesMoved = 0;
  /** While `evacuate` runs, the id of the newest segment that it empties; otherwise 0. */
  #evacuatedId = 0;
  #later: TimerHandle | undefined;
  /**
   * For each segment, its live bytes at their last change and the time of that change. Kept only while the log is too
   * long.
   */
  readonly #seen = new Map<WalSegment, { readonly liveBytes: number; readonly atMs: TimeMs }>();

  constructor(deps: WalRelocatorDeps) {
    this.#deps = deps;
  }

  get bytesMoved(): number {
    return this.#bytesMoved;
  }

  /** Starts moving blocks if necessary. Call it after each append. */
  check(): void {
    if (this.#running !== undefined || this.#next() === undefined) return;
    this.#running = this.#run().then(
      () => {
        this.#running = undefined;
      },
      (error: unknown) => {
        this.#running = undefined;
        this.#deps.fail(error);
      },
    );
  }

  /**
   * Moves the live blocks out of all segments up to this id, which must not include the current segment. Ends early at
   * a damaged block, or if the disk is full.
   */
  async evacuate(lastSegmentId: number): Promise<void> {
    this.#evacuatedId = lastSegmentId;
    // A run that is in flight may already have decided to end.
    await this.#running;
    this.check();
    await this.#running;
    this.#evacuatedId = 0;
  }

  /** Stops moving blocks. Resolves when no read is running any more. */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.#later?.cancel();
    this.#wake();
    await this.#running;
  }

  /** The segment whose blocks should be moved now, if any. */
  #next(): WalSegment | undefined {
    const { used, above } = this.#deps;
    if (this.#evacuatedId > 0 && !this.#stopped) {
      const live = used.find(({ liveRanges }) => liveRanges > 0);
      if (live !== undefined && live.id <= this.#evacuatedId && !this.#pinned.has(live)) return live;
    }
    const oldest = used[0];
    if (this.#stopped || used.length <= above || oldest === undefined) {
      this.#seen.clear();
      return undefined;
    }
    this.#recordLiveBytes();
    if (oldest === this.#deps.current() || oldest.liveRanges === 0 || this.#pinned.has(oldest)) return undefined;
    if (!this.#gains(GAIN_PART)) return undefined;
    return this.#hasStoppedShrinking(oldest) ? oldest : undefined;
  }

  /**
   * True if, for some n, moving the live blocks out of the n oldest segments would free at least the fraction `part` of
   * the total size of those segments. The current segment is never among them.
   */
  #gains(part: number): boolean {
    const current = this.#deps.current();
    let bytes = 0;
    let freeBytes = 0;
    for (const segment of this.#deps.used) {
      if (segment === current) return false;
      bytes += segment.length;
      freeBytes += reclaimableBytes(segment);
      if (freeBytes >= bytes * part) return true;
    }
    return false;
  }

  /**
   * True if the oldest segment has stopped shrinking by itself. Moving the blocks of a replica that is about to be
   * compacted is wasted work. With many such replicas, an overlong log would do nothing but rewrite itself.
   */
  #hasStoppedShrinking(oldest: WalSegment): boolean {
    const { env, delayMs } = this.#deps;
    if (this.#isHurried && oldest.liveBytes <= oldest.length * REST_PART) return true;
    const quietMs = env.now() - (this.#seen.get(oldest)?.atMs ?? env.now());
    if (quietMs >= delayMs) return true;
    // Check again later by timer. An append would trigger a check too, but appends may be waiting for the space.
    this.#later ??= env.timers.after(delayMs - quietMs, () => {
      this.#later = undefined;
      this.check();
    });
    return false;
  }

  /**
   * Records when the live bytes of each segment last changed noticeably (see `PROGRESS_PART`). It tracks all segments,
   * not only the oldest, because they shrink together. So when the next segment becomes the oldest, its wait for
   * `delayMs` need not start from zero.
   */
  #recordLiveBytes(): void {
    const { env, used } = this.#deps;
    const nowMs = env.now();
    for (const segment of used) {
      const { liveBytes } = segment;
      const seen = this.#seen.get(segment);
      const isQuiet = seen !== undefined && liveBytes <= seen.liveBytes;
      if (isQuiet && liveBytes > seen.liveBytes * (1 - PROGRESS_PART)) continue;
      this.#seen.set(segment, { liveBytes, atMs: nowMs });
    }
    if (this.#seen.size <= used.length) return;
    for (const segment of this.#seen.keys()) if (!used.includes(segment)) this.#seen.delete(segment);
  }

  /**
   * True if the log is far too long (`HURRY_SEGMENTS`), and moving the live blocks out of its oldest segments frees
   * enough space (`HURRY_GAIN_PART`). Appends may then be waiting for that space, so blocks are moved at full speed.
   */
  get #isHurried(): boolean {
    return this.#deps.used.length > this.#deps.above + HURRY_SEGMENTS && this.#gains(HURRY_GAIN_PART);
  }

  async #run(): Promise<void> {
    for (let segment = this.#next(); segment !== undefined; segment = this.#next()) {
      const moves = this.#movesOf(segment);
      if (moves.length === 0) this.#pinned.add(segment);
      for (let at = 0; at < moves.length && !this.#stopped;) {
        const chunk = chunkOf(moves, at);
        at += chunk.length;
        const bytes = await this.#move(chunk);
        if (bytes < 0) return;
        await this.#pause(bytes);
      }
    }
  }

  #movesOf(segment: WalSegment): Move[] {
    const moves: Move[] = [];
    for (const replica of this.#deps.table.values()) {
      for (const range of replica.log.filter((r) => r.segment === segment && !this.#damagedRanges.has(r))) {
        moves.push({ replica, range });
      }
    }
    return moves;
  }

  /** Returns the number of bytes moved, or −1 if there was no space for them. */
  async #move(chunk: readonly Move[]): Promise<number> {
    const blocks = new Map<WalBlockLocation, Uint8Array>();
    for (const move of chunk) {
      const bytes = await this.#read(move);
      if (bytes !== undefined) blocks.set(move.range, bytes);
    }
    let relocation: Relocation | undefined;
    try {
      await this.#deps.append(() => {
        relocation = this.#stopped ? undefined : Relocation.of(chunk, blocks);
        return relocation;
      });
    } catch (error) {
      if (!isOpError(error)) throw error;
      if (error.code === "DL_ERR_CLOSED") return -1;
      this.#deps.env.logger.warn({ error: errorText(error) }, "no room to move blocks of the oldest log segment");
      await this.#wait(RETRY_MS);
      return -1;
    }
    const bytes = relocation?.bodyBytes ?? 0;
    this.#bytesMoved += bytes;
    return bytes;
  }

  /** Reads and verifies a block. Returns undefined if it was dropped from the log meanwhile, or is damaged. */
  async #read({ replica, range }: Move): Promise<Uint8Array | undefined> {
    if (!replica.log.holds(range)) return undefined;
    const bytes = new Uint8Array(range.length);
    try {
      const count = await range.segment.handle?.read(bytes, range.offset);
      if (count !== bytes.length)
        throw new MalformedError(`short read of a log segment: got ${count ?? 0} of ${bytes.length} bytes`);
      const block = parseBlock(bytes, replica.shardId, this.#deps.env.crc32);
      if (block.term !== range.term || block.first > range.first || block.last < range.last) {
        throw new MalformedError(`unexpected block with entries [${block.first}, ${block.last}] of term ${block.term}`);
      }
      return bytes;
    } catch (error) {
      if (!replica.log.holds(range)) return undefined;
      this.#damagedRanges.add(range);
      const { segment, offset } = range;
      const where = {
        replica: describeReplicaKey(replica),
        segment: segment.fileName,
        offset,
        error: errorText(error),
      };
      this.#deps.env.logger.error(where, "a block of the log is damaged");
      return undefined;
    }
  }

  #pause(bytes: number): Promise<void> {
    if (this.#isHurried) return Promise.resolve();
    const ms = Math.floor((bytes * 1000) / this.#deps.bytesPerSecond);
    return ms === 0 ? Promise.resolve() : this.#wait(ms);
  }

  /** Waits, but returns early after `stop`. */
  #wait(ms: number): Promise<void> {
    if (this.#stopped) return Promise.resolve();
    return new Promise((resolve) => {
      const pause = this.#deps.env.timers.after(ms, resolve);
      this.#wake = () => {
        pause.cancel();
        resolve();
      };
    });
  }
}

/**
 * Returns how many bytes are gained by moving a segment's live blocks (those still in a replica's log) elsewhere.
 *
 * Normally the gain is the segment's length minus its live bytes. That includes the padding of the segment's frames,
 * because moving packs the blocks densely. But if the segment mostly contains blocks that were already moved once,
 * moving them again saves no padding. For such a segment, only the bytes of dropped entries count.
 */
export function reclaimableBytes({ length, placedBytes, movedBytes, liveBytes }: WalSegment): number {
  const isPacked = movedBytes * 2 >= length;
  return (isPacked ? placedBytes : length) - liveBytes;
}

function chunkOf(moves: readonly Move[], at: number): Move[] {
  const chunk: Move[] = [];
  let bytes = 0;
  for (let i = at; i < moves.length; i++) {
    const move = moves[i] as Move;
    bytes += move.range.length;
    if (chunk.length > 0 && bytes > CHUNK_BYTES_MAX) break;
    chunk.push(move);
  }
  return chunk;
}

/** One append of moved blocks, with one record per replica. */
class Relocation implements PreparedAppend {
  readonly hasBlocks = false;
  readonly bodyBytes: number;
  readonly #parts: readonly { readonly replica: WalReplica; readonly blocks: readonly MovedBlock[] }[];

  private constructor(parts: ReadonlyMap<WalReplica, readonly MovedBlock[]>) {
    this.#parts = [...parts].map(([replica, blocks]) => ({ replica, blocks }));
    this.bodyBytes = this.#parts.reduce((sum, { blocks }) => sum + relocationRecordBytes(blocks), 0);
  }

  /**
   * Builds the append from the blocks of `chunk` that are still in the log, with their current first and last index.
   * The log does not change between this call and `apply`.
   */
  static of(chunk: readonly Move[], read: ReadonlyMap<WalBlockLocation, Uint8Array>): Relocation | undefined {
    const parts = new Map<WalReplica, MovedBlock[]>();
    for (const { replica, range } of chunk) {
      const bytes = read.get(range);
      if (bytes === undefined || !replica.log.holds(range) || replica.damage !== undefined) continue;
      const { first, last } = range;
      parts.getOrInsert(replica, []).push({ first, last, bytes, range });
    }
    return parts.size === 0 ? undefined : new Relocation(parts);
  }

  get recordCount(): number {
    return this.#parts.length;
  }

  write(frame: FrameBuilder, { sequence, segment, offset }: FramePosition): WalBlockLocation[] {
    const ranges: WalBlockLocation[] = [];
    for (const { replica, blocks } of this.#parts) {
      frame.record(replica, replica.lastSequence, relocationRecordBytes(blocks));
      writeRelocationRecord(frame, blocks, ({ first, last, bytes, range }, at) => {
        // Recovery would report the replica as damaged, or bring back entries that were overwritten.
        assert(replica.log.holds(range), "a moved block is still in its log");
        ranges.push({ first, last, term: range.term, segment, offset: offset + at, length: bytes.length });
      });
      replica.lastSequence = sequence;
    }
    return ranges;
  }

  apply(ranges: readonly WalBlockLocation[]): readonly ReplicaKey[] {
    let next = 0;
    for (const { replica, blocks } of this.#parts) {
      for (let i = 0; i < blocks.length; i++) {
        const isPlaced = replica.placeRange(ranges[next++] as WalBlockLocation);
        assert(isPlaced, "the log does not change while its blocks are moved");
      }
    }
    return [];
  }
}
