/**
 * The objects, collections and indexes of a shard, as entries of its two tables. Part of the replicated state.
 *
 * The table of objects has one prefix for each type. For the table of rows, each line below shows a prefix, and then
 * the key → value of its rows, or the file that describes them:
 *
 *   rows     collection id, row key → value, perhaps with its version (stored-object.ts)
 *   entries  index id, one character for the position of the index, indexed value, object key → nothing. At feature
 *            level 3, all indexes of a type share one id
 *   indexes: legacy-indexes.ts, at feature level 3. From level 4 on, see index-sets.ts
 *   staged   id → StagedImportRows: rows that an import has sent ahead of their object
 *   garbage  the common start of keys that wait to be removed, such as a collection id → the prefix of those keys
 *   timers, due, held: timer-rows.ts
 *   heldObjects, imports, asks: import-rows.ts
 *   changes: change-log.ts
 *   keys, keyOrder, keyTotals: remembered-keys.ts
 *   overflow: overflow-counts.ts
 *   versions, census: version-counts.ts
 *   counters "ids" → the last id given out
 *
 * Invariants:
 * - An id is never used again once it has identified a collection, an index, a type's indexes, or an object's
 *   incarnation. So no reader finds the rows that wait to be removed: their keys begin with an id that is out of use.
 * - While a type has indexes, every object that changes gets its index entries in the same step. The other objects get
 *   their index entries from the index build (the "fill").
 */

import { Observers } from "../../../../shared/collections/observers.js";
import {
  advanceAppendCounter,
  decodeIndexValue,
  encodeSortableNumber,
  type IndexValue,
  intersectRanges,
  type KeyRange,
  prependPrefixToRange,
  rangeWithPrefix,
} from "../../../../shared/objects/order.js";
import { decodeValue, encodeValue } from "../../../../shared/objects/value.js";
import { MemoryRowTable } from "../../table/memory-row-table.js";
import { MemoryObjectTable } from "../../table/object-table.js";
import type { Table } from "../../table/port.js";
import type { TableCache } from "../../table/table-cache.js";
import {
  type CollectionAndIndexChanges,
  type CollectionChange,
  INDEX_FAILURE_MARKER,
  isIndexFailure,
  type LegacyIndexBuildPage,
  type RowChange,
  type StagedRowsPart,
} from "../formats/data-changes.js";
import {
  bytesOfRow,
  type CollectionMetadata,
  createObjectCodec,
  fallbackTypeVersionOf,
  latin1Of,
  type ObjectRowRefs,
  ROW_CODEC,
  StoredObject,
  withRowVersion,
} from "../formats/stored-object.js";
import { CHANGE_LOG_PREFIX, type ChangeLog } from "./change-log.js";
import { FeedFingerprints } from "./feed-fingerprints.js";
import { ImportRows } from "./import-rows.js";
import { IndexSets, type IndexSetsDeps, type StoredIndex } from "./index-sets.js";
import { LegacyIndexes } from "./legacy-indexes.js";
import { OverflowCounts } from "./overflow-counts.js";
import { RememberedKeys } from "./remembered-keys.js";
import { objectIdOf } from "./task-store.js";
import { TIMER_ROW_PREFIX, TimerRows } from "./timer-rows.js";
import { VersionCounts } from "./version-counts.js";

/**
 * The maximum number of rows that one sweep of garbage removes. All replicas must apply an entry alike, so this limit
 * must never change.
 */
const SWEPT_ROWS = 2048;
/**
 * A discarded collection is removed immediately if it has at most this many rows. A larger collection is marked as
 * garbage, and later sweeps remove its rows. The same number limits how many timers of a removed object are deleted
 * immediately. All replicas must apply an entry alike, so this limit must never change.
 */
const ROWS_REMOVED_INLINE = 16;
/** The key range of an index's real values. It excludes the markers of objects whose value could not be calculated. */
const VALUES: KeyRange = { from: rangeWithPrefix(INDEX_FAILURE_MARKER).to };

/**
 * The two tables of a shard: the table of objects and the table of rows. The rows hold collections, index entries,
 * timers and more.
 */
export interface ShardTables {
  readonly objects: Table<StoredObject>;
  readonly rows: Table<string>;
}

/** The tables of a shard that keeps its objects and rows in memory. */
export interface MemoryTables extends ShardTables {
  readonly objects: MemoryObjectTable<StoredObject>;
  readonly rows: MemoryRowTable;
}

export function createMemoryTables(cache: TableCache): MemoryTables {
  return { objects: new MemoryObjectTable(createObjectCodec(), cache), rows: new MemoryRowTable(ROW_CODEC) };
}

/** Identifies and counts the rows that are stored under one collection id. */
type Rows = Pick<CollectionMetadata, "id" | "size" | "last">;

/**
 * The rows that an import has uploaded for one collection, before it writes the object that owns the collection. The
 * rows arrive in parts, one per log entry, and `parts` counts the parts so far.
 */
export interface StagedImportRows extends Rows {
  readonly parts: number;
  /** The time at which the last part was stored. */
  readonly timeMs: number;
}

/** The callbacks through which `ShardData` informs its state machine of changes. */
export interface ShardDataListener {
  /**
   * Called when a new list of indexes is declared for an object type, at feature level 3 only. `version` is the type
   * version that declares the list. Code with a lower version can no longer write objects of the type.
   */
  onDeclared(type: string, version: number): void;
  /** Called when there are indexes to build, or rows to remove now or later. */
  onMaintenanceDue(): void;
  /**
   * Called when the object with this incarnation was removed or replaced. An object's incarnation is an id that changes
   * if the object is removed and created again (stored-object.ts).
   */
  onEnded(incarnation: number): void;
}

/**
 * The objects, collections and indexes of a shard, stored in its two tables. The top of this file describes the layout.
 */
export class ShardData {
  readonly tables: ShardTables;
  readonly timers: TimerRows;
  readonly imports: ImportRows;
  readonly keys: RememberedKeys;
  readonly overflow: OverflowCounts;
  readonly fingerprints: FeedFingerprints;
  readonly indexSets: IndexSets;
  readonly legacyIndexes: LegacyIndexes;
  readonly versionCounts: VersionCounts;
  readonly observers = new Observers(objectIdOf);
  readonly #objects: Table<StoredObject>;
  readonly #rows: Table<string>;
  readonly #listener: ShardDataListener;
  /**
   * True once the shard has reached feature level 4. From that level on, the shard tracks the versions of objects and
   * rows.
   */
  #keepsVersions: boolean;

  constructor(tables: ShardTables, listener: ShardDataListener, keepsVersions = false) {
    this.#keepsVersions = keepsVersions;
    this.tables = tables;
    this.#objects = tables.objects;
    this.#rows = tables.rows;
    this.timers = new TimerRows(tables.rows);
    this.imports = new ImportRows(tables.rows);
    this.keys = new RememberedKeys(tables.rows, () => listener.onMaintenanceDue());
    this.overflow = new OverflowCounts(tables.rows);
    this.fingerprints = new FeedFingerprints(tables.rows);
    this.#listener = listener;
    this.versionCounts = new VersionCounts(tables.objects, tables.rows);
    const owner: IndexSetsDeps = {
      ...tables,
      newId: () => this.#newId(),
      discard: (start) => this.#addGarbage("entries", start),
      setEntries: (stored, entries) => this.#setEntries(stored, entries),
      onMaintenanceDue: () => listener.onMaintenanceDue(),
    };
    this.indexSets = new IndexSets(owner);
    this.legacyIndexes = new LegacyIndexes(owner, (type, version) => listener.onDeclared(type, version));
  }

  /** Returns the indexes of a type in the same form at every feature level. */
  indexesOf(type: string): readonly StoredIndex[] {
    return this.legacyIndexes.of(type) ?? this.indexSets.all.get(type)?.indexes ?? [];
  }

  /**
   * Must be called when the shard reaches feature level 4. Converts the indexes to that level's format, and starts
   * counting objects by version. `written` maps each object type to the highest version that its stored objects may
   * have. Types that are still at version 1 need no counting.
   */
  keepVersions(written: ReadonlyMap<string, number>): void {
    this.#keepsVersions = true;
    this.legacyIndexes.moveTo(this.indexSets);
    for (const type of this.#objects.counts().keys()) {
      if ((written.get(type) ?? 0) > 1) this.versionCounts.beginRecount(type);
    }
  }

  get hasGarbage(): boolean {
    return this.#rows.keys("garbage", {}, 1).length > 0;
  }

  /** Counts rows and index entries, including those that wait to be removed. */
  rowCounts(): { readonly rows: number; readonly entries: number } {
    const counts = this.#rows.counts();
    return { rows: counts.get("rows") ?? 0, entries: counts.get("entries") ?? 0 };
  }

  row(id: number, key: string): string | undefined {
    return this.#rows.get("rows", encodeSortableNumber(id) + key);
  }

  rowKeys(id: number, range: KeyRange, limit: number): string[] {
    return this.#keysUnder("rows", encodeSortableNumber(id), range, limit);
  }

  /** Returns the entries of an index within a range. Each is an encoded index value followed by an object's key. */
  places({ start }: StoredIndex, range: KeyRange, limit: number): string[] {
    return this.#keysUnder("entries", start, intersectRanges(range, VALUES), limit);
  }

  /** The values that an object has in the indexes of its type, by name. */
  valuesOf({ type, refs }: StoredObject): Record<string, IndexValue> {
    const values = this.indexesOf(type).flatMap(({ name, start }) => {
      const value = refs?.entries.find((one) => one.startsWith(start))?.slice(start.length) ?? INDEX_FAILURE_MARKER;
      return isIndexFailure(value) ? [] : [[name, decodeIndexValue(value).value]];
    });
    return Object.fromEntries(values);
  }

  staged(id: string): StagedImportRows | undefined {
    return this.#read<StagedImportRows>("staged", id);
  }

  stagedIds(limit: number): string[] {
    return this.#rows.keys("staged", {}, limit);
  }

  /**
   * True if an outcome may change an object of the type. `version` is the version of the code that produced the
   * outcome. The result is false in two cases:
   * - The shard is at feature level 3, and a newer version has declared the type's indexes.
   * - The outcome uses rows that an import has uploaded in parts ("staged" rows), but the shard does not have exactly
   *   as many parts as the outcome expects.
   */
  fits(type: string, version: number, data: CollectionAndIndexChanges | undefined): boolean {
    const legacy = this.legacyIndexes.all;
    if (data === undefined && legacy.size === 0) return true;
    if ((data?.indexed?.version ?? version) < (legacy.get(type)?.version ?? 0)) return false;
    return (data?.collections ?? []).every(({ staged }) => !staged || this.staged(staged.id)?.parts === staged.parts);
  }

  /**
   * Stores the next revision of an object, and applies the changes of its rows. `after` has no `refs` (references to
   * its collections, index entries and incarnation) yet; this method adds them.
   */
  put(
    before: StoredObject | undefined,
    after: StoredObject,
    data: CollectionAndIndexChanges | undefined,
    needsIncarnation = false,
  ): void {
    this.observers.notify(after);
    const { type, key, version, revision } = after;
    const indexes = this.#keepsVersions ? this.indexSets : this.legacyIndexes;
    if (this.#keepsVersions && version !== before?.version)
      this.versionCounts.move(after, before?.version ?? 0, version);
    if (data === undefined && before?.refs === undefined && !needsIncarnation && !indexes.all.has(type)) {
      this.#objects.set(type, key, after);
      return;
    }
    const { values = [] } = data?.indexed ?? {};
    indexes.declare(type, data?.indexed ?? { version, names: [] });
    let heads = before?.refs?.collections ?? [];
    let incarnation = before?.refs?.incarnation ?? 0;
    if (data?.isReset === true) {
      for (const head of heads) this.#discard(head);
      heads = [];
      this.imports.deleteHeld(after);
      if (data.keepsIncarnation !== true) {
        this.#end(incarnation);
        incarnation = 0;
      }
    }
    const hasPast = this.#keepsVersions && before !== undefined && !data?.isReset && heads.length + incarnation > 0;
    const base = hasPast ? fallbackTypeVersionOf(before) : version;
    if (needsIncarnation && incarnation === 0) incarnation = this.#newId();
    for (const change of data?.collections ?? []) {
      const old = heads.find(({ name }) => name === change.name);
      heads = [
        ...heads.filter((head) => head !== old),
        this.#changed(old, base === version ? change : withProvenance(change, version), revision),
      ];
    }
    const entries = indexes.index(after, before?.refs?.entries ?? [], values);
    const refs = refsOf(heads, entries, incarnation, base === version ? 0 : base);
    this.#objects.set(type, key, new StoredObject(after, after.content, refs));
  }

  remove(stored: StoredObject | undefined): void {
    if (stored === undefined) return;
    this.observers.notify(stored);
    for (const head of stored.refs?.collections ?? []) this.#discard(head);
    if (this.#keepsVersions) {
      this.indexSets.remove(stored);
      this.versionCounts.move(stored, stored.version, 0);
    } else this.legacyIndexes.index(stored, stored.refs?.entries ?? [], []);
    this.#end(stored.refs?.incarnation ?? 0);
    this.imports.deleteHeld(stored);
    this.fingerprints.removeObject(stored);
    this.#objects.delete(stored.type, stored.key);
  }

  fill(page: LegacyIndexBuildPage): void {
    if (!this.#keepsVersions) this.legacyIndexes.fill(page);
  }

  /**
   * Stores one part of the rows that an import uploads ahead of their object. Only the next part in sequence is
   * accepted, so a repeated part changes nothing.
   */
  stage({ id, part, timeMs, rows }: StagedRowsPart): void {
    const known = this.staged(id);
    if (part !== (known?.parts ?? 0)) return;
    const written = this.#written(known ?? { id: this.#newId(), size: 0, last: 0 }, rows);
    this.#write("staged", id, { ...written, parts: part + 1, timeMs } satisfies StagedImportRows);
    this.#listener.onMaintenanceDue();
  }

  sweep(stagedIds: readonly string[]): void {
    for (const id of stagedIds) {
      const staged = this.staged(id);
      if (staged !== undefined) this.#discard(staged);
      this.#rows.delete("staged", id);
    }
    let left = SWEPT_ROWS;
    for (const start of this.#rows.keys("garbage", {}, SWEPT_ROWS / ROWS_REMOVED_INLINE)) {
      left -= this.#removeRows(this.#rows.get("garbage", start) ?? "", start, left);
      if (left === 0) return;
      this.#rows.delete("garbage", start);
    }
  }

  /** After a change log was turned off, marks its segments as garbage, for later sweeps to remove. */
  discardChanges({ keyStart }: ChangeLog): void {
    this.#addGarbage(CHANGE_LOG_PREFIX, keyStart);
  }

  #setEntries(stored: StoredObject, entries: readonly string[]): void {
    const { collections = [], incarnation = 0, baseVersion = 0 } = stored.refs ?? {};
    const refs = refsOf(collections, entries, incarnation, baseVersion);
    if (refs !== stored.refs)
      this.#objects.set(stored.type, stored.key, new StoredObject(stored, stored.content, refs));
  }

  #changed(old: CollectionMetadata | undefined, change: CollectionChange, index: number): CollectionMetadata {
    const { name, isCleared, staged, rows } = change;
    const taken = staged && this.staged(staged.id);
    if (staged !== undefined) this.#rows.delete("staged", staged.id);
    const kept = isCleared || taken !== undefined ? undefined : old;
    if (old !== undefined && kept === undefined) this.#discard(old);
    const { id, size, last } = this.#written(taken ?? kept ?? { id: this.#newId(), size: 0, last: 0 }, rows);
    return { name, id, born: old?.born ?? index, size, last: Math.max(last, change.last) };
  }

  #written({ id, size: before, last: lastBefore }: Rows, changes: readonly RowChange[]): Rows {
    const start = encodeSortableNumber(id);
    let size = before;
    let last = lastBefore;
    for (const [key, value] of changes) {
      if (value === "") size -= Number(this.#rows.delete("rows", start + key));
      else if (this.#rows.set("rows", start + key, value)) {
        size += 1;
        last = advanceAppendCounter(last, key);
      }
    }
    return { id, size, last };
  }

  #discard({ id, size }: Rows): void {
    if (size <= ROWS_REMOVED_INLINE) this.#removeRows("rows", encodeSortableNumber(id), size);
    else this.#addGarbage("rows", encodeSortableNumber(id));
  }

  #end(incarnation: number): void {
    if (incarnation === 0) return;
    const isLarge =
      this.#removeRows(TIMER_ROW_PREFIX, encodeSortableNumber(incarnation), ROWS_REMOVED_INLINE) ===
      ROWS_REMOVED_INLINE;
    if (isLarge) this.#addGarbage(TIMER_ROW_PREFIX, encodeSortableNumber(incarnation));
    this.imports.deleteAsks(incarnation);
    this.#listener.onEnded(incarnation);
  }

  #addGarbage(prefix: "rows" | "entries" | typeof TIMER_ROW_PREFIX | typeof CHANGE_LOG_PREFIX, start: string): void {
    this.#rows.set("garbage", start, prefix);
    this.#listener.onMaintenanceDue();
  }

  /** Returns the number of removed rows. */
  #removeRows(prefix: string, start: string, limit: number): number {
    const keys = this.#rows.keys(prefix, rangeWithPrefix(start), limit);
    for (const key of keys) {
      if (prefix === TIMER_ROW_PREFIX) this.timers.deleteRow(key);
      else this.#rows.delete(prefix, key);
    }
    return keys.length;
  }

  #newId(): number {
    const id = (this.#read<number>("counters", "ids") ?? 0) + 1;
    this.#write("counters", "ids", id);
    return id;
  }

  #keysUnder(prefix: string, start: string, range: KeyRange, limit: number): string[] {
    return this.#rows.keys(prefix, prependPrefixToRange(start, range), limit).map((key) => key.slice(start.length));
  }

  #read<Value>(prefix: string, key: string): Value | undefined {
    const row = this.#rows.get(prefix, key);
    return row === undefined ? undefined : (decodeValue(bytesOfRow(row)) as Value);
  }

  #write(prefix: string, key: string, value: unknown): void {
    this.#rows.set(prefix, key, latin1Of(encodeValue(value, prefix)));
  }
}

function withProvenance(change: CollectionChange, version: number): CollectionChange {
  return { ...change, rows: change.rows.map(([key, value]) => [key, value && withRowVersion(value, version)]) };
}

function refsOf(
  collections: readonly CollectionMetadata[],
  entries: readonly string[],
  incarnation: number,
  baseVersion: number,
): ObjectRowRefs | undefined {
  return collections.length + entries.length + incarnation === 0
    ? undefined
    : { collections, entries, incarnation, baseVersion };
}
