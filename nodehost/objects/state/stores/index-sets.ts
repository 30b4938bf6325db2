/**
 * The indexes of a shard from feature level 4 on. Each index is kept, built ("filled") and dropped independently. The
 * indexes are part of the replicated state, under the following prefixes of the table of rows (shard-data.ts). An arrow
 * separates a row's key from its value, and `start` is the common prefix of one index's keys.
 *
 *   indexSets  type → IndexSet
 *   entries    start, index value, object key → nothing
 *              start, "!" or " ", object key → why the object's index value could not be calculated (data-changes.ts)
 *
 * Invariants:
 * - An outcome declares the indexes of the code that produced it, and carries the object's values for them. So an
 *   object that changes gets its index entries in the same step. All other objects get theirs from the build.
 * - An index keeps its entries for as long as its name and version are declared.
 * - From feature level 11 on, the shard knows which code has computed the values. An entry from any other code starts
 *   a "scan": a build that goes through all objects again, and corrects the values that differ. So every object before
 *   an index's `next` has the value of `IndexSet.code`, unless it is too new for that code.
 * - The `start` of an index is never used again for another index.
 */
import { encodeSortableNumber, rangeWithPrefix } from "../../../../shared/objects/order.js";
import { decodeValue, encodeValue } from "../../../../shared/objects/value.js";
import type { Table } from "../../table/port.js";
import {
  INDEX_BLOCKER_MARKER,
  INDEX_FAILURE_MARKER,
  type IndexBuildPage,
  type IndexDeclaration,
  isIndexFailure,
} from "../formats/data-changes.js";
import { bytesOfRow, latin1Of, type StoredObject } from "../formats/stored-object.js";

/** The prefix, in the shard's table of rows, under which the `IndexSet` of each object type is stored. */
export const INDEX_SET_ROW_PREFIX = "indexSets";
const ENTRIES = "entries";

/**
 * Why an index is being scanned, from the weakest reason to the strongest. These strings are stored.
 * - "upgrade": the shard has reached feature level 11, and the code is unchanged. The index stays ready whatever the
 *   scan corrects, and `find` does not fail for the objects that the scan leaves out.
 * - "code": another process runs the shard, and may still compute the same values.
 * - "version": the type has another version, so `migrate` may have changed any state.
 */
const SCAN_REASONS = ["upgrade", "code", "version"] as const;
type ScanReason = (typeof SCAN_REASONS)[number];

/** One index of an object type, with the progress of its build. */
export interface StoredIndex {
  readonly name: string;
  /** The explicit version of the index. If the index has none (`isPlain`), this is the version of the object type. */
  readonly version: number;
  readonly isPlain: boolean;
  /** The common prefix of the keys of this index's entries. */
  readonly start: string;
  /** Checksum of the index function's source code, if version 0.11 or earlier has declared the index, and otherwise 0. */
  readonly checksum: number;
  /** The object key at which the index build continues; undefined once the build is done. */
  readonly next: string | undefined;
  /**
   * True if `find` may use the index. During a build this is false, with two exceptions:
   * - During a scan, an index stays ready until one of its values differs.
   * - An index that was converted from feature level 3 stays usable during its rebuild (`adopt`). Such an index keeps
   *   its entries, and is rebuilt only to list the objects whose index value could not be calculated.
   */
  readonly isReady: boolean;
  /** The number of objects that the index build has processed. */
  readonly filled: number;
  /** The number of objects that are currently left out, because their index value could not be calculated. */
  readonly failed: number;
  /** The reason for the scan that is in progress. */
  readonly reason?: ScanReason | undefined;
  /** The last scan that has corrected a value. The pages of one `find` must agree on it. */
  readonly correctedIn?: number;
}

/** The stored indexes of one object type. */
export interface IndexSet {
  /** The version of the object type that last declared these indexes. */
  readonly version: number;
  /** Sorted by name. */
  readonly indexes: readonly StoredIndex[];
  /** The `IndexDeclaration.code` of the current or last scan. Absent until the first scan. */
  readonly code?: number;
  /** The number of scans that have begun. */
  readonly scan?: number;
}

/** What `IndexSets` needs from its owner, `ShardData`: the tables, and the functions that change the tables. */
export interface IndexSetsDeps {
  readonly objects: Table<StoredObject>;
  readonly rows: Table<string>;
  newId(): number;
  /** Schedules the background removal of the entries that begin with `start`. */
  discard(start: string): void;
  setEntries(stored: StoredObject, entries: readonly string[]): void;
  onMaintenanceDue(): void;
}

/** The indexes of all object types in one shard, from feature level 4 on. It is part of the replicated state. */
export class IndexSets {
  readonly #owner: IndexSetsDeps;
  readonly #rows: Table<string>;
  /** The decoded rows under the prefix `indexSets`, by object type. */
  readonly #sets = new Map<string, IndexSet>();

  constructor(owner: IndexSetsDeps) {
    this.#owner = owner;
    this.#rows = owner.rows;
    for (const type of this.#rows.keys(INDEX_SET_ROW_PREFIX, {}, Number.POSITIVE_INFINITY)) {
      this.#sets.set(type, readIndexSet(this.#rows.get(INDEX_SET_ROW_PREFIX, type) ?? ""));
    }
  }

  get all(): ReadonlyMap<string, IndexSet> {
    return this.#sets;
  }

  /** Returns the keys of the objects that have this marker instead of a value in the index, starting at `from`. */
  leftOut({ start }: StoredIndex, from: string, limit: number, marker = INDEX_FAILURE_MARKER): string[] {
    const prefix = start + marker;
    const range = { ...rangeWithPrefix(prefix), from: prefix + from };
    return this.#rows.keys(ENTRIES, range, limit).map((key) => key.slice(prefix.length));
  }

  /**
   * Describes the first object whose index value could not be calculated, with the reason. "" if there is none. Objects
   * that make `find` fail come first.
   */
  firstFailure(index: StoredIndex): string {
    return this.firstBlocker(index) || this.#describeFirst(index, INDEX_FAILURE_MARKER);
  }

  /** Like `firstFailure`, but only for the objects that make `find` fail. */
  firstBlocker(index: StoredIndex): string {
    return index.failed === 0 ? "" : this.#describeFirst(index, INDEX_BLOCKER_MARKER);
  }

  #describeFirst(index: StoredIndex, marker: string): string {
    const [key] = this.leftOut(index, "", 1, marker);
    if (key === undefined) return "";
    const reason = bytesOfRow(this.#rows.get(ENTRIES, index.start + marker + key) ?? "");
    return `${JSON.stringify(key)}: ${new TextDecoder().decode(reason)}`;
  }

  /**
   * Converts indexes from the format of feature level 3, and keeps their entries. The level 3 format counts the objects
   * whose values could not be calculated, but does not list them. So an index with such objects is built again to find
   * them.
   */
  adopt(type: string, { version, indexes }: IndexSet): void {
    const adopted = indexes.map((index) => (index.failed === 0 ? index : { ...index, next: "", filled: 0, failed: 0 }));
    this.#store(type, { version, indexes: adopted });
  }

  /**
   * Applies a declaration of a type's indexes: keeps the unchanged ones, drops the others, and starts building new
   * ones. `checksums` is undefined if the declaration is part of an outcome.
   */
  declare(type: string, declaration: IndexDeclaration, checksums?: readonly number[]): void {
    const old = this.#sets.get(type);
    const { version, code } = declaration;
    // An outcome never starts the first scan, because only checksums tell whether the code is that of level 10.
    const scans = code !== undefined && (checksums !== undefined || (old?.code ?? code) !== code);
    if (checksums === undefined && !scans && matchesIndexDeclaration(declaration, old)) return;
    const next = this.#owner.objects.keys(type, {}, 1).length === 0 ? undefined : "";
    const indexes = declaration.names.map((name, at): StoredIndex => {
      const kept = old?.indexes.find((index) => isSameIndex(declaration, at, index));
      const checksum = checksums?.[at] ?? kept?.checksum ?? 0;
      if (old !== undefined && kept !== undefined) {
        if (!scans || next === undefined) return { ...kept, checksum };
        return { ...kept, checksum, next, filled: 0, reason: scanReasonOf(old, kept, { version, checksum }) };
      }
      const own = declaration.versions?.[at] ?? 0;
      const identity = { name, version: own || version, isPlain: own === 0 };
      const start = indexKeyPrefix(this.#owner.newId(), 0);
      const reason = code !== undefined && next !== undefined && { reason: "code" as const };
      return { ...identity, start, checksum, next, isReady: next === undefined, filled: 0, failed: 0, ...reason };
    });
    for (const { start } of old?.indexes ?? []) {
      if (!indexes.some((index) => index.start === start)) this.#owner.discard(start);
    }
    this.#store(type, { ...old, version, indexes, ...(scans && { code, scan: (old?.scan ?? 0) + 1 }) });
    this.#owner.onMaintenanceDue();
  }

  /**
   * Updates an object's index entries. `old` are its current entries, and the result replaces them. `values` has one
   * value for each declared index, in the same order. If a value is undefined, the entry in that index stays unchanged.
   */
  index(
    { type, key }: StoredObject,
    old: readonly string[],
    values: readonly (string | undefined)[],
  ): readonly string[] {
    const entries: string[] = [];
    const set = this.#sets.get(type);
    for (const [at, { start, reason }] of (set?.indexes ?? []).entries()) {
      const before = old.find((entry) => entry.startsWith(start));
      const value = values[at];
      const isLeftOut = value?.startsWith(INDEX_FAILURE_MARKER) === true;
      let after = value === undefined ? before : value === "" ? undefined : start + value;
      if (isLeftOut) {
        const isExcused = set?.code === undefined || reason === "upgrade" || before === start + INDEX_FAILURE_MARKER;
        after = start + (isExcused ? INDEX_FAILURE_MARKER : INDEX_BLOCKER_MARKER);
      }
      if (after !== undefined) entries.push(after);
      if (after === before) continue;
      if (before !== undefined) this.#rows.delete(ENTRIES, before + key);
      if (after !== undefined)
        this.#rows.set(ENTRIES, after + key, isLeftOut ? latin1Of(Buffer.from(value.slice(1))) : "");
      const more = Number(isLeftOut) - Number(isIndexFailure(before?.[start.length]));
      if (more !== 0) this.#change(type, [start], ({ failed }) => ({ failed: failed + more }));
    }
    return entries;
  }

  remove(stored: StoredObject): void {
    const none = this.#sets.get(stored.type)?.indexes.map(() => "");
    if (none !== undefined) this.index(stored, stored.refs?.entries ?? [], none);
  }

  /**
   * Applies one page of index values. The page comes either from an index build, or from a retry of objects whose
   * values could not be calculated. If an object has changed since the page was read, the object is skipped, because
   * that change has already indexed it.
   */
  fill({ type, starts, step, objects, scan }: IndexBuildPage): void {
    const { indexes = [], scan: current } = this.#sets.get(type) ?? {};
    // A page of an earlier scan may have the values of other code.
    if (scan?.number !== current) return;
    const isDue = ({ start, next }: StoredIndex) =>
      starts.includes(start) && (step === undefined || next === step.from);
    const positions = indexes.map((index) => (isDue(index) ? starts.indexOf(index.start) : -1));
    const due = indexes.filter(isDue).map(({ start }) => start);
    if (due.length === 0) return;
    const corrected = new Set<string>();
    for (const { key, revision, values } of objects) {
      const stored = this.#owner.objects.get(type, key);
      if (stored?.revision !== revision) continue;
      const ordered = positions.map((at) => values[at]);
      const before = stored.refs?.entries ?? [];
      const after = this.index(stored, before, ordered);
      this.#owner.setEntries(stored, after);
      for (const start of due) if (indexValueIn(before, start) !== indexValueIn(after, start)) corrected.add(start);
    }
    if (step === undefined) return;
    const next = step.next || undefined;
    this.#change(type, due, ({ start, filled, isReady, reason }) => {
      if (scan === undefined) return { next, isReady: isReady || next === undefined, filled: filled + objects.length };
      const differs = corrected.has(start) && reason !== "upgrade";
      return {
        next,
        isReady: (isReady && !differs) || next === undefined,
        filled: filled + scan.seen,
        reason: next === undefined ? undefined : reason,
        ...(differs && { correctedIn: scan.number }),
      };
    });
  }

  #change(type: string, starts: readonly string[], change: (index: StoredIndex) => Partial<StoredIndex>): void {
    const set = this.#sets.get(type) ?? { version: 0, indexes: [] };
    const changed = set.indexes.map((index) => (starts.includes(index.start) ? { ...index, ...change(index) } : index));
    this.#store(type, { ...set, indexes: changed });
  }

  #store(type: string, set: IndexSet): void {
    if (set.indexes.length === 0) {
      this.#sets.delete(type);
      this.#rows.delete(INDEX_SET_ROW_PREFIX, type);
      return;
    }
    this.#sets.set(type, set);
    this.#rows.set(INDEX_SET_ROW_PREFIX, type, latin1Of(encodeValue(set, INDEX_SET_ROW_PREFIX)));
  }
}

export function readIndexSet(row: string): IndexSet {
  return decodeValue(bytesOfRow(row)) as IndexSet;
}

/** Returns an object's value or marker in the index with this key prefix, or "" if it has none. */
export function indexValueIn(entries: readonly string[] | undefined, start: string): string {
  return entries?.find((entry) => entry.startsWith(start))?.slice(start.length) ?? "";
}

/**
 * Returns the reason for the scan that code with this type version and index checksum starts. An unfinished scan passes
 * on its own reason if that is stronger.
 */
export function scanReasonOf(
  set: IndexSet,
  index: StoredIndex,
  { version, checksum }: Pick<StoredIndex, "version" | "checksum">,
): ScanReason {
  const isUpgrade = set.code === undefined && (index.checksum === 0 || index.checksum === checksum);
  const reason = version !== set.version ? "version" : isUpgrade ? "upgrade" : "code";
  return SCAN_REASONS.findLast((one) => one === reason || one === index.reason) ?? reason;
}

/** True if the stored indexes in `set` are exactly those of the declaration. */
export function matchesIndexDeclaration(declaration: IndexDeclaration, set: IndexSet | undefined): boolean {
  if (set === undefined) return declaration.names.length === 0;
  const { indexes } = set;
  return indexes.length === declaration.names.length && indexes.every((one, at) => isSameIndex(declaration, at, one));
}

/**
 * True if the stored index has the same name and version as the declared index at position `at`. An explicit index
 * version never matches a version that comes from the object type (`isPlain`), even if the numbers are equal.
 */
export function isSameIndex({ version, names, versions }: IndexDeclaration, at: number, index: StoredIndex): boolean {
  const own = versions?.[at] ?? 0;
  return index.name === names[at] && index.isPlain === (own === 0) && index.version === (own || version);
}

/**
 * Returns the key prefix of an index's entries. At feature level 3 all indexes of a type share one `id`, and differ by
 * `position`.
 */
export function indexKeyPrefix(id: number, position: number): string {
  return encodeSortableNumber(id) + String.fromCharCode(position & 0x7f);
}
