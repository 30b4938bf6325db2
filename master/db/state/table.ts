/**
 * A map with cheap immutable views. Entries are stored in buckets, and a view shares these buckets with the map. The
 * first write to a shared bucket copies only that bucket. So the planner and snapshots can read a fixed state while
 * commands are applied, without copying 300,000 shards.
 *
 * Invariants: a view never changes. The iteration order depends only on the keys (bucket, then key) and not on the
 * order of insertion, so that a replica iterates in the same order whether it was restored or has replayed the log.
 */

/** The read-only part of a Table. */
export interface ReadonlyTable<K extends string | number, V> {
  readonly size: number;
  get(key: K): V | undefined;
  has(key: K): boolean;
  /** The order depends only on the keys. */
  entries(): IterableIterator<readonly [K, V]>;
  values(): IterableIterator<V>;
}

const BUCKETS = 1024;

/**
 * Hashes a key to its bucket, with FNV-1a for strings. The hash determines the iteration order, so the hash function
 * must never change.
 */
function bucketOf(key: string | number): number {
  if (typeof key === "number") return key % BUCKETS;
  let hash = 0x811c9dc5;
  for (let i = 0; i < key.length; i++) hash = Math.imul(hash ^ key.charCodeAt(i), 0x01000193);
  return (hash >>> 0) % BUCKETS;
}

function compareKeys(a: string | number, b: string | number): number {
  return a < b ? -1 : a > b ? 1 : 0;
}

/** Compares two keys by iteration order. */
export function compareByTableOrder(a: string | number, b: string | number): number {
  return bucketOf(a) - bucketOf(b) || compareKeys(a, b);
}

class FrozenTable<K extends string | number, V> implements ReadonlyTable<K, V> {
  readonly size: number;
  readonly #buckets: readonly (Map<K, V> | undefined)[];
  /** Caches the sorted entries of a small table, so that iterating does not have to scan its many empty buckets. */
  #few: readonly (readonly [K, V])[] | undefined;

  constructor(buckets: readonly (Map<K, V> | undefined)[], size: number) {
    this.#buckets = buckets;
    this.size = size;
  }

  get(key: K): V | undefined {
    return this.#buckets[bucketOf(key)]?.get(key);
  }

  has(key: K): boolean {
    return this.#buckets[bucketOf(key)]?.has(key) ?? false;
  }

  entries(): IterableIterator<readonly [K, V]> {
    if (this.size > BUCKETS) return this.#inOrder();
    this.#few ??= [...this.#inOrder()];
    return this.#few.values();
  }

  *#inOrder(): IterableIterator<readonly [K, V]> {
    for (const bucket of this.#buckets) {
      if (bucket === undefined) continue;
      if (bucket.size === 1) yield* bucket;
      else yield* [...bucket].sort((a, b) => compareKeys(a[0], b[0]));
    }
  }

  *values(): IterableIterator<V> {
    for (const [, value] of this.entries()) yield value;
  }

  /**
   * Keys that were set, replaced or deleted since an earlier view of the same table. Compares only buckets that differ.
   */
  *changedSince(before: FrozenTable<K, V>): Generator<K> {
    for (const [i, bucket] of this.#buckets.entries()) {
      const was = before.#buckets[i];
      if (bucket === was) continue;
      for (const [key, value] of bucket ?? []) if (was?.get(key) !== value) yield key;
      for (const key of was?.keys() ?? []) if (bucket?.has(key) !== true) yield key;
    }
  }
}

/** Keys whose values differ between two views of one table. */
export function changedKeys<K extends string | number, V>(
  before: ReadonlyTable<K, V>,
  now: ReadonlyTable<K, V>,
): Iterable<K> {
  if (before === now) return [];
  if (before instanceof FrozenTable && now instanceof FrozenTable) return now.changedSince(before);
  return [...now.entries(), ...before.entries()].map(([key]) => key);
}

/** A mutable map that can return cheap immutable views of itself (`freeze`). It stores its entries in hash buckets. */
export class CopyOnWriteTable<K extends string | number, V> implements ReadonlyTable<K, V> {
  #buckets: (Map<K, V> | undefined)[] = [];
  /**
   * Buckets that were created or copied since the last view. Only these buckets may be changed in place, because all
   * other buckets are shared with a view.
   */
  #owned = new Set<number>();
  #size = 0;
  #frozen: FrozenTable<K, V> | undefined;

  get size(): number {
    return this.#size;
  }

  get(key: K): V | undefined {
    return this.#buckets[bucketOf(key)]?.get(key);
  }

  has(key: K): boolean {
    return this.#buckets[bucketOf(key)]?.has(key) ?? false;
  }

  set(key: K, value: V): void {
    const bucket = this.#writable(bucketOf(key));
    if (!bucket.has(key)) this.#size += 1;
    bucket.set(key, value);
  }

  delete(key: K): boolean {
    if (!this.has(key)) return false;
    this.#size -= 1;
    return this.#writable(bucketOf(key)).delete(key);
  }

  entries(): IterableIterator<readonly [K, V]> {
    return this.freeze().entries();
  }

  values(): IterableIterator<V> {
    return this.freeze().values();
  }

  /** Returns an immutable view. It is the same object until the next write. */
  freeze(): ReadonlyTable<K, V> {
    if (this.#frozen === undefined) {
      this.#frozen = new FrozenTable(this.#buckets.slice(), this.#size);
      this.#owned = new Set();
    }
    return this.#frozen;
  }

  #writable(index: number): Map<K, V> {
    this.#frozen = undefined;
    const current = this.#buckets[index];
    if (current !== undefined && this.#owned.has(index)) return current;
    const copy = new Map(current ?? []);
    // Keeps the array dense, so that slice() is a plain copy.
    while (this.#buckets.length < index) this.#buckets.push(undefined);
    this.#buckets[index] = copy;
    this.#owned.add(index);
    return copy;
  }
}
