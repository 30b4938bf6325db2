/**
 * Decides which objects and rows (state/stores/shard-data.ts) of a split's parent go to a child, and recomputes the
 * child's totals. This relies on the order within a snapshot: all objects come before the first row. The same holds for
 * the later changes of a parent that has prepared its split.
 */

import { MalformedError } from "../../../shared/codec/bytes.js";
import { hashKeyBytesToSlot, hashKeyToSlot } from "../../../shared/codec/slots.js";
import {
  decodeIndexValue,
  encodeSortableNumber,
  readSortableNumber,
  SORTABLE_NUMBER_CHARS,
} from "../../../shared/objects/order.js";
import { decodeValue, encodeValue, isPlain, ValueReader, ValueWriter } from "../../../shared/objects/value.js";
import type { InheritedEntry } from "../state/apply-inheritance.js";
import { INDEX_FAILURE_MARKER, isIndexFailure } from "../state/formats/data-changes.js";
import { type ObjectRowRefs, readObjectRowRefs, type StoredObject } from "../state/formats/stored-object.js";
import { CHANGE_LOG_PREFIX } from "../state/stores/change-log.js";
import { FINGERPRINT_ROW_PREFIX, feedItemOf } from "../state/stores/feed-fingerprints.js";
import {
  IMPORT_HELD_OBJECT_ROW_PREFIX,
  IMPORT_PROGRESS_ROW_PREFIX,
  OPEN_ASK_COUNT_ROW_PREFIX,
  objectKeyOfRowKey,
} from "../state/stores/import-rows.js";
import type { IndexSet } from "../state/stores/index-sets.js";
import { OVERFLOW_ROW_PREFIX } from "../state/stores/overflow-counts.js";
import {
  KEY_ORDER_ROW_PREFIX,
  KEY_ROW_PREFIX,
  KEY_TOTALS_ROW_PREFIX,
  type KeyTotals,
  readKeyAge,
  readKeyTotals,
  writeKeyTotals,
} from "../state/stores/remembered-keys.js";
import type { StagedImportRows } from "../state/stores/shard-data.js";
import { IMPORT_HELD_TIMER_ROW_PREFIX, TIMER_ROW_PREFIX } from "../state/stores/timer-rows.js";

/** Length of an index's key prefix (`StoredIndex.start`). */
const START_CHARS = SORTABLE_NUMBER_CHARS + 1;
const WORD_BITS = 30;

/** True for the hash slots of a child. */
export type HasSlot = (slot: number) => boolean;

/** The objects of one type. */
interface Tally {
  readonly type: string;
  all: number;
  kept: number;
  /**
   * The number of kept objects by type version. Version 1 is not counted: the counts tell older code how many objects
   * are too new for it, and no code is older than version 1.
   */
  readonly versions: Map<number, number>;
}

/**
 * Decides which objects and rows of a split's parent shard go to one child shard, and recomputes the child's totals.
 */
export class ChildRows {
  readonly has: HasSlot;
  readonly #writer = new ValueWriter();
  /**
   * A bit set of the ids that belong to the other child of the split: its collection ids, and its objects' incarnations
   * (the ids under which their timers are stored). Both kinds of id come from the same counter, so they cannot collide.
   */
  readonly #foreign = new Map<number, number>();
  readonly #types = new Map<string, Tally>();
  readonly #indexSets = new Map<string, IndexSet>();
  /** Maps an index's key prefix to the number of the child's objects for which the index function has failed. */
  readonly #leftOut = new Map<string, number>();
  /**
   * The tally for the previous object's type. The next object usually has the same type, so its type name can be
   * compared in place instead of being decoded.
   */
  #last: Tally | undefined;
  /**
   * The previous row's prefix. The next row usually has the same prefix, so that prefix can be compared in place
   * instead of being decoded.
   */
  #prefix = "";
  /** The parent's totals of remembered idempotency keys, and the size of the keys that the child gets. */
  #keyTotals: KeyTotals | undefined;
  #keyBytes = 0;

  constructor(has: HasSlot) {
    this.has = has;
  }

  /**
   * True if the child gets this encoded object (see state/formats/stored-object.ts for the format). `r` is positioned
   * at the object within `bytes`, and the object ends at the offset `end`.
   */
  keepsObject(r: ValueReader, bytes: Uint8Array, end: number): boolean {
    if (this.#last === undefined || !r.skips(this.#last.type)) this.#last = this.#tallyOf(r.text());
    const tally = this.#last;
    const isKept = this.has(hashKeyBytesToSlot(bytes, r.skipBlob(), r.offset));
    r.varint();
    const version = r.varint();
    count(tally, isKept, version, 1);
    if (isKept) return true;
    r.varint();
    r.skipValue();
    if (r.offset < end) this.#addForeignRefs(readObjectRowRefs(new ValueReader(bytes.subarray(r.offset, end))));
    return false;
  }

  /** Counts an object that has changed since the snapshot, where it had `oldVersion` or 0. True if its key is the child's. */
  changeObject(type: string, key: string, oldVersion: number, stored: StoredObject | undefined): boolean {
    const [tally, isKept] = [this.#tallyOf(type), this.has(hashKeyToSlot(key))];
    if (oldVersion > 0) count(tally, isKept, oldVersion, -1);
    if (stored !== undefined) count(tally, isKept, stored.version, 1);
    if (!isKept && stored?.refs !== undefined) this.#addForeignRefs(stored.refs);
    return isKept;
  }

  /** Counts a row that has changed since the snapshot, where it had the value `old`. Yields the changes of the child. */
  *changeRow(row: InheritedEntry, old: Uint8Array | undefined): Iterable<InheritedEntry> {
    const { prefix, key, value } = row;
    const keeps = (bytes: Uint8Array | undefined, sign: number): boolean =>
      bytes !== undefined &&
      this.keepsRow(new ValueReader(this.#writer.begin("a row").text(prefix).text(key).blob(bytes).since(0)), sign);
    keeps(old, -1);
    if (keeps(value, 1)) yield row;
    // The child may have the row even if it now belongs to the sibling, because it may have been staged.
    else if (old !== undefined) yield { prefix, key, value: undefined };
    // An object of the sibling has taken over staged rows, which this child has too.
    const id = prefix === "staged" && old !== undefined ? (decodeValue(old) as StagedImportRows).id : 0;
    if (this.#isForeign(id)) yield { prefix: "garbage", key: encodeSortableNumber(id), value: Buffer.from("rows") };
  }

  /** True if the child gets this row. Returns false for the rows that `totals` rewrites. The sign -1 takes a row out of the totals. */
  keepsRow(r: ValueReader, sign = 1): boolean {
    if (!r.skips(this.#prefix)) this.#prefix = r.text();
    const prefix = this.#prefix;
    if (
      prefix === "rows" ||
      prefix === TIMER_ROW_PREFIX ||
      prefix === "due" ||
      prefix === IMPORT_HELD_TIMER_ROW_PREFIX ||
      prefix === OPEN_ASK_COUNT_ROW_PREFIX
    ) {
      r.varint();
      if (prefix === "due") readSortableNumber(r);
      return !this.#isForeign(readSortableNumber(r));
    }
    const key = r.text();
    switch (prefix) {
      case "entries":
        return this.#keepsEntry(key, sign);
      case IMPORT_HELD_OBJECT_ROW_PREFIX:
      case IMPORT_PROGRESS_ROW_PREFIX:
        return this.has(hashKeyToSlot(objectKeyOfRowKey(key)));
      // "staged" rows are uploaded by an import ahead of their object. They do not name that object, so both children
      // get them. The child without the object eventually discards them as abandoned.
      case "staged":
      case "garbage":
      case "counters":
        return true;
      // Both children get the whole change log, so a reader's position in the parent is also valid in each child.
      case CHANGE_LOG_PREFIX:
        return true;
      // Both children get the epoch of each type, whose key has no space.
      case FINGERPRINT_ROW_PREFIX:
        return !key.includes(" ") || this.has(hashKeyToSlot(feedItemOf(key.slice(key.indexOf(" ") + 1)).key));
      case KEY_ROW_PREFIX:
      case OVERFLOW_ROW_PREFIX:
        return this.has(new ValueReader(r.blob()).varint());
      case KEY_ORDER_ROW_PREFIX: {
        const { slot, bytes } = readKeyAge(new ValueReader(r.blob()));
        if (this.has(slot)) this.#keyBytes += sign * bytes;
        return this.has(slot);
      }
      case KEY_TOTALS_ROW_PREFIX:
        this.#keyTotals = sign > 0 ? readKeyTotals(new ValueReader(r.blob())) : undefined;
        return false;
      case "indexSets":
        if (sign > 0) this.#indexSets.set(key, indexSetOf(decodeValue(r.blob())));
        else this.#indexSets.delete(key);
        return false;
      case "versions":
      case "census":
        return false;
      default:
        throw new MalformedError(`a split cannot divide the rows under ${JSON.stringify(prefix)}`);
    }
  }

  /**
   * Yields the child's rows of statistics: its number of objects per type and version, and the progress of its indexes.
   * The split has read every object of the parent by now. So the counts are complete, even if the parent was still
   * recounting its objects (state/stores/version-counts.ts).
   */
  *totals(): Iterable<InheritedEntry> {
    if (this.#keyTotals !== undefined) {
      const totals = { ...this.#keyTotals, bytes: this.#keyBytes };
      yield { prefix: KEY_TOTALS_ROW_PREFIX, key: "", value: writeKeyTotals(new ValueWriter(), totals).finish() };
    }
    for (const [type, { versions }] of this.#types) {
      for (const [version, objects] of versions) {
        yield {
          prefix: "versions",
          key: `${type} ${version}`,
          value: objects > 0 ? Buffer.from(String(objects)) : undefined,
        };
      }
    }
    for (const [type, set] of this.#indexSets) {
      const { all, kept } = this.#tallyOf(type);
      // Scale `filled` by the child's share of the objects. An estimate is enough, because `filled` only shows the
      // progress of an index build. The estimate is fair: a build goes through the objects in key order, while a split
      // divides them by hash, independently of that order.
      const indexes = set.indexes.map((index) => ({
        ...index,
        filled: all === 0 ? 0 : Math.floor((index.filled * kept) / all),
        failed: this.#leftOut.get(index.start) ?? 0,
      }));
      yield { prefix: "indexSets", key: type, value: encodeValue({ ...set, indexes }, "indexSets") };
    }
  }

  #keepsEntry(key: string, sign: number): boolean {
    const place = key.slice(START_CHARS);
    if (!isIndexFailure(place)) return this.has(hashKeyToSlot(decodeIndexValue(place).rest));
    if (!this.has(hashKeyToSlot(place.slice(INDEX_FAILURE_MARKER.length)))) return false;
    const start = key.slice(0, START_CHARS);
    this.#leftOut.set(start, (this.#leftOut.get(start) ?? 0) + sign);
    return true;
  }

  #tallyOf(type: string): Tally {
    return this.#types.getOrInsertComputed(type, () => ({ type, all: 0, kept: 0, versions: new Map() }));
  }

  #addForeignRefs({ collections, incarnation }: ObjectRowRefs): void {
    for (const { id } of collections) this.#addForeign(id);
    if (incarnation !== 0) this.#addForeign(incarnation);
  }

  #addForeign(id: number): void {
    const word = Math.floor(id / WORD_BITS);
    this.#foreign.set(word, (this.#foreign.get(word) ?? 0) | (1 << (id % WORD_BITS)));
  }

  #isForeign(id: number): boolean {
    return ((this.#foreign.get(Math.floor(id / WORD_BITS)) ?? 0) & (1 << (id % WORD_BITS))) !== 0;
  }
}

function indexSetOf(value: unknown): IndexSet {
  const indexes = isPlain(value) ? value["indexes"] : undefined;
  const isIndex = (index: unknown): boolean => isPlain(index) && typeof index["filled"] === "number";
  if (Array.isArray(indexes) && indexes.every(isIndex)) return value as IndexSet;
  throw new MalformedError("the indexes of a type are not a list");
}

function count(tally: Tally, isKept: boolean, version: number, sign: number): void {
  tally.all += sign;
  if (isKept) tally.kept += sign;
  if (isKept && version > 1) tally.versions.set(version, (tally.versions.get(version) ?? 0) + sign);
}
