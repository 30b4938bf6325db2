/** The parts of a definition that serve releases: indexes with a version, and `migrate` for states and rows. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { collection } from "./collection.js";
import { defineObject, type ObjectDefinition } from "./define.js";
import type { Hit } from "./find.js";
import { unwrapIndexDefinition } from "./index-definition.js";

const BASE = { initial: () => ({ cents: 0, name: "" }), commands: {} };

test("an index with a version is typed and called like a plain one, and keeps its version in a copy", () => {
  const Order = defineObject("order", {
    ...BASE,
    indexes: { cents: { version: 3, value: (state) => state.cents }, name: (state) => state.name },
  });
  const hit: Hit<typeof Order, "cents"> = { key: "a", value: Order.indexes?.cents({ cents: 5, name: "" }) ?? 0 };
  // @ts-expect-error The values of this index are numbers.
  const wrong: Hit<typeof Order, "cents"> = { key: "a", value: "5" };
  assert.deepEqual([hit.value, wrong.key], [5, "a"]);
  const { cents, name } = Order.indexes ?? assert.fail();
  const copy: ObjectDefinition = defineObject("order", { ...BASE, indexes: { cents, name } });
  const versions = Object.values(copy.indexes ?? {}).map((index) => unwrapIndexDefinition(index).version);
  assert.deepEqual(versions, [3, 0]);
});

test("the old value in migrate may be annotated, or used as it is", () => {
  interface Old {
    euros: number;
  }
  const loose = collection<{ cents: number }>({ migrate: (old) => ({ cents: old.euros * 100 }) });
  const typed = collection({ migrate: (old: Old, from, key) => ({ cents: old.euros * 100, note: `${from} ${key}` }) });
  const parts = { ...BASE, version: 2, collections: { loose, typed } };
  defineObject("a", { ...parts, migrate: (old, _, { key }) => ({ cents: old.euros * 100, name: key }) });
  defineObject("a", { ...parts, migrate: (old: Old) => ({ cents: old.euros * 100, name: "" }) });
  // @ts-expect-error The result is checked.
  defineObject("a", { ...parts, migrate: (old: Old) => old });
  // @ts-expect-error That of a row, too.
  collection<{ cents: number }>({ migrate: (old: Old) => old });
  assert.deepEqual(typed.migrate?.({ euros: 2 }, 1, "k"), { cents: 200, note: "1 k" });
});

test("defineObject and collection name what is wrong with an index or a migrate", () => {
  const value = () => 1;
  for (const [parts, message] of [
    [{ indexes: { i: { value } } }, /indexes.i.version is undefined, expected a whole number from 1/],
    [{ indexes: { i: { version: 0, value } } }, /indexes.i.version is 0/],
    [{ indexes: { i: { version: 1 } } }, /indexes.i.value must be a function/],
    [{ indexes: { i: { version: 1, value: async () => 1 } } }, /indexes.i.value is async/],
    [{ indexes: { i: { version: 1, value, unique: true } } }, /"unique" is not an option/],
    [{ collections: { c: collection({ migrate: value }) } }, /"migrate" of collections.c would never run/],
    [{ version: 2, collections: { c: collection({ migrate: async () => 1 }) } }, /migrate of collections.c is async/],
  ] as const) {
    assert.throws(() => defineObject("a", { ...BASE, ...parts } as never), {
      code: "DL_ERR_INVALID_ARGUMENT",
      message,
    });
  }
  assert.throws(() => collection({ migrate: 1 as never }), /"migrate" of collection is 1, expected a function/);
});
