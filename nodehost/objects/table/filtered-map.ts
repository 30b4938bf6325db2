import { hashOfName } from "./page.js";

/** A rebuilt filter has this many marks for each key, and is rebuilt again when a quarter of them are set. */
const MARKS_PER_KEY = 8;

/**
 * A Map for lookups that mostly miss. V8 adds every string that a Map looks up to its table of unique strings, which
 * costs a call into the runtime, and lengthens the next full garbage collection. A Bloom filter with one hash spares most
 * absent keys that lookup.
 */
export class FilteredMap<Value> extends Map<string, Value> {
  #marks = new Uint8Array(MARKS_PER_KEY);
  /** Includes the marks of deleted keys. */
  #marked = 0;

  override get(key: string): Value | undefined {
    return this.#marks[this.#markOf(key)] === 0 ? undefined : super.get(key);
  }

  override set(key: string, value: Value): this {
    super.set(key, value);
    this.#mark(key);
    if (this.#marked <= this.#marks.length / 4) return this;
    this.#marks = new Uint8Array(MARKS_PER_KEY * this.size + 1);
    this.#marked = 0;
    for (const other of this.keys()) this.#mark(other);
    return this;
  }

  #mark(key: string): void {
    const at = this.#markOf(key);
    if (this.#marks[at] === 0) this.#marked += 1;
    this.#marks[at] = 1;
  }

  #markOf(key: string): number {
    return hashOfName(key) % this.#marks.length;
  }
}
