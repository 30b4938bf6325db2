/**
 * The proxy of one object or array within a draft. A draft is the state as a running method sees it (draft.ts). The
 * proxy reads the original until the first change, and a copy from then on. If a change cannot be stored in a
 * state, the proxy throws a `Mistake` that names the path of the change.
 */
import { inspect } from "node:util";
import { LIMITS } from "../../../shared/limits.js";
import {
  isArrayIndexKey,
  keysOf,
  type PlainObject,
  type PlainObjectOrArray,
} from "../../../shared/objects/value-kinds.js";
import { entriesOfRecord, isLarge, shallowCopy } from "../state/values/layered.js";
import { LayeredRecord, type RecordEntries } from "../state/values/layered-record.js";
import { Overlay } from "../state/values/overlay.js";
import { DraftPart, type DraftPartOwner } from "./draft-part.js";

/**
 * An error in a call, for example a misuse of the object API, an exceeded limit, or a feature level that is too low.
 * The error's message comes from Drumline and not from the application, so it may be shown to the caller.
 */
export class Mistake extends TypeError {}

/**
 * Maximum length of an array. Each element takes at least one byte, so a longer array cannot fit into a state. Such an
 * array is refused immediately, because it would use up memory before the size of the state is checked.
 */
const LENGTH_MAX = LIMITS.objectStateBytesMax;

/**
 * Properties for the proxies' targets that make a proxy printable. Node prints a proxy's target without calling the
 * handler, and the targets here contain none of the state's data.
 * - `util.inspect` calls the target's custom inspect function with the proxy as `this`, so that function can return the
 *   real content.
 * - `console.dir` calls no such function, so it prints the `note` property instead.
 */
const PRINTED = {
  note: { configurable: true, enumerable: true, value: "a proxy: print it with console.log, or print copyValue(it)" },
  [inspect.custom]: {
    configurable: true,
    value(this: PlainObjectOrArray): PlainObjectOrArray {
      return Array.isArray(this) ? Object.assign(new Array(this.length), this) : shallowCopy(this);
    },
  },
};
/** The targets of all proxies. No trap reads or changes them. */
const OBJECT_TARGET: PlainObjectOrArray = Object.defineProperties({}, PRINTED);
const ARRAY_TARGET: PlainObjectOrArray = Object.defineProperties([], PRINTED);

/** The proxy handler for one object or array within the state that a command works on. */
export class DraftNode extends DraftPart implements ProxyHandler<PlainObjectOrArray> {
  readonly original: PlainObjectOrArray;
  readonly standIn: PlainObjectOrArray;
  /** A shallow copy of `original`, made before the first change. Unchanged values are shared with `original`. */
  copy: PlainObjectOrArray | undefined;
  /** A large object is not really copied: its `copy` records the changes in this overlay. */
  overlay: Overlay | undefined;
  /** The keys that the command has deleted from an object, including keys that it has since set again. */
  deleted: Set<unknown> | undefined;
  /** True if an object was given a key that it did not have at that moment. */
  hasAddedKey = false;
  /** True if an array was given a property that is not an element, even if that property was later deleted. */
  hasNamedProperty = false;
  readonly #owner: DraftPartOwner;
  #entries: RecordEntries | undefined;

  constructor(owner: DraftPartOwner, original: PlainObjectOrArray, parent: DraftPart | undefined, key: unknown) {
    super(parent, key);
    this.#owner = owner;
    this.original = original;
    this.standIn = new Proxy(Array.isArray(original) ? ARRAY_TARGET : OBJECT_TARGET, this);
  }

  get content(): PlainObjectOrArray {
    return this.copy ?? this.original;
  }

  /** The entries of `original`, which must not be an array. */
  entries(): RecordEntries {
    this.#entries ??= entriesOfRecord(this.original as PlainObject);
    return this.#entries;
  }

  #changed(key: string | symbol | undefined): PlainObjectOrArray {
    this.#owner.checkWrite(this, key);
    this.copy ??= this.#copyOriginal();
    return this.copy;
  }

  #copyOriginal(): PlainObjectOrArray {
    const { original } = this;
    this.touch();
    if (Array.isArray(original)) return original.slice();
    const entries = this.entries();
    if (!isLarge(entries)) return shallowCopy(original, entries.keys());
    this.overlay = new Overlay(entries);
    return new LayeredRecord(this.overlay, original).proxy;
  }

  get(_: PlainObjectOrArray, key: string | symbol): unknown {
    const from = this.copy ?? this.original;
    const value = (from as Record<string | symbol, unknown>)[key];
    if (typeof value === "function" && Array.isArray(from)) return this.#fastArrayMethod(key) ?? value;
    if (typeof value !== "object" || value === null || typeof key === "symbol") return value;
    // Own keys only: if a caller passes `__proto__`, it must not reach the prototype that all JavaScript objects share.
    if (!Object.hasOwn(from, key)) return undefined;
    return this.#owner.shown(value, this, key);
  }

  /**
   * Returns a fast `shift`, `unshift` or `splice`, which bypasses the proxy's traps. The built-in methods would call a
   * trap for each element that they move, and a queue in a state may be long.
   */
  #fastArrayMethod(key: string | symbol): unknown {
    if (key !== "shift" && key !== "unshift" && key !== "splice") return undefined;
    const part = this;
    const shown = (value: unknown): unknown => this.#owner.shown(value, this, `${key}()`);
    return function (this: unknown, ...args: unknown[]): unknown {
      if (this !== part.standIn) return Reflect.apply(Array.prototype[key], this, args);
      const list = part.#changed(undefined);
      for (const value of args) part.#owner.put(value);
      const result = Reflect.apply(Array.prototype[key], list, args);
      return key === "splice" ? result.map(shown) : shown(result);
    };
  }

  set(_: PlainObjectOrArray, key: string | symbol, value: unknown, receiver: unknown): boolean {
    // If the receiver is not this proxy, the write targets another object: one that inherits from this proxy, or an
    // application's proxy around it. Pass the write on to that object.
    if (receiver !== this.standIn) return Reflect.set(Object.create(null), key, value, receiver);
    return this.#assign(key, value);
  }

  #assign(key: string | symbol, value: unknown): boolean {
    if (typeof key === "symbol" || key === "__proto__") {
      throw new Mistake(`${this.placeOf(key)} cannot be part of a state: use another key, or a Map`);
    }
    const copy = this.#changed(key);
    if (Array.isArray(copy)) {
      const length = key === "length" ? Number(value) : isArrayIndexKey(key) ? Number(key) + 1 : undefined;
      if (length === undefined) this.hasNamedProperty = true;
      else if (length > LENGTH_MAX) {
        const what = `would have ${length} elements, but a state has at most ${LENGTH_MAX} bytes`;
        throw new Mistake(`${this.placeOf()} ${what}: for large ids use an object or a Map`);
      }
    } else if (!Object.hasOwn(copy, key)) this.hasAddedKey = true;
    this.#owner.put(value);
    (copy as PlainObject)[key] = value;
    return true;
  }

  deleteProperty(_: PlainObjectOrArray, key: string | symbol): boolean {
    const copy = this.#changed(key);
    if (!Array.isArray(copy)) {
      this.deleted ??= new Set();
      this.deleted.add(key);
    }
    return Reflect.deleteProperty(copy, key);
  }

  has(_: PlainObjectOrArray, key: string | symbol): boolean {
    return key !== "__proto__" && Reflect.has(this.content, key);
  }

  ownKeys(): (string | symbol)[] {
    const { content } = this;
    return Array.isArray(content) ? Reflect.ownKeys(content) : keysOf(content);
  }

  getOwnPropertyDescriptor(_: PlainObjectOrArray, key: string | symbol): PropertyDescriptor | undefined {
    const found = Reflect.getOwnPropertyDescriptor(this.content, key);
    if (found !== undefined && typeof found.value === "object") found.value = this.#owner.shown(found.value, this, key);
    return found;
  }

  /** Accepts only a property definition that is equivalent to an assignment, and throws for any other. */
  defineProperty(_: PlainObjectOrArray, key: string | symbol, property: PropertyDescriptor): boolean {
    const exists = Object.hasOwn(this.content, key);
    const { writable = exists, enumerable = exists, configurable = exists } = property;
    if ("value" in property && writable && enumerable && configurable) return this.#assign(key, property.value);
    throw new Mistake(`${this.placeOf(key)} can only be a plain property: assign the value`);
  }

  getPrototypeOf(): object | null {
    return Object.getPrototypeOf(this.original);
  }

  setPrototypeOf(): boolean {
    throw new Mistake(`${this.placeOf()} cannot get another prototype: assign a new object`);
  }

  preventExtensions(): boolean {
    throw new Mistake(`${this.placeOf()} cannot be frozen or sealed: freeze a copy made by copyValue`);
  }
}
