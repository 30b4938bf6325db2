/** Compares LazyMap with Map. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LazyMap } from "./lazy-map.js";

test("behaves like a Map: empty, filled, and after it was cleared", () => {
  const lazy = new LazyMap<number, string>();
  const plain = new Map<number, string>();
  const same = (): void => {
    assert.equal(lazy.size, plain.size);
    assert.deepEqual([...lazy], [...plain]);
    assert.deepEqual([...lazy.keys()], [...plain.keys()]);
    assert.deepEqual([...lazy.values()], [...plain.values()]);
    for (const key of [0, 1, 2, 3]) assert.deepEqual([lazy.get(key), lazy.has(key)], [plain.get(key), plain.has(key)]);
  };
  same();
  lazy.delete(1);
  same();
  for (const [key, value] of [
    [2, "b"],
    [1, "a"],
    [2, "c"],
    [3, "d"],
  ] as const) {
    lazy.set(key, value);
    plain.set(key, value);
    same();
  }
  for (const [key] of lazy) if (key === 1) lazy.delete(key);
  plain.delete(1);
  same();
  lazy.clear();
  plain.clear();
  same();
  lazy.set(0, "");
  plain.set(0, "");
  same();
});
