/** Conditions that would select the wrong objects or rows are refused. */
import assert from "node:assert/strict";
import { test } from "node:test";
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

async function filled(): Promise<TestObjects> {
  const objects = new TestObjects([Order]);
  for (const [at, name] of ["ann", "bob", "cy"].entries()) await objects.object(Order, name).place(name, at + 1);
  return objects;
}

const REFUSED = { code: "DL_ERR_INVALID_ARGUMENT" };

test("find refuses conditions that are undefined, or have another type than the index", async () => {
  const cases: ["pair" | "at" | "mixed", FindOptions<undefined>, number | RegExp][] = [
    ["at", { equals: undefined }, /equals is undefined/],
    ["pair", { prefix: undefined }, /prefix is undefined/],
    ["pair", { equals: "ann" }, /equals is a string, but .* \[string, number\]: .* use prefix/],
    ["pair", { prefix: "ann" }, /prefix is a string/],
    ["pair", { prefix: ["ann"], from: 2 }, /from is a number/],
    ["pair", { from: ["ann", "0"] }, /from is \[string, string\]/],
    ["at", { to: "2" }, /to is a string, but the index has values such as a number/],
    ["at", { from: "2030-01-01" }, /from is a string/],
    ["at", { equals: "2" }, /equals is a string/],
    ["at", { after: { key: "ann", value: "1" } }, /after.value is a string/],
    ["at", { after: null as never }, /after of find is null/],
    ["at", { from: undefined, to: undefined, after: undefined, limit: undefined }, 3],
    ["at", { from: 3, to: 1 }, 0],
    ["at", { equals: 9 }, 0],
    ["at", { equals: "none" }, 0],
    ["pair", { prefix: ["nobody"] }, 0],
    ["pair", { from: ["bob"], to: ["cy", 3] }, 2],
    ["mixed", { equals: "7" }, 0],
    ["mixed", { equals: 7 }, 0],
    ["mixed", { to: "bob" }, 2],
    ["mixed", { to: "bob", limit: 1 }, 1],
  ];
  const objects = await filled();
  for (const [index, options, expected] of cases) {
    const hits = all(objects.find(Order, index, options));
    if (typeof expected === "number") assert.equal((await hits).length, expected, JSON.stringify(options));
    else await assert.rejects(hits, { ...REFUSED, message: expected });
  }
});

test("list refuses an undefined prefix, a number in a string on numeric keys, and a number on string keys", async () => {
  const order = (await filled()).object(Order, "ann");
  await assert.rejects(order.list("names", { prefix: undefined }), /prefix is undefined/);
  for (const options of [{ before: "2" }, { after: "-1.5" }, { prefix: "1" }])
    await assert.rejects(order.list("log", options), /is a string, but the keys are numbers/);
  for (const options of [{ after: 0 }, { before: 5 }])
    await assert.rejects(order.list("names", options), /is a number, but the keys are strings/);
  assert.equal(await order.list("names", { after: 0, before: "" }), 0);
  await order.put("names", 1);
  assert.equal(await order.list("names", { after: 0 }), 2);
  assert.equal(await order.list("names", { after: "2" }), 1);
});

test("list refuses a word on numeric keys, and bounds that follow the direction of reverse", async () => {
  const cases: ["log" | "names", Omit<ListOptions, "limit">, number | RegExp][] = [
    ["log", { after: "" }, /after of log.list is a string/],
    ["log", { before: "2030-01-01" }, /before of log.list is a string/],
    ["log", { reverse: true, after: 1 }, /give the last key as before/],
    ["log", { reverse: true, after: 3, before: 1 }, /after of log.list is greater than before/],
    ["log", { reverse: true, after: 1, before: undefined }, 2],
    ["log", { reverse: true, before: 3 }, 2],
    ["log", { after: undefined }, 3],
    ["log", { after: 3, before: 1 }, 0],
    ["log", { after: 0, before: "" }, 3],
    ["log", { prefix: "", after: "a" }, 0],
    ["names", { prefix: "z" }, 0],
  ];
  const objects = await filled();
  for (const [name, options, expected] of cases) {
    const count = objects.object(Order, "ann").list(name, options);
    if (typeof expected === "number") assert.equal(await count, expected, JSON.stringify(options));
    else await assert.rejects(count, expected);
  }
  assert.equal(await objects.object(Order, "without rows").list("log", { before: "2" }), 0);
});

test("a client and TestObjects refuse what would widen a call, before it has any effect", async (t) => {
  const drumline = await open({ objects: [Order], data: await tempDir(), shards: 2, timeoutMs: HANG_MS });
  t.after(() => drumline.close());
  for (const client of [drumline, new TestObjects([Order])]) {
    await client.object(Order, "a").place("ann", 1);
    const calls = [
      () => all(client.find(Order, "at", { to: "2" })),
      () => all(client.keys(Order, { prefix: undefined } as never)),
      () => client.exists(Order, "a", { caller: undefined }),
      () => client.object(Order, "a", { caller: undefined } as never),
      () => client.remove({ type: "order", all: true, dryRun: true } as never),
      () => client.remove({ type: undefined, all: true } as never),
      () => client.remove({ type: "order", all: true }, { dryRun: undefined } as never),
      () => client.drop({ type: "order" }, { dryRun: undefined } as never),
      () => client.import([], { dryRun: undefined } as never),
      () => client.drop({ type: "order", key: undefined }),
      () => client.retry({ name: undefined }),
      () => client.changes({ types: undefined }),
    ];
    for (const call of calls) await assert.rejects(async () => await call(), REFUSED, String(call));
    assert.equal(await client.exists(Order, "a"), true);
  }
  assert.throws(() => drumline.object(Order, "a", "bob" as never), REFUSED);
});
