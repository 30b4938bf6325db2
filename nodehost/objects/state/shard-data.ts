/**
 * The objects, collections and indexes of a shard, as entries of its two tables. Part of the replicated state.
 *
 * The table of objects has one prefix for each type. The table of rows has these prefixes:
 *
 *   rows     number of a collection, row key → value
 *   entries  number of a type's indexes, one character for the position of the index, value, object key → nothing
 *   indexes  type → IndexState
 *   staged   id → Staged: rows that an import has sent ahead of their object
 *   garbage  number → the prefix in which the keys with this number wait to be removed
 *   timers, due: timer-rows.ts
 *   counters "ids" → the last number given out
 *
 * Invariants: a number is never used again, so rows that wait to be removed are invisible. While a type has indexes,
 * every object that changes gets its entries in the same step, and the others get theirs from the fill. An outcome that
 * names other indexes makes the fill begin again, and one of an older version does not fit.
 */
import {
  decodeIndexValue,
  encodeNumber,
  type IndexValue,
  type KeyRange,
  lastAfter,
  startingWith,
  under,
} from "../../../shared/objects/order.js";
import { decodeValue, encodeValue } from "../../../shared/objects/value.js";
import { MemoryTable } from "../table/memory-table.js";
import type { Table } from "../table/port.js";
import type { CollectionChange, DataChanges, Declaration, Fill, RowChange, Stage } from "./data-changes.js";
import {
  bytesOfRow,
  type CollectionHead,
  latin1Of,
  type ObjectRefs,
  objectKind,
  ROW_KIND,
  type Stored,
} from "./stored-object.js";
import { TIMERS, TimerRows } from "./timer-rows.js";

/** These numbers decide what an entry does, so they must not change. */
const SWEPT_ROWS = 2048;
const ROWS_REMOVED_AT_ONCE = 16;

export interface Tables {
  readonly objects: Table<Stored>;
  readonly rows: Table<string>;
}

export function memoryTables(giveWay: () => Promise<void>): Tables {
  return { objects: new MemoryTable(objectKind(), giveWay), rows: new MemoryTable(ROW_KIND, giveWay) };
}

/** The indexes of one type. */
export interface IndexState extends Declaration {
  readonly id: number;
  /** The key at which the fill goes on; undefined once it is done. */
  readonly next: string | undefined;
  /** Objects that the fill has passed. */
  readonly filled: number;
  /** Objects that the fill has left out because the application threw, and the failure of the first one. */
  readonly failed: number;
  readonly error: string;
}

/** The rows under one number. */
type Rows = Pick<CollectionHead, "id" | "size" | "last">;

export interface Staged extends Rows {
  readonly parts: number;
  /** Time of the last part. */
  readonly timeMs: number;
}

export interface DataListener {
  /** Code below this version can no longer write objects of the type. */
  onDeclared(type: string, version: number): void;
  /** There are indexes to fill, or rows to remove now or later. */
  onMaintenanceDue(): void;
  /** The object with this incarnation was removed or replaced. */
  onEnded(incarnation: number): void;
}

export class ShardData {
  readonly tables: Tables;
  readonly timers: TimerRows;
  readonly #objects: Table<Stored>;
  readonly #rows: Table<string>;
  readonly #listener: DataListener;
  /** The prefix `indexes`, decoded. */
  readonly #indexes = new Map<string, IndexState>();

  constructor(tables: Tables, listener: DataListener) {
    this.tables = tables;
    this.#objects = tables.objects;
    this.#rows = tables.rows;
    this.timers = new TimerRows(tables.rows);
    this.#listener = listener;
    for (const type of this.#rows.keys("indexes", {}, Number.POSITIVE_INFINITY)) {
      const state = this.#read<IndexState>("indexes", type);
      if (state !== undefined) this.#indexes.set(type, state);
    }
  }

  get indexes(): ReadonlyMap<string, IndexState> {
    return this.#indexes;
  }

  get hasGarbage(): boolean {
    return this.#rows.keys("garbage", {}, 1).length > 0;
  }

  /** Numbers of rows and of index entries, with those that wait to be removed. */
  rowCounts(): { readonly rows: number; readonly entries: number } {
    const counts = this.#rows.counts();
    return { rows: counts.get("rows") ?? 0, entries: counts.get("entries") ?? 0 };
  }

  row(id: number, key: string): string | undefined {
    return this.#rows.get("rows", encodeNumber(id) + key);
  }

  rowKeys(id: number, range: KeyRange, limit: number): string[] {
    return this.#keysUnder("rows", encodeNumber(id), range, limit);
  }

  /** The places in an index: each is a value followed by an object's key. */
  places({ id, names }: IndexState, name: string, range: KeyRange, limit: number): string[] {
    return this.#keysUnder("entries", indexPrefix(id, names.indexOf(name)), range, limit);
  }

  /** The values that an object has in the indexes of its type, by name. */
  valuesOf({ type, refs }: Stored): Record<string, IndexValue> {
    const { id = 0, names = [] } = this.#indexes.get(type) ?? {};
    const values = names.flatMap((name, at) => {
      const start = indexPrefix(id, at);
      const entry = refs?.entries.find((one) => one.startsWith(start));
      return entry === undefined ? [] : [[name, decodeIndexValue(entry.slice(start.length)).value]];
    });
    return Object.fromEntries(values);
  }

  staged(id: string): Staged | undefined {
    return this.#read<Staged>("staged", id);
  }

  stagedIds(limit: number): string[] {
    return this.#rows.keys("staged", {}, limit);
  }

  /** Says whether an outcome of this version may change an object of the type. */
  fits(type: string, version: number, data: DataChanges | undefined): boolean {
    if (data === undefined && this.#indexes.size === 0) return true;
    if ((data?.indexed?.version ?? version) < (this.#indexes.get(type)?.version ?? 0)) return false;
    return (data?.collections ?? []).every(({ staged }) => !staged || this.staged(staged.id)?.parts === staged.parts);
  }

  /** Stores the next revision of an object, and applies the changes of its rows. `after` has no `refs` yet. */
  put(before: Stored | undefined, after: Stored, data: DataChanges | undefined, needsIncarnation = false): void {
    const { type, key, version, revision } = after;
    if (data === undefined && before?.refs === undefined && !needsIncarnation && !this.#indexes.has(type)) {
      this.#objects.set(type, key, after);
      return;
    }
    this.#declare(type, data?.indexed ?? { version, names: [] });
    let heads = before?.refs?.collections ?? [];
    let incarnation = before?.refs?.incarnation ?? 0;
    if (data?.isReset === true) {
      for (const head of heads) this.#discard(head);
      this.#end(incarnation);
      heads = [];
      incarnation = 0;
    }
    if (needsIncarnation && incarnation === 0) incarnation = this.#newId();
    for (const change of data?.collections ?? []) {
      const old = heads.find(({ name }) => name === change.name);
      heads = [...heads.filter((head) => head !== old), this.#changed(old, change, revision)];
    }
    const entries = this.#index(after, before?.refs?.entries ?? [], data?.indexed?.values ?? []);
    this.#objects.set(type, key, withRefs(after, refsOf(heads, entries, incarnation)));
  }

  remove(stored: Stored | undefined): void {
    if (stored === undefined) return;
    for (const head of stored.refs?.collections ?? []) this.#discard(head);
    this.#index(stored, stored.refs?.entries ?? [], []);
    this.#end(stored.refs?.incarnation ?? 0);
    this.#objects.delete(stored.type, stored.key);
  }

  /** An object that has changed since the page was read has got its entries with that change. */
  fill({ type, id, from, next, objects, ...declaration }: Fill): void {
    if (id === 0) this.#declare(type, declaration);
    const state = this.#indexes.get(type);
    if (state?.id !== id || state.next !== from) return;
    let { failed, error } = state;
    for (const object of objects) {
      const stored = this.#objects.get(type, object.key);
      if (stored?.revision !== object.revision) continue;
      if (object.error !== "") failed += 1;
      if (object.error !== "" && error === "") error = `${JSON.stringify(object.key)}: ${object.error}`;
      const { collections = [], entries: old = [], incarnation = 0 } = stored.refs ?? {};
      const refs = refsOf(collections, this.#index(stored, old, object.values), incarnation);
      if (refs !== stored.refs) this.#objects.set(type, object.key, withRefs(stored, refs));
    }
    this.#setIndexes(type, { ...state, next: next || undefined, filled: state.filled + objects.length, failed, error });
  }

  /** A part counts only if it is the next one, so a repeated one changes nothing. */
  stage({ id, part, timeMs, rows }: Stage): void {
    const known = this.staged(id);
    if (part !== (known?.parts ?? 0)) return;
    const written = this.#written(known ?? { id: this.#newId(), size: 0, last: 0 }, rows);
    this.#write("staged", id, { ...written, parts: part + 1, timeMs } satisfies Staged);
    this.#listener.onMaintenanceDue();
  }

  sweep(stagedIds: readonly string[]): void {
    for (const id of stagedIds) {
      const staged = this.staged(id);
      if (staged !== undefined) this.#discard(staged);
      this.#rows.delete("staged", id);
    }
    let left = SWEPT_ROWS;
    for (const start of this.#rows.keys("garbage", {}, SWEPT_ROWS / ROWS_REMOVED_AT_ONCE)) {
      left -= this.#removeRows(this.#rows.get("garbage", start) ?? "", start, left);
      if (left === 0) return;
      this.#rows.delete("garbage", start);
    }
  }

  #changed(old: CollectionHead | undefined, change: CollectionChange, index: number): CollectionHead {
    const { name, isCleared, staged, rows } = change;
    const taken = staged && this.staged(staged.id);
    if (staged !== undefined) this.#rows.delete("staged", staged.id);
    const kept = isCleared || taken !== undefined ? undefined : old;
    if (old !== undefined && kept === undefined) this.#discard(old);
    const { id, size, last } = this.#written(taken ?? kept ?? { id: this.#newId(), size: 0, last: 0 }, rows);
    return { name, id, born: old?.born ?? index, size, last: Math.max(last, change.last) };
  }

  #written({ id, size: before, last: lastBefore }: Rows, changes: readonly RowChange[]): Rows {
    const start = encodeNumber(id);
    let size = before;
    let last = lastBefore;
    for (const [key, value] of changes) {
      if (value === "") size -= Number(this.#rows.delete("rows", start + key));
      else if (this.#rows.set("rows", start + key, value)) {
        size += 1;
        last = lastAfter(last, key);
      }
    }
    return { id, size, last };
  }

  #discard({ id, size }: Rows): void {
    if (size <= ROWS_REMOVED_AT_ONCE) this.#removeRows("rows", encodeNumber(id), size);
    else this.#addGarbage("rows", id);
  }

  #end(incarnation: number): void {
    if (incarnation === 0) return;
    const isLarge = this.#removeRows(TIMERS, encodeNumber(incarnation), ROWS_REMOVED_AT_ONCE) === ROWS_REMOVED_AT_ONCE;
    if (isLarge) this.#addGarbage(TIMERS, incarnation);
    this.#listener.onEnded(incarnation);
  }

  #addGarbage(prefix: "rows" | "entries" | typeof TIMERS, id: number): void {
    this.#rows.set("garbage", encodeNumber(id), prefix);
    this.#listener.onMaintenanceDue();
  }

  /** Returns the number of removed rows. */
  #removeRows(prefix: string, start: string, limit: number): number {
    const keys = this.#rows.keys(prefix, startingWith(start), limit);
    for (const key of keys) {
      if (prefix === TIMERS) this.timers.deleteRow(key);
      else this.#rows.delete(prefix, key);
    }
    return keys.length;
  }

  /** Replaces the entries `old` of an object with those of its values, and returns them. */
  #index({ type, key }: Stored, old: readonly string[], values: readonly string[]): readonly string[] {
    const state = this.#indexes.get(type);
    const entries = values.flatMap((value, at) => (value === "" || !state ? [] : indexPrefix(state.id, at) + value));
    for (const entry of old) if (!entries.includes(entry)) this.#rows.delete("entries", entry + key);
    for (const entry of entries) if (!old.includes(entry)) this.#rows.set("entries", entry + key, "");
    return entries;
  }

  #declare(type: string, declaration: Declaration): void {
    const old = this.#indexes.get(type);
    if (!replaces(declaration, old)) return;
    const { version, names } = declaration;
    if (old !== undefined) this.#addGarbage("entries", old.id);
    if (names.length === 0) {
      this.#indexes.delete(type);
      this.#rows.delete("indexes", type);
      return;
    }
    const next = this.#objects.keys(type, {}, 1).length === 0 ? undefined : "";
    this.#setIndexes(type, { id: this.#newId(), version, names, next, filled: 0, failed: 0, error: "" });
    this.#listener.onDeclared(type, version);
    this.#listener.onMaintenanceDue();
  }

  #setIndexes(type: string, state: IndexState): void {
    this.#indexes.set(type, state);
    this.#write("indexes", type, state);
  }

  #newId(): number {
    const id = (this.#read<number>("counters", "ids") ?? 0) + 1;
    this.#write("counters", "ids", id);
    return id;
  }

  #keysUnder(prefix: string, start: string, range: KeyRange, limit: number): string[] {
    return this.#rows.keys(prefix, under(start, range), limit).map((key) => key.slice(start.length));
  }

  #read<Value>(prefix: string, key: string): Value | undefined {
    const row = this.#rows.get(prefix, key);
    return row === undefined ? undefined : (decodeValue(bytesOfRow(row)) as Value);
  }

  #write(prefix: string, key: string, value: unknown): void {
    this.#rows.set(prefix, key, latin1Of(encodeValue(value, prefix)));
  }
}

/** True if a shard with the indexes `old` must change over to these. */
export function replaces({ version, names }: Declaration, old: Declaration | undefined): boolean {
  if (old === undefined) return names.length > 0;
  if (version !== old.version) return version > old.version;
  return names.length !== old.names.length || names.some((name, at) => name !== old.names[at]);
}

function indexPrefix(id: number, position: number): string {
  return encodeNumber(id) + String.fromCharCode(position & 0x7f);
}

/** No spread, which would give each copy a hidden class of its own in Node 20. */
function withRefs({ type, key, state, revision, version, size }: Stored, refs: ObjectRefs | undefined): Stored {
  return { type, key, state, revision, version, size, refs, hash: undefined };
}

function refsOf(
  collections: readonly CollectionHead[],
  entries: readonly string[],
  incarnation: number,
): ObjectRefs | undefined {
  return collections.length + entries.length + incarnation === 0 ? undefined : { collections, entries, incarnation };
}
