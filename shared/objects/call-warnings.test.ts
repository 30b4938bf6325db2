/** Conditions that are probably mistakes keep their meaning, and warn once with the place of the call. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { open } from "../../deploy/server/index.js";
import { collection, defineObject, type FindOptions, type ListOptions } from "../../nodehost/objects.js";
import { TestObjects } from "../../nodehost/testkit/test-objects.js";
import { all } from "../../test/kit/data-model.js";
import { tempDir } from "../../test/kit/temp.js";
import { HANG_MS } from "../../test/kit/wait.js";

const Order = defineObject("order", {
  initial: () => ({ customer: "", at: 0 }),
  collections: { log: collection({ follow: true }), names: collection() },
  indexes: {
    pair: ({ customer, at }) => [customer, at],
    at: ({ at }) => at,
    mixed: ({ customer, at }) => (at === 1 ? at : customer),
  },
  commands: {
    place({ state, collections }, customer: string, at: number) {
      Object.assign(state, { customer, at });
      for (const key of [1, 2, 3]) collections.log.set(key, key);
      collections.names.set(customer, 1);
    },
    put({ collections }, name: "log" | "names", ...keys: number[]) {
      for (const key of keys) collections[name].set(key, 0);
    },
  },
  queries: {
    list: ({ collections }, name: "log" | "names", options: Omit<ListOptions, "limit">) =>
      collections[name].list({ limit: 9, ...options }).length,
  },
});

const HERE = /\(called at .*call-warnings\.test\.[jt]s:\d+:\d+\)?\)$/;

function warningsOf(t: TestContext): string[] {
  const warnings: string[] = [];
  t.mock.method(process, "emitWarning", (text: string) => warnings.push(text));
  return warnings;
}

async function filled(): Promise<TestObjects> {
  const objects = new TestObjects([Order]);
  for (const [at, name] of ["ann", "bob", "cy"].entries()) await objects.object(Order, name).place(name, at + 1);
  return objects;
}

function assertWarned(warnings: string[], expected: RegExp | undefined, what: unknown): void {
  const given = warnings.splice(0);
  assert.equal(given.length, expected === undefined ? 0 : 1, JSON.stringify([what, given]));
  for (const text of given) for (const pattern of [expected ?? HERE, HERE]) assert.match(text, pattern);
}

test("find warns about conditions that are probably mistakes", async (t) => {
  const warnings = warningsOf(t);
  const cases: ["pair" | "at" | "mixed", FindOptions<undefined>, number, RegExp?][] = [
    ["at", { equals: undefined }, 3, /^find in order.at: equals is undefined, so every object is found/],
    ["pair", { prefix: undefined }, 3, /prefix is undefined/],
    ["at", { to: undefined }, 3, /to is undefined/],
    ["at", { from: 3, to: 1, reverse: true }, 0, /from is greater than to/],
    ["pair", { equals: "ann" }, 0, /equals is a string, but .* \[string, number\]: .* use prefix/],
    ["pair", { equals: ["ann"] }, 0, /use prefix/],
    ["pair", { prefix: "ann" }, 0, /prefix is a string/],
    ["pair", { prefix: ["ann"], from: 2 }, 1, /from is a number/],
    ["pair", { from: ["ann", "0"] }, 2, /from is \[string, string\]/],
    ["at", { to: "2" }, 3, /to is a string, but the index has values such as a number/],
    ["at", { after: { key: "ann", value: "1" } }, 0, /after.value is a string/],
    ["at", { from: 2, to: undefined, after: undefined, limit: undefined }, 2],
    ["at", { equals: 9 }, 0],
    ["pair", { prefix: ["nobody"] }, 0],
    ["pair", { from: ["bob"], to: ["cy", 3] }, 2],
    ["mixed", { equals: "al" }, 0],
    ["mixed", { equals: 7 }, 0],
    ["mixed", { to: "bob" }, 2],
  ];
  for (const [index, options, count, warning] of cases) {
    const objects = await filled();
    for (const _ of [1, 2]) assert.equal((await all(objects.find(Order, index, options))).length, count);
    assertWarned(warnings, warning, options);
  }
  await assert.rejects(all((await filled()).find(Order, "at", { after: null as never })), /after of find is null/);
});

test("list warns about options that are probably mistakes", async (t) => {
  const warnings = warningsOf(t);
  const cases: ["log" | "names", Omit<ListOptions, "limit">, number, RegExp?][] = [
    ["log", { before: "2" }, 3, /^order.list: log.list: before is a string, but the keys are numbers/],
    ["log", { after: "" }, 0, /after is a string/],
    ["log", { prefix: "1" }, 0, /prefix is a string/],
    ["names", { before: 5 }, 0, /before is a number, but the keys are strings/],
    ["names", { prefix: undefined }, 1, /prefix is undefined/],
    ["log", { reverse: true, after: 1 }, 2, /give the last key as before/],
    ["log", { reverse: true, after: 3, before: 1 }, 0, /after is greater than before/],
    ["log", { reverse: true, after: 1, before: undefined }, 2],
    ["log", { reverse: true, before: 3 }, 2],
    ["log", { after: undefined }, 3],
    ["log", { after: 3 }, 0],
    ["names", { prefix: "z" }, 0],
  ];
  for (const [name, options, count, warning] of cases) {
    const objects = await filled();
    for (const _ of [1, 2]) assert.equal(await objects.object(Order, "ann").list(name, options), count);
    assert.equal(await objects.object(Order, "without rows").list(name, { before: "2" }), 0);
    assertWarned(warnings, warning, options);
  }
});

test("TestObjects warns of a new row that a running follow would miss, and of options that it ignores", async (t) => {
  const warnings = warningsOf(t);
  const objects = new TestObjects([Order]);
  const order = objects.object(Order, "a");
  for (const keys of [[5, 4], [5], [6], [0]]) await order.put("log", ...keys);
  for (const key of [2, 1]) await order.put("names", key);
  assertWarned(warnings, undefined, "rows that follow gets, or never would");
  for (const key of [2, 1]) await order.put("log", key);
  assertWarned(warnings, /^order.put: log.set adds a row below the last key/, "late rows");
  assert.deepEqual(objects.keys(...([Order, { prefix: "b" }] as unknown as [never])), ["a"]);
  assertWarned(warnings, /keys ignores "prefix"/, "keys");
  objects.follow(Order, "a", "log", 5 as never);
  assertWarned(warnings, /ignores options/, "follow");
});

test("a client warns once per call site, and a host without a logger emits a process warning", async (t) => {
  const drumline = await open({ objects: [Order], data: await tempDir(), shards: 2, timeoutMs: HANG_MS });
  t.after(() => drumline.close());
  const warnings = warningsOf(t);
  await drumline.object(Order, "a").place("ann", 1);
  await all(drumline.find(Order, "pair", { equals: "ann" }));
  assertWarned(warnings, /equals is a string/, "first place");
  await all(drumline.find(Order, "pair", { equals: "ann" }));
  assertWarned(warnings, /equals is a string/, "second place");
  for (const options of ["b", { prefix: "b" }]) {
    assert.deepEqual(await all(drumline.keys(Order, options as never)), ["a"]);
    assertWarned(warnings, /keys ignores/, options);
  }
  await drumline.object(Order, "a").list("log", { before: "2" });
  assertWarned(warnings, /before is a string/, "list");
});
