/**
 * Random commands of replicated objects. A command takes its decisions from a seed and from what it sees, so it does
 * the same on a draft and on a plain value as long as the two behave alike. Nothing here uses the product.
 */
import { inspect } from "node:util";
import { runInNewContext } from "node:vm";
import { seededRandom } from "../../../nodehost/testkit/seeded-random.js";
import type { Random } from "../../../shared/env/env.js";
import { describe, isDate, isMap, isSet, type Loose, partsOf } from "./model.js";

export interface Context {
  state: object;
  remove(): void;
  wakeAt(timeMs: number): void;
}

const NAMES = ["a", "b", "c", "d", "0", "1", "7", "", "é", "constructor", "toString", "length", "then"];
const NUMERIC_NAMES = ["-1", "01", "1.5", "-0", "4294967294", "4294967295"];
const NUMBERS = [0, -0, 1, 2, -1, 1.5, 300, 2 ** 53, -1e300];
const PRIMITIVES = [undefined, undefined, null, null, true, false, "", "x", "\ud800", "\ufeffü", 0n, -5n, ...NUMBERS];
const SYMBOL = Symbol("s");
const GETTER = { get: () => 1, set() {}, enumerable: true, configurable: true };
/** With the first and the last time of a Date, and years before 0 and after 9999. */
const TIMES = [0, 1, -1, 18, 1_893_456_000_000, -1e14, 3e14, 8.64e15, -8.64e15];
const SET_METHODS = "union intersection difference symmetricDifference isSubsetOf isSupersetOf isDisjointFrom".split(
  " ",
);
const STEPS_MAX = 6;

interface Kinds {
  object(): Loose;
  array(): unknown[];
  map(): Map<unknown, unknown>;
  set(): Set<unknown>;
  bytes(): Uint8Array;
  date(timeMs: number): Date;
}
const KINDS = `({ object: () => ({}), array: () => [], map: () => new Map(), set: () => new Set(),
  bytes: () => new Uint8Array(3), date: (timeMs) => new Date(timeMs) })`;
const FOREIGN: Kinds = runInNewContext(KINDS);
const OWN: Kinds = {
  object: () => ({}),
  array: () => [],
  map: () => new Map(),
  set: () => new Set(),
  bytes: () => new Uint8Array(3),
  date: (timeMs) => new Date(timeMs),
};

/** Values that no state can hold. */
const UNSTORABLE: readonly (() => unknown)[] = [
  () => Number.NaN,
  () => Number.NEGATIVE_INFINITY,
  () => SYMBOL,
  () => Math.abs,
  () => new Date(Number.NaN),
  () => new (class Day extends Date {})(0),
  () => new DataView(new ArrayBuffer(1)),
  () => new (class Point {})(),
  () => new (class List extends Array {})(),
  () => new (class Index extends Map {})(),
  () => Object.create(Object.create(null)),
  () => Object.defineProperty({}, "g", GETTER),
  () => Object.defineProperty({}, "h", { value: 1 }),
  () => ({ [SYMBOL]: 1 }),
  () => ({ "\udc00": 1 }),
  () => JSON.parse('{"__proto__":1}'),
  () => /b/.exec("abc"),
];

export class Command {
  /** What the command has observed. */
  readonly seen: unknown[] = [];
  /** What the command returns: a part of the state, or a value made from one. */
  answer: unknown;
  /** It did something that a draft may refuse immediately, although a later step might have undone it. */
  isDoubtful = false;
  /** It did something that is too costly for the plain value, and that a draft must refuse. */
  isHuge = false;
  readonly #random: Random;
  readonly #makesDates: boolean;
  /** Below feature level 12, a state does not keep the type of a Buffer. */
  readonly #makesBuffers: boolean;
  /** Parts that the command keeps in variables. They may have left the state since. */
  readonly #held: object[] = [];
  /** Iterators of Maps and Sets that the command has begun. They stay valid across changes. */
  readonly #iterators: IterableIterator<unknown>[] = [];
  #root: object = {};
  #isPlain = false;

  constructor(seed: number, makesDates = false, makesBuffers = false) {
    this.#makesBuffers = makesBuffers;
    this.#makesDates = makesDates;
    this.#random = seededRandom(seed);
  }

  /** A first state: some parts are frozen, and some are in it twice. */
  initial(): object {
    const depth = this.#one(16) ? 3 : this.#one(3) ? 2 : 1;
    const state = this.#one(6) ? this.#array(depth, OWN) : this.#object(depth, {});
    for (const part of this.#held) if (!ArrayBuffer.isView(part) && this.#one(8)) Object.freeze(part);
    return state;
  }

  /** Like `initial`, with a Map, a Set or an object that has about `size` entries. */
  wideInitial(size: number): object {
    const entries = (): [string, unknown][] =>
      Array.from({ length: size - 2 + this.#random.int(8) }, (_, i) => [
        i % 4 === 0 ? `${i}` : `k${i}`,
        this.#one(2) ? i : this.#one(2) ? { i } : this.#one(2) ? new Set([i]) : this.#value(1),
      ]);
    const record = Object.assign(this.#one(2) ? {} : Object.create(null), Object.fromEntries(entries()));
    const map = new Map<unknown, unknown>(entries());
    const set = new Set(entries().map(([key, value]) => (this.#one(20) ? value : key)));
    if (this.#one(4)) map.set({}, []);
    return this.#pick([record, { map }, { set }, { record }, [new Map([[1, this.#pick([record, map, set])]])]]);
  }

  run(context: Context, isPlain: boolean): void {
    this.#root = context.state;
    this.#isPlain = isPlain;
    for (let left = 1 + this.#random.int(STEPS_MAX); left > 0 && !this.isHuge; left--) {
      if (this.#one(60)) this.#useContext(context);
      const part = this.#part();
      if (this.#one(10)) this.#observe(part);
      else if (this.#one(40)) this.#misuse(part);
      else if (Array.isArray(part)) this.#changeArray(part);
      else if ((isMap(part) || isSet(part)) && this.#one(2)) this.#useCollection(part);
      else if (isMap(part)) this.#changeMap(part);
      else if (isSet(part)) this.#changeSet(part);
      else if (isDate(part)) this.#changeDate(part);
      else if (ArrayBuffer.isView(part)) Reflect.set(part, this.#random.int(4), this.#random.int(3));
      else this.#changeObject(part as Loose);
    }
    if (this.#one(2)) this.answer = this.#part();
  }

  #one(of: number): boolean {
    return this.#random.int(of) === 0;
  }

  #pick<T>(list: readonly T[]): T {
    return list[this.#random.int(list.length)] as T;
  }

  #key(): string {
    return this.#pick(this.#one(12) ? NUMERIC_NAMES : this.#one(2) ? NAMES : NAMES.slice(0, 3));
  }

  /** Reads only the parts on its way, because a draft treats those that were never read differently. */
  #part(): object {
    let part = this.#held.length > 0 && this.#one(3) ? this.#pick(this.#held) : this.#root;
    for (let left = this.#random.int(4); left > 0 && !ArrayBuffer.isView(part); left--) {
      const isCollection = isMap(part) || isSet(part);
      const next = isCollection ? this.#pick(partsOf(part)) : (part as Loose)[this.#pick(Object.keys(part))];
      if (typeof next === "object" && next !== null) part = next;
    }
    return this.#hold(part);
  }

  #hold<T>(value: T): T {
    if (typeof value === "object" && value !== null) this.#held.push(value);
    else this.seen.push(describe(value));
    return value;
  }

  /** A storable value, unless a part that the command holds is none. */
  #value(depth = this.#one(6) ? 2 : 1): unknown {
    if (this.#makesDates && this.#one(6)) return this.#hold((this.#one(8) ? FOREIGN : OWN).date(this.#pick(TIMES)));
    const kind = this.#random.int(depth === 0 ? 8 : 18);
    if (kind < 8) return this.#pick(PRIMITIVES);
    if (kind < 10 && this.#held.length > 0) return this.#pick(this.#held);
    const make = this.#one(8) ? FOREIGN : OWN;
    if (kind < 12) return this.#object(depth - 1, this.#one(3) ? Object.create(null) : make.object());
    if (kind < 15) return this.#array(depth - 1, make);
    if (kind === 17) return this.#hold(this.#one(3) && this.#makesBuffers ? Buffer.from([1, 2]) : make.bytes());
    const collection = kind === 15 ? make.map() : make.set();
    for (let left = this.#random.int(3); left > 0; left--) {
      if ("add" in collection) collection.add(this.#value(depth - 1));
      else collection.set(this.#value(this.#one(5) ? depth - 1 : 0), this.#value(depth - 1));
    }
    return this.#hold(collection);
  }

  #object(depth: number, object: Loose): Loose {
    for (let left = this.#random.int(4) + Math.min(depth, 2); left > 0; left--)
      object[this.#key()] = this.#value(depth);
    return this.#hold(object);
  }

  #array(depth: number, make: Kinds): unknown[] {
    const list = make.array();
    // A long one lets elements move further than a draft looks for them.
    const isLong = this.#one(50);
    for (let left = isLong ? 40 : this.#random.int(5); left > 0; left--) {
      if (this.#one(12)) list.length += 1;
      else list.push(this.#value(isLong && !this.#one(8) ? 0 : depth));
    }
    return this.#hold(list);
  }

  #new(): unknown {
    return this.#one(100) ? this.#pick(UNSTORABLE)() : this.#one(8) ? this.#derived(this.#part()) : this.#value();
  }

  /** A new value that holds parts of an old one. */
  #derived(part: object): unknown {
    if (!Array.isArray(part)) return this.#hold(this.#pick([() => ({ ...part }), () => Object.values(part)])());
    const made = this.#pick([
      () => part.filter(() => !this.#one(3)),
      () => part.map((value) => ({ value })),
      () => part.slice(1),
      () => part.concat(part),
      () => part.toReversed(),
      () => [...part],
      () => new Set(part),
      () => new Map(part.entries()),
    ])();
    return this.#hold(made);
  }

  #changeObject(object: Loose): void {
    const key = this.#one(2) ? this.#key() : (this.#pick(Object.keys(object)) ?? "a");
    const own = (): unknown => (Object.hasOwn(object, key) ? this.#hold(object[key]) : undefined);
    const kind = this.#random.int(9);
    if (this.#one(30)) for (const name of Object.keys(object).slice(-40)) Reflect.set(object, name, this.#value(0));
    if (kind < 3) Reflect.set(object, key, this.#new());
    else if (kind === 3) Object.assign(object, { [key]: this.#new(), [this.#key()]: own() });
    else if (kind === 4) Reflect.set(new Proxy(object, {}), key, this.#new());
    else if (kind === 5) Reflect.set(Object.create(object), key, 1);
    else {
      const value = own();
      this.seen.push(Reflect.deleteProperty(object, key));
      // Without an own property of that name, `__proto__` sets the prototype, and a cycle throws even on a plain value.
      if (kind > 6) Reflect.set(object, kind === 7 && key !== "__proto__" ? key : this.#key(), value);
    }
  }

  #changeArray(list: unknown[]): void {
    const index = (): number => this.#random.int(list.length + 2);
    const rank = (value: unknown): number => (typeof value === "number" ? value : (typeof value).length);
    const result = this.#pick<() => unknown>([
      () => list.push(this.#new()),
      () => list.pop(),
      () => list.shift(),
      () => list.unshift(this.#new(), this.#new()),
      () => list.splice(index() - 1, this.#random.int(3), this.#new()),
      () => list.splice(index(), this.#random.int(30)),
      () => Array.prototype.splice.call(list, index(), 1),
      () => list.shift.call([1]),
      () => list.push(list.shift()),
      () => list.reverse(),
      () => list.sort((a, b) => rank(a) - rank(b)),
      () => list.copyWithin(index(), index()),
      () => list.fill(this.#new(), index(), index()),
      () => Reflect.set(list, index(), this.#new()),
      () => Reflect.set(list, index(), list[index()]),
      () => Reflect.set(list, "length", index() + this.#random.int(2)),
      () => Reflect.deleteProperty(list, index()),
      () => list.indexOf(this.#pick(this.#held)),
      () => list.includes(list[index()]),
    ])();
    this.#hold(result);
  }

  #changeMap(map: Map<unknown, unknown>): void {
    const key = this.#one(2) ? this.#pick([...map.keys()]) : this.#value(1);
    const value = this.#hold(map.get(key));
    if (this.#one(2)) this.seen.push(map.delete(key));
    if (!this.#one(3)) map.set(key, this.#one(2) ? value : this.#new());
  }

  #changeSet(set: Set<unknown>): void {
    const value = this.#one(2) ? this.#pick([...set]) : this.#new();
    if (this.#one(2)) this.seen.push(set.delete(value));
    if (!this.#one(3)) set.add(value);
  }

  #useCollection(all: Map<unknown, unknown> | Set<unknown>): void {
    const put = (key: unknown): unknown => ("add" in all ? all.add(key) : all.set(key, this.#value(1)));
    const key = (): unknown => (this.#one(2) ? this.#pick([...all.keys()]) : this.#value(0));
    let changesLeft = 50;
    const changeWhileIterating = (value: unknown, current: unknown, owner: unknown): void => {
      this.seen.push(owner === all, value === current);
      this.#hold(current);
      if (changesLeft-- <= 0) return;
      if (this.#one(2)) all.delete(this.#one(2) ? current : key());
      if (this.#one(3)) put(this.#one(2) ? current : key());
      if (this.#one(200)) all.clear();
    };
    const result = this.#pick<() => unknown>([
      () => all.size,
      () => all.has(key()),
      () => all.has(this.#pick(this.#held)),
      () => put(key()) === all,
      () => (this.#one(3) ? all.clear() : all.delete(all.keys().next().value)),
      () => all.forEach(changeWhileIterating),
      () => this.#iterators.push(this.#pick([all.keys(), all.values(), all.entries(), all[Symbol.iterator]()])),
      () => this.#advance(),
      () => ("add" in all ? new Set(all) : new Map(all)),
      () => ("add" in all ? this.#combine(all) : Array.from(all.values())),
    ])();
    this.#hold(result);
    if (this.#one(2)) this.#hold(this.#advance());
  }

  /** Leaves the loop early, which does not end the iterator of a Map or Set. */
  #advance(): unknown {
    for (const item of this.#pick(this.#iterators) ?? []) return item;
    return "done";
  }

  #combine(set: Set<unknown>): unknown {
    const name = this.#pick(SET_METHODS);
    const other = this.#held.findLast((part) => part !== set && (isSet(part) || isMap(part))) ?? new Set(NUMBERS);
    const [left, right] = isSet(other) && this.#one(2) ? [other, set] : [set, other];
    return Reflect.get(left, name).call(left, right);
  }

  /** At the ends of its range a setter makes the Date invalid. */
  #changeDate(date: Date): void {
    const result = this.#pick([
      () => date.setTime(this.#pick(TIMES)),
      () => date.setTime(date.getTime()),
      () => date.setHours(this.#random.int(24)),
      () => date.setUTCDate(date.getUTCDate() + 1),
      () => Date.prototype.setUTCFullYear.call(date, 10_000),
      () => date.toJSON(),
    ])();
    this.seen.push(result);
  }

  #observe(part: object): void {
    const key = this.#key();
    const text = describe(part);
    this.seen.push(key in part, Object.hasOwn(part, key), part === this.#pick(this.#held), text);
    // Node does not notice a cycle that leads through a proxy.
    if (this.#one(10) && !text.includes("<cycle>")) this.seen.push(`printed ${inspect(part, { depth: 1 })}`);
  }

  #misuse(part: object): void {
    const kind = this.#random.int(6);
    if (kind < 3) {
      const key = this.#pick(["-1", "x", "1.5", "4294967295"]);
      Reflect.set(part, key, 1);
      if (kind === 0) Reflect.deleteProperty(part, key);
      return;
    }
    this.isDoubtful = true;
    if (kind === 3) Reflect.set(part, SYMBOL, 1);
    else if (kind === 4) Reflect.defineProperty(part, "g", GETTER);
    else if (Array.isArray(this.#root)) {
      this.isHuge = true;
      if (!this.#isPlain) Reflect.set(this.#root, this.#one(2) ? "length" : 1e9, 1e9);
    }
  }

  #useContext(context: Context): void {
    if (this.#one(5)) context.state = { replaced: true };
    else if (!this.#one(3)) context.remove();
    if (this.#one(3)) context.wakeAt(5);
  }
}
