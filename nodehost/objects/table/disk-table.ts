/**
 * A table in LMDB, with an in-memory "slot" for each key that was used recently. A slot is either clean or changed.
 * Clean slots are in the cache. A value is encoded only when it is committed, so an object that changes often costs no
 * more than in an in-memory table.
 *
 * Invariant: a changed slot stays in memory until a transaction with its current value is durable. Until then, the
 * key's value comes from the slot and not from LMDB. So it does not matter whether a read of LMDB sees a transaction in
 * flight.
 */

import { mergeSortedKeys, SortedKeys, takeFirstKeys } from "../../../shared/collections/sorted-keys.js";
import type { KeyRange } from "../../../shared/objects/order.js";
import { estimateBytesCopiedForSnapshotRecord } from "../../../shared/types/change-budget.js";
import type { LmdbChange } from "../../lmdb/index.js";
import { KeyGaps } from "./key-gaps.js";
import { estimateDecodedHeapBytes, type Table, type TableEntry, type TableView, type ValueCodec } from "./port.js";
import { encodeRecordName, type LmdbRecordStore, type LmdbTableRecord, RecordNameReader } from "./records.js";
import { type TableCache, TableCacheEntry } from "./table-cache.js";

/** Memory of a slot besides its key and value. */
const SLOT_BYTES = 300;
/**
 * The memory that a changed key is assumed to take, not counting its value. A rough estimate of the value's size is
 * added to this, because measuring the value at every change would be too expensive.
 */
const CHANGE_BYTES = 400;

/** The number of keys under each prefix of a table, and the sum of the hashes of all the table's entries. */
export interface DiskTableTotals {
  readonly counts: Map<string, number>;
  readonly sum: number;
}

class Prefix<Value> {
  readonly name: string;
  readonly kind: ValueCodec<Value>;
  readonly slots = new Map<string, Slot<Value>>();
  /**
   * The keys that were added and still exist, but are not durable yet. They are listed here because a scan of LMDB may
   * miss them: either LMDB does not have them yet, or they lie in one of the `gaps`, which a scan skips.
   */
  readonly added = new SortedKeys();
  /** Runs of deleted keys that LMDB still has. */
  readonly gaps = new KeyGaps();
  count = 0;

  constructor(name: string, kind: ValueCodec<Value>) {
    this.name = name;
    this.kind = kind;
  }
}

class Slot<Value> extends TableCacheEntry {
  readonly prefix: Prefix<Value>;
  readonly key: string;
  /** Undefined if the key does not exist. */
  value: Value | undefined;
  /** This key's contribution to the table's hash sum. */
  hash = 0;
  /** The value from which `hash` was calculated. */
  hashed: Value | undefined;
  /** Size of the body in LMDB. */
  encodedBytes = 0;
  /**
   * True if the slot was in the main cache when it was changed, and not in the cache's trial queue for new entries
   * (table-cache.ts). Such a slot returns to the main cache once the change is durable.
   */
  wasKept = false;
  isChanged = false;
  isAdded = false;

  constructor(prefix: Prefix<Value>, key: string) {
    super();
    this.prefix = prefix;
    this.key = key;
  }

  get roughBytes(): number {
    return SLOT_BYTES + 2 * this.key.length + estimateDecodedHeapBytes(this.encodedBytes);
  }

  get changeBytes(): number {
    return CHANGE_BYTES + 2 * this.key.length + estimateDecodedHeapBytes(this.encodedBytes);
  }

  weigh(): number {
    const memory = this.value === undefined ? undefined : this.prefix.kind.memoryOf(this.value);
    return SLOT_BYTES + 2 * this.key.length + (memory === undefined ? 0 : memory.heapBytes + memory.outsideBytes);
  }

  evict(): void {
    this.prefix.slots.delete(this.key);
  }
}

/** Where a `DiskTable` keeps its data: its records in LMDB, and the shared cache. */
export interface DiskTableBacking {
  /** The table's number, which is the first byte of its LMDB keys. */
  readonly number: number;
  readonly records: LmdbRecordStore;
  readonly cache: TableCache;
}

/** A table in LMDB. In memory, it keeps the recently used keys and the changes that are not durable yet. */
export class DiskTable<Value> implements Table<Value> {
  beforeChange: Table<unknown>["beforeChange"];
  readonly #place: DiskTableBacking;
  readonly #kind: ValueCodec<Value>;
  readonly #prefixes = new Map<string, Prefix<Value>>();
  readonly #changed = new Set<Slot<Value>>();
  /** The records from `load` that are not durable yet. */
  readonly #loaded: LmdbTableRecord[] = [];
  #changedBytes = 0;
  #loadedPageBytes = 0;
  #sum: number;

  constructor(place: DiskTableBacking, kind: ValueCodec<Value>, { counts, sum }: DiskTableTotals) {
    this.#place = place;
    this.#kind = kind;
    this.#sum = sum;
    for (const [name, count] of counts) this.#prefix(name).count = count;
  }

  /** Estimate of the memory of the changes that are not durable. */
  get changedBytes(): number {
    return this.#changedBytes;
  }

  /** The number of changed keys that are not durable. */
  get changes(): number {
    return this.#changed.size;
  }

  /** Estimated bytes of LMDB pages that the uncommitted records from `load` occupy in memory. */
  get loadedPageBytes(): number {
    return this.#loadedPageBytes;
  }

  get(prefix: string, key: string): Value | undefined {
    const found = this.#prefixes.get(prefix);
    return found === undefined ? undefined : this.#slot(found, key).value;
  }

  set(prefix: string, key: string, value: Value): boolean {
    this.beforeChange?.(prefix, key);
    const slot = this.#slot(this.#prefix(prefix), key);
    const isNew = slot.value === undefined;
    this.#change(slot, value);
    if (!isNew) return false;
    slot.prefix.count += 1;
    slot.prefix.added.add(key);
    slot.isAdded = true;
    return true;
  }

  /**
   * Bulk-loads a key that is not in the table yet, without decoding or caching its value. Nothing may read or change
   * the table until the next `write` is durable. The caller must not modify the bytes afterwards.
   */
  load({ prefix, key, value: body }: TableEntry<Uint8Array>, hash: number): void {
    const name = encodeRecordName(this.#place.number, prefix, key);
    this.#loaded.push({ name, hash, body });
    this.#prefix(prefix).count += 1;
    this.#sum = (this.#sum + hash) | 0;
    this.#changedBytes += CHANGE_BYTES + name.length + body.length;
    this.#loadedPageBytes += estimateBytesCopiedForSnapshotRecord(name.length, body.length);
  }

  delete(prefix: string, key: string): boolean {
    this.beforeChange?.(prefix, key);
    const found = this.#prefixes.get(prefix);
    const slot = found && this.#slot(found, key);
    if (slot?.value === undefined) return false;
    this.#change(slot, undefined);
    slot.prefix.count -= 1;
    if (slot.isAdded) slot.prefix.added.delete(key);
    slot.isAdded = false;
    return true;
  }

  keys(prefix: string, range: KeyRange, limit: number): string[] {
    const found = this.#prefixes.get(prefix);
    if (found === undefined || found.count === 0) return [];
    const { number, records } = this.#place;
    const source = {
      read: (rest: KeyRange) => records.keys(number, prefix, rest),
      isHidden: (key: string) => found.slots.has(key) && found.slots.get(key)?.value === undefined,
    };
    return takeFirstKeys(
      mergeSortedKeys(found.gaps.scan(source, range), found.added.within(range), range.reverse),
      limit,
    );
  }

  counts(): Map<string, number> {
    return new Map([...this.#prefixes.values()].flatMap(({ name, count }) => (count > 0 ? [[name, count]] : [])));
  }

  prefetch(prefix: string, key: string): Promise<void> | undefined {
    if (this.#prefixes.get(prefix)?.slots.has(key) !== false || !this.#place.records.isCold) return undefined;
    return this.#place.records.prefetch(encodeRecordName(this.#place.number, prefix, key));
  }

  view(): TableView {
    const { number, records } = this.#place;
    const kind = this.#kind;
    const changed = new Map<string, Map<string, Value | undefined>>();
    for (const { prefix, key, value } of this.#changed) {
      changed.set(prefix.name, (changed.get(prefix.name) ?? new Map()).set(key, value));
    }
    const length = [...this.counts().values()].reduce((sum, count) => sum + count, 0);
    const transaction = records.beginRead();
    function* entries(): Generator<TableEntry<Uint8Array>> {
      const names = new RecordNameReader();
      let count = 0;
      for (const { name, body } of records.all(number, transaction)) {
        const [key, { prefix }] = [names.read(name), names];
        if (changed.get(prefix)?.has(key) === true) continue;
        count += 1;
        yield { prefix, key, value: body };
      }
      for (const [prefix, values] of changed) {
        for (const [key, value] of values) {
          if (value === undefined) continue;
          count += 1;
          yield { prefix, key, value: kind.encode(value) };
        }
      }
      if (count !== length) throw records.damaged(`found ${count} records, expected ${length}`);
    }
    return { length, [Symbol.iterator]: entries, close: () => transaction.done() };
  }

  async hash(): Promise<number> {
    return this.totals().sum;
  }

  totals(): DiskTableTotals {
    for (const slot of this.#changed) {
      if (slot.hashed === slot.value) continue;
      const hash = slot.value === undefined ? 0 : this.#kind.hash(slot.prefix.name, slot.key, slot.value);
      this.#sum = (this.#sum - slot.hash + hash) | 0;
      slot.hash = hash;
      slot.hashed = slot.value;
    }
    return { counts: this.counts(), sum: this.#sum };
  }

  /**
   * Encodes all changes, and adds them to `changes`. Must be called after `totals`. Returns a function that must be
   * called once the changes are durable.
   */
  write(changes: LmdbChange[]): () => void {
    const { number, records, cache } = this.#place;
    const [bytes, pageBytes] = [this.#changedBytes, this.#loadedPageBytes];
    const loaded = this.#loaded.length;
    for (const record of this.#loaded) changes.push(records.encode(record.name, record));
    const written = Array.from(this.#changed, (slot) => {
      const { prefix, key, value, hash } = slot;
      const body = value === undefined ? undefined : this.#kind.encode(value);
      changes.push(records.encode(encodeRecordName(number, prefix.name, key), body && { hash, body }));
      slot.encodedBytes = body?.length ?? 0;
      return { slot, value };
    });
    return () => {
      this.#changedBytes -= bytes;
      this.#loadedPageBytes -= pageBytes;
      this.#loaded.splice(0, loaded);
      for (const { gaps } of this.#prefixes.values()) gaps.clear();
      for (const { slot, value } of written) {
        if (slot.value !== value) {
          this.#changedBytes += slot.changeBytes;
          continue;
        }
        // The slot's value is the one that was written. But during the commit, the value may have changed from A to B,
        // been hashed, and changed back to A. Then `totals` must hash A again, and must do so now: it looks only at the
        // slots in `#changed`, which this slot is about to leave.
        if (slot.hashed !== value) this.totals();
        this.#changed.delete(slot);
        if (slot.isAdded) slot.prefix.added.delete(slot.key);
        slot.isAdded = false;
        slot.isChanged = false;
        if (value === undefined) slot.evict();
        else cache.add(slot, slot.roughBytes, slot.wasKept);
      }
    };
  }

  /** Removes the table's slots from the shared cache. The table must not be used again. */
  release(): void {
    for (const { slots } of this.#prefixes.values()) for (const slot of slots.values()) this.#place.cache.delete(slot);
    this.#prefixes.clear();
  }

  #prefix(name: string): Prefix<Value> {
    let prefix = this.#prefixes.get(name);
    if (prefix === undefined) {
      prefix = new Prefix(name, this.#kind);
      this.#prefixes.set(name, prefix);
    }
    return prefix;
  }

  #slot(prefix: Prefix<Value>, key: string): Slot<Value> {
    const known = prefix.slots.get(key);
    if (known !== undefined) {
      known.uses += 1;
      return known;
    }
    const { number, records, cache } = this.#place;
    const slot = new Slot(prefix, key);
    const record = records.get(encodeRecordName(number, prefix.name, key));
    if (record !== undefined) {
      slot.value = this.#kind.decode(prefix.name, key, record.body);
      slot.hashed = slot.value;
      slot.hash = record.hash;
      slot.encodedBytes = record.body.length;
    }
    cache.add(slot, slot.roughBytes);
    prefix.slots.set(key, slot);
    return slot;
  }

  #change(slot: Slot<Value>, value: Value | undefined): void {
    if (!slot.isChanged) {
      slot.wasKept = this.#place.cache.delete(slot);
      this.#changed.add(slot);
      this.#changedBytes += slot.changeBytes;
      slot.isChanged = true;
    }
    const sizeOf = (one: Value | undefined): number => (one === undefined ? 0 : this.#kind.sizeOf(one));
    this.#changedBytes += estimateDecodedHeapBytes(Math.max(0, sizeOf(value) - sizeOf(slot.value)));
    slot.value = value;
  }
}
