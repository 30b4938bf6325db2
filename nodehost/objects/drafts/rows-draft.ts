/**
 * The rows of one object as its commands see them: the stored rows, overlaid with the changes of the commands that have
 * run since those rows were stored. These commands share an outcome, so their changes go into the log together. The
 * changes of the last command are tentative until `commit`.
 */

import { mergeSortedKeys, SortedKeys, takeFirstKeys } from "../../../shared/collections/sorted-keys.js";
import { advanceAppendCounter, type KeyRange, successorKey } from "../../../shared/objects/order.js";
import type { CollectionChange } from "../state/formats/data-changes.js";
import {
  collectionMetadataOf,
  fallbackTypeVersionOf,
  type StoredObject,
  valueOfRow,
  versionOfRow,
} from "../state/formats/stored-object.js";
import type { ShardData } from "../state/stores/shard-data.js";
import { KeyGaps } from "../table/key-gaps.js";

/**
 * An upper bound for the overhead of one row in a log entry. The row's value and the characters of its key are counted
 * separately.
 */
const ROW_BYTES = 8;
/** An upper bound for the overhead of one collection in a log entry. */
const COLLECTION_BYTES = 96;
/**
 * The number of stored keys that a scan reads first. It is small, because the read may be wasted: if a page of keys
 * begins in a range of deleted rows, the scan may abandon the page and skip that range.
 */
const FIRST_PAGE_KEYS = 16;

interface Pending {
  /**
   * The id under which the collection's stored rows are kept. The pending changes apply on top of these rows. Undefined
   * if there are no stored rows, or after `clear`.
   */
  readonly id: number | undefined;
  /** The changed rows, by key. An empty value marks a deleted row. */
  readonly rows: Map<string, string>;
  /** The keys of `rows` that are not deleted. */
  readonly order: SortedKeys;
  /** The ranges in which the stored rows are deleted. Scans skip these ranges. */
  readonly gaps: KeyGaps;
  size: number;
  last: number;
}

/** Read access to the collection rows that a shard has stored. */
export type StoredRowReader = Pick<ShardData, "row" | "rowKeys">;

/** The collection rows of one object as its commands see them: the stored rows, overlaid with their pending changes. */
export class RowsDraft {
  readonly #data: StoredRowReader;
  readonly #stored: StoredObject | undefined;
  readonly #pending = new Map<string, Pending>();
  /** Each function exchanges a change with what it has replaced. So one call undoes the change, and the next redoes it. */
  #undo: (() => void)[] = [];
  #bytes = 0;
  #hasSetRows = false;

  constructor(data: StoredRowReader, stored: StoredObject | undefined) {
    this.#data = data;
    this.#stored = stored;
  }

  /** An upper bound for the size that the current command's changes take in a log entry; 0 if there are none. */
  get bytes(): number {
    return this.#bytes;
  }

  /** True if the current command has written a row. Deleting a row does not count. */
  get hasSetRows(): boolean {
    return this.#hasSetRows;
  }

  head(name: string): Pick<Pending, "id" | "size" | "last"> {
    return this.#pending.get(name) ?? collectionMetadataOf(this.#stored, name) ?? { id: undefined, size: 0, last: 0 };
  }

  get(name: string, key: string): string | undefined {
    const changed = this.#pending.get(name)?.rows.get(key);
    if (changed !== undefined) return changed || undefined;
    const { id } = this.head(name);
    const row = id === undefined ? undefined : this.#data.row(id, key);
    return row && valueOfRow(row);
  }

  /** Returns the type version that wrote an existing row, or undefined if the row was written in this draft. */
  versionOf(name: string, key: string): number | undefined {
    const { id } = this.head(name);
    if (id === undefined || this.#stored === undefined || this.#pending.get(name)?.rows.has(key) === true)
      return undefined;
    return versionOfRow(this.#data.row(id, key) ?? "", fallbackTypeVersionOf(this.#stored));
  }

  keys(name: string, range: KeyRange, limit: number): string[] {
    const pending = this.#pending.get(name);
    const { id } = this.head(name);
    if (pending === undefined) return id === undefined ? [] : this.#data.rowKeys(id, range, limit);
    const source = {
      read: (rest: KeyRange) => this.#storedKeys(id, rest, Math.min(limit + 1, FIRST_PAGE_KEYS)),
      isHidden: (key: string) => pending.rows.get(key) === "",
    };
    return takeFirstKeys(
      mergeSortedKeys(pending.gaps.scan(source, range), pending.order.within(range), range.reverse),
      limit,
    );
  }

  /** Sets a row, or deletes it if the value is empty. Returns true if the row existed. */
  set(name: string, key: string, value: string): boolean {
    const head = this.head(name);
    const last = value === "" ? head.last : advanceAppendCounter(head.last, key);
    const existed = last === head.last && this.get(name, key) !== undefined;
    if (value === "" && !existed) return false;
    const pending = this.#pending.get(name) ?? this.#begin(name, head);
    let { size: otherSize, last: otherLast } = pending;
    let other = pending.rows.get(key);
    this.#undo.push(() => {
      const current = pending.rows.get(key);
      putRow(pending, key, other);
      [other, otherSize, otherLast, pending.size, pending.last] = [
        current,
        pending.size,
        pending.last,
        otherSize,
        otherLast,
      ];
    });
    putRow(pending, key, value);
    pending.size += Number(value !== "") - Number(existed);
    pending.last = last;
    this.#hasSetRows ||= value !== "";
    this.#bytes += ROW_BYTES + Buffer.byteLength(key) + value.length;
    return existed;
  }

  clear(name: string): void {
    const { size, last } = this.head(name);
    if (size > 0) this.#begin(name, { id: undefined, size: 0, last });
  }

  commit(): void {
    this.#undo = [];
    this.#bytes = 0;
    this.#hasSetRows = false;
  }

  rollBack(): void {
    for (const undo of this.#undo.reverse()) undo();
    this.commit();
  }

  /** Calls `run` on the rows as they were before the current command, and then puts that command's changes back. */
  withoutCurrent<T>(run: () => T): T {
    const [undo, bytes, hasSetRows] = [[...this.#undo], this.#bytes, this.#hasSetRows];
    this.rollBack();
    try {
      return run();
    } finally {
      this.rollBack();
      for (const redo of undo) redo();
      [this.#undo, this.#bytes, this.#hasSetRows] = [undo, bytes, hasSetRows];
    }
  }

  /** Discards the changes since the last `commit`, and returns the remaining ones. */
  changes(): CollectionChange[] {
    this.rollBack();
    return [...this.#pending].map(([name, { id, last, rows }]) => {
      return { name, isCleared: id === undefined, last, staged: undefined, rows: [...rows] };
    });
  }

  #begin(name: string, { id, size, last }: Pick<Pending, "id" | "size" | "last">): Pending {
    let other = this.#pending.get(name);
    const pending = { id, size, last, rows: new Map(), order: new SortedKeys(), gaps: new KeyGaps() };
    this.#undo.push(() => {
      const current = this.#pending.get(name);
      if (other === undefined) this.#pending.delete(name);
      else this.#pending.set(name, other);
      other = current;
    });
    this.#pending.set(name, pending);
    this.#bytes += COLLECTION_BYTES;
    return pending;
  }

  /**
   * Yields the stored keys in a range, including the keys of rows that this draft has deleted. The caller skips those,
   * so it is not known how many keys it needs. Each page is therefore twice as large as the one before.
   */
  *#storedKeys(id: number | undefined, range: KeyRange, firstCount: number): Generator<string> {
    for (let rest = range, count = firstCount; id !== undefined; count *= 2) {
      const keys = this.#data.rowKeys(id, rest, count);
      yield* keys;
      const last = keys[count - 1];
      if (last === undefined) return;
      rest = range.reverse === true ? { ...range, to: last } : { ...range, from: successorKey(last) };
    }
  }
}

/** Records a row change. An empty value deletes the row, and undefined reverts the row's change. */
function putRow({ rows, order, gaps }: Pending, key: string, value: string | undefined): void {
  const [existed, exists] = [Boolean(rows.get(key)), Boolean(value)];
  if (exists && !existed) order.add(key);
  if (existed && !exists) order.delete(key);
  if (value !== undefined) rows.set(key, value);
  else if (rows.delete(key)) gaps.reveal(key);
}
