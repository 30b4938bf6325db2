/**
 * A sorted set of strings. The keys are stored in chunks, so that adding or removing a key moves only the keys of one
 * chunk. No chunk is empty.
 */

/** The keys from `from` (inclusive) to `to` (exclusive). */
export interface KeyRange {
  readonly from?: string | undefined;
  readonly to?: string | undefined;
  readonly reverse?: boolean | undefined;
}

const CHUNK_KEYS_MAX = 512;

/** A sorted set of strings that supports range scans. */
export class SortedKeys {
  readonly #chunks: string[][] = [];

  /** Adds a key, which must not be in the set yet. */
  add(key: string): void {
    const last = this.#chunks.at(-1)?.at(-1);
    if (last === undefined) {
      this.#chunks.push([key]);
      return;
    }
    // Appending needs no search. That is worth a special case, because keys often arrive in ascending order, as in a
    // snapshot or a collection.
    const at = last < key ? this.#chunks.length - 1 : this.#chunkOf(key);
    const chunk = this.#chunks[at] ?? [];
    if (last < key) chunk.push(key);
    else chunk.splice(placeOf(key, chunk), 0, key);
    if (chunk.length > CHUNK_KEYS_MAX) this.#chunks.splice(at + 1, 0, chunk.splice(CHUNK_KEYS_MAX / 2));
  }

  /** Removes a key, which must be in the set. */
  delete(key: string): void {
    const at = this.#chunkOf(key);
    const chunk = this.#chunks[at] ?? [];
    chunk.splice(placeOf(key, chunk), 1);
    if (chunk.length === 0) this.#chunks.splice(at, 1);
  }

  /** Yields the keys in the range. The set must not change during the iteration. */
  *within({ from = "", to, reverse = false }: KeyRange): Generator<string> {
    const chunks = this.#chunks;
    const start = reverse ? to : from;
    const step = reverse ? -1 : 1;
    const first = start === undefined ? chunks.length - 1 : this.#chunkOf(start);
    for (let at = first, chunk = chunks[at]; chunk !== undefined; at += step, chunk = chunks[at]) {
      const edge = at === first && start !== undefined ? placeOf(start, chunk) : reverse ? chunk.length : 0;
      for (let i = reverse ? edge - 1 : edge; i >= 0 && i < chunk.length; i += step) {
        const key = chunk[i] ?? "";
        if (key < from || (to !== undefined && key >= to)) return;
        yield key;
      }
    }
  }

  /**
   * Returns a key at roughly this fraction of the sorted order, where 0 ≤ `part` < 1. Undefined if the set is empty.
   */
  near(part: number): string | undefined {
    const place = part * this.#chunks.length;
    const chunk = this.#chunks[Math.floor(place)];
    return chunk?.[Math.floor((place % 1) * chunk.length)];
  }

  /** Returns the index of the last chunk that begins at or before the key, or 0 if there is no such chunk. */
  #chunkOf(key: string): number {
    let low = 0;
    let high = this.#chunks.length - 1;
    while (low < high) {
      const middle = (low + high + 1) >>> 1;
      if ((this.#chunks[middle]?.[0] ?? "") <= key) low = middle;
      else high = middle - 1;
    }
    return low;
  }
}

/** Index of the first key that is not less than `key`. */
function placeOf(key: string, keys: readonly string[]): number {
  let low = 0;
  let high = keys.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((keys[middle] ?? "") < key) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Merges two sorted sequences. A key that is in both is yielded only once. */
export function* mergeSortedKeys(a: Iterable<string>, b: Iterable<string>, reverse = false): Generator<string> {
  const others = b[Symbol.iterator]();
  let other = others.next();
  for (const key of a) {
    for (; other.done !== true && (reverse ? other.value >= key : other.value <= key); other = others.next()) {
      if (other.value !== key) yield other.value;
    }
    yield key;
  }
  for (; other.done !== true; other = others.next()) yield other.value;
}

/** The first `limit` keys that `isWanted` accepts. */
export function takeFirstKeys(keys: Iterable<string>, limit: number, isWanted?: (key: string) => boolean): string[] {
  const first: string[] = [];
  if (limit <= 0) return first;
  for (const key of keys) if (isWanted?.(key) !== false && first.push(key) >= limit) break;
  return first;
}
