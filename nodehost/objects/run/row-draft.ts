/**
 * The rows of one object as its commands see them: the stored rows, overlaid with the changes of the commands that
 * share an outcome. The changes of the last command are tentative until `commit`.
 */

import { justAfter, type KeyRange, lastKeyAfter } from "../../../shared/objects/order.js";
import { firstOf, merged, SortedKeys } from "../../../shared/sorted-keys.js";
import type { CollectionChange } from "../state/data-changes.js";
import type { ShardData } from "../state/shard-data.js";
import { baseVersionOf, collectionOf, type Stored, valueOfRow, versionOfRow } from "../state/stored-object.js";
import { KeyGaps } from "../table/key-gaps.js";

/** Upper bounds of what a row and a collection take in an entry, besides the value and the characters of the key. */
const ROW_BYTES = 8;
const COLLECTION_BYTES = 96;
/** A scan may leave a page at its first key, to jump over a gap. So its first page is short. */
const FIRST_PAGE_KEYS = 16;

interface Pending {
  /** Id of the stored rows underneath the changes; undefined if there are none, or after `clear`. */
  readonly id: number | undefined;
  /** An empty value is a deleted row. */
  readonly rows: Map<string, string>;
  /** The keys of `rows` that are not deleted. */
  readonly order: SortedKeys;
  /** Runs of stored rows that are deleted. */
  readonly gaps: KeyGaps;
  size: number;
  last: number;
}

export type StoredRows = Pick<ShardData, "row" | "rowKeys">;

export class RowDraft {
  readonly #data: StoredRows;
  readonly #stored: Stored | undefined;
  readonly #pending = new Map<string, Pending>();
  #undo: (() => void)[] = [];
  #bytes = 0;
  #hasSetRows = false;

  constructor(data: StoredRows, stored: Stored | undefined) {
    this.#data = data;
    this.#stored = stored;
  }

  /** Upper bound of the size of the tentative changes in an entry; 0 if there are none. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The object whose rows lie below the changes. */
  get stored(): Stored | undefined {
    return this.#stored;
  }

  /** True if a tentative change is not a deletion. */
  get hasSetRows(): boolean {
    return this.#hasSetRows;
  }

  head(name: string): Pick<Pending, "id" | "size" | "last"> {
    return this.#pending.get(name) ?? collectionOf(this.#stored, name) ?? { id: undefined, size: 0, last: 0 };
  }

  get(name: string, key: string): string | undefined {
    const changed = this.#pending.get(name)?.rows.get(key);
    if (changed !== undefined) return changed || undefined;
    const { id } = this.head(name);
    const row = id === undefined ? undefined : this.#data.row(id, key);
    return row && valueOfRow(row);
  }

  /** The version that wrote a row that exists. Undefined if it is among the changes. */
  versionOf(name: string, key: string): number | undefined {
    const { id } = this.head(name);
    if (id === undefined || this.#stored === undefined || this.#pending.get(name)?.rows.has(key) === true)
      return undefined;
    return versionOfRow(this.#data.row(id, key) ?? "", baseVersionOf(this.#stored));
  }

  keys(name: string, range: KeyRange, limit: number): string[] {
    const pending = this.#pending.get(name);
    const { id } = this.head(name);
    if (pending === undefined) return id === undefined ? [] : this.#data.rowKeys(id, range, limit);
    const source = {
      read: (rest: KeyRange) => this.#storedKeys(id, rest, Math.min(limit + 1, FIRST_PAGE_KEYS)),
      isHidden: (key: string) => pending.rows.get(key) === "",
    };
    return firstOf(merged(pending.gaps.scan(source, range), pending.order.within(range), range.reverse), limit);
  }

  /** An empty value deletes the row. Returns true if it existed. */
  set(name: string, key: string, value: string): boolean {
    const head = this.head(name);
    const last = value === "" ? head.last : lastKeyAfter(head.last, key);
    const existed = last === head.last && this.get(name, key) !== undefined;
    if (value === "" && !existed) return false;
    const pending = this.#pending.get(name) ?? this.#begin(name, head);
    const { rows, size: oldSize, last: oldLast } = pending;
    const old = rows.get(key);
    this.#undo.push(() => {
      Object.assign(pending, { size: oldSize, last: oldLast });
      putRow(pending, key, old);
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

  /** The committed changes. */
  changes(): CollectionChange[] {
    this.rollBack();
    return [...this.#pending].map(([name, { id, last, rows }]) => {
      return { name, isCleared: id === undefined, last, staged: undefined, rows: [...rows] };
    });
  }

  #begin(name: string, { id, size, last }: Pick<Pending, "id" | "size" | "last">): Pending {
    const old = this.#pending.get(name);
    const pending = { id, size, last, rows: new Map(), order: new SortedKeys(), gaps: new KeyGaps() };
    this.#undo.push(() => (old === undefined ? this.#pending.delete(name) : this.#pending.set(name, old)));
    this.#pending.set(name, pending);
    this.#bytes += COLLECTION_BYTES;
    return pending;
  }

  /** Reads in growing pages, because an unknown number of the rows may be deleted. */
  *#storedKeys(id: number | undefined, range: KeyRange, firstCount: number): Generator<string> {
    for (let rest = range, count = firstCount; id !== undefined; count *= 2) {
      const keys = this.#data.rowKeys(id, rest, count);
      yield* keys;
      const last = keys[count - 1];
      if (last === undefined) return;
      rest = range.reverse === true ? { ...range, to: last } : { ...range, from: justAfter(last) };
    }
  }
}

/** An empty value deletes the row, and undefined reverts its change. */
function putRow({ rows, order, gaps }: Pending, key: string, value: string | undefined): void {
  const [existed, exists] = [Boolean(rows.get(key)), Boolean(value)];
  if (exists && !existed) order.add(key);
  if (existed && !exists) order.delete(key);
  if (value !== undefined) rows.set(key, value);
  else if (rows.delete(key)) gaps.reveal(key);
}
