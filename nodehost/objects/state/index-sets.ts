/**
 * The indexes of a shard from feature level 4 on, where each index is kept, built ("filled") and dropped independently.
 * Part of the replicated state, in these prefixes of the table of rows (shard-data.ts):
 *
 *   indexSets  type → IndexSet
 *   entries    start of an index, value, object key → nothing
 *              start of an index, "!", object key → why the object is left out
 *
 * Invariants: an outcome declares the indexes of the code that ran, so every object that changes gets its entries in
 * the same step, and the others get theirs from the fill. An index keeps its entries for as long as its name and
 * version are declared. The start of an index is never used again.
 */
import { encodeNumber, startingWith } from "../../../shared/objects/order.js";
import { decodeValue, encodeValue } from "../../../shared/objects/value.js";
import type { Table } from "../table/port.js";
import { type Declaration, type IndexPage, LEFT_OUT } from "./data-changes.js";
import { bytesOfRow, latin1Of, type Stored } from "./stored-object.js";

export const SETS = "indexSets";
const ENTRIES = "entries";

export interface StoredIndex {
  readonly name: string;
  /** Its own version, or with `isPlain` that of the type. */
  readonly version: number;
  readonly isPlain: boolean;
  /** The keys of its entries begin with this. */
  readonly start: string;
  /** Checksum of the text of its function; 0 until a replica has declared it. */
  readonly checksum: number;
  /** The key at which the fill continues; undefined once it is done. */
  readonly next: string | undefined;
  /**
   * True if `find` may use the index. During a fill, that holds only for an adopted index of level 3 that has left
   * objects out.
   */
  readonly isReady: boolean;
  /** Objects that the fill has passed. */
  readonly filled: number;
  /** Objects that are left out now. */
  readonly failed: number;
}

export interface IndexSet {
  /** Version of the type that has declared the indexes last. */
  readonly version: number;
  /** Sorted by name. */
  readonly indexes: readonly StoredIndex[];
}

/** The parts of the shard's data that the indexes change. */
export interface IndexOwner {
  readonly objects: Table<Stored>;
  readonly rows: Table<string>;
  newId(): number;
  /** Schedules the background removal of the entries that begin with `start`. */
  discard(start: string): void;
  setEntries(stored: Stored, entries: readonly string[]): void;
  onMaintenanceDue(): void;
}

export class IndexSets {
  readonly #owner: IndexOwner;
  readonly #rows: Table<string>;
  /** The prefix `indexSets`, decoded. */
  readonly #sets = new Map<string, IndexSet>();

  constructor(owner: IndexOwner) {
    this.#owner = owner;
    this.#rows = owner.rows;
    for (const type of this.#rows.keys(SETS, {}, Number.POSITIVE_INFINITY)) {
      this.#sets.set(type, readIndexSet(this.#rows.get(SETS, type) ?? ""));
    }
  }

  get all(): ReadonlyMap<string, IndexSet> {
    return this.#sets;
  }

  /** The keys of the objects that an index leaves out, from `from` on. */
  leftOut({ start }: StoredIndex, from: string, limit: number): string[] {
    const prefix = start + LEFT_OUT;
    const range = { ...startingWith(prefix), from: prefix + from };
    return this.#rows.keys(ENTRIES, range, limit).map((key) => key.slice(prefix.length));
  }

  /** The first object that an index leaves out, and the reason. Empty if there is none. */
  firstFailure(index: StoredIndex): string {
    const [key] = this.leftOut(index, "", 1);
    if (key === undefined) return "";
    const reason = bytesOfRow(this.#rows.get(ENTRIES, index.start + LEFT_OUT + key) ?? "");
    return `${JSON.stringify(key)}: ${new TextDecoder().decode(reason)}`;
  }

  /**
   * Adopts indexes of level 3 with their entries. It is not known which objects they have left out, so such an index is
   * filled again to find them.
   */
  adopt(type: string, { version, indexes }: IndexSet): void {
    const adopted = indexes.map((index) => (index.failed === 0 ? index : { ...index, next: "", filled: 0, failed: 0 }));
    this.#store(type, { version, indexes: adopted });
  }

  /** Keeps the indexes that are declared as they are, drops the others, and begins the new ones. */
  declare(type: string, declaration: Declaration, checksums?: readonly number[]): void {
    const old = this.#sets.get(type);
    if (checksums === undefined && isDeclared(declaration, old)) return;
    const next = this.#owner.objects.keys(type, {}, 1).length === 0 ? undefined : "";
    const indexes = declaration.names.map((name, at): StoredIndex => {
      const kept = old?.indexes.find((index) => isSameIndex(declaration, at, index));
      const checksum = checksums?.[at] ?? kept?.checksum ?? 0;
      if (kept !== undefined) return { ...kept, checksum };
      const own = declaration.versions?.[at] ?? 0;
      const identity = { name, version: own || declaration.version, isPlain: own === 0 };
      const start = startOfIndex(this.#owner.newId(), 0);
      return { ...identity, start, checksum, next, isReady: next === undefined, filled: 0, failed: 0 };
    });
    for (const { start } of old?.indexes ?? []) {
      if (!indexes.some((index) => index.start === start)) this.#owner.discard(start);
    }
    this.#store(type, { version: declaration.version, indexes });
    this.#owner.onMaintenanceDue();
  }

  /**
   * Replaces the entries `old` of an object, and returns the new ones. `values` are in the order of the declared
   * indexes, and undefined keeps an entry as it is.
   */
  index({ type, key }: Stored, old: readonly string[], values: readonly (string | undefined)[]): readonly string[] {
    const entries: string[] = [];
    for (const [at, { start }] of (this.#sets.get(type)?.indexes ?? []).entries()) {
      const before = old.find((entry) => entry.startsWith(start));
      const value = values[at];
      const isLeftOut = value?.startsWith(LEFT_OUT) === true;
      const after = value === undefined ? before : value === "" ? undefined : start + (isLeftOut ? LEFT_OUT : value);
      if (after !== undefined) entries.push(after);
      if (after === before) continue;
      if (before !== undefined) this.#rows.delete(ENTRIES, before + key);
      if (after !== undefined)
        this.#rows.set(ENTRIES, after + key, isLeftOut ? latin1Of(Buffer.from(value.slice(1))) : "");
      const more = Number(isLeftOut) - Number(before?.[start.length] === LEFT_OUT);
      if (more !== 0) this.#change(type, [start], ({ failed }) => ({ failed: failed + more }));
    }
    return entries;
  }

  remove(stored: Stored): void {
    const none = this.#sets.get(stored.type)?.indexes.map(() => "");
    if (none !== undefined) this.index(stored, stored.refs?.entries ?? [], none);
  }

  /**
   * Applies a page of a fill. It skips an object that has changed since the page was read, because that change has
   * already indexed it.
   */
  fill({ type, starts, step, objects }: IndexPage): void {
    const indexes = this.#sets.get(type)?.indexes ?? [];
    const isDue = ({ start, next }: StoredIndex) =>
      starts.includes(start) && (step === undefined || next === step.from);
    const positions = indexes.map((index) => (isDue(index) ? starts.indexOf(index.start) : -1));
    const due = indexes.filter(isDue).map(({ start }) => start);
    if (due.length === 0) return;
    for (const { key, revision, values } of objects) {
      const stored = this.#owner.objects.get(type, key);
      if (stored?.revision !== revision) continue;
      const ordered = positions.map((at) => values[at]);
      this.#owner.setEntries(stored, this.index(stored, stored.refs?.entries ?? [], ordered));
    }
    if (step === undefined) return;
    const next = step.next || undefined;
    this.#change(type, due, ({ filled, isReady }) => {
      return { next, isReady: isReady || next === undefined, filled: filled + objects.length };
    });
  }

  #change(type: string, starts: readonly string[], change: (index: StoredIndex) => Partial<StoredIndex>): void {
    const { version = 0, indexes = [] } = this.#sets.get(type) ?? {};
    const changed = indexes.map((index) => (starts.includes(index.start) ? { ...index, ...change(index) } : index));
    this.#store(type, { version, indexes: changed });
  }

  #store(type: string, set: IndexSet): void {
    if (set.indexes.length === 0) {
      this.#sets.delete(type);
      this.#rows.delete(SETS, type);
      return;
    }
    this.#sets.set(type, set);
    this.#rows.set(SETS, type, latin1Of(encodeValue(set, SETS)));
  }
}

export function readIndexSet(row: string): IndexSet {
  return decodeValue(bytesOfRow(row)) as IndexSet;
}

/** True if a shard with this set has exactly these indexes. */
export function isDeclared(declaration: Declaration, set: IndexSet | undefined): boolean {
  if (set === undefined) return declaration.names.length === 0;
  const { indexes } = set;
  return indexes.length === declaration.names.length && indexes.every((one, at) => isSameIndex(declaration, at, one));
}

/** True if the stored index has the values of the declared one at this position. */
export function isSameIndex({ version, names, versions }: Declaration, at: number, index: StoredIndex): boolean {
  const own = versions?.[at] ?? 0;
  return index.name === names[at] && index.isPlain === (own === 0) && index.version === (own || version);
}

/** At level 3 the indexes of a type share one number. */
export function startOfIndex(id: number, position: number): string {
  return encodeNumber(id) + String.fromCharCode(position & 0x7f);
}
