/**
 * The state machine of an object shard with its tables on disk. It applies the same entries and writes the same
 * snapshots as the in-memory state machine. One table has the objects, and one has their rows. Answers, alarms and
 * messages stay in memory, and a third table mirrors them.
 *
 * Invariants: each transaction stores the whole state at one log index, and later entries are replayed from the log. If
 * a read hits corrupt data, only the call that made the read fails. Once a state change has thrown, for example because
 * of corrupt data or a failed assertion, the state in memory is neither read nor written anymore.
 */

import { errorText, isDiskFull, type OpError } from "../../../shared/errors.js";
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import { HAS_FREE_PAGES } from "../../../shared/types/capacity.js";
import { STORE_COMMIT_THRESHOLD_BYTES, UncommittedChangeBudget } from "../../../shared/types/change-budget.js";
import { DISK_SHARD_OBJECT_CACHE } from "../../../shared/types/heap.js";
import { BOOKKEEPING_BYTES, ESTIMATE_STATE_BYTES, VERIFY_CHECKSUMS } from "../../../shared/types/storage.js";
import type {
  OnDiskStateMachine,
  OnDiskStateMachineEnv,
  PartialBatchUpdater,
  Result,
  SmEntry,
  SnapshotSink,
  SnapshotSource,
} from "../../rsm/state-machine.js";
import {
  createLmdbOpener,
  DiskStore,
  type LmdbOpenFunction,
  type LmdbRewriteQueue,
  type LmdbRewriteResult,
} from "../table/disk-store.js";
import type { DiskTable } from "../table/disk-table.js";
import type { TableCache } from "../table/table-cache.js";
import { DiskMirror } from "./disk-mirror.js";
import { prefetchRecordsForEntries } from "./entry-prefetch.js";
import { isRetiredBySplit } from "./formats/split.js";
import {
  createObjectCodec,
  EncodedObjectReader,
  hashOfObject,
  latin1Of,
  ROW_CODEC,
  type StoredObject,
} from "./formats/stored-object.js";
import { BaseObjectMachine } from "./machine.js";
import type { BulkSnapshotFrameReaders, ObjectMachineOptions, SnapshotStateView } from "./snapshot.js";

/**
 * Thresholds for `#fullness`, which measures the unwritten changes as a fraction of what the shard may keep in memory.
 * When the fullness reaches `writes`, the changes are committed to disk. When it reaches `waits`, further entries are
 * applied only after that commit.
 */
const FULLNESS = { writes: 1, waits: 2 };
/**
 * Each LMDB commit has a fixed cost, however little has changed: it compares all tasks and stored answers with their
 * copy on disk. So a commit is not worthwhile until the unwritten changes reach this fraction of the size of those
 * tasks and answers (`workBytes`).
 */
const WORK_SHARE = 1 / 2;
/**
 * LMDB does not tell which pages hold which records, and its pages are partly empty. This factor errs on the high side,
 * so that `maxBytes` does not charge a tenant for records that it cannot delete.
 */
const PAGE_BYTES_PER_RECORD_BYTE = 2.5;

/** The options of an object state machine that keeps its tables on disk. */
export interface DiskMachineOptions extends ObjectMachineOptions {
  readonly directory: string;
  readonly cache: TableCache;
  readonly inTurn?: LmdbRewriteQueue;
  /** Replaces the function that opens LMDB, so that a simulation can supply its own disk. */
  readonly openLmdb?: LmdbOpenFunction;
}

interface Opened {
  readonly disk: DiskStore;
  readonly tables: { readonly objects: DiskTable<StoredObject>; readonly rows: DiskTable<string> };
  readonly mirror: DiskMirror;
}

/** The state machine of an object shard that keeps its objects and rows on disk, in LMDB. */
export class DiskObjectMachine extends BaseObjectMachine implements OnDiskStateMachine {
  readonly partialUpdate: PartialBatchUpdater = {
    replaces: this.update,
    apply: (entries, isOverBudget) => this.#apply(entries, () => isOverBudget?.() === true || this.#isDueToWrite()),
  };
  readonly #options: DiskMachineOptions;
  #env: OnDiskStateMachineEnv | undefined;
  #account = new UncommittedChangeBudget().open();
  #disk: DiskStore | undefined;
  /**
   * The on-disk copy of the in-memory parts of the state. Undefined while the state is incomplete, as during a restore.
   */
  #mirror: DiskMirror | undefined;
  #durableIndex = 0;
  /** Like the used pages, it follows the commits, and not the entries that are applied. */
  #bookkeepingBytes = 0;
  #writing: Promise<void> | undefined;
  /**
   * True while the store has the tables of objects and rows. A retired shard (the parent of a finished split) discards
   * these tables with its next write.
   */
  #hasTables = true;
  /**
   * The number of snapshots that are prepared but not saved yet. These snapshots read the LMDB file, so the file must
   * stay open.
   */
  #openViews = 0;
  #report: ((error: OpError) => OpError) | undefined;
  /**
   * Describes the last read that hit corrupt data. `reads` counts all such reads so far, `found` is the error that the
   * store raised, and `thrown` is the error that was passed on to the caller.
   */
  #damaged: { readonly reads: number; readonly found: OpError; readonly thrown: OpError } | undefined;
  /** The error that interrupted a change. Once it is set, the state is unusable. */
  #broken: unknown;

  constructor(replicaId: number, definitions: ReadonlyMap<string, ObjectDefinition>, options: DiskMachineOptions) {
    super(replicaId, definitions, options);
    this.#options = options;
  }

  /**
   * The result of rewriting the LMDB file at startup. The file is rewritten to shrink it, if it consists mostly of free
   * pages.
   */
  get rewrite(): LmdbRewriteResult | undefined {
    return this.#disk?.rewrite;
  }

  override [HAS_FREE_PAGES](): boolean {
    return this.#mirror !== undefined && this.#disk?.hasFreePages === true;
  }

  [ESTIMATE_STATE_BYTES](): number {
    return this.#mirror === undefined ? 0 : (this.#disk?.usedBytes ?? 0);
  }

  [BOOKKEEPING_BYTES](): number {
    return this.#bookkeepingBytes;
  }

  #estimateBookkeepingBytes(mirror: DiskMirror): number {
    const { start = 0, end = 0 } = this.changeLog ?? {};
    return PAGE_BYTES_PER_RECORD_BYTE * (mirror.recordBytes + this.data.keys.recordBytes + end - start);
  }

  async [VERIFY_CHECKSUMS](signal: AbortSignal): Promise<void> {
    await this.#disk?.checkRecords(signal);
  }

  get [DISK_SHARD_OBJECT_CACHE](): TableCache {
    return this.#options.cache;
  }

  get awaitsDataCheck(): boolean {
    return this.#disk?.isUnchecked === true;
  }

  get isPageCacheCold(): boolean {
    return this.#disk?.isCold === true;
  }

  prefetchEntries(entries: readonly SmEntry[]): Promise<void> | undefined {
    return prefetchRecordsForEntries(this.data, entries);
  }

  useHostEnv(env: OnDiskStateMachineEnv): void {
    this.#env = env;
  }

  reportDamageTo(report: (error: OpError) => OpError): void {
    this.#report = report;
  }

  async open(signal: AbortSignal): Promise<number> {
    const env = this.#env;
    this.#account = env?.changes?.open() ?? this.#account;
    this.#disk = await this.#openStore(
      createLmdbOpener({ inTurn: this.#options.inTurn, signal, env, checksLater: env !== undefined }),
    );
    const { tables, mirror } = this.#openTables();
    await this.recoverInto(tables, mirror.snapshot(this.smallParts()), signal, loadersOf(tables));
    mirror.adopt(this.smallParts());
    this.#mirror = mirror;
    this.#durableIndex = this.index;
    this.#bookkeepingBytes = this.#estimateBookkeepingBytes(mirror);
    return this.index;
  }

  update(entries: readonly SmEntry[]): readonly Result[] | Promise<readonly Result[]> {
    return this.#apply(entries);
  }

  #apply(entries: readonly SmEntry[], mustStop?: () => boolean): readonly Result[] | Promise<readonly Result[]> {
    const disk = this.#usableStore();
    const results = this.#change(() => this.applyEntries(entries, mustStop));
    // Ignore an error here: the next `sync` writes again, and reports it.
    if (this.#hasTables && isRetiredBySplit(this)) this.sync().catch(() => {});
    const fullness = this.#fullness(disk);
    if (fullness < FULLNESS.writes) return results;
    if (this.#writing !== undefined && fullness < FULLNESS.waits) return results;
    const waits = this.#writing !== undefined;
    // A full disk must not fail the state machine: the host stops accepting proposals by itself.
    const written = this.#write().catch((error: unknown) => (isDiskFull(error) ? undefined : Promise.reject(error)));
    if (waits) return written.then(() => results);
    // Ignore an error here: the next `sync` writes again, and reports it.
    written.catch(() => {});
    return results;
  }

  /**
   * True if applying must pause for a commit to the on-disk store. A replay of the log brings thousands of changes in
   * one batch, which must not all be held in memory.
   */
  #isDueToWrite(): boolean {
    return this.#fullness(this.#usableStore()) >= (this.#writing === undefined ? FULLNESS.writes : FULLNESS.waits);
  }

  /** The size of the changes that are not durable yet, as a fraction of what this shard may keep in memory. */
  #fullness({ changedBytes, changedPageBytes }: DiskStore): number {
    const leastBytes = Math.min(STORE_COMMIT_THRESHOLD_BYTES, 1 + WORK_SHARE * this.workBytes());
    return Math.min(this.#account.weigh(changedBytes, changedPageBytes), changedBytes / leastBytes);
  }

  /**
   * Runs a state change. A change that throws is left half done, so the state machine is then marked as broken.
   * Otherwise `close` would store that state under the index of the failed entry, and no replay would apply the entry.
   */
  #change<T>(change: () => T): T {
    const before = this.#damaged;
    try {
      const result = change();
      this.throwIfDamaged(before?.reads ?? 0);
      return result;
    } catch (error) {
      if (this.#damaged !== before) this.#broken = this.#damaged?.found;
      this.#broken ??= error;
      throw this.#broken;
    }
  }

  override get damagedReads(): number {
    return this.#damaged?.reads ?? 0;
  }

  override throwIfDamaged(damagedReads: number): void {
    if (this.#damaged !== undefined && this.#damaged.reads > damagedReads) throw this.#damaged.thrown;
    this.#usableStore();
  }

  override lookup(query: unknown): unknown {
    this.#usableStore();
    const { damagedReads } = this;
    const answer = super.lookup(query);
    this.throwIfDamaged(damagedReads);
    return answer;
  }

  override prepareSnapshot(): SnapshotStateView {
    const view = super.prepareSnapshot();
    this.#openViews += 1;
    return view;
  }

  override async saveSnapshot(prepared: unknown, sink: SnapshotSink, signal: AbortSignal): Promise<void> {
    const save = (to: SnapshotSink): Promise<void> => super.saveSnapshot(prepared, to, signal);
    await (this.#disk?.scan((pass) => save({ write: (bytes) => sink.write(bytes).then(pass) })) ?? save(sink));
  }

  protected override closeView(view: SnapshotStateView): void {
    super.closeView(view);
    this.#openViews -= 1;
  }

  async sync(): Promise<void> {
    for (const wanted = this.index; this.#durableIndex < wanted;) await this.#write();
  }

  async recoverFromSnapshot(source: SnapshotSource, signal: AbortSignal): Promise<void> {
    await this.#writing?.catch(() => {});
    this.#mirror = undefined;
    this.#broken = undefined;
    this.clear();
    await this.#usableStore().clear();
    const { disk, tables, mirror } = this.#openTables();
    this.#hasTables = true;
    await this.recoverInto(
      tables,
      whileWriting(source, disk, () => this.#fullness(disk)),
      signal,
      loadersOf(tables),
    );
    this.#mirror = mirror;
    await this.#write();
  }

  /** Writes the last changes, so that the next start has nothing to replay. */
  override async close(): Promise<void> {
    await this.#writing?.catch(() => {});
    if (this.#mirror !== undefined) await this.sync().catch(() => {});
    this.#mirror = undefined;
    this.#account.close();
    super.close();
    await this.#disk?.close();
  }

  #openStore(open: LmdbOpenFunction): Promise<DiskStore> {
    const { directory, cache, openLmdb = open } = this.#options;
    return DiskStore.open(directory, cache, (found) => this.#onDamage(found), openLmdb);
  }

  #onDamage(found: OpError): OpError {
    this.#damaged = { reads: this.damagedReads + 1, found, thrown: this.#report?.(found) ?? found };
    return this.#damaged.thrown;
  }

  #openTables(): Opened {
    const disk = this.#usableStore();
    const tables = { objects: disk.table(createObjectCodec()), rows: disk.table(ROW_CODEC) };
    return { disk, tables, mirror: new DiskMirror(disk.table(ROW_CODEC)) };
  }

  #usableStore(): DiskStore {
    if (this.#disk === undefined) throw new Error("the store of objects is not open");
    if (this.#broken !== undefined) throw this.#broken;
    return this.#disk;
  }

  /** Returns the write in flight, or starts a new write. */
  #write(): Promise<void> {
    this.#writing ??= this.#writeOnce().finally(() => {
      this.#writing = undefined;
    });
    return this.#writing;
  }

  async #writeOnce(): Promise<void> {
    const disk = this.#usableStore();
    if (this.#mirror === undefined) throw new Error("the store of objects is not complete");
    if (this.#hasTables && isRetiredBySplit(this)) {
      disk.discard();
      this.#mirror = this.#openTables().mirror;
      this.#hasTables = false;
    }
    const mirror = this.#mirror;
    let [index, bookkeepingBytes] = [0, 0];
    await disk.write(true, () => {
      index = this.index;
      this.#change(() => mirror.update(this.smallParts()));
      bookkeepingBytes = this.#estimateBookkeepingBytes(mirror);
    });
    this.#bookkeepingBytes = bookkeepingBytes;
    this.#account.weigh(disk.changedBytes, disk.changedPageBytes);
    if (!this.#hasTables && this.#openViews === 0 && disk.isMostlyFree) await this.#replaceFile(disk);
    this.#durableIndex = index;
  }

  /**
   * Shrinks the file of a retired shard (the parent of a finished split) by closing and reopening it. LMDB never
   * shortens a file, but when the store opens a file that is mostly free, it rewrites that file.
   *
   * The shard keeps running during the rewrite, because a retired shard reads nothing from its file. The rewritten file
   * has only a few pages, so the rewrite is quick, and need not queue behind the rewrites of other shards.
   */
  async #replaceFile(old: DiskStore): Promise<void> {
    this.#mirror = undefined;
    try {
      await old.close();
      this.#disk = await this.#openStore(createLmdbOpener({}));
    } catch (error) {
      this.#disk = undefined;
      this.#env?.logger.error({ error: errorText(error) }, "the file of a retired shard cannot be opened again");
      throw error;
    }
    this.#mirror = this.#openTables().mirror;
    const problem = this.rewrite?.problem;
    if (problem !== undefined) this.#env?.logger.warn({ problem }, "the file of a retired shard cannot be rewritten");
  }
}

function loadersOf({ objects, rows }: Opened["tables"]): Pick<BulkSnapshotFrameReaders, "objectFrame" | "row"> {
  const reader = new EncodedObjectReader();
  return {
    objectFrame: (bytes, start, end) =>
      objects.load(reader.read(bytes, start, end), hashOfObject(bytes.subarray(start, end))),
    row(r) {
      const row = { prefix: r.text(), key: r.text(), value: r.blob() };
      rows.load(row, ROW_CODEC.hash(row.prefix, row.key, latin1Of(row.value)));
    },
  };
}

/**
 * Yields the chunks of a snapshot unchanged, and commits the loaded records in the background while more records are
 * read. When the generator ends, everything is in LMDB.
 */
async function* whileWriting(source: SnapshotSource, disk: DiskStore, fullness: () => number): SnapshotSource {
  let writing: Promise<void> | undefined;
  try {
    for await (const chunk of source) {
      yield chunk;
      // `fullness` still includes the changes of the write in flight.
      if (fullness() >= FULLNESS.waits) await writing;
      if (writing !== undefined || fullness() < FULLNESS.writes) continue;
      writing = disk.write(false).then(() => {
        writing = undefined;
      });
      // Avoid an unhandled rejection. The promise is awaited later.
      writing.catch(() => {});
    }
    await writing;
    await disk.write(false);
  } finally {
    // Wait for the write in flight even if the restore has failed, because only one write may run at a time.
    await writing?.catch(() => {});
  }
}
