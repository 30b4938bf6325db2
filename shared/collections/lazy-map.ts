/**
 * A Map that takes almost no memory while it is empty. A host has many thousands of replicas, most of them idle, and an
 * empty Map takes 200 bytes. Like a Map, it iterates in insertion order, even if entries change during the iteration.
 */
export class LazyMap<K, V> {
  #map: Map<K, V> | undefined;

  get size(): number {
    return this.#map === undefined ? 0 : this.#map.size;
  }

  get(key: K): V | undefined {
    return this.#map?.get(key);
  }

  has(key: K): boolean {
    return this.#map?.has(key) === true;
  }

  set(key: K, value: V): void {
    this.#map ??= new Map();
    this.#map.set(key, value);
  }

  delete(key: K): void {
    this.#map?.delete(key);
  }

  /** Removes all entries, and releases the memory of the underlying Map. */
  clear(): void {
    this.#map = undefined;
  }

  keys(): IterableIterator<K> {
    return this.#map === undefined ? ([] as K[]).values() : this.#map.keys();
  }

  values(): IterableIterator<V> {
    return this.#map === undefined ? ([] as V[]).values() : this.#map.values();
  }

  [Symbol.iterator](): IterableIterator<[K, V]> {
    return this.#map === undefined ? ([] as [K, V][]).values() : this.#map.entries();
  }
}
