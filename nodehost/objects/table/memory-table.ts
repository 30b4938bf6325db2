/** A table in memory. Reading a key or replacing its value costs a Map's lookup; only new keys touch the order. */

import { firstOf, SortedKeys } from "../../../shared/codec/sorted-keys.js";
import type { KeyRange } from "../../../shared/objects/order.js";
import type { Table, TableView, ValueKind } from "./port.js";

/** Bytes that are hashed between two turns of the event loop. */
const SLICE_BYTES = 256 * 1024;
/** Below this size a table is not sampled. */
const SMALL_BYTES = 1_000_000;
/** Limits of the sample of one prefix. */
const SAMPLE = { entries: 256, bytes: 1_000_000 };
/** What an entry takes of the heap besides its value and the characters of its key: its places in map and order. */
const ENTRY_HEAP_BYTES = 80;
/** The heap of a value is sampled again when the size of its prefix has changed by this part. */
const RESAMPLE_PART = 1 / 16;
/** Its multiples spread evenly between 0 and 1, wherever they stop. */
const GOLDEN_RATIO = (Math.sqrt(5) - 1) / 2;

interface Prefix<Value> {
  /** The sum of the lengths of the keys and of `sizeOf` of the values. */
  bytes: number;
  readonly values: Map<string, Value>;
  readonly order: SortedKeys;
  /** The mean heap of an entry, and `bytes` at the time of that sample. */
  heap?: { readonly entryBytes: number; readonly atBytes: number };
}

export class MemoryTable<Value> implements Table<Value> {
  readonly #prefixes = new Map<string, Prefix<Value>>();
  readonly #kind: ValueKind<Value>;
  readonly #giveWay: () => Promise<void>;
  /** Undefined if the hashes are added up when they are asked for. */
  #sum: number | undefined;

  constructor(kind: ValueKind<Value>, giveWay: () => Promise<void>) {
    this.#kind = kind;
    this.#giveWay = giveWay;
    this.#sum = kind.hashCost === undefined ? 0 : undefined;
  }

  get(prefix: string, key: string): Value | undefined {
    return this.#prefixes.get(prefix)?.values.get(key);
  }

  set(prefix: string, key: string, value: Value): boolean {
    let found = this.#prefixes.get(prefix);
    if (found === undefined) {
      found = { bytes: 0, values: new Map(), order: new SortedKeys() };
      this.#prefixes.set(prefix, found);
    }
    const { values, order } = found;
    const before = values.get(key);
    if (this.#sum !== undefined) {
      this.#sum = (this.#sum - this.#hashOf(prefix, key, before) + this.#hashOf(prefix, key, value)) | 0;
    }
    found.bytes += this.#kind.sizeOf(value) - (before === undefined ? -key.length : this.#kind.sizeOf(before));
    values.set(key, value);
    if (before !== undefined) return false;
    order.add(key);
    return true;
  }

  delete(prefix: string, key: string): boolean {
    const found = this.#prefixes.get(prefix);
    const value = found?.values.get(key);
    if (found === undefined || value === undefined) return false;
    if (this.#sum !== undefined) this.#sum = (this.#sum - this.#hashOf(prefix, key, value)) | 0;
    found.bytes -= key.length + this.#kind.sizeOf(value);
    found.values.delete(key);
    found.order.delete(key);
    // A restored replica has no empty prefix either, so both keep the same order of prefixes.
    if (found.values.size === 0) this.#prefixes.delete(prefix);
    return true;
  }

  keys(prefix: string, range: KeyRange, limit: number): string[] {
    return firstOf(this.#prefixes.get(prefix)?.order.within(range) ?? [], limit);
  }

  counts(): Map<string, number> {
    return new Map([...this.#prefixes].map(([prefix, { values }]) => [prefix, values.size]));
  }

  /** Estimates the encoded size of all keys and values, in a time that does not grow with their number. */
  estimateBytes(): number {
    let sum = 0;
    for (const prefix of this.#prefixes.values()) {
      const needsSample = this.#kind.isSizeExact !== true && prefix.bytes >= SMALL_BYTES;
      sum += needsSample ? Math.min(prefix.bytes, this.#sampledBytes(prefix)) : prefix.bytes;
    }
    return sum;
  }

  /** Estimates the heap that all keys and values take. Most calls only add up the prefixes. */
  heapBytes(): number {
    let sum = 0;
    for (const prefix of this.#prefixes.values()) {
      const { bytes, values } = prefix;
      sum += values.size * ENTRY_HEAP_BYTES;
      if (this.#kind.isSizeExact === true) {
        sum += bytes;
        continue;
      }
      if (prefix.heap === undefined || Math.abs(bytes - prefix.heap.atBytes) > RESAMPLE_PART * bytes) {
        prefix.heap = { entryBytes: this.#mean(prefix, (value) => this.#kind.heapSizeOf(value)), atBytes: bytes };
      }
      sum += values.size * prefix.heap.entryBytes;
    }
    return sum;
  }

  /** `sizeOf` may grow with every change, so it makes busy values look large. */
  #sampledBytes(prefix: Prefix<Value>): number {
    return Math.round(prefix.values.size * this.#mean(prefix, (value) => this.#kind.encode(value).length));
  }

  /** The mean size of a key and its value, from a sample. */
  #mean({ values, order }: Prefix<Value>, sizeOf: (value: Value) => number): number {
    let [entries, bytes] = [0, 0];
    while (entries < Math.min(SAMPLE.entries, 2 * values.size) && bytes < SAMPLE.bytes) {
      entries += 1;
      const key = order.near((entries * GOLDEN_RATIO) % 1) ?? "";
      const value = values.get(key);
      if (value !== undefined) bytes += key.length + sizeOf(value);
    }
    return bytes / entries;
  }

  prefetch(): undefined {
    return undefined;
  }

  view(): TableView<Value> {
    const copies = [...this.#prefixes].map(([prefix, { values }]) => {
      return { prefix, keys: [...values.keys()], values: [...values.values()] };
    });
    return {
      length: copies.reduce((sum, { keys }) => sum + keys.length, 0),
      close() {},
      *[Symbol.iterator]() {
        for (const { prefix, keys, values } of copies) {
          let at = 0;
          for (const value of values) yield { prefix, key: keys[at++] ?? "", value };
        }
      },
    };
  }

  async hash(): Promise<number> {
    if (this.#sum !== undefined) return this.#sum;
    let sum = 0;
    let bytes = 0;
    for (const { prefix, key, value } of this.view()) {
      bytes += this.#kind.hashCost?.(value) ?? 0;
      sum = (sum + this.#kind.hash(prefix, key, value)) | 0;
      if (bytes < SLICE_BYTES) continue;
      await this.#giveWay();
      bytes = 0;
    }
    return sum;
  }

  #hashOf(prefix: string, key: string, value: Value | undefined): number {
    return value === undefined ? 0 : this.#kind.hash(prefix, key, value);
  }
}
