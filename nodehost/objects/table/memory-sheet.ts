/** A sheet in memory. Reading a key or replacing its value costs a Map's lookup; only new keys touch the order. */

import { firstOf, SortedKeys } from "../../../shared/codec/sorted-keys.js";
import type { KeyRange } from "../../../shared/objects/order.js";
import type { Sheet, SheetView, ValueKind } from "./port.js";

/** Bytes that are hashed between two turns of the event loop. */
const SLICE_BYTES = 256 * 1024;

interface Space<Value> {
  readonly values: Map<string, Value>;
  readonly order: SortedKeys;
}

export class MemorySheet<Value> implements Sheet<Value> {
  readonly #spaces = new Map<string, Space<Value>>();
  readonly #kind: ValueKind<Value>;
  readonly #giveWay: () => Promise<void>;
  /** Undefined if the hashes are added up when they are asked for. */
  #sum: number | undefined;

  constructor(kind: ValueKind<Value>, giveWay: () => Promise<void>) {
    this.#kind = kind;
    this.#giveWay = giveWay;
    this.#sum = kind.hashCost === undefined ? 0 : undefined;
  }

  get(space: string, key: string): Value | undefined {
    return this.#spaces.get(space)?.values.get(key);
  }

  set(space: string, key: string, value: Value): boolean {
    let found = this.#spaces.get(space);
    if (found === undefined) {
      found = { values: new Map(), order: new SortedKeys() };
      this.#spaces.set(space, found);
    }
    const { values, order } = found;
    if (this.#sum !== undefined) {
      this.#sum = (this.#sum - this.#hashOf(space, key, values.get(key)) + this.#hashOf(space, key, value)) | 0;
    }
    const { size } = values;
    if (values.set(key, value).size === size) return false;
    order.add(key);
    return true;
  }

  delete(space: string, key: string): boolean {
    const found = this.#spaces.get(space);
    const value = found?.values.get(key);
    if (found === undefined || value === undefined) return false;
    if (this.#sum !== undefined) this.#sum = (this.#sum - this.#hashOf(space, key, value)) | 0;
    found.values.delete(key);
    found.order.delete(key);
    // A restored replica has no empty space either, so both keep the same order of spaces.
    if (found.values.size === 0) this.#spaces.delete(space);
    return true;
  }

  keys(space: string, range: KeyRange, limit: number): string[] {
    return firstOf(this.#spaces.get(space)?.order.within(range) ?? [], limit);
  }

  counts(): Map<string, number> {
    return new Map([...this.#spaces].map(([space, { values }]) => [space, values.size]));
  }

  prefetch(): undefined {
    return undefined;
  }

  view(): SheetView<Value> {
    const copies = [...this.#spaces].map(([space, { values }]) => {
      return { space, keys: [...values.keys()], values: [...values.values()] };
    });
    return {
      length: copies.reduce((sum, { keys }) => sum + keys.length, 0),
      close() {},
      *[Symbol.iterator]() {
        for (const { space, keys, values } of copies) {
          let at = 0;
          for (const value of values) yield { space, key: keys[at++] ?? "", value };
        }
      },
    };
  }

  async hash(): Promise<number> {
    if (this.#sum !== undefined) return this.#sum;
    let sum = 0;
    let bytes = 0;
    for (const { space, key, value } of this.view()) {
      bytes += this.#kind.hashCost?.(value) ?? 0;
      sum = (sum + this.#kind.hash(space, key, value)) | 0;
      if (bytes < SLICE_BYTES) continue;
      await this.#giveWay();
      bytes = 0;
    }
    return sum;
  }

  #hashOf(space: string, key: string, value: Value | undefined): number {
    return value === undefined ? 0 : this.#kind.hash(space, key, value);
  }
}
