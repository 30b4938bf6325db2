/**
 * The pairs of one kv state machine with their hash, and a view for snapshots. The view stays constant while the pairs
 * change. Keys and values are strings with one byte per character. Such strings need several times less memory than
 * small byte arrays.
 *
 * Opening a view copies nothing. A pair may change before the open view has returned it. At the first such change, the
 * old pair is saved for the view. The view returns the unchanged pairs, then the saved old pairs.
 *
 * Invariant: a view returns exactly the pairs that existed when it was opened, each once.
 */
import { assert } from "../../../shared/assert.js";
import { SortedKeys } from "../../../shared/collections/sorted-keys.js";
import { heapPageGapBytesPerValue, type MemoryUse } from "../../../shared/types/heap.js";
import { extendKeyValueHash, type KeyValueHash, StateHash, startKeyValueHash } from "./kv-hash.js";

/** One key and its value in a `KvStore`. */
export interface KvPair {
  readonly key: string;
  readonly value: string;
  readonly hash: KeyValueHash;
  /**
   * Snapshots read the store through numbered views (`KvStoreView`). This is the number of the last view that has
   * returned this pair, with its current or an earlier value. A key that is deleted and added again is a new pair.
   */
  seenBy: number;
}

/**
 * Heap overhead of a pair besides its characters: its objects, two strings, and its entries in the map and the sorted
 * keys.
 */
const PAIR_BYTES = 190;

/** The key-value pairs of one `kv` replica, in memory. */
export class KvStore {
  readonly #pairs = new Map<string, KvPair>();
  readonly #order = new SortedKeys();
  readonly #hash = new StateHash();
  #characters = 0;
  #gapBytes = 0;
  #views = 0;
  #view: KvStoreView | undefined;

  get size(): number {
    return this.#pairs.size;
  }

  get memoryUse(): MemoryUse {
    return { heapBytes: this.#characters + PAIR_BYTES * this.#pairs.size, gapBytes: this.#gapBytes, outsideBytes: 0 };
  }

  hash(): string {
    return this.#hash.text(this.#pairs.size);
  }

  get(key: string): KvPair | undefined {
    return this.#pairs.get(key);
  }

  keys(): Iterable<string> {
    return this.#pairs.keys();
  }

  keysFrom(first: string): Iterable<string> {
    return this.#order.within({ from: first });
  }

  set(key: string, value: string, bytes: Uint8Array): void {
    this.#put({ key, value, hash: extendKeyValueHash(startKeyValueHash(key), bytes), seenBy: 0 });
  }

  append(key: string, suffix: string, bytes: Uint8Array): number {
    const old = this.#pairs.get(key);
    const value = old === undefined ? suffix : old.value + suffix;
    this.#put({ key, value, hash: extendKeyValueHash(old?.hash ?? startKeyValueHash(key), bytes), seenBy: 0 });
    return value.length;
  }

  delete(key: string): boolean {
    const old = this.#pairs.get(key);
    if (old === undefined) return false;
    this.#view?.keep(key, old);
    this.#pairs.delete(key);
    this.#characters -= key.length + old.value.length;
    this.#gapBytes -= heapPageGapBytesPerValue(old.value.length);
    this.#order.delete(key);
    this.#hash.remove(old.hash, old.value.length);
    return true;
  }

  /** Opens a view of the current state. Only one can be open: an older one becomes invalid. */
  openView(): KvStoreView {
    this.#views += 1;
    this.#view = new KvStoreView(this.#views, this.#pairs, this.hash());
    return this.#view;
  }

  closeView(view: KvStoreView): void {
    if (this.#view === view) this.#view = undefined;
  }

  isOpen(view: KvStoreView): boolean {
    return this.#view === view;
  }

  #put(pair: KvPair): void {
    const old = this.#pairs.get(pair.key);
    if (old !== undefined) {
      pair.seenBy = old.seenBy;
      this.#hash.remove(old.hash, old.value.length);
    } else this.#order.add(pair.key);
    this.#view?.keep(pair.key, old);
    this.#pairs.set(pair.key, pair);
    this.#characters += pair.value.length - (old === undefined ? -pair.key.length : old.value.length);
    this.#gapBytes += heapPageGapBytesPerValue(pair.value.length) - heapPageGapBytesPerValue(old?.value.length ?? 0);
    this.#hash.add(pair.hash, pair.value.length);
  }
}

/** A point-in-time view of a `KvStore`, from which a snapshot is written. */
export class KvStoreView {
  readonly count: number;
  readonly hash: string;
  readonly #number: number;
  readonly #live: ReadonlyMap<string, KvPair>;
  /**
   * The pairs that changed before the view returned them. Each pair is kept as it was when the view was opened. A key
   * that was added since then maps to undefined.
   */
  readonly #kept = new Map<string, KvPair | undefined>();
  #keptPairs = 0;

  constructor(number: number, live: ReadonlyMap<string, KvPair>, hash: string) {
    this.#number = number;
    this.#live = live;
    this.count = live.size;
    this.hash = hash;
  }

  /** A measure of the view's memory cost: the number of old pairs and newly added keys that it has to remember. */
  get keptCount(): number {
    return this.#kept.size;
  }

  /**
   * Saves the old pair if the view still needs it. Call this method before a pair is replaced, added (`old` is
   * undefined) or deleted.
   */
  keep(key: string, old: KvPair | undefined): void {
    if (old?.seenBy === this.#number || this.#kept.has(key)) return;
    this.#kept.set(key, old);
    if (old !== undefined) this.#keptPairs += 1;
  }

  /**
   * Returns each pair once. The caller may pause for any time between steps. A step without a pair yields undefined, so
   * that the caller can limit its work by counting steps.
   */
  *pairs(): Generator<KvPair | undefined> {
    let left = this.count;
    for (const [key, pair] of this.#live) {
      // Stop once all the pairs that are left to return are in `#kept`; the loop below returns those. Do not iterate to
      // the end of `#live`, because its iterator also visits keys that were added after the view was opened.
      if (left === this.#keptPairs) break;
      if (this.#kept.has(key)) {
        yield undefined;
        continue;
      }
      pair.seenBy = this.#number;
      left -= 1;
      yield pair;
    }
    for (const pair of this.#kept.values()) {
      if (left === 0) break;
      if (pair !== undefined) left -= 1;
      yield pair;
    }
    assert(left === 0, `${left} of ${this.count} pairs are missing in the view`);
  }
}
