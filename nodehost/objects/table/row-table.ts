/** A table in memory whose values are strings with one character per byte. */

import type { KeyRange } from "../../../shared/objects/order.js";
import { type Footprint, Footprints } from "./footprint.js";
import { OrderedMap } from "./ordered-map.js";
import type { Table, TableView, ValueKind } from "./port.js";

export class RowTable implements Table<string> {
  readonly #rows = new OrderedMap<string>();
  readonly #kind: ValueKind<string>;
  readonly #footprints = new Footprints();
  #sum = 0;

  constructor(kind: ValueKind<string>) {
    this.#kind = kind;
  }

  get footprint(): Footprint {
    return this.#footprints;
  }

  get(prefix: string, key: string): string | undefined {
    return this.#rows.prefix(prefix)?.items.get(key);
  }

  set(prefix: string, key: string, value: string): boolean {
    const items = this.#rows.prefix(prefix)?.items;
    const before = items?.get(key);
    this.#count(prefix, key, value, 1);
    if (items === undefined || before === undefined) {
      this.#rows.add(prefix, key, value);
      return true;
    }
    this.#count(prefix, key, before, -1);
    items.set(key, value);
    return false;
  }

  delete(prefix: string, key: string): boolean {
    const found = this.#rows.prefix(prefix);
    const value = found?.items.get(key);
    if (found === undefined || value === undefined) return false;
    this.#count(prefix, key, value, -1);
    this.#rows.delete(found, key);
    return true;
  }

  keys(prefix: string, range: KeyRange, limit: number): string[] {
    return this.#rows.keys(prefix, range, limit);
  }

  counts(): Map<string, number> {
    return this.#rows.counts();
  }

  prefetch(): undefined {
    return undefined;
  }

  view(): TableView {
    const { encode } = this.#kind;
    const copies = this.#rows.copy();
    return {
      length: this.#rows.size,
      close() {},
      *[Symbol.iterator]() {
        for (const { prefix, keys, items } of copies) {
          let at = 0;
          for (const row of items) yield { prefix, key: keys[at++] ?? "", value: encode(row) };
        }
      },
    };
  }

  async hash(): Promise<number> {
    return this.#sum;
  }

  #count(prefix: string, key: string, value: string, sign: number): void {
    this.#sum = (this.#sum + sign * this.#kind.hash(prefix, key, value)) | 0;
    this.#footprints.addKey(key, sign);
    this.#footprints.addString(value.length, sign);
  }
}
