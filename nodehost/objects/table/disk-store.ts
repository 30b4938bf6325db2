/**
 * The tables of one replica in one LMDB. Their changes are committed in the background. Each commit also writes the
 * summary record in table 0, in the same transaction. The summary is an encoded value (value.ts) that holds the version
 * of this layout, whether the store is complete, and the totals of each table.
 *
 * Invariant: LMDB holds the tables as they were at one call of `write`, unless the summary says that they are not
 * complete. In that case a snapshot was being restored, and the next start drops everything.
 */

import { OpError } from "../../../shared/errors.js";
import { decodeValue, encodeValue } from "../../../shared/objects/value.js";
import { estimateDirtyPageBytes } from "../../../shared/types/change-budget.js";
import {
  type CheckedLmdb,
  hasMostlyFreePages,
  type LmdbChange,
  type LmdbRewriteQueue,
  type LmdbRewriteResult,
  LmdbWriter,
  lmdbPageUsageOf,
  lmdbUsedBytesOf,
  type OpenOptions,
  openCheckedLmdb,
  POOLED_VALUE_ENCODING,
  writeLmdbBatch,
} from "../../lmdb/index.js";
import { DiskTable, type DiskTableTotals } from "./disk-table.js";
import type { ValueCodec } from "./port.js";
import { type CorruptionHandler, encodeRecordName, LmdbRecordStore } from "./records.js";
import type { TableCache } from "./table-cache.js";

const VERSION = 1;
const CHECK_PROGRAM = new URL("./check-main.js", import.meta.url);
const SUMMARY = encodeRecordName(0, "", "");
/**
 * The free pages that are reserved for deletions: `bytes`, or `share` of the file if that is more. Even a deletion
 * needs free pages, because a commit copies each page that it changes.
 */
const KEPT_FREE = { bytes: 2 * 1024 * 1024, share: 1 / 8 };
/**
 * A scan of a store above this size always uses file read-ahead, even if the file seems to be in the page cache. For so
 * large a store, starting the read-ahead only after a cache miss would stall the scan for too long.
 */
const LATE_READ_AHEAD_BYTES_MAX = 128 * 1024 * 1024;

/** The record in table 0, which describes the whole store. */
export interface DiskStoreSummary {
  readonly version: number;
  readonly isComplete: boolean;
  /** The totals of each table. The field name is part of the stored format, so it must not change. */
  readonly sheets: readonly DiskTableTotals[];
}

export type { LmdbRewriteQueue, LmdbRewriteResult };
/** The type of the function that opens an LMDB directory. */
export type LmdbOpenFunction = typeof openCheckedLmdb;
type OpenTable = Pick<
  DiskTable<unknown>,
  "changedBytes" | "changes" | "loadedPageBytes" | "totals" | "write" | "release"
>;

/** Returns the number of keys in a table, under all its prefixes. */
export function totalKeyCount({ counts }: DiskTableTotals): number {
  return [...counts.values()].reduce((all, count) => all + count, 0);
}

/** Returns a function that opens an LMDB directory with these options. */
export function createLmdbOpener(options: OpenOptions): LmdbOpenFunction {
  return (directory, read) =>
    openCheckedLmdb(directory, read, { ...options, coding: POOLED_VALUE_ENCODING, checkProgram: CHECK_PROGRAM });
}

/** The tables of one replica, stored in one LMDB. */
export class DiskStore {
  readonly #lmdb: CheckedLmdb;
  readonly #writer: LmdbWriter;
  readonly #records: LmdbRecordStore;
  readonly #cache: TableCache;
  #stored: readonly DiskTableTotals[] = [];
  #tables: OpenTable[] = [];
  /** `usedBytes` after the last commit. */
  #committedBytes: number;

  private constructor(lmdb: CheckedLmdb, cache: TableCache, onDamage: CorruptionHandler) {
    this.#lmdb = lmdb;
    this.#writer = new LmdbWriter(lmdb.directory, lmdb.mark);
    this.#committedBytes = this.usedBytes;
    this.#records = new LmdbRecordStore(lmdb, onDamage);
    this.#cache = cache;
  }

  /** Opens the store. Rejects with DL_ERR_LOGDB_CORRUPT, DL_ERR_VERSION or DL_ERR_DISK_FULL. */
  static open(
    directory: string,
    cache: TableCache,
    onDamage: CorruptionHandler,
    open = createLmdbOpener({}),
  ): Promise<DiskStore> {
    const read = async (lmdb: CheckedLmdb): Promise<DiskStore> => {
      const store = new DiskStore(lmdb, cache, onDamage);
      await store.#read();
      return store;
    };
    return open(directory, read);
  }

  get rewrite(): LmdbRewriteResult | undefined {
    return this.#lmdb.rewrite;
  }

  /** True if deletions have left so many free pages that the file can store more changes without growing. */
  get hasFreePages(): boolean {
    const { bytes, usedBytes } = lmdbPageUsageOf(this.#lmdb.db);
    return bytes - usedBytes - this.changedBytes >= Math.max(KEPT_FREE.bytes, KEPT_FREE.share * bytes);
  }

  get usedBytes(): number {
    return lmdbUsedBytesOf(this.#lmdb.db);
  }

  /** True if the next `open` would rewrite the file. */
  get isMostlyFree(): boolean {
    return hasMostlyFreePages(this.#lmdb.db);
  }

  get changedBytes(): number {
    return this.#tables.reduce((sum, { changedBytes }) => sum + changedBytes, 0);
  }

  /** Estimate of the pages that LMDB copies to commit the changes. */
  get changedPageBytes(): number {
    let [changes, loadedBytes] = [0, 0];
    for (const table of this.#tables) {
      changes += table.changes;
      loadedBytes += table.loadedPageBytes;
    }
    return loadedBytes + estimateDirtyPageBytes(changes, this.#committedBytes + this.changedBytes / 2);
  }

  get isCold(): boolean {
    return this.#records.isCold;
  }

  get isUnchecked(): boolean {
    return this.#lmdb.isUnchecked?.() === true;
  }

  /** Runs `read` with file read-ahead. `read` must iterate over the views of the tables in table order. */
  scan(read: Parameters<LmdbRecordStore["scan"]>[0]): Promise<void> {
    return this.#records.scan(read, () => this.#committedBytes > LATE_READ_AHEAD_BYTES_MAX || this.isCold);
  }

  /**
   * Opens the next table. Tables are identified by position, so they must be opened in the same order after each `open`
   * and `clear`.
   */
  table<Value>(kind: ValueCodec<Value>): DiskTable<Value> {
    const at = this.#tables.length;
    const place = { number: at + 1, records: this.#records, cache: this.#cache };
    const table = new DiskTable(place, kind, this.#stored[at] ?? { counts: new Map(), sum: 0 });
    this.#tables.push(table);
    return table;
  }

  /**
   * Commits the changes, and resolves when they are durable. The changes are collected synchronously, during this call,
   * unless the previous commit found the disk full. `prepare` is called just before they are collected. Calls must not
   * overlap. A failed call may be retried.
   */
  async write(isComplete = true, prepare?: () => void): Promise<void> {
    let finishes: (() => void)[] = [];
    if (isComplete) this.#records.appendAfter(undefined);
    await this.#writer.commit(() => {
      prepare?.();
      const summary = this.#encodeSummary(
        isComplete,
        this.#tables.map((table) => table.totals()),
      );
      const changes: LmdbChange[] = [];
      finishes = this.#tables.map((table) => table.write(changes));
      return writeLmdbBatch(this.#lmdb.db, { clears: this.#records.areDiscarded, changes, summary });
    });
    this.#records.onCommitted();
    this.#records.areDiscarded = false;
    this.#committedBytes = this.usedBytes;
    for (const finish of finishes) finish();
  }

  /**
   * Drops all tables in the transaction of the next `write`, so a crash leaves either the old or the new state. No
   * write may be in flight.
   */
  discard(): void {
    this.#release();
    this.#records.areDiscarded = true;
  }

  /** Drops all tables, and leaves the store incomplete. */
  async clear(): Promise<void> {
    this.#release();
    const summary = this.#encodeSummary(false, []);
    await this.#writer.commit(() => writeLmdbBatch(this.#lmdb.db, { clears: true, summary }));
    this.#records.appendAfter(SUMMARY);
    this.#records.areDiscarded = false;
  }

  /** Reads all records in a child process, while the store stays in use. Rejects as `checkLiveLmdb` does. */
  async checkRecords(signal: AbortSignal): Promise<void> {
    await this.#lmdb.check?.(signal);
  }

  async close(): Promise<void> {
    this.#release();
    await this.#records.close();
  }

  #release(): void {
    this.#records.verifier.onDeleted();
    for (const table of this.#tables) table.release();
    this.#tables = [];
    this.#stored = [];
  }

  #encodeSummary(isComplete: boolean, sheets: readonly DiskTableTotals[]): LmdbChange {
    const summary: DiskStoreSummary = { version: VERSION, isComplete, sheets };
    return this.#records.encode(SUMMARY, { hash: 0, body: encodeValue(summary, "the summary of a table") });
  }

  async #read(): Promise<void> {
    const { db, file } = this.#lmdb;
    const record = this.#records.get(SUMMARY);
    if (record === undefined) {
      for (const _ of db.getKeys({ limit: 1 })) throw this.#records.damaged("the summary record is missing");
      return;
    }
    const { version, isComplete, sheets: tables } = decodeValue(record.body) as DiskStoreSummary;
    if (version !== VERSION)
      throw new OpError("DL_ERR_VERSION", `${file} has format ${version}: install a newer version of Drumline`);
    if (!isComplete) return await this.clear();
    this.#stored = tables;
  }
}
