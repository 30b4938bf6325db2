/** Keys in memory, under their prefixes. Reading or replacing costs a Map's lookup; only new keys touch the order. */

import { firstOf, SortedKeys } from "../../../shared/codec/sorted-keys.js";
import type { KeyRange } from "../../../shared/objects/order.js";

export interface Prefix<Item> {
  readonly name: string;
  /** Only the item of an existing key may be set here. */
  readonly items: Map<string, Item>;
  readonly order: SortedKeys;
}

/** The keys of a prefix and their items, at one moment. */
export interface PrefixCopy<Item> {
  readonly prefix: string;
  readonly keys: readonly string[];
  readonly items: readonly Item[];
}

export class OrderedMap<Item> {
  readonly #prefixes = new Map<string, Prefix<Item>>();
  #size = 0;

  get size(): number {
    return this.#size;
  }

  prefix(name: string): Prefix<Item> | undefined {
    return this.#prefixes.get(name);
  }

  /** Adds a key that is new. */
  add(name: string, key: string, item: Item): Prefix<Item> {
    let prefix = this.#prefixes.get(name);
    if (prefix === undefined) {
      prefix = { name, items: new Map(), order: new SortedKeys() };
      this.#prefixes.set(name, prefix);
    }
    prefix.items.set(key, item);
    prefix.order.add(key);
    this.#size += 1;
    return prefix;
  }

  /** Deletes a key that exists. */
  delete({ name, items, order }: Prefix<Item>, key: string): void {
    items.delete(key);
    order.delete(key);
    this.#size -= 1;
    // A restored replica has no empty prefix either, so both keep the same order of prefixes.
    if (items.size === 0) this.#prefixes.delete(name);
  }

  keys(prefix: string, range: KeyRange, limit: number): string[] {
    return firstOf(this.#prefixes.get(prefix)?.order.within(range) ?? [], limit);
  }

  counts(): Map<string, number> {
    return new Map([...this.#prefixes].map(([prefix, { items }]) => [prefix, items.size]));
  }

  copy(): PrefixCopy<Item>[] {
    return [...this.#prefixes].map(([prefix, { items }]) => ({
      prefix,
      keys: [...items.keys()],
      items: [...items.values()],
    }));
  }
}
