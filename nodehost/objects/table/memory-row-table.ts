/** A table in memory whose values are strings with one character per byte. */

import { type KeyRange, SortedKeys, takeFirstKeys } from "../../../shared/collections/sorted-keys.js";
import { Footprints, type MemoryFootprint } from "./footprints.js";
import type { Table, TableView, ValueCodec } from "./port.js";

/**
 * The rows under one prefix. Reading or replacing a row costs one Map lookup; only adding or deleting a key updates
 * `order`.
 */
interface Prefix {
  readonly rows: Map<string, string>;
  readonly order: SortedKeys;
  /** This prefix's part of the footprint's `encodedBytes`. */
  encodedBytes: number;
}

/** The in-memory table of a shard's rows. */
export class MemoryRowTable implements Table<string> {
  beforeChange: Table<unknown>["beforeChange"];
  readonly #prefixes = new Map<string, Prefix>();
  readonly #kind: ValueCodec<string>;
  readonly #footprints = new Footprints();
  #sum = 0;

  constructor(kind: ValueCodec<string>) {
    this.#kind = kind;
  }

  get footprint(): MemoryFootprint {
    return this.#footprints;
  }

  encodedBytesOf(prefix: string): number {
    return this.#prefixes.get(prefix)?.encodedBytes ?? 0;
  }

  get(prefix: string, key: string): string | undefined {
    return this.#prefixes.get(prefix)?.rows.get(key);
  }

  set(prefix: string, key: string, value: string): boolean {
    this.beforeChange?.(prefix, key);
    let found = this.#prefixes.get(prefix);
    if (found === undefined) {
      found = { rows: new Map(), order: new SortedKeys(), encodedBytes: 0 };
      this.#prefixes.set(prefix, found);
    }
    const before = found.rows.get(key);
    found.encodedBytes += this.#count(prefix, key, value, 1);
    found.rows.set(key, value);
    if (before === undefined) found.order.add(key);
    else found.encodedBytes += this.#count(prefix, key, before, -1);
    return before === undefined;
  }

  delete(prefix: string, key: string): boolean {
    this.beforeChange?.(prefix, key);
    const found = this.#prefixes.get(prefix);
    const value = found?.rows.get(key);
    if (found === undefined || value === undefined) return false;
    found.encodedBytes += this.#count(prefix, key, value, -1);
    found.rows.delete(key);
    found.order.delete(key);
    // Drop the empty prefix, because all replicas must list their prefixes in the same order. A replica restored from a
    // snapshot would lack this prefix, and would list it last if a key is added under it again.
    if (found.rows.size === 0) this.#prefixes.delete(prefix);
    return true;
  }

  keys(prefix: string, range: KeyRange, limit: number): string[] {
    return takeFirstKeys(this.#prefixes.get(prefix)?.order.within(range) ?? [], limit);
  }

  counts(): Map<string, number> {
    return new Map([...this.#prefixes].map(([prefix, { rows }]) => [prefix, rows.size]));
  }

  prefetch(): undefined {
    return undefined;
  }

  view(): TableView {
    const { encode } = this.#kind;
    const copies = [...this.#prefixes].map(([prefix, { rows }]) => {
      return { prefix, keys: [...rows.keys()], values: [...rows.values()] };
    });
    return {
      length: copies.reduce((sum, { keys }) => sum + keys.length, 0),
      close() {},
      *[Symbol.iterator]() {
        for (const { prefix, keys, values } of copies) {
          let at = 0;
          for (const row of values) yield { prefix, key: keys[at++] ?? "", value: encode(row) };
        }
      },
    };
  }

  async hash(): Promise<number> {
    return this.#sum;
  }

  /** Adds or removes a row in the totals, and returns the change of the encoded size. */
  #count(prefix: string, key: string, value: string, sign: number): number {
    const before = this.#footprints.encodedBytes;
    this.#sum = (this.#sum + sign * this.#kind.hash(prefix, key, value)) | 0;
    this.#footprints.addKey(key, sign);
    this.#footprints.addString(value.length, sign);
    return this.#footprints.encodedBytes - before;
  }
}
