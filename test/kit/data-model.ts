/**
 * Random programs on states, collections and indexes, and a model of plain Maps and arrays that says what they must
 * return. The model shares no code with the product, not even the order of keys.
 */

import assert from "node:assert/strict";
import type { FindOptions, IndexValue, ListOptions, Row, RowKey } from "../../nodehost/objects.js";
import { type Collection, collection, defineObject, isRefusal, Refusal } from "../../nodehost/objects.js";
import { seededRandom } from "../../nodehost/testkit/seeded-random.js";
import { isOpError } from "../../shared/errors.js";
import { invalidArgument } from "../../shared/input/arguments.js";

const NAMES = ["log", "map"] as const;
type Name = (typeof NAMES)[number];
type Rows = Readonly<Record<Name, Collection>>;

interface State {
  rank: IndexValue | undefined;
  count: number;
}

export type Step =
  | { readonly op: "get" | "delete"; readonly in: Name; readonly key: RowKey }
  | { readonly op: "set"; readonly in: Name; readonly key: RowKey; readonly value: unknown }
  | { readonly op: "append"; readonly in: Name; readonly value: unknown; readonly times: number }
  | { readonly op: "list"; readonly in: Name; readonly options: ListOptions }
  | { readonly op: "size" | "clear"; readonly in: Name }
  | { readonly op: "rank"; readonly value: IndexValue | undefined }
  | { readonly op: "remove" | "refuse" };

function perform(step: Step, state: State, rows: Rows, remove: () => void): unknown {
  switch (step.op) {
    case "rank":
      state.rank = step.value;
      return ++state.count;
    case "remove":
      return remove();
    case "refuse":
      throw new Refusal("refused");
    case "get":
    case "delete":
      return rows[step.in][step.op](step.key);
    case "set":
      return rows[step.in].set(step.key, step.value);
    case "append":
      return Array.from({ length: step.times }, () => rows[step.in].append(step.value)).at(-1);
    case "list":
      try {
        return rows[step.in].list(step.options);
      } catch (error) {
        if (isOpError(error) && error.code === "DL_ERR_INVALID_ARGUMENT") return "mistyped";
        throw error;
      }
    case "size":
      return rows[step.in].size;
    case "clear":
      return rows[step.in].clear();
  }
}

/** One build of the type. */
export interface Release {
  readonly version: number;
  /** The version of the index `count`, and the divisor of its values. */
  readonly modulus: number;
  /** If true, the type has the index `version`, a plain function whose values differ in each version. */
  readonly hasPlain: boolean;
  /** If true, the collection `map` migrates older rows. */
  readonly migrates: boolean;
}

function releaseOf(version: number): Release {
  return { version, modulus: 3, hasPlain: false, migrates: false };
}

/** `rank` is the same in all releases. */
function indexesOf({ version, modulus, hasPlain }: Release) {
  return {
    rank: { version: 1, value: (state: State) => state.rank },
    count: { version: modulus, value: (state: State) => state.count % modulus },
    ...(hasPlain && { version: (state: State) => state.count + 100 * version }),
  };
}

/** The indexes of a release by name. Those with the same `id` have the same values. */
function modelIndexes(release: Release): Map<string, { id: string; value: (state: State) => IndexValue | undefined }> {
  const indexes = Object.entries(indexesOf(release)).map(([name, index]) => {
    const { version, value } = typeof index === "function" ? { version: release.version, value: index } : index;
    return [name, { id: `${name} ${version}`, value }] as const;
  });
  return new Map(indexes);
}

function converted(value: unknown, from: number, key: RowKey): unknown {
  return { value, from, key };
}

/** A number stands for a release that differs from the first in nothing but its version. */
export function boxOf(given: number | Release) {
  const release = typeof given === "number" ? releaseOf(given) : given;
  return defineObject("box", {
    version: release.version,
    initial: (): State => ({ rank: undefined, count: 0 }),
    collections: { log: collection({ follow: true }), map: collection(release.migrates ? { migrate: converted } : {}) },
    indexes: indexesOf(release),
    commands: {
      run: ({ state, collections, remove }, steps: Step[]) =>
        steps.map((step) => perform(step, state, collections, remove)),
    },
    queries: {
      count: ({ state }) => state.count,
      all: ({ state, collections }) => [state.rank, ...NAMES.map((name) => collections[name].list({ limit: 10_000 }))],
    },
  });
}

function compare(a: IndexValue, b: IndexValue): number {
  const kinds = ["number", "string", "object"];
  if (typeof a !== typeof b) return kinds.indexOf(typeof a) - kinds.indexOf(typeof b);
  if (typeof a !== "object" || typeof b !== "object") return a < b ? -1 : a > b ? 1 : 0;
  for (const [at, item] of a.entries()) {
    const order = at < b.length ? compare(item, b[at] ?? 0) : 1;
    if (order !== 0) return order;
  }
  return a.length - b.length;
}

function omitUndefined<T extends object>(options: T): Partial<T> {
  return Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined)) as Partial<T>;
}

function begins(value: IndexValue, prefix: IndexValue): boolean {
  if (typeof value === "string" && typeof prefix === "string") return value.startsWith(prefix);
  return typeof value === "object" && typeof prefix === "object" && prefix.every((item, at) => item === value[at]);
}

class ModelCollection implements Collection {
  rows = new Map<RowKey, { readonly value: unknown; readonly version: number }>();
  reader = { version: 1, migrates: false };
  last = 0;
  changes = 0;

  get size(): number {
    return this.rows.size;
  }

  get(key: RowKey): unknown {
    const row = this.rows.get(key);
    const isOlder = row !== undefined && this.reader.migrates && row.version < this.reader.version;
    return isOlder ? converted(row.value, row.version, key) : row?.value;
  }

  set(key: RowKey, value: unknown): void {
    this.rows.set(key, { value, version: this.reader.version });
    this.changes += 1;
    if (typeof key === "number") this.last = Math.max(this.last, Math.floor(key));
  }

  append(value: unknown): number {
    this.set(this.last + 1, value);
    return this.last;
  }

  delete(key: RowKey): boolean {
    this.changes += Number(this.rows.has(key));
    return this.rows.delete(key);
  }

  clear(): void {
    this.changes += this.size;
    this.rows.clear();
  }

  list({ limit, after, before, prefix, reverse }: ListOptions): Row[] {
    const hasOnlyStrings =
      this.last === 0 && this.size > 0 && [...this.rows.keys()].every((key) => typeof key === "string");
    if (hasOnlyStrings && typeof before !== "string" && (typeof after === "number" || before !== undefined))
      throw invalidArgument("the keys are strings");
    const hasOnlyNumbers = this.size > 0 && [...this.rows.keys()].every((key) => typeof key === "number");
    if (hasOnlyNumbers && prefix === undefined && (typeof after === "string" || (typeof before === "string" && before)))
      throw invalidArgument("the keys are numbers");
    if (reverse && after !== undefined && (before === undefined || (typeof after === typeof before && after > before)))
      throw invalidArgument("after is not the lower bound");
    const keys = [...this.rows.keys()]
      .filter((key) => after === undefined || compare(key, after) > 0)
      .filter((key) => before === undefined || compare(key, before) < 0)
      .filter((key) => prefix === undefined || begins(key, prefix))
      .sort(compare);
    return (reverse === true ? keys.reverse() : keys).slice(0, limit).map((key) => ({ key, value: this.get(key) }));
  }

  copy(reader: ModelCollection["reader"]): ModelCollection {
    return Object.assign(new ModelCollection(), { rows: new Map(this.rows), last: this.last, reader });
  }
}

interface ModelObject {
  readonly version: number;
  readonly state: State;
  readonly rows: Record<Name, ModelCollection>;
}

/** The objects under test. */
export interface Subject {
  call(key: string, name: string, ...args: unknown[]): Promise<unknown>;
  find(index: string, options: FindOptions): Promise<unknown[]>;
  keys(): Promise<readonly string[]>;
}

/** Longer than LMDB's maximum key size, so keys with this prefix are identical in the part that LMDB can store. */
const LONG = "€".repeat(1_000);
const KEYS = ["", "a", "b", "\uffff", "😀", "a\u0000", `${LONG}1`, `${LONG}2`, `${LONG}3`];
const NUMBERS = [-1e300, -2.5, -1, 0, 0.5, 1, 2, 3, 7, 40, 255, 256];
const TEXTS = [
  "",
  "a",
  "ab",
  "a\u0000",
  "a\u0001",
  "a\u0000b",
  "b",
  "é",
  "\uffff",
  "\uffff\uffff",
  "😀",
  "€".repeat(170),
];

export class DataModel {
  readonly random: ReturnType<typeof seededRandom>;
  readonly #objects = new Map<string, ModelObject>();
  #release = releaseOf(1);
  /** The objects that each index leaves out because a newer version wrote them, by the id of the index. */
  #leftOut = new Map<string, readonly string[]>([...modelIndexes(this.#release).values()].map(({ id }) => [id, []]));

  constructor(seed: number) {
    this.random = seededRandom(seed);
  }

  /** Draws the next build: an earlier one, or a new one that may change the type, an index, or both. */
  drawRelease(earlier: readonly Release[]): Release {
    const highest = Math.max(...earlier.map(({ version }) => version));
    const version = this.#pick([highest, highest + 1, highest + 1]);
    const modulus = this.#pick([this.#release.modulus, 2 + this.random.int(4)]);
    const fresh = { version, modulus, hasPlain: this.random.int(2) === 0, migrates: version > 1 };
    return this.random.int(3) === 0 ? this.#pick(earlier.slice(-3)) : fresh;
  }

  /** From now on the objects run the code of this release. */
  deploy(release: Release): Release {
    this.#release = release;
    const newer = this.#newer();
    const leftOut = [...modelIndexes(this.#release).values()].map(({ id }) => {
      return [id, newer.filter((key) => this.#leftOut.get(id)?.includes(key) ?? true)] as const;
    });
    this.#leftOut = new Map(leftOut);
    return release;
  }

  get release(): Release {
    return this.#release;
  }

  /** The number of objects that are too new for the current release. */
  refused(): number {
    return this.#newer().length;
  }

  #newer(): string[] {
    return [...this.#objects].flatMap(([key, { version }]) => (version > this.#release.version ? [key] : []));
  }

  #rowsOf({ rows }: ModelObject): ModelObject["rows"] {
    return { log: rows.log.copy({ ...this.#release, migrates: false }), map: rows.map.copy(this.#release) };
  }

  /** Runs programs concurrently, and compares their answers with the model. With `isOrdered`, several may share an object. */
  async runPrograms(subject: Subject, count: number, isOrdered: boolean): Promise<void> {
    const picked = Array.from({ length: count }, () => this.#pick(isOrdered ? KEYS.slice(this.random.int(9)) : KEYS));
    const runs = (isOrdered ? picked : [...new Set(picked)]).map(async (key) => {
      const steps = Array.from({ length: 1 + this.random.int(6) }, () => this.#step());
      const end = this.random.int(25);
      if (end < 3) steps.push({ op: end === 0 ? "remove" : "refuse" });
      if (this.#newer().includes(key)) return await assert.rejects(subject.call(key, "run", steps), /wrote box/);
      const expected = this.#run(key, steps);
      const refused = (error: unknown) => (isRefusal(error, "refused") ? "refused" : Promise.reject(error));
      assert.deepEqual(await subject.call(key, "run", steps).catch(refused), expected, JSON.stringify(steps));
    });
    await Promise.all(runs);
  }

  async checkFind(subject: Subject): Promise<void> {
    const index = this.#pick(["rank", ...modelIndexes(this.#release).keys()]);
    const maybe = <T>(value: T): T | undefined => (this.random.int(4) === 0 ? value : undefined);
    const all = this.#find(index, {});
    const options = omitUndefined({
      equals: maybe(all.length > 0 ? this.#pick(all).value : 0),
      from: maybe(this.#indexValue()),
      to: maybe(this.#indexValue()),
      prefix: maybe(maybe(this.#pick([this.#pick(TEXTS), [], [this.#key()]]))),
      reverse: this.random.int(2) === 0,
      limit: maybe(this.random.int(5)),
      after: maybe({ key: this.#pick(KEYS), value: all.length > 0 ? this.#pick(all).value : 0 }),
      query: this.#newer().length === 0 ? maybe("count") : undefined,
    });
    const isForeign = (value: unknown): boolean =>
      Array.isArray(value) || (value !== undefined && all.every((hit) => typeof hit.value !== typeof value));
    const expected = this.#find(index, options);
    // A condition may be refused only if it is a list, or if no value of the index has its type.
    const found = await subject.find(index, options).catch((error: unknown) => {
      const mayRefuse = [options.equals, options.from, options.to, options.prefix, options.after?.value].some(
        isForeign,
      );
      if (mayRefuse && isOpError(error) && error.code === "DL_ERR_INVALID_ARGUMENT") return expected;
      throw error;
    });
    assert.deepEqual(found, expected, JSON.stringify(options));
  }

  async checkAll(subject: Subject): Promise<void> {
    assert.deepEqual(await subject.keys(), [...this.#objects.keys()].sort());
    for (const key of KEYS.filter((one) => !this.#newer().includes(one))) {
      const object = this.#objects.get(key) ?? newObject();
      const [{ state }, rows] = [object, this.#rowsOf(object)];
      const expected = [state.rank, ...NAMES.map((name) => rows[name].list({ limit: 10_000 }))];
      assert.deepEqual(await subject.call(key, "all"), expected);
    }
    for (const index of modelIndexes(this.#release).keys())
      assert.deepEqual(await subject.find(index, {}), this.#find(index, {}));
  }

  /** The rows and index entries that a table holds when all garbage is gone. */
  counts(): { rows: number; entries: number } {
    const rows = [...this.#objects.values()].reduce((sum, { rows: { log, map } }) => sum + log.size + map.size, 0);
    const hits = [...modelIndexes(this.#release).keys()].flatMap((index) => this.#find(index, {}));
    return { rows, entries: hits.length };
  }

  #run(key: string, steps: readonly Step[]): unknown {
    const object = this.#objects.get(key) ?? newObject();
    const before = object.state;
    const [state, rows] = [{ ...before }, this.#rowsOf(object)];
    if (steps.at(-1)?.op === "refuse") return "refused";
    const results = steps.map((step) => perform(step, state, rows, () => {}));
    if (steps.at(-1)?.op === "remove") this.#objects.delete(key);
    else if (state.count > before.count || rows.log.changes + rows.map.changes > 0)
      this.#objects.set(key, { version: this.#release.version, state, rows });
    return results;
  }

  #find(index: string, options: FindOptions): { key: string; value: IndexValue }[] {
    const { equals, from, to, prefix, reverse, limit, after, query } = options;
    const order = (a: { key: string; value: IndexValue }, b: typeof a): number =>
      (compare(a.value, b.value) || compare(a.key, b.key)) * (reverse === true ? -1 : 1);
    const { id, value: valueIn } = modelIndexes(this.#release).get(index) ?? assert.fail(index);
    return [...this.#objects]
      .flatMap(([key, { state }]) => {
        const value = this.#leftOut.get(id)?.includes(key) === true ? undefined : valueIn(state);
        return value === undefined ? [] : { key, value, ...(query !== undefined && { answer: state.count }) };
      })
      .filter(({ value }) => compare(value, equals ?? value) === 0 && (prefix === undefined || begins(value, prefix)))
      .filter(({ value }) => compare(value, from ?? value) >= 0 && compare(value, to ?? value) <= 0)
      .filter((hit) => after === undefined || order(hit, after) > 0)
      .sort(order)
      .slice(0, limit);
  }

  #step(): Step {
    const name = this.#pick(NAMES);
    const value = this.#pick([null, 0, "", { n: this.random.int(1000) }]);
    const maybe = <T>(one: T): T | undefined => (this.random.int(3) === 0 ? one : undefined);
    const bounds = omitUndefined({
      after: maybe(this.#key()),
      before: maybe(this.#key()),
      prefix: maybe(maybe(this.#pick(TEXTS))),
    });
    const options = { ...bounds, limit: this.#pick([0, 1, 2, 5, 50]), reverse: this.random.int(2) === 0 };
    if (this.random.int(30) === 0) return { op: "clear", in: name };
    return this.#pick<Step>([
      { op: "get", in: name, key: this.#key() },
      { op: "delete", in: name, key: this.#key() },
      { op: "delete", in: name, key: this.#key() },
      { op: "set", in: "map", key: this.#key(), value },
      { op: "set", in: "map", key: this.#key(), value },
      { op: "append", in: name, value, times: this.random.int(40) === 0 ? 600 : 1 + this.random.int(3) },
      { op: "list", in: name, options },
      { op: "list", in: name, options },
      { op: "size", in: name },
      { op: "rank", value: this.random.int(6) === 0 ? undefined : this.#indexValue() },
    ]);
  }

  #key(): RowKey {
    return this.#pick<RowKey>(this.random.int(2) === 0 ? NUMBERS : TEXTS);
  }

  #indexValue(): IndexValue {
    return this.random.int(3) > 0 ? this.#key() : Array.from({ length: this.random.int(4) }, () => this.#key());
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.random.int(items.length)] as T;
  }
}

function newObject(): ModelObject {
  return {
    version: 0,
    state: { rank: undefined, count: 0 },
    rows: { log: new ModelCollection(), map: new ModelCollection() },
  };
}

export async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const list: T[] = [];
  for await (const item of items) list.push(item);
  return list;
}
