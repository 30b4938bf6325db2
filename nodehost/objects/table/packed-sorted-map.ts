/**
 * A sorted map for small values, outside of V8's heap. It packs many entries into each page (page.ts), which is a block
 * of exactly their size (shared/env/block-pool.ts). A lookup is two binary searches: for the page, and within the page.
 *
 * A value is overwritten in place if its page keeps its size class. Every other change replaces the page with a new one,
 * which is then split if it is too large, or merged with a neighbor if it is small.
 *
 * Invariants:
 * - Each page has a lower bound, and holds the keys from there up to the next page's bound. The first bound is "".
 * - No page is empty.
 * - Before an entry changes, each view that has not read it yet saves its old value. So a view costs only as much memory
 *   as the entries that change, and at most one more copy of the map.
 */
import { assert, defined } from "../../../shared/assert.js";
import { type KeyRange, takeFirstKeys } from "../../../shared/collections/sorted-keys.js";
import type { Block, BlockPool } from "../../../shared/env/block-pool.js";
import {
  allEntriesOf,
  compareName,
  copyOfBytes,
  ENTRY_OVERHEAD_BYTES,
  type EntryRange,
  entryBytesOf,
  entryCountOf,
  entryStartOf,
  joinEntries,
  keyAt,
  moveEntryEnd,
  nameAt,
  nameOfKey,
  type Page,
  PageWriter,
  type RawEntry,
  searchPage,
} from "./page.js";
import { PageBounds } from "./page-bounds.js";

/**
 * The maximum size of a page. It must be the upper end of one of the pool's size classes, so that a page that grows in
 * place never exceeds it. Larger pages take longer to replace. Smaller ones need more memory, because each has
 * about 120 bytes of bookkeeping in the heap.
 */
const PAGE_BYTES = 8 * 1024;
/** A smaller page is merged with a neighbor if both fit into one page. */
const SMALL_PAGE_BYTES = PAGE_BYTES / 4;
const ENTRY_BYTES_MAX = 512;
/** A view merges at most this many saved entries into one page, whose offsets have only 16 bits. */
const MERGED_ENTRIES_MAX = 64;
/** Precedes a saved value, so that an empty value differs from an absent one. */
const PRESENT = Uint8Array.of(1);
const NO_PAGE: Page = { slab: Buffer.alloc(0), start: 0, length: 0 };

/** The position at which a key's entry is stored, or would be inserted. */
interface Position {
  readonly key: string;
  readonly name: string;
  /** The page's position among the pages. */
  readonly at: number;
  /** Undefined if the map is empty. */
  readonly page: Block | undefined;
  readonly index: number;
  /** The offset of the key's value within the page, and its length. The length is undefined if the key is absent. */
  readonly valueAt: number;
  readonly valueLength: number | undefined;
}

/** A sorted map from string keys to small byte values. */
export class PackedSortedMap {
  readonly #pool: BlockPool;
  readonly #bounds = new PageBounds();
  /** The pages, in the order of their bounds. */
  readonly #pages: Block[] = [];
  /** The page that `append` is filling. It is not in `#pages` yet. */
  #appended: PageWriter | undefined;
  /** The highest key that was ever set. Undefined if there is none, or if it is the last key of `#appended`. */
  #highest: string | undefined;
  /**
   * The result of the last search, cached until a page is replaced. A write first reads the key that it then sets, so
   * the `get` and the `set` share one search.
   */
  #found: Position | undefined;
  /** The open views. The references are weak, so that a view that nobody closes does not collect old values forever. */
  #views: WeakRef<PagesView>[] = [];
  #isReleased = false;

  constructor(pool: BlockPool) {
    this.#pool = pool;
    pool.releaseWith(this, this.#pages);
  }

  /** True if the entry is small enough for a page. Other entries must not be set. */
  static fits(key: string, valueBytes: number): boolean {
    const keyBytesMax = ENTRY_BYTES_MAX - ENTRY_OVERHEAD_BYTES - valueBytes;
    return 3 * key.length <= keyBytesMax || nameOfKey(key).length <= keyBytesMax;
  }

  /** Returns a copy of a key's value. */
  get(key: string): Uint8Array | undefined {
    const { page, valueAt, valueLength } = this.#find(key);
    if (page === undefined || valueLength === undefined) return undefined;
    return copyOfBytes(page.slab, page.start + valueAt, page.start + valueAt + valueLength);
  }

  /** Returns the length of a key's value, or undefined if the key is absent. */
  lengthOf(key: string): number | undefined {
    return this.#find(key).valueLength;
  }

  set(key: string, value: Uint8Array): void {
    this.#saveForViews(key);
    const found = this.#find(key);
    const { name, page, index, valueAt, valueLength } = found;
    const growth = value.length - (valueLength ?? 0);
    if (page !== undefined && valueLength !== undefined && this.#pool.resize(page, page.length + growth)) {
      if (growth !== 0) {
        moveEntryEnd(page, index, growth);
        this.#found = undefined;
      }
      page.slab.set(value, page.start + valueAt);
      return;
    }
    this.#replaceEntry(found, new PageWriter(entryBytesOf(name, value)).add(name, value).finish());
    if (this.#highest === undefined || key > this.#highest) this.#highest = key;
  }

  delete(key: string): void {
    const found = this.#find(key);
    if (found.valueLength === undefined) return;
    this.#saveForViews(key);
    this.#replaceEntry(found, NO_PAGE);
  }

  /**
   * Like `set`, but much faster, for keys in ascending order. Returns false and does nothing unless the key is greater
   * than every key that was ever set.
   */
  append(key: string, value: Uint8Array): boolean {
    this.#highest ??= this.#appended?.lastKey();
    if (this.#highest !== undefined && key <= this.#highest) return false;
    this.#saveForViews(key);
    const name = nameOfKey(key);
    if (this.#appended?.hasCapacity(name, value) === false) this.#addLastPage(this.#appended.finish());
    this.#appended ??= new PageWriter(PAGE_BYTES);
    this.#appended.add(name, value);
    this.#highest = key;
    return true;
  }

  /**
   * Like `append`, but faster still. It only continues the page that `append` has begun, and only with a key of
   * printable ASCII. Otherwise it returns false and does nothing.
   */
  appendRaw(entry: RawEntry): boolean {
    const isSmall = entry.end - entry.keyStart + ENTRY_OVERHEAD_BYTES <= ENTRY_BYTES_MAX;
    if (!isSmall || this.#views.length > 0 || this.#appended?.addRaw(entry) !== true) return false;
    this.#highest = undefined;
    return true;
  }

  /** Stores the page that `append` is filling, and frees its buffer. The methods that need the page call this. */
  endAppending(): void {
    if (this.#appended === undefined) return;
    this.#highest ??= this.#appended.lastKey();
    const page = this.#appended.finish();
    this.#appended = undefined;
    this.#addLastPage(page);
  }

  /** Yields the keys in the range. The map must not change during the iteration. */
  *keys({ from = "", to, reverse = false }: KeyRange): Generator<string> {
    this.endAppending();
    const [fromName, toName] = [nameOfKey(from), to && nameOfKey(to)];
    const lowest = this.#bounds.find(fromName);
    const highest = toName === undefined ? this.#pages.length - 1 : this.#bounds.find(toName);
    for (let at = lowest; at <= highest; at++) {
      const page = this.#pages[reverse ? lowest + highest - at : at] ?? NO_PAGE;
      const first = searchPage(page, fromName);
      const end = toName === undefined ? entryCountOf(page) : searchPage(page, toName);
      for (let i = first; i < end; i++) yield keyAt(page, reverse ? first + end - 1 - i : i);
    }
  }

  /** Returns the page that would hold the key, and the range of keys that belong into that page. */
  pageOf(key: string): { readonly page: Page; readonly from: string | undefined; readonly to: string | undefined } {
    const { page = NO_PAGE, at } = this.#find(key);
    return { page, from: this.#bounds.keyAt(at), to: this.#bounds.keyAt(at + 1) };
  }

  /** Returns a point-in-time view of the pages, which must be closed. */
  view(): PagesView {
    const view: PagesView = new PagesView(this, new PackedSortedMap(this.#pool), () => this.#dropView(view));
    this.#views.push(new WeakRef(view));
    return view;
  }

  /**
   * Frees the pages as soon as no view is open, instead of at a garbage collection. The map must not be used again.
   */
  release(): void {
    this.#isReleased = true;
    if (this.#views.length > 0) return;
    this.#found = undefined;
    this.#pool.releaseAll(this.#pages);
  }

  #addLastPage(page: Page): void {
    this.#insertPage(this.#pages.length, allEntriesOf(page));
    this.#mergeIfSmall(this.#pages.length - 1);
  }

  #saveForViews(key: string): void {
    for (const reference of this.#views) {
      const view = reference.deref();
      if (view === undefined) this.#dropView(undefined);
      else view.save(key);
    }
  }

  #dropView(view: PagesView | undefined): void {
    this.#views = this.#views.filter((reference) => reference.deref() !== view);
    if (this.#isReleased) this.release();
  }

  #find(key: string): Position {
    this.endAppending();
    if (this.#found?.key === key) return this.#found;
    const name = nameOfKey(key);
    const at = this.#bounds.find(name);
    const page = this.#pages[at];
    const index = searchPage(page ?? NO_PAGE, name);
    const isPresent = page !== undefined && index < entryCountOf(page) && compareName(page, index, name) === 0;
    const valueAt = isPresent ? entryStartOf(page, index) - page.start + name.length + 1 : 0;
    const valueLength = isPresent ? entryStartOf(page, index + 1) - page.start - valueAt : undefined;
    this.#found = { key, name, at, page, index, valueAt, valueLength };
    return this.#found;
  }

  /** Puts the entry of the page `entry`, if it has one, in the place of the found key's entry, if that exists. */
  #replaceEntry({ at, page, index, valueLength }: Position, entry: Page): void {
    if (page === undefined) {
      this.#addLastPage(entry);
      return;
    }
    const after = { page, from: valueLength === undefined ? index : index + 1, to: entryCountOf(page) };
    const changed = this.#setPage(at, [{ page, from: 0, to: index }, allEntriesOf(entry), after]);
    if (changed.length > PAGE_BYTES) this.#split(at, changed);
    else if (changed.length < page.length) this.#mergeIfSmall(at);
  }

  /** Splits a page into two of about the same size. */
  #split(at: number, page: Block): void {
    const count = entryCountOf(page);
    let middle = 1;
    while (entryStartOf(page, middle) < (page.start + entryStartOf(page, count)) / 2) middle += 1;
    this.#insertPage(at + 1, { page, from: middle, to: count });
    this.#setPage(at, [{ page, from: 0, to: middle }]);
  }

  /** An empty page fits into any neighbor, so it is always merged, unless it is the only page. */
  #mergeIfSmall(at: number): void {
    const { length } = this.#pageAt(at);
    if (length >= SMALL_PAGE_BYTES) return;
    const fitsWith = (other: Block | undefined): boolean => other !== undefined && length + other.length <= PAGE_BYTES;
    if (fitsWith(this.#pages[at - 1])) this.#mergeWithNext(at - 1);
    else if (fitsWith(this.#pages[at + 1])) this.#mergeWithNext(at);
    else if (length === 0) this.#deletePage(at);
  }

  #mergeWithNext(at: number): void {
    this.#setPage(at, [allEntriesOf(this.#pageAt(at)), allEntriesOf(this.#pageAt(at + 1))]);
    this.#deletePage(at + 1);
  }

  #pageAt(at: number): Block {
    return defined(this.#pages[at], "every bound has a page");
  }

  #insertPage(at: number, range: EntryRange): void {
    this.#bounds.insert(at, at === 0 ? "" : nameAt(range.page, range.from));
    this.#pages.splice(at, 0, joinEntries(this.#pool, [range]));
    this.#found = undefined;
  }

  /** Replaces a page. The ranges may refer to the page that is replaced. */
  #setPage(at: number, ranges: readonly EntryRange[]): Block {
    const page = joinEntries(this.#pool, ranges);
    this.#pool.release(this.#pageAt(at));
    this.#pages[at] = page;
    this.#found = undefined;
    return page;
  }

  #deletePage(at: number): void {
    this.#pool.release(this.#pageAt(at));
    this.#pages.splice(at, 1);
    this.#bounds.delete(at);
  }
}

/**
 * The entries of a `PackedSortedMap` at one point in time, in key order. The view reads the map itself, and replaces the
 * entries that have changed since with their old values. It can be read only once, because it forgets what it has passed.
 */
export class PagesView implements Iterable<Page> {
  readonly #map: PackedSortedMap;
  /** For each unread key that has changed: one byte and then its old value, or no bytes if the key was absent. */
  readonly #saved: PackedSortedMap;
  readonly #onClose: () => void;
  /** The keys from here on are not read yet. Undefined once the view is closed. */
  #from: string | undefined = "";
  #wasRead = false;
  #writer: PageWriter | undefined;

  constructor(map: PackedSortedMap, saved: PackedSortedMap, onClose: () => void) {
    this.#map = map;
    this.#saved = saved;
    this.#onClose = onClose;
  }

  /** The map calls this before it changes the key. */
  save(key: string): void {
    if (this.#from === undefined || key < this.#from || this.#saved.lengthOf(key) !== undefined) return;
    const value = this.#map.get(key);
    this.#saved.set(key, value === undefined ? NO_PAGE.slab : Buffer.concat([PRESENT, value]));
  }

  /** Yields pages in ordinary buffers. Each is valid only until the iterator advances. */
  *[Symbol.iterator](): Generator<Page> {
    assert(!this.#wasRead, "a view is read twice");
    this.#wasRead = true;
    const slab = Buffer.allocUnsafe(PAGE_BYTES);
    for (let isLast = false; !isLast;) {
      const from = defined(this.#from, "a view is read after it was closed");
      const { page, from: bound, to: pageEnd } = this.#map.pageOf(from);
      const changed = takeFirstKeys(this.#saved.keys({ from, to: pageEnd }), MERGED_ENTRIES_MAX + 1);
      const to = changed.length > MERGED_ENTRIES_MAX ? changed.pop() : pageEnd;
      const isUnchanged = changed.length === 0 && from === bound;
      if (isUnchanged) slab.set(page.slab.subarray(page.start, page.start + page.length));
      const read = isUnchanged ? { slab, start: 0, length: page.length } : this.#restore(page, from, to, changed);
      isLast = to === undefined;
      if (isLast) this.close();
      else this.#from = to;
      yield read;
    }
  }

  close(): void {
    if (this.#from === undefined) return;
    this.#from = undefined;
    this.#saved.release();
    this.#onClose();
  }

  /**
   * Builds a page with the entries that a range of `page` had when the view began, and forgets their saved values. The
   * entries between the changed keys are copied in runs.
   */
  #restore(page: Page, from: string, to: string | undefined, changed: readonly string[]): Page {
    this.#writer ??= new PageWriter(PAGE_BYTES + MERGED_ENTRIES_MAX * ENTRY_BYTES_MAX);
    const end = to === undefined ? entryCountOf(page) : searchPage(page, nameOfKey(to));
    let next = searchPage(page, nameOfKey(from));
    for (const key of changed) {
      const name = nameOfKey(key);
      const index = searchPage(page, name);
      this.#writer.addRange({ page, from: next, to: index });
      next = index < end && compareName(page, index, name) === 0 ? index + 1 : index;
      const old = defined(this.#saved.get(key), "a changed key has a saved value");
      if (old.length > 0) this.#writer.add(name, old.subarray(PRESENT.length));
      this.#saved.delete(key);
    }
    return this.#writer.addRange({ page, from: next, to: end }).finish();
  }
}
