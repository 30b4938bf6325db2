/**
 * A draft must behave like the plain object that it stands for: random commands run on both, and the changes of the
 * draft must lead to the same state.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type PlainObjectOrArray, ValueWriter } from "../../../shared/objects/value.js";
import { fc } from "../../../test/kit/fast-check.js";
import { volume } from "../../../test/kit/volume.js";
import { applyChanges } from "../state/formats/state-changes.js";
import { Draft } from "./draft.js";

interface Item {
  id: number;
  tags: string[];
  at?: { x: number };
}
interface State {
  [key: string]: unknown;
  count: number;
  items: Item[];
  numbers: number[];
  by: Record<string, Item>;
  names: Map<string, { n: number }>;
  seen: Set<number>;
  bytes: Uint8Array;
}

const initial = (): State => ({
  count: 0,
  items: Array.from({ length: 6 }, (_, id) => ({ id, tags: [`t${id}`, "all"] })),
  numbers: [1, 2, 3, 4, 5, 6, 7, 8],
  by: { a: { id: 10, tags: [] }, b: { id: 11, tags: ["x"], at: { x: 1 } } },
  names: new Map([["n", { n: 1 }]]),
  seen: new Set([1]),
  bytes: new Uint8Array([1, 2, 3]),
});

type Step = (state: State, n: number) => void;
const item = (n: number): Item => ({ id: n, tags: [`new${n}`] });
const at = <T>(list: readonly T[], n: number): T | undefined => list[n % Math.max(list.length, 1)];
/** Calls a method that the types of ES2025 lack. */
const invoke = (target: object, name: string, ...args: unknown[]) => Reflect.get(target, name).apply(target, args);

/** Each changes the state in a way that applications do. */
const STEPS: Readonly<Record<string, Step>> = {
  count: (s, n) => (s.count += n),
  push: (s, n) => s.items.push(item(n)),
  pop: (s) => s.items.pop(),
  shift: (s) => s.items.shift(),
  unshift: (s, n) => s.items.unshift(item(n), item(n + 1)),
  splice: (s, n) => s.items.splice(n % 5, n % 3, item(n)),
  cut: (s, n) => s.items.splice(n % 3, 4),
  reverse: (s) => s.items.reverse(),
  sort: (s) => s.numbers.sort((a, b) => b - a),
  filter: (s, n) => (s.items = s.items.filter(({ id }) => id % 3 !== n % 3)),
  map: (s) => (s.items = s.items.map((one) => ({ ...one, tags: [...one.tags, "m"] }))),
  length: (s, n) => (s.numbers.length = n % (s.numbers.length + 1)),
  rotate: (s) => s.numbers.push(s.numbers.shift() ?? 0),
  number: (s, n) => (s.numbers[n % (s.numbers.length + 1)] = n),
  inner: (s, n) => void at(s.items, n)?.tags.push(`i${n}`),
  nested: (s, n) => void Object.assign(at(s.items, n) ?? {}, { at: { x: n } }),
  shifted: (s, n) => void s.items.shift()?.tags.push(`gone${n}`),
  moved: (s, n) => {
    const first = s.items.shift();
    if (first === undefined) return;
    s.by[`m${n % 3}`] = first;
    first.tags.push("moved");
  },
  twice: (s) => {
    const [first] = s.items;
    if (first !== undefined) s.by["copy"] = structuredCloneOf(first);
  },
  remove: (s, n) => delete s.by[n % 2 === 0 ? "a" : "b"],
  again: (s, n) => {
    delete s.by["a"];
    s.by["a"] = item(n);
  },
  entries: (s) => {
    for (const [, value] of Object.entries(s.by)) value.id += 1;
  },
  name: (s, n) => s.names.set(`k${n % 4}`, { n }),
  inName: (s) => {
    for (const value of s.names.values()) value.n += 1;
  },
  see: (s, n) => s.seen.add(n % 5),
  byte: (s, n) => (s.bytes[n % 3] = n),
  inserted: (s, n) => (invoke(s.names, "getOrInsert", `k${n % 3}`, { n }).n += 1),
  computed: (s, n) => (invoke(s.names, "getOrInsertComputed", `k${n % 3}`, () => ({ n })).n += 1),
  union: (s, n) => (s.seen = n % 2 === 0 ? s.seen.union(new Set([n])) : new Set([n]).union(s.seen)),
  helpers: (s, n) => {
    for (const one of s.names.values().drop(1)) one.n += n;
  },
  grouped: (s, n) =>
    Map.groupBy(s.items, ({ id }) => id % 2)
      .get(n % 2)?.[0]
      ?.tags.push("g"),
  base64: (s, n) => invoke(s.bytes, "setFromBase64", btoa(String.fromCharCode(n))),
  fresh: (s, n) => {
    const list: Item[] = [];
    s["extra"] = list;
    list.push(item(n));
  },
  undone: (s) => {
    s.count += 1;
    s.count -= 1;
  },
};

function structuredCloneOf(value: Item): Item {
  return JSON.parse(JSON.stringify(value));
}

function run(state: PlainObjectOrArray, steps: readonly [string, number][]): void {
  for (const [name, n] of steps) STEPS[name]?.(state as State, n);
}

test("a draft leads to the state that the same command gives on a plain object", async () => {
  const command = fc.array(fc.tuple(fc.constantFrom(...Object.keys(STEPS)), fc.nat(50)), { maxLength: 6 });
  void (await fc.assert(
    fc.property(fc.array(command, { minLength: 1, maxLength: 5 }), (commands) => {
      const plain = initial();
      let state: PlainObjectOrArray = initial();
      for (const steps of commands) {
        const before: PlainObjectOrArray = structuredClone(state);
        const draft = new Draft(state, true);
        run(draft.state, steps);
        const changes = draft.changes(new ValueWriter());
        assert.deepEqual(state, before, "the previous state is as it was");
        if (changes !== undefined) state = applyChanges(state, changes);
        run(plain, steps);
        assert.deepEqual(state, plain);
      }
    }),
    { numRuns: volume(2_000, 100_000) },
  ));
});

test("no built-in method of a Map or Set bypasses the draft", () => {
  const { names, seen } = new Draft(initial(), true).state as State;
  for (const [view, { prototype }] of [
    [names, Map],
    [seen, Set],
  ] as const) {
    const isInherited = (name: string): boolean => !Object.hasOwn(Object.getPrototypeOf(view), name);
    assert.deepEqual(Object.getOwnPropertyNames(prototype).filter(isInherited), []);
  }
});

test("null, an object or a collection takes the place of undefined", () => {
  for (const value of [null, { name: "ann" }, [1], new Map([[1, 2]]), new Set([1]), new Uint8Array([1])]) {
    const state = { holder: undefined, slots: [undefined, 1], queue: [undefined] };
    const draft = new Draft(state, true);
    const seen = draft.state as { holder: unknown; slots: unknown[]; queue: unknown[] };
    seen.holder = value;
    seen.slots[0] = value;
    seen.queue.push(value);
    const changes = draft.changes(new ValueWriter()) ?? assert.fail("no changes");
    assert.deepEqual(applyChanges(state, changes), { holder: value, slots: [value, 1], queue: [undefined, value] });
  }
});
