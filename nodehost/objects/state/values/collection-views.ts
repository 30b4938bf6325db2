/**
 * A Map and a Set whose methods use `Entries` (overlay.ts) instead of the built-in storage.
 *
 * They are subclasses and not proxies, because libraries recognize a collection with `util.types.isMap`, which is false
 * for a proxy. For example, a deep copy of a proxy would silently be empty, and any two proxies would be deeply equal.
 *
 * Code that bypasses the methods finds only `PLACEHOLDER` in the built-in storage. So `structuredClone` throws instead
 * of returning an empty collection, and `wasBypassed` detects a write such as `Map.prototype.set.call(view, …)`.
 */
import { inspect } from "node:util";
import type { Entries } from "./overlay.js";

export type Collection = Map<unknown, unknown> | Set<unknown>;

const PLACEHOLDER = Symbol("a view of the state: print it with console.log, or copy it with copyValue");

/** An iterator of a view. Unlike a generator, and like a built-in iterator, it can continue after a loop has left it. */
class ViewIterator<Item> {
  readonly #keys: Iterator<unknown>;
  readonly #itemOf: (key: unknown) => Item;

  constructor(entries: Entries, itemOf: (key: unknown) => Item) {
    this.#keys = entries.keys()[Symbol.iterator]();
    this.#itemOf = itemOf;
  }

  next(): IteratorResult<Item, undefined> {
    const { done, value } = this.#keys.next();
    return done === true ? { value: undefined, done } : { value: this.#itemOf(value), done: false };
  }
}
// The prototype of all built-in iterators makes this one iterable, and gives it helpers such as `filter` and `toArray`.
Object.setPrototypeOf(ViewIterator.prototype, Object.getPrototypeOf(Object.getPrototypeOf(new Set().keys())));

function iterate<Item>(entries: Entries, itemOf: (key: unknown) => Item): MapIterator<Item> & SetIterator<Item> {
  return new ViewIterator(entries, itemOf) as unknown as MapIterator<Item> & SetIterator<Item>;
}

export class MapView extends Map<unknown, unknown> {
  readonly #entries: Entries;

  constructor(entries: Entries) {
    super();
    super.set(PLACEHOLDER, undefined);
    this.#entries = entries;
  }

  static wasBypassed(view: MapView): boolean {
    return Reflect.get(Map.prototype, "size", view) !== 1 || !Map.prototype.has.call(view, PLACEHOLDER);
  }

  override get size(): number {
    return this.#entries.size;
  }

  override has(key: unknown): boolean {
    return this.#entries.has(key);
  }

  override get(key: unknown): unknown {
    return this.#entries.get(key);
  }

  override set(key: unknown, value: unknown): this {
    this.#entries.set(key, value);
    return this;
  }

  override delete(key: unknown): boolean {
    return this.#entries.delete(key);
  }

  override clear(): void {
    this.#entries.clear();
  }

  override keys(): MapIterator<unknown> {
    return iterate(this.#entries, (key) => key);
  }

  override values(): MapIterator<unknown> {
    return iterate(this.#entries, (key) => this.#entries.get(key));
  }

  override entries(): MapIterator<[unknown, unknown]> {
    return iterate(this.#entries, (key): [unknown, unknown] => [key, this.#entries.get(key)]);
  }

  override [Symbol.iterator](): MapIterator<[unknown, unknown]> {
    return this.entries();
  }

  override forEach(visit: (value: unknown, key: unknown, map: this) => void, thisArg?: unknown): void {
    for (const key of this.#entries.keys()) Reflect.apply(visit, thisArg, [this.#entries.get(key), key, this]);
  }

  [inspect.custom](): Collection {
    return Object.assign(new Map(this), this);
  }
}

export class SetView extends Set<unknown> {
  readonly #entries: Entries;

  constructor(entries: Entries) {
    super();
    super.add(PLACEHOLDER);
    this.#entries = entries;
  }

  static wasBypassed(view: SetView): boolean {
    return Reflect.get(Set.prototype, "size", view) !== 1 || !Set.prototype.has.call(view, PLACEHOLDER);
  }

  override get size(): number {
    return this.#entries.size;
  }

  override has(member: unknown): boolean {
    return this.#entries.has(member);
  }

  override add(member: unknown): this {
    this.#entries.set(member, undefined);
    return this;
  }

  override delete(member: unknown): boolean {
    return this.#entries.delete(member);
  }

  override clear(): void {
    this.#entries.clear();
  }

  override keys(): SetIterator<unknown> {
    return this.values();
  }

  override values(): SetIterator<unknown> {
    return iterate(this.#entries, (member) => member);
  }

  override entries(): SetIterator<[unknown, unknown]> {
    return iterate(this.#entries, (member): [unknown, unknown] => [member, member]);
  }

  override [Symbol.iterator](): SetIterator<unknown> {
    return this.values();
  }

  override forEach(visit: (member: unknown, key: unknown, set: this) => void, thisArg?: unknown): void {
    for (const member of this.#entries.keys()) Reflect.apply(visit, thisArg, [member, member, this]);
  }

  [inspect.custom](): Collection {
    return Object.assign(new Set(this), this);
  }
}

/** Overrides a built-in method, which would otherwise use the built-in storage. */
function override(view: object, name: string, method: (...args: never[]) => unknown): void {
  Object.defineProperty(view, name, { configurable: true, writable: true, value: method });
}

for (const name of [
  "union",
  "intersection",
  "difference",
  "symmetricDifference",
  "isSubsetOf",
  "isSupersetOf",
  "isDisjointFrom",
]) {
  override(SetView.prototype, name, function (this: SetView, other: unknown) {
    return Reflect.apply(Reflect.get(Set.prototype, name), new Set(this), [other]);
  });
}
for (const name of ["getOrInsert", "getOrInsertComputed"]) {
  override(MapView.prototype, name, function (this: MapView, key: unknown, given: unknown) {
    if (!this.has(key)) this.set(key, Reflect.apply(Reflect.get(Map.prototype, name), new Map(), [key, given]));
    return this.get(key);
  });
}
// Libraries copy a collection with `new value.constructor()`, and the encoder rejects a collection of another class.
MapView.prototype.constructor = Map;
SetView.prototype.constructor = Set;
