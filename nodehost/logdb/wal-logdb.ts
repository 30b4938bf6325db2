/**
 * LogDb on a write-ahead log. Each append is one frame and one durable write. One append is in flight at a time, and
 * the others wait in order.
 *
 * Invariants: the state in memory changes only after the frame is durable. A failed or overdue write stops the log
 * permanently (`#fail`), because a successful retry would not prove that the data is durable. A full disk is detected
 * when a new segment is created, before anything of the append is written. A failed assertion also stops the log
 * permanently, because the state in memory can no longer be trusted.
 */

import type { Env } from "../../shared/env/env.js";
import { errorText, FatalStorageError, isOpError, OpError } from "../../shared/errors.js";
import type { EntryBlock } from "../../shared/raft/block.js";
import type { Index, Term } from "../../shared/types/ids.js";
import type { CheckpointStore } from "./checkpoint-store.js";
import type { LogDb, LogDbMetrics, LogUpdate, RecoveredReplica, Recovery, ReplicaKey } from "./port.js";
import type { RecoveredBlocks } from "./recovered-blocks.js";
import type { LogDiskUsage, LogDiskUsageReporter, LogSpaceState, ShrinkableLog } from "./types.js";
import { describeReplicaKey } from "./update-check.js";
import { type PreparedAppend, prepareAppend, type WalReplicaRegistry } from "./wal-batch.js";
import { WalEraser } from "./wal-eraser.js";
import { MovedError, readBlocks } from "./wal-reader.js";
import { reclaimableBytes, WalRelocator } from "./wal-relocator.js";
import type { WalBlockLocation } from "./wal-replica.js";
import { encodeNumberRow, MIN_DURABLE_SEQUENCE_ROW_KEY, removedReplicaRowKey } from "./wal-rows.js";
import { WalWriter, type WalWriterOptions } from "./wal-writer.js";

/** The metrics of the write-ahead log. */
export interface WalMetrics extends LogDbMetrics {
  /** Bytes that were written again to free old segments; part of bytesWritten. */
  readonly relocatedBytes: number;
}

/** A `LogDb` on a write-ahead log, which can also report and reduce its disk usage. */
export interface WalLogDb extends LogDb, Required<ShrinkableLog>, Required<LogDiskUsageReporter> {
  room(): LogSpaceState;
  metrics(): WalMetrics;
}

/** The recovered state from which the log continues. */
export interface WalStartState extends WalWriterOptions {
  readonly recovery: Recovery;
  readonly copies: RecoveredBlocks;
  readonly replicas: WalReplicaRegistry;
  /**
   * Removed replicas whose removal is so far recorded only in frames (the log's writes), and not yet in the checkpoint
   * store.
   */
  readonly removedNow: readonly ReplicaKey[];
  /** The number of removed replicas whose entries are already erased (wal-eraser.ts). */
  readonly erasedCount: number;
  readonly eraseAfterMs: number;
  readonly store: CheckpointStore;
  readonly sealAfterMs: number;
  readonly relocation: { readonly above: number; readonly bytesPerSecond: number; readonly delayMs: number };
  readonly onFatal: (error: FatalStorageError) => void;
}

/** How long to wait before retrying the release of old segments after the disk was full. */
const RETIRE_RETRY_MS = 1_000;

interface Job {
  /**
   * Builds the append, after all earlier jobs have settled. Returns undefined if there is nothing to write. Throws an
   * OpError to refuse the append.
   */
  readonly make: () => PreparedAppend | undefined;
  readonly resolve: (sequence: number) => void;
  readonly reject: (error: Error) => void;
  readonly sinceMs: number;
  /** Set if the job appends nothing, and runs this step instead, such as a switch to a new segment. */
  readonly step: (() => Promise<void>) | undefined;
}

/** The implementation of `WalLogDb`. It queues appends, and writes each of them durably as one frame. */
export class WalLogDbImpl implements WalLogDb {
  readonly #start: WalStartState;
  readonly #env: Env;
  readonly #replicas: WalReplicaRegistry;
  readonly #writer: WalWriter;
  readonly #relocator: WalRelocator;
  readonly #eraser: WalEraser;
  readonly #queue: Job[] = [];
  readonly #whenIdle: (() => void)[] = [];
  #busy = false;
  #sealArmed = false;
  #retiring = false;
  #retireAfterMs = 0;
  #removedRows: ReplicaKey[];
  #fatal: FatalStorageError | undefined;
  #closing: Promise<void> | undefined;
  #serial = 0;
  #appends = 0;

  constructor(start: WalStartState) {
    this.#start = start;
    this.#env = start.env;
    this.#replicas = start.replicas;
    this.#writer = new WalWriter(start, start.replicas.table);
    this.#removedRows = [...start.removedNow];
    this.#relocator = new WalRelocator({
      env: start.env,
      table: start.replicas.table,
      used: start.segments.used,
      current: () => this.#writer.segment,
      append: (make) => this.#enqueue(make),
      fail: (error) => this.#fail(error),
      ...start.relocation,
    });
    this.#eraser = new WalEraser({
      env: start.env,
      removed: start.replicas.removed,
      segments: start.segments,
      writer: this.#writer,
      relocator: this.#relocator,
      erasedCount: start.erasedCount,
      delayMs: start.eraseAfterMs,
      betweenAppends: (step) => this.#betweenAppends(step),
      retire: () => this.#retireNow(),
      fail: (error) => this.#fail(error),
    });
  }

  recovery(): Recovery {
    return this.#start.recovery;
  }

  state(key: ReplicaKey): RecoveredReplica | undefined {
    return this.#replicas.table.get(key)?.recovered();
  }

  list(): { readonly present: readonly ReplicaKey[]; readonly removed: readonly ReplicaKey[] } {
    const present = [...this.#replicas.table.values()].map(({ shardId, replicaId }) => ({ shardId, replicaId }));
    return { present, removed: this.#replicas.removed.list() };
  }

  isRemoved(key: ReplicaKey): boolean {
    return this.#replicas.removed.has(key);
  }

  append(updates: readonly LogUpdate[]): Promise<number> {
    return this.#enqueue(() => {
      if (updates.length === 0) return undefined;
      this.#serial += 1;
      return prepareAppend(updates, this.#replicas, this.#serial);
    });
  }

  #betweenAppends(step: () => Promise<void> | void): Promise<number> {
    return this.#enqueue(
      () => undefined,
      async () => await step(),
    );
  }

  #enqueue(make: () => PreparedAppend | undefined, step?: () => Promise<void>): Promise<number> {
    if (this.#fatal !== undefined) return Promise.reject(this.#fatal);
    if (this.#closing !== undefined) return Promise.reject(closed());
    return new Promise((resolve, reject) => {
      this.#queue.push({ make, resolve, reject, sinceMs: this.#env.now(), step });
      if (!this.#busy) this.#pump();
    });
  }

  durableSequence(): number {
    return this.#writer.sequence;
  }

  async read(key: ReplicaKey, first: Index, last: Index, maxBytes: number): Promise<readonly EntryBlock[]> {
    if (this.#fatal !== undefined) throw this.#fatal;
    for (;;) {
      const replica = this.#replicas.table.get(key);
      if (replica === undefined) throw new OpError("DL_ERR_INVALID_ARGUMENT", `${describeReplicaKey(key)} is not here`);
      try {
        return await readBlocks(replica, { first, last, maxBytes }, this.#env.crc32, this.#start.copies);
      } catch (error) {
        // The block was compacted or moved during the read. Try again: the read is then refused, or uses the new
        // position.
        if (!(error instanceof MovedError)) throw error;
      }
    }
  }

  term(key: ReplicaKey, index: Index): Term | undefined {
    return this.#replicas.table.get(key)?.log.term(index);
  }

  appendAgeMs(): number {
    const head = this.#queue[0];
    return head === undefined ? 0 : this.#env.now() - head.sinceMs;
  }

  metrics(): WalMetrics {
    const { segments, store } = this.#start;
    return {
      appends: this.#appends,
      ...this.#writer.totals,
      segments: segments.used.length,
      diskBytes: segments.diskBytes + store.diskBytes(),
      relocatedBytes: this.#relocator.bytesMoved,
    };
  }

  room(): LogSpaceState {
    return this.#writer.room;
  }

  use(): LogDiskUsage {
    const { used } = this.#start.segments;
    let segments = 0;
    let bytes = 0;
    let neededBytes = 0;
    for (const segment of used) {
      segments += 1;
      bytes += segment.length;
      neededBytes += segment.length - reclaimableBytes(segment);
      // Segments after the current one are empty.
      if (segment === this.#writer.segment) break;
    }
    return { segments, bytes, neededBytes, holders: () => this.#replicas.table.values() };
  }

  pinning(): readonly ReplicaKey[] {
    const oldest = this.#start.segments.used[0];
    const keys: ReplicaKey[] = [];
    if (oldest === undefined || oldest === this.#writer.segment) return keys;
    if (oldest.liveRanges === 0) return keys;
    for (const { log, shardId, replicaId } of this.#replicas.table.values()) {
      if (log.some((range) => range.segment === oldest)) keys.push({ shardId, replicaId });
    }
    return keys;
  }

  lastInOldestSegment(key: ReplicaKey): Index {
    const [oldest] = this.#start.segments.used;
    return this.#replicas.table.get(key)?.log.findLast((range) => range.segment === oldest)?.last ?? 0;
  }

  compactionIndexFor(key: ReplicaKey, bytes: number): Index {
    return this.#replicas.table.get(key)?.log.compactionIndexFor(bytes) ?? 0;
  }

  returnDisk(): Promise<void> {
    return this.#onFiles(() => this.#start.segments.trim());
  }

  /** Runs a file operation. Any failure except a full disk stops the log permanently. */
  async #onFiles(work: () => Promise<void>): Promise<void> {
    if (this.#fatal !== undefined) throw this.#fatal;
    if (this.#closing !== undefined) throw closed();
    try {
      await work();
    } catch (error) {
      if (!isOpError(error)) this.#fail(error);
      throw this.#fatal ?? error;
    }
  }

  limitSegments(bytes: number): void {
    this.#start.segments.lengthMax = bytes;
  }

  async shrink(segmentBytes: number): Promise<void> {
    const { segments } = this.#start;
    await this.#onFiles(() => segments.trim());
    await this.#betweenAppends(() => this.#writer.shorten(segmentBytes));
    await this.#retireNow();
    await this.#onFiles(() => segments.trim());
  }

  /** Like `#retire`, but resolves when the segments are released. */
  async #retireNow(): Promise<void> {
    const { segments } = this.#start;
    // A release of old segments that was already in flight may have missed some unused segments, so wait for it and
    // release again.
    await this.#onFiles(() => segments.idle());
    await this.#enqueue(() => {
      this.#retire();
      return undefined;
    });
    await this.#onFiles(() => segments.idle());
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  /** Creates the first segment when recovery found none to continue in. */
  async begin(): Promise<void> {
    await this.#writer.rotate(0);
  }

  /**
   * Call this method when recovery has finished. From then on, the log writes a seal once it has been idle for
   * `sealAfterMs`. A seal is an empty frame which proves that the previous frame was durable (see `WalWriter.seal`).
   */
  opened(): void {
    this.#eraser.check();
    this.#start.copies.freeLater(this.#env.timers);
    this.#idle();
  }

  /** Called when an operation exceeds the write deadline. */
  overdue(what: string): void {
    this.#fail(new FatalStorageError(`${what} did not settle in time`, { stuck: true }));
  }

  /** Starts the queued jobs, one append at a time. */
  #pump(): void {
    while (!this.#busy && this.#fatal === undefined) {
      const job = this.#queue[0];
      if (job === undefined) {
        this.#idle();
        return;
      }
      if (job.step === undefined) this.#begin(job);
      else this.#runStep(job, job.step);
    }
  }

  /** Starts the write of a job. The job stays at the head of the queue until it settles. */
  #begin(job: Job): void {
    try {
      const append = job.make();
      if (append === undefined) {
        this.#queue.shift();
        job.resolve(this.#writer.sequence);
        return;
      }
      const bytes = this.#writer.frameBytes(append);
      this.#busy = true;
      if (this.#writer.fits(bytes, append.hasBlocks)) this.#write(job, append);
      else this.#writeInNext(job, append, bytes);
    } catch (error) {
      if (isOpError(error)) this.#refuse(error);
      else this.#fail(error);
    }
  }

  #write(job: Job, append: PreparedAppend): void {
    const { durable, ranges } = this.#writer.write(append);
    durable.then(
      () => this.#settled(job, append, ranges),
      (error: unknown) => this.#fail(error),
    );
  }

  #writeInNext(job: Job, append: PreparedAppend, bytes: number): void {
    this.#writer.rotate(bytes).then(
      () => {
        try {
          if (this.#fatal === undefined) this.#write(job, append);
        } catch (error) {
          this.#fail(error);
        }
      },
      (error: unknown) => this.#notRotated(error),
    );
  }

  #runStep(job: Job, step: () => Promise<void>): void {
    this.#busy = true;
    step().then(
      () => {
        this.#queue.shift();
        this.#busy = false;
        job.resolve(this.#writer.sequence);
        this.#pump();
      },
      (error: unknown) => this.#notRotated(error),
    );
  }

  #notRotated(error: unknown): void {
    if (!isOpError(error) || this.#fatal !== undefined) {
      this.#fail(error);
      return;
    }
    this.#refuse(error);
    this.#pump();
  }

  /** Rejects the job at the head of the queue. Nothing of it has been written. */
  #refuse(error: OpError): void {
    const job = this.#queue.shift();
    this.#busy = false;
    job?.reject(error);
  }

  #settled(job: Job, append: PreparedAppend, ranges: readonly WalBlockLocation[]): void {
    try {
      const removed = append.apply(ranges);
      if (removed.length > 0) {
        this.#removedRows.push(...removed);
        this.#eraser.check();
      }
    } catch (error) {
      this.#fail(error);
      return;
    }
    this.#appends += 1;
    this.#queue.shift();
    this.#busy = false;
    this.#writer.prepareAhead((error) => this.#fail(error));
    this.#retire();
    this.#relocator.check();
    job.resolve(this.#writer.sequence);
    this.#pump();
  }

  /**
   * Releases the oldest segments that have no live entries. Must be called between two jobs of the queue, or the last
   * checkpoint could be lost. Each segment begins with a checkpoint frame, which has the state of all replicas. During
   * a job, the current segment may be new, and its checkpoint frame may not be durable yet. The old segments then hold
   * the only checkpoint.
   */
  #retire(): void {
    const { segments } = this.#start;
    const { used } = segments;
    const current = this.#writer.segment;
    if (this.#retiring || used[0] === current || used[0]?.liveRanges !== 0) return;
    const count = used.findIndex((segment) => segment === current || segment.liveRanges > 0);
    if (this.#env.now() < this.#retireAfterMs) return;
    this.#retiring = true;
    const removed = this.#removedRows;
    segments.retire(count, this.#takeRows()).then(
      () => {
        this.#retiring = false;
      },
      (error: unknown) => {
        if (!isOpError(error)) {
          this.#fail(error);
          return;
        }
        // The disk is full, and no segment was released. Restore the state, so that the first append after the delay
        // tries again.
        this.#retiring = false;
        this.#retireAfterMs = this.#env.now() + RETIRE_RETRY_MS;
        this.#removedRows.unshift(...removed);
      },
    );
  }

  /**
   * Returns rows for the checkpoint store that record the removed replicas and the last durable sequence. Until these
   * rows are committed, only the log's frames hold that information. So the rows must be durable before old frames are
   * released.
   */
  #takeRows(): { key: string; value: Uint8Array }[] {
    const value = encodeNumberRow(this.#writer.sequence);
    const rows = this.#removedRows.map((key) => ({ key: removedReplicaRowKey(key), value }));
    this.#removedRows = [];
    return [...rows, { key: MIN_DURABLE_SEQUENCE_ROW_KEY, value }];
  }

  #idle(): void {
    if (this.#whenIdle.length > 0) for (const resolve of this.#whenIdle.splice(0)) resolve();
    if (!this.#writer.sealed && !this.#sealArmed && this.#closing === undefined) {
      this.#armSeal(this.#start.sealAfterMs);
    }
  }

  #armSeal(delayMs: number): void {
    this.#sealArmed = true;
    this.#env.timers.after(delayMs, () => {
      this.#sealArmed = false;
      if (this.#busy || this.#writer.sealed || this.#fatal !== undefined || this.#closing !== undefined) return;
      const restMs = this.#writer.lastWriteMs + this.#start.sealAfterMs - this.#env.now();
      if (restMs > 0) this.#armSeal(restMs);
      else this.#seal();
    });
  }

  #seal(): void {
    const durable = this.#writer.seal();
    if (durable === undefined) return;
    this.#busy = true;
    durable.then(
      () => {
        this.#busy = false;
        this.#pump();
      },
      (error: unknown) => this.#fail(error),
    );
  }

  async #close(): Promise<void> {
    const stopped = Promise.all([this.#relocator.stop(), this.#eraser.stop()]);
    // Do not wait for them after a fatal failure: they may be stuck in a disk operation that never settles.
    if (this.#fatal === undefined) await stopped;
    await this.#becomeIdle();
    if (this.#fatal === undefined && !this.#writer.sealed) this.#seal();
    await this.#becomeIdle();
    if (this.#fatal === undefined) {
      try {
        await this.#start.segments.commit(this.#takeRows());
      } catch (error) {
        // A full disk is harmless here: the rows only repeat what recovery can also read from the log's frames.
        if (isOpError(error)) this.#env.logger.warn({ error: errorText(error) }, "no room for rows at close");
        else this.#fail(error);
      }
    }
    this.#start.watch.stop();
    this.#writer.stop();
    const released = this.#release();
    // After a fatal failure, a file operation may never settle, so do not wait for the release then.
    if (this.#fatal === undefined) await released;
  }

  async #becomeIdle(): Promise<void> {
    if (this.#busy && this.#fatal === undefined) await new Promise<void>((resolve) => this.#whenIdle.push(resolve));
  }

  async #release(): Promise<void> {
    const { segments, store } = this.#start;
    try {
      await segments.idle();
      await segments.closeFiles();
      await store.close();
    } catch (error) {
      this.#env.logger.warn({ error: errorText(error) }, "closing the log failed");
    }
  }

  #fail(cause: unknown): void {
    if (this.#fatal !== undefined) return;
    const stuck = cause instanceof FatalStorageError && cause.stuck;
    const error = new FatalStorageError(`the log cannot be written: ${errorText(cause)}`, { cause, stuck });
    this.#fatal = error;
    this.#writer.stop();
    this.#relocator.stop().catch(() => undefined);
    void this.#eraser.stop();
    this.#start.watch.stop();
    for (const { reject } of this.#queue.splice(0)) reject(error);
    for (const resolve of this.#whenIdle.splice(0)) resolve();
    this.#start.onFatal(error);
  }
}

function closed(): OpError {
  return new OpError("DL_ERR_CLOSED", "the log is closed", { outcome: "rejected" });
}
