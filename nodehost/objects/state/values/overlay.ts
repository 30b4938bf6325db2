/**
 * The entries of a Map, a Set or a large object, as a base that never changes plus the changes made to it. A draft
 * records its changes in an overlay, and a replica keeps a large value as one (layered.ts), so neither copies the base.
 *
 * Invariant: an overlay behaves like a Map that began as a copy of the base. That includes the order of its keys, and
 * changes during an iteration.
 */

/** The entries of a Map or an object, or the members of a Set, which have no values. */
export interface ReadonlyEntries {
  readonly size: number;
  has(key: unknown): boolean;
  get?(key: unknown): unknown;
  keys(): Iterable<unknown>;
}

/** Entries that can be changed. The value of a Set's member is undefined. */
export interface Entries extends ReadonlyEntries {
  get(key: unknown): unknown;
  set(key: unknown, value: unknown): void;
  delete(key: unknown): boolean;
  clear(): void;
}

/** Entries that consist of an unchanged base, and of the changes made to it. */
export class Overlay implements Entries {
  readonly base: ReadonlyEntries;
  /** The new values of keys that are still at their place in the base. */
  readonly replaced: Map<unknown, unknown>;
  /** The keys of the base that were deleted, including those that were added again. */
  readonly removed: Set<unknown>;
  /** The entries that follow those of the base. */
  readonly added: Map<unknown, unknown>;
  /** True if `clear` has removed all keys of the base. */
  isCleared: boolean;

  /** With `earlier`, an overlay of the same base, the new overlay begins with a copy of its changes. */
  constructor(base: ReadonlyEntries, earlier?: Overlay) {
    this.base = base;
    this.replaced = new Map(earlier?.replaced);
    this.removed = new Set(earlier?.removed);
    this.added = new Map(earlier?.added);
    this.isCleared = earlier?.isCleared === true;
  }

  get size(): number {
    return (this.isCleared ? 0 : this.base.size - this.removed.size) + this.added.size;
  }

  get changeCount(): number {
    return this.replaced.size + this.removed.size + this.added.size;
  }

  /** True if the key is in the base, and has never been deleted. */
  isKept(key: unknown): boolean {
    return !this.isCleared && !this.removed.has(key) && this.base.has(key);
  }

  has(key: unknown): boolean {
    return this.added.has(key) || this.isKept(key);
  }

  get(key: unknown): unknown {
    if (this.added.has(key)) return this.added.get(key);
    if (this.replaced.has(key)) return this.replaced.get(key);
    return this.isCleared || this.removed.has(key) ? undefined : this.base.get?.(key);
  }

  set(key: unknown, value: unknown): void {
    (this.isKept(key) ? this.replaced : this.added).set(key, value);
  }

  delete(key: unknown): boolean {
    if (!this.isKept(key)) return this.added.delete(key);
    this.replaced.delete(key);
    this.removed.add(key);
    return true;
  }

  clear(): void {
    this.isCleared = this.base.size > 0;
    this.replaced.clear();
    this.removed.clear();
    this.added.clear();
  }

  *keys(): Generator<unknown> {
    for (const key of this.base.keys()) {
      if (this.isCleared) break;
      if (!this.removed.has(key)) yield key;
    }
    yield* this.added.keys();
  }
}
