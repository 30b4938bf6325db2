import assert from "node:assert/strict";
import { test } from "node:test";
import { collection } from "./collection.js";
import { defineObject } from "./define.js";

const BASE = { version: 12, initial: (): string[] => [], commands: {} };

test("a state or row goes through the steps above its version, in ascending order", () => {
  const { migrate } = defineObject("a", {
    ...BASE,
    migrate: { 10: (old, { key }) => [...old, `10 ${key}`], 2: (old: string[]) => [...old, "2"] },
  });
  const states = [1, 2, 9, 10].map((from) => migrate?.([], from, { key: "k" }));
  assert.deepEqual(states, [["2", "10 k"], ["10 k"], ["10 k"], []]);
  assert.match(String(migrate), /\[\.\.\.old, "2"\]/, "its text changes with that of a step");
  const rows = collection<number, number>({ migrate: { 2: (old) => old * 100, 3: (old, key) => old + key } });
  assert.deepEqual([rows.migrate?.(5, 1, 7), rows.migrate?.(5, 2, 7)], [507, 12]);
});

test("steps that could not run are refused, and so is one that returns nothing", () => {
  for (const [steps, message] of [
    [{ 1: String }, /has a step "1"/],
    [{ v2: String }, /has a step "v2"/],
    [{ 2: 5 }, /step 2 of .* must be a function/],
    [{ 13: String }, /has a step 13, but "version" is 12/],
  ] as const) {
    const migrate = steps as never;
    assert.throws(() => defineObject("a", { ...BASE, migrate }), message);
    assert.throws(() => defineObject("a", { ...BASE, collections: { rows: collection({ migrate }) } }), message);
  }
  for (const step of [() => {}, async () => 1])
    assert.throws(() => collection({ migrate: { 2: step, 3: () => 1 } }).migrate?.(0, 1, 1), /step 2 .* synchronous/);
});

test("one function for all versions keeps its types, and is stored as it is", () => {
  const narrowed = (old: number, from: 1 | 2, key: number): string => `${old} ${from} ${key}`;
  const rows = collection({ migrate: narrowed });
  assert.equal(rows.migrate, narrowed);
  assert.equal(rows.migrate?.(5, 1, 7).toUpperCase(), "5 1 7");
  const { migrate } = defineObject("a", {
    ...BASE,
    migrate(old, from, { key }) {
      return [old.name, from.toFixed(), key.trim()];
    },
  });
  assert.deepEqual(migrate?.({ name: "n" }, 1, { key: "k" }), ["n", "1", "k"]);
});

test("from version 3 on, one function that ignores from is refused, for states and for rows", () => {
  const define = (source: string, version = 3): void => {
    const migrate = new Function(`return ${source}`)();
    const rows = { collections: { rows: collection({ migrate }) } };
    const messages = [{ migrate }, rows].map((parts) => {
      try {
        return void defineObject("a", { ...BASE, version, ...parts });
      } catch (error) {
        return String(error);
      }
    });
    assert.equal(typeof messages[0], typeof messages[1], source);
    if (messages[0] !== undefined) throw new Error(messages[0]);
  };
  for (const source of [
    "(old) => old",
    "o=>({a:f(o,1)})",
    "() => []",
    "({ a, b = [1, 2] }) => [a, b]",
    "function (old,) { return old; }",
    "({ migrate(old, _from, { key }) { return [old, key]; } }).migrate",
    "(old, from) => old.fromage",
    "((old) => old).bind(null)",
  ]) {
    assert.throws(() => define(source), /ignores "from".*\{ 2: \(old\) => … \}/, source);
    define(source, 2);
  }
  for (const source of [
    "(old, from) => (from < 2 ? [old] : old)",
    "({ a, b }, $) => [a, b, $]",
    "(old, from = 1) => [old, from]",
    "(...args) => args",
    "(old, ...rest) => rest",
    "function (old) { return arguments[1]; }",
    "(old /* ) */, from) => from",
    "((old, from) => from).bind(null)",
  ])
    define(source);
});
