/** A plain object whose properties are the entries of an overlay (overlay.ts). */
import {
  hasNullPrototype,
  isArrayIndexKey,
  keysOf,
  type PlainObject,
  registerKeyLister,
} from "../../../../shared/objects/value-kinds.js";
import type { Overlay, ReadonlyEntries } from "./overlay.js";

/** Presents the properties of an object as the base of an overlay. */
export class RecordEntries implements ReadonlyEntries {
  readonly size: number;
  readonly #record: PlainObject;
  /** V8 sorts the keys of a large object each time that it lists them. */
  #keys: readonly string[] | undefined;

  /** `keys` is the list of the object's keys, or only their number. */
  constructor(record: PlainObject, keys: readonly string[] | number) {
    this.#record = record;
    this.size = typeof keys === "number" ? keys : keys.length;
    if (typeof keys !== "number") this.#keys = keys;
  }

  has(key: unknown): boolean {
    return Object.hasOwn(this.#record, key as string);
  }

  get(key: unknown): unknown {
    return this.has(key) ? this.#record[key as string] : undefined;
  }

  keys(): readonly string[] {
    this.#keys ??= keysOf(this.#record);
    return this.#keys;
  }
}

/** The proxy handler of such an object. The proxy's target is empty, and only supplies the prototype. */
export class LayeredRecord implements ProxyHandler<PlainObject> {
  readonly proxy: PlainObject;
  readonly #overlay: Overlay;

  /** The new object has the prototype of `like`. */
  constructor(overlay: Overlay, like: PlainObject) {
    this.#overlay = overlay;
    this.proxy = new Proxy(hasNullPrototype(like) ? Object.create(null) : {}, this);
    registerKeyLister(this.proxy, this);
  }

  get(target: PlainObject, key: string | symbol): unknown {
    const value = this.#overlay.get(key);
    return value !== undefined || this.#overlay.has(key) ? value : Reflect.get(target, key);
  }

  has(target: PlainObject, key: string | symbol): boolean {
    return this.#overlay.has(key) || key in target;
  }

  set(_: PlainObject, key: string | symbol, value: unknown): boolean {
    this.#overlay.set(key, value);
    return true;
  }

  deleteProperty(_: PlainObject, key: string | symbol): boolean {
    this.#overlay.delete(key);
    return true;
  }

  /** Like every object, this one lists its integer keys first, in ascending order, whenever they were added. */
  ownKeys(): string[] {
    const { base, removed, added } = this.#overlay;
    const addedKeys = [...added.keys()] as string[];
    const baseKeys = [...base.keys()] as string[];
    const keys = (removed.size === 0 ? baseKeys : baseKeys.filter((key) => !removed.has(key))).concat(addedKeys);
    if (!addedKeys.some(isArrayIndexKey)) return keys;
    const indexes = keys.filter(isArrayIndexKey).sort((a, b) => Number(a) - Number(b));
    return indexes.concat(keys.filter((key) => !isArrayIndexKey(key)));
  }

  getOwnPropertyDescriptor(_: PlainObject, key: string | symbol): PropertyDescriptor | undefined {
    if (!this.#overlay.has(key)) return undefined;
    return { value: this.#overlay.get(key), writable: true, enumerable: true, configurable: true };
  }
}
