/**
 * A table in memory whose values are stored encoded, as strings with one character per byte. A decoded value, which is
 * a tree of JavaScript values, takes several times as much heap, and every garbage collection has to visit each of its
 * parts. So a value is decoded only when it is used, and stays decoded while it is in a `TableCache`. It is encoded
 * again when the cache evicts it, or when a view of the table is read.
 *
 * Small values are not strings, but are packed into pages outside of the heap (packed-sorted-map.ts). Once the cache has
 * many values, a small value enters it only if its key is read often. Until then, each read decodes the value from its
 * page, and each write goes straight to the page.
 *
 * The form that a value has outside the cache is its "stored" form. That is normally the encoding. If encoding would
 * save almost no heap, as with a Uint8Array or a long string, the stored form is the tree.
 *
 * Invariants: a reader gets the same value regardless of its stored form. `footprint` counts the memory of each value
 * in its stored form. The cache counts only the extra memory that a value takes while it is cached.
 */

import { type KeyRange, mergeSortedKeys, SortedKeys, takeFirstKeys } from "../../../shared/collections/sorted-keys.js";
import { type BlockPool, threadBlockPool } from "../../../shared/env/block-pool.js";
import type { ValueWriter } from "../../../shared/objects/value.js";
import type { StepScheduler } from "../../../shared/scheduling/sliced.js";
import { heapPageGapBytesPerValue } from "../../../shared/types/heap.js";
import { FilteredMap } from "./filtered-map.js";
import { Footprints, type MemoryFootprint } from "./footprints.js";
import { PackedSortedMap, type PagesView } from "./packed-sorted-map.js";
import { hashOfName, nameOfKey, PageReader, type RawEntry } from "./page.js";
import {
  estimateDecodedHeapBytes,
  latin1Of,
  type Table,
  type TableEntry,
  type TableView,
  type ValueCodec,
  writeEntryFrame,
} from "./port.js";
import { type TableCache, TableCacheEntry } from "./table-cache.js";

/** Bytes that are hashed in one step. */
const STEP_BYTES = 64 * 1024;
/** The heap of a `Slot` itself. */
const SLOT_BYTES = 150;
/**
 * A value whose encoding has at most this size is always stored encoded, without measuring its decoded form. Measuring
 * would not pay off: for so small a value, the decoded form cannot be much smaller than the encoding.
 */
const SMALL_BYTES = 256;
/**
 * Outside the cache, a value is stored encoded only if its decoded tree is at least this many times as large as its
 * encoding. Otherwise the value stays decoded. A smaller saving is not worth the risk: if a view of the table still
 * holds the tree when the value is encoded, both forms are in memory, which doubles the value's memory.
 */
const TREE_RATIO_MAX = 1 + 1 / 64;
/**
 * Decides when the memory of a changed value is measured again. Measuring at every change would cost more than the
 * change itself, so the cheap estimate `sizeOf` may first drift by an allowance.
 *
 * At first, the allowance is `share` of the value's size. It doubles whenever a measurement finds that the size has
 * moved by less than `share`, up to `sizes` times the value's size. It is never below `leastBytes`.
 */
const REMEASURE = { share: 1 / 8, sizes: 4, leastBytes: 256 };

/** Tells a `MemoryObjectTable` how to hash, encode and measure its values, also while they are encoded. */
export interface ObjectCodec<Value> extends ValueCodec<Value> {
  /** With `mayKeep`, the value may keep a view of `bytes`: nobody else uses them, and the value is not cached. */
  decode(prefix: string, key: string, bytes: Uint8Array, mayKeep?: true): Value;
  /** Equals `hash` of the decoded value. */
  hashEncoded(prefix: string, key: string, bytes: Uint8Array): number;
  /**
   * Returns a lower bound for the heap bytes that `memoryOf` would count. Unlike `memoryOf`, it does not decode the
   * parts of the value that are still encoded, such as an object's state.
   */
  leastHeapOf?(value: Value): number;
}

/** A value that stays decoded outside the cache, because encoding it would save almost no heap. */
class Tree<Value> implements MemoryFootprint {
  readonly value: Value;
  readonly encodedBytes: number;
  readonly heapBytes: number;
  readonly gapBytes: number;
  readonly outsideBytes: number;

  constructor(value: Value, { encodedBytes, heapBytes, gapBytes, outsideBytes }: MemoryFootprint) {
    this.value = value;
    this.encodedBytes = encodedBytes;
    this.heapBytes = heapBytes;
    this.gapBytes = gapBytes;
    this.outsideBytes = outsideBytes;
  }
}

type Item<Value> = string | Tree<Value> | Slot<Value>;

/** What the prefixes of a table share. */
interface PrefixDeps<Value> {
  readonly kind: ObjectCodec<Value>;
  readonly footprints: Footprints;
  readonly pool: BlockPool;
  readonly cache: TableCache;
}

/** The values under one prefix. */
class Prefix<Value> {
  readonly name: string;
  readonly kind: ObjectCodec<Value>;
  readonly footprints: Footprints;
  readonly pages: PackedSortedMap;
  /**
   * The values that are cached, or too large for a page. If a key has both a `Slot` here and an entry in the pages, the
   * slot has the current value.
   */
  readonly items = new FilteredMap<Item<Value>>();
  /** The keys that have no entry in the pages. */
  readonly unpaged = new SortedKeys();
  count = 0;
  readonly #cache: TableCache;

  constructor(name: string, { kind, footprints, pool, cache }: PrefixDeps<Value>) {
    this.#cache = cache;
    this.pages = new PackedSortedMap(pool);
    this.name = name;
    this.kind = kind;
    this.footprints = footprints;
  }

  addKey(key: string, isPaged: boolean): void {
    if (!isPaged) this.unpaged.add(key);
    this.footprints.addKey(key, 1, isPaged);
    this.count += 1;
    this.#cache.values += 1;
  }

  /** Removes a key from the counts and from `unpaged`. It does not remove the key's entry from the pages. */
  deleteKey(key: string, isPaged: boolean): void {
    if (!isPaged) this.unpaged.delete(key);
    this.footprints.addKey(key, -1, isPaged);
    this.count -= 1;
    this.#cache.values -= 1;
  }

  /**
   * Stores a value outside the cache. If `tree` is given, the value stays decoded in that form. Otherwise its encoding
   * `bytes` is stored, in `pages` if it fits there. Returns true if the value went into the pages.
   */
  store(key: string, bytes: Uint8Array, tree: Tree<Value> | undefined): boolean {
    const isPaged = tree === undefined && PackedSortedMap.fits(key, bytes.length);
    if (isPaged) this.pages.set(key, bytes);
    else this.items.set(key, tree ?? latin1Of(bytes));
    countStored(this.footprints, tree ?? bytes.length, 1);
    return isPaged;
  }

  /** Returns the encoding of a value that belongs into a page, and undefined for any other value. */
  encodeForPage(key: string, value: Value): Uint8Array | undefined {
    const bytes = this.kind.encode(value);
    const isPaged = PackedSortedMap.fits(key, bytes.length) && treeOf(this.kind, value, bytes.length) === undefined;
    return isPaged ? bytes : undefined;
  }

  /**
   * Writes a value whose key is not in `items` straight to its page. Returns false and does nothing if the value does
   * not belong into a page. `size` is the result of `sizeOf` for the value.
   */
  setUncached(key: string, value: Value, size: number): boolean {
    const oldLength = this.pages.lengthOf(key);
    // `size` is an upper bound that rises with each change. A value that was small has probably stayed small.
    if (oldLength === undefined && !PackedSortedMap.fits(key, size)) return false;
    const bytes = this.encodeForPage(key, value);
    if (bytes === undefined) return false;
    this.store(key, bytes, undefined);
    if (oldLength === undefined) this.addKey(key, true);
    else this.footprints.addString(oldLength, -1);
    return true;
  }
}

/** A decoded value in the cache. */
class Slot<Value> extends TableCacheEntry {
  readonly prefix: Prefix<Value>;
  readonly key: string;
  /** True if the pages have an entry for this key, possibly with an older value. */
  isPaged: boolean;
  hasChanged = false;
  value: Value;
  /**
   * The value's encoding. It is an empty string if the encoding is in the pages, and undefined if no encoding of the
   * current value is stored.
   */
  body: string | undefined = undefined;
  /**
   * What the value contributes to the table's footprint: the length of its encoding, or the size of its decoded tree.
   */
  stored: number | MemoryFootprint = 0;
  /** The value's `sizeOf` when the value was last measured. */
  measuredSize = 0;
  /** How far the size may move from `measuredSize` before the value is measured again. */
  allowance = 0;

  constructor(prefix: Prefix<Value>, key: string, value: Value, isPaged: boolean) {
    super();
    this.prefix = prefix;
    this.key = key;
    this.value = value;
    this.isPaged = isPaged;
  }

  /** Replaces this value's contribution to the table's footprint, and decides when to measure the value again. */
  count(stored: number | MemoryFootprint): void {
    const { kind, footprints } = this.prefix;
    const [before, bytes] = [encodedBytesOf(this.stored), encodedBytesOf(stored)];
    countStored(footprints, this.stored, -1);
    countStored(footprints, stored, 1);
    this.stored = stored;
    this.measuredSize = kind.sizeOf(this.value);
    const step = Math.ceil(REMEASURE.share * bytes);
    const isSteady = Math.abs(bytes - before) < step;
    const allowance = isSteady ? Math.min(2 * this.allowance, REMEASURE.sizes * bytes) : step;
    this.allowance = Math.max(REMEASURE.leastBytes, step, allowance);
  }

  /**
   * If the value is small enough, writes it into its page and returns true. `size` is the result of `sizeOf` for the
   * value.
   *
   * Writing now is cheaper than writing when the cache evicts the value, because the page is still in the CPU cache.
   * The early write is rarely wasted, because most values change only once before they are evicted.
   */
  writeThrough(size: number): boolean {
    const { prefix, key, value } = this;
    const bytes = PackedSortedMap.fits(key, size) ? prefix.encodeForPage(key, value) : undefined;
    if (bytes === undefined) return false;
    prefix.pages.set(key, bytes);
    this.isPaged = true;
    this.body = "";
    this.count(bytes.length);
    return true;
  }

  weigh(): number {
    const { kind } = this.prefix;
    const memory = kind.memoryOf(this.value);
    const treeBytes = memory.heapBytes + memory.gapBytes;
    if (this.body !== undefined) return SLOT_BYTES + treeBytes + memory.outsideBytes;
    const encodedBytes = kind.encode(this.value).length;
    const isTree = isStoredAsTree(treeBytes, encodedBytes);
    this.count(isTree ? { ...memory, encodedBytes } : encodedBytes);
    return SLOT_BYTES + (isTree ? 0 : treeBytes - (this.isPaged ? 0 : stringBytesOf(encodedBytes)));
  }

  evict(): void {
    const { prefix, key, value, body, isPaged: wasPaged } = this;
    if (body !== undefined) {
      if (wasPaged) prefix.items.delete(key);
      else prefix.items.set(key, body);
      return;
    }
    const bytes = prefix.kind.encode(value);
    countStored(prefix.footprints, this.stored, -1);
    const isPaged = prefix.store(key, bytes, treeOf(prefix.kind, value, bytes.length));
    if (isPaged) prefix.items.delete(key);
    if (isPaged === wasPaged) return;
    if (wasPaged) prefix.pages.delete(key);
    prefix.deleteKey(key, wasPaged);
    prefix.addKey(key, isPaged);
  }
}

/** A table in memory that keeps its values encoded, and decodes them into a `TableCache` while they are in use. */
export class MemoryObjectTable<Value> implements Table<Value> {
  beforeChange: Table<unknown>["beforeChange"];
  /**
   * Counts new values, and the first change of each value after its decoding. Such changes are much slower to apply
   * than others, so this count goes into the estimate of what a replay of the log would cost.
   */
  coldChanges = 0;
  readonly #prefixes = new Map<string, Prefix<Value>>();
  readonly #footprints = new Footprints();
  readonly #kind: ObjectCodec<Value>;
  readonly #cache: TableCache;
  readonly #pool: BlockPool;

  constructor(kind: ObjectCodec<Value>, cache: TableCache, pool = threadBlockPool) {
    this.#pool = pool;
    this.#kind = kind;
    this.#cache = cache;
  }

  get footprint(): MemoryFootprint {
    return this.#footprints;
  }

  get(prefix: string, key: string): Value | undefined {
    const found = this.#prefixes.get(prefix);
    if (found === undefined) return undefined;
    const item = found.items.get(key);
    if (typeof item === "object") {
      if (item instanceof Slot) item.uses += 1;
      return item.value;
    }
    const bytes = item === undefined ? found.pages.get(key) : Buffer.from(item, "latin1");
    if (bytes === undefined) return undefined;
    const roughBytes = roughSlotBytesOf(bytes.length);
    const mustBeHot = item === undefined && !this.#cache.isOpenToAll(roughBytes);
    if (mustBeHot && !this.#cache.countRead(key)) return this.#kind.decode(found.name, key, bytes, true);
    const value = this.#kind.decode(found.name, key, bytes);
    const slot = new Slot(found, key, value, item === undefined);
    found.items.set(key, slot);
    slot.body = item ?? "";
    // The footprint already includes the encoded string. `slot.count` replaces `slot.stored` in the footprint with the
    // size that it is given. So set `slot.stored` first, or the string would be counted twice.
    slot.stored = bytes.length;
    slot.count(bytes.length);
    this.#cache.add(slot, roughBytes, mustBeHot);
    return value;
  }

  set(prefix: string, key: string, value: Value): boolean {
    this.beforeChange?.(prefix, key);
    const found = this.#prefix(prefix);
    const before = found.items.get(key);
    const size = this.#kind.sizeOf(value);
    if (before instanceof Slot) {
      const { body, isPaged, hasChanged } = before;
      before.value = value;
      before.body = undefined;
      before.hasChanged = true;
      before.uses += 1;
      if (!hasChanged) this.coldChanges += 1;
      if (isPaged && !hasChanged) before.writeThrough(size);
      if (Math.abs(size - before.measuredSize) > before.allowance) this.#cache.reweigh(before);
      else if (body !== undefined) this.#cache.lighten(before, body.length);
      return false;
    }
    this.coldChanges += 1;
    if (before === undefined && !this.#cache.isOpenToAll(roughSlotBytesOf(Math.min(size, SMALL_BYTES)))) {
      const { count } = found;
      if (found.setUncached(key, value, size)) return found.count > count;
    }
    const isNew = !this.#remove(found, key);
    const slot = new Slot(found, key, value, false);
    found.items.set(key, slot);
    slot.hasChanged = true;
    if (!slot.writeThrough(size)) slot.count(size);
    found.addKey(key, slot.isPaged);
    this.#cache.add(slot, roughSlotBytesOf(size));
    return isNew;
  }

  /**
   * Sets a value from its encoding. `leastHeapBytes` is a lower bound for the size of the decoded value. If that bound
   * already shows that the encoding is the better form to store, the value is not decoded. Small values load fastest in
   * key order.
   */
  load({ prefix, key, value: bytes }: TableEntry<Uint8Array>, leastHeapBytes: number): void {
    const [kind, found, { length }] = [this.#kind, this.#prefix(prefix), bytes];
    const isString = length <= Math.max(SMALL_BYTES, leastHeapBytes / TREE_RATIO_MAX);
    const tree = isString ? undefined : treeOf(kind, kind.decode(prefix, key, bytes), length);
    const mayAppend =
      tree === undefined && PackedSortedMap.fits(key, length) && (found.items.size === 0 || !found.items.has(key));
    if (mayAppend && found.pages.append(key, bytes)) {
      this.#footprints.addString(length, 1);
      found.addKey(key, true);
      return;
    }
    this.#remove(found, key);
    found.addKey(key, found.store(key, bytes, tree));
  }

  /**
   * A faster `load` for the usual entry of a snapshot: a small value, whose key is printable ASCII and follows the last
   * loaded key. Returns false and does nothing if the caller must use `load`.
   */
  loadRaw(prefix: string, entry: RawEntry): boolean {
    const [found, length] = [this.#prefixes.get(prefix), entry.end - entry.valueStart];
    if (found === undefined || found.items.size > 0 || length > SMALL_BYTES || !found.pages.appendRaw(entry))
      return false;
    this.#footprints.addPlainPagedKey(entry.valueStart - entry.keyStart);
    this.#footprints.addString(length, 1);
    found.count += 1;
    this.#cache.values += 1;
    return true;
  }

  /** Frees the buffers of `load`. */
  endLoading(): void {
    for (const { pages } of this.#prefixes.values()) pages.endAppending();
  }

  delete(prefix: string, key: string): boolean {
    this.beforeChange?.(prefix, key);
    const found = this.#prefixes.get(prefix);
    if (found === undefined || !this.#remove(found, key)) return false;
    // Drop the empty prefix, because all replicas must list their prefixes in the same order. A replica restored from a
    // snapshot would lack this prefix, and would list it last if a key is added under it again.
    if (found.count === 0) this.#prefixes.delete(prefix);
    return true;
  }

  keys(prefix: string, range: KeyRange, limit: number): string[] {
    const found = this.#prefixes.get(prefix);
    if (found === undefined) return [];
    return takeFirstKeys(mergeSortedKeys(found.pages.keys(range), found.unpaged.within(range), range.reverse), limit);
  }

  counts(): Map<string, number> {
    return new Map([...this.#prefixes].map(([prefix, { count }]) => [prefix, count]));
  }

  prefetch(): undefined {
    return undefined;
  }

  view(): TableView {
    const views = Array.from(this.#prefixes.values(), (prefix) => new PrefixView(prefix));
    return {
      length: views.reduce((sum, { length }) => sum + length, 0),
      close() {
        for (const view of views) view.close();
      },
      *[Symbol.iterator]() {
        for (const view of views) yield* view.entries();
      },
      *writeFrames(w) {
        for (const view of views) yield* view.writeFrames(w);
      },
    };
  }

  async hash(nextStep?: StepScheduler): Promise<number> {
    const view = this.view();
    let [sum, bytes] = [0, 0];
    try {
      for (const { prefix, key, value } of view) {
        sum = (sum + this.#kind.hashEncoded(prefix, key, value)) | 0;
        bytes += key.length + value.length;
        if (bytes < STEP_BYTES) continue;
        await nextStep?.();
        bytes = 0;
      }
    } finally {
      view.close();
    }
    return sum;
  }

  /**
   * Empties the table. It frees the pages, and removes the slots from the shared cache, which would otherwise keep the
   * whole table alive. Open views stay valid.
   */
  release(): void {
    for (const { items, pages, count } of this.#prefixes.values()) {
      this.#cache.values -= count;
      for (const item of items.values()) if (item instanceof Slot) this.#cache.delete(item);
      pages.release();
    }
    this.#prefixes.clear();
  }

  #prefix(name: string): Prefix<Value> {
    let prefix = this.#prefixes.get(name);
    if (prefix === undefined) {
      prefix = new Prefix(name, {
        kind: this.#kind,
        footprints: this.#footprints,
        pool: this.#pool,
        cache: this.#cache,
      });
      this.#prefixes.set(name, prefix);
    }
    return prefix;
  }

  /** Returns true if the key existed. */
  #remove(prefix: Prefix<Value>, key: string): boolean {
    const item = prefix.items.get(key);
    const stored = item === undefined ? prefix.pages.lengthOf(key) : storedSizeOf(item);
    if (stored === undefined) return false;
    const isPaged = item === undefined || (item instanceof Slot && item.isPaged);
    if (item instanceof Slot) this.#cache.delete(item);
    if (isPaged) prefix.pages.delete(key);
    prefix.items.delete(key);
    prefix.deleteKey(key, isPaged);
    countStored(this.#footprints, stored, -1);
    return true;
  }
}

/**
 * A point-in-time view of a prefix's entries: those in the pages in key order, then the others. A `Slot` (a decoded
 * value in the cache) is mutable, so the constructor captures the current values of the slots.
 */
class PrefixView<Value> {
  readonly length: number;
  readonly #prefix: string;
  readonly #kind: ObjectCodec<Value>;
  readonly #pages: PagesView;
  /** The values that are newer than their entries in the pages. */
  readonly #changed = new Map<string, Value>();
  /** The hashes of their names. With these, a snapshot needs no string to see that a key is unchanged. */
  readonly #changedHashes = new Set<number>();
  readonly #unpagedKeys: string[] = [];
  readonly #unpaged: (string | { readonly value: Value })[] = [];

  constructor({ name, kind, pages, items, count }: Prefix<Value>) {
    this.length = count;
    this.#prefix = name;
    this.#kind = kind;
    this.#pages = pages.view();
    for (const [key, item] of items) {
      if (item instanceof Slot && item.isPaged) {
        if (item.body !== undefined) continue;
        this.#changed.set(key, item.value);
        this.#changedHashes.add(hashOfName(nameOfKey(key)));
      } else {
        this.#unpagedKeys.push(key);
        this.#unpaged.push(item instanceof Slot ? (item.body ?? { value: item.value }) : item);
      }
    }
  }

  *entries(): Generator<TableEntry<Uint8Array>> {
    for (const page of this.#pages) {
      for (const reader = new PageReader(page); reader.next();)
        yield { prefix: this.#prefix, key: reader.key, value: this.#valueAt(reader) };
    }
    yield* this.#unpagedEntries();
  }

  /** See `TableView.writeFrames`. A step writes a whole page. */
  *writeFrames(w: ValueWriter): Generator<void> {
    for (const page of this.#pages) yield this.#writePage(w, new PageReader(page));
    for (const entry of this.#unpagedEntries()) yield writeEntryFrame(w, entry);
  }

  close(): void {
    this.#pages.close();
  }

  #writePage(w: ValueWriter, reader: PageReader): void {
    while (reader.next()) {
      const start = w.beginFrame();
      w.text(this.#prefix);
      if (this.#changedHashes.has(reader.hash)) w.text(reader.key).raw(this.#valueAt(reader));
      else reader.writeTo(w);
      w.endFrame(start);
    }
  }

  #valueAt(reader: PageReader): Uint8Array {
    const changed = this.#changedHashes.has(reader.hash) ? this.#changed.get(reader.key) : undefined;
    return changed === undefined ? reader.value() : this.#kind.encode(changed);
  }

  *#unpagedEntries(): Generator<TableEntry<Uint8Array>> {
    for (const [at, item] of this.#unpaged.entries()) {
      const value = typeof item === "string" ? Buffer.from(item, "latin1") : this.#kind.encode(item.value);
      yield { prefix: this.#prefix, key: this.#unpagedKeys[at] ?? "", value };
    }
  }
}

/** Returns the value as a `Tree` if it should stay decoded outside the cache, or undefined if it should be encoded. */
function treeOf<Value>(kind: ObjectCodec<Value>, value: Value, encodedBytes: number): Tree<Value> | undefined {
  if (encodedBytes <= SMALL_BYTES || !isStoredAsTree(kind.leastHeapOf?.(value) ?? 0, encodedBytes)) return undefined;
  const memory = kind.memoryOf(value);
  const isTree = isStoredAsTree(memory.heapBytes + memory.gapBytes, encodedBytes);
  return isTree ? new Tree(value, { ...memory, encodedBytes }) : undefined;
}

function roughSlotBytesOf(encodedBytes: number): number {
  return SLOT_BYTES + estimateDecodedHeapBytes(encodedBytes);
}

function isStoredAsTree(treeBytes: number, encodedBytes: number): boolean {
  return treeBytes < TREE_RATIO_MAX * stringBytesOf(encodedBytes);
}

function storedSizeOf<Value>(item: Item<Value>): number | MemoryFootprint {
  return typeof item === "string" ? item.length : item instanceof Slot ? item.stored : item;
}

function countStored(footprints: Footprints, stored: number | MemoryFootprint, sign: number): void {
  if (typeof stored === "number") footprints.addString(stored, sign);
  else footprints.add(stored, sign);
}

function encodedBytesOf(stored: number | MemoryFootprint): number {
  return typeof stored === "number" ? stored : stored.encodedBytes;
}

function stringBytesOf(length: number): number {
  return length + heapPageGapBytesPerValue(length);
}
