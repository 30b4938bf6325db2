/** A table in memory. Reading a key or replacing its value costs a Map's lookup; only new keys touch the order. */

import { firstOf, SortedKeys } from "../../../shared/codec/sorted-keys.js";
import type { KeyRange } from "../../../shared/objects/order.js";
import type { Table, TableView, ValueKind } from "./port.js";

/** Bytes that are hashed between two turns of the event loop. */
const SLICE_BYTES = 256 * 1024;

interface Prefix<Value> {
  readonly values: Map<string, Value>;
  readonly order: SortedKeys;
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
      found = { values: new Map(), order: new SortedKeys() };
      this.#prefixes.set(prefix, found);
    }
    const { values, order } = found;
    if (this.#sum !== undefined) {
      this.#sum = (this.#sum - this.#hashOf(prefix, key, values.get(key)) + this.#hashOf(prefix, key, value)) | 0;
    }
    const { size } = values;
    if (values.set(key, value).size === size) return false;
    order.add(key);
    return true;
  }

  delete(prefix: string, key: string): boolean {
    const found = this.#prefixes.get(prefix);
    const value = found?.values.get(key);
    if (found === undefined || value === undefined) return false;
    if (this.#sum !== undefined) this.#sum = (this.#sum - this.#hashOf(prefix, key, value)) | 0;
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
