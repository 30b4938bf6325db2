/** Commands that edit the copy of a row. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type CommandContext, collection, defineObject } from "../../objects.js";
import { TestObjects } from "../../testkit/test-objects.js";

const coupon = () => ({
  used: false,
  uses: 40,
  note: "" as string | undefined,
  owner: { name: "ann" },
  tags: ["b", "a"],
  shops: new Map([["main", { sales: 0 }]]),
  seen: new Set<string>(),
  since: new Date(0),
});
type Coupon = ReturnType<typeof coupon>;
type Context = CommandContext<{ total: number; last: unknown }, { coupons: ReturnType<typeof collection<Coupon>> }>;
type Body = (row: Coupon, context: Context) => unknown;

async function shopWith(body: Body) {
  const counter = { runs: 0 };
  const Shop = defineObject("shop", {
    initial: () => ({ total: 0, last: null as unknown }),
    collections: { coupons: collection<Coupon>() },
    commands: {
      issue: ({ collections }, code: string) => collections.coupons.set(code, coupon()),
      run(context): unknown {
        counter.runs += 1;
        return body(context.collections.coupons.get("a") ?? coupon(), context);
      },
      note(_, _value: unknown) {},
    },
    queries: {
      all: ({ state, collections }) => [state.total, collections.coupons.list({ limit: 10 }).map(({ key }) => key)],
      edit: ({ collections }) => void Object.assign(collections.coupons.get("a") ?? {}, { used: true }),
    },
  });
  const shop = new TestObjects([Shop]).object(Shop, "main");
  for (const code of ["a", "b"]) await shop.issue(code);
  return { shop, counter };
}

const listed = ({ collections }: Context): Coupon[] =>
  collections.coupons.list({ limit: 10 }).map(({ value }) => value);

// biome-ignore format: one case on each line
const LOST: Record<string, Body> = {
  "a field, beside a change of the state": (row, { state }) => { row.used = true; return ++state.total; },
  "a field, after which another one is read": (row, { state }) => { row.used = true; state.total += row.uses; return true; },
  "a number": (row) => void row.uses++,
  "a nested field": (row) => void Object.assign(row.owner, { name: "bob" }),
  "a deleted field": (row) => void Reflect.deleteProperty(row, "note"),
  "an array, twice": (row) => void [row.tags.push("c"), row.tags.splice(0, 1)],
  "a Set": (row) => void row.seen.add("ann"),
  "a value of a Map": (row) => void Object.assign(row.shops.get("main") ?? {}, { sales: 1 }),
  "a part that cannot be stored": (row) => void Object.assign(row, { uses: Number.NaN }),
  "a row that is fetched again": (row, { collections }) => { row.used = true; return collections.coupons.get("a"); },
  "a field, after the row was stored": (row, { collections }) => { row.uses++; collections.coupons.set("a", row); row.used = true; },
  "an absent field that was checked first": (row) => { Object(row).usedBy ??= "ann"; },
  "an array that was filled in as a default": (row) => { Object(row).notes ??= []; Object(row).notes.push("x"); },
  "a listed row": (_, context) => { for (const row of listed(context)) row.used = true; },
  "a row, while another one is stored": (row, { collections }) => { row.used = true; collections.coupons.set("c", coupon()); },
  "a row that was stored before it was fetched": (row, { collections: { coupons } }) => { coupons.set("a", row); Object.assign(coupons.get("a") ?? {}, { used: true }); },
};

for (const [name, body] of Object.entries(LOST)) {
  test(`a lost edit fails its command: ${name}`, async () => {
    const { shop } = await shopWith(body);
    const message = /shop.run changes its copy of row "a" of coupons, but never stores it: call set/;
    await assert.rejects(shop.run(), { code: "DL_ERR_COMMAND_FAILED", message });
    assert.deepEqual(await shop.all(), [0, ["a", "b"]]);
  });
}

// biome-ignore format: one case on each line
const USED: Record<string, readonly [runs: number, Body]> = {
  "no edit": [1, (row) => row.uses],
  "an equal value": [1, (row) => void Object.assign(row, { used: false })],
  "set": [1, (row, { collections }) => { row.used = true; collections.coupons.set("a", { ...row, uses: 0 }); }],
  "set of another key": [1, (row, { collections }) => { row.used = true; collections.coupons.set("b", row); }],
  "delete": [1, (row, { collections }) => { row.used = true; collections.coupons.delete("a"); }],
  "clear": [1, (row, { collections }) => { row.used = true; collections.coupons.clear(); }],
  "remove": [1, (row, { remove }) => { row.used = true; remove(); }],
  "the answer": [1, (row) => Object.assign(row, { used: true })],
  "the state": [1, (row, { state }) => { state.last = row; row.used = true; }],
  "a timer": [1, (row, { schedule, now }) => { row.used = true; schedule("t", now + 1_000, "note", row); }],
  "set of the copy, twice": [1, (row, { collections }) => { for (const _ of [1, 2]) { row.uses++; collections.coupons.set("a", row); } }],
  "the answer, after set": [1, (row, { collections }) => { collections.coupons.set("a", row); return Object.assign(row, { used: true }); }],
  "defaults before an early return": [2, (row) => { Object(row).notes ??= []; Object(row).refunds ||= 0; return "closed"; }],
  "some listed rows": [2, (_, context) => { for (const [at, row] of listed(context).entries()) { row.uses = at; if (at === 0) context.collections.coupons.set("a", row); } }],
  "JSON": [2, (row) => JSON.stringify(Object.assign(row, { used: true }))],
  "a condition": [2, (row) => { row.uses += 1; return row.uses > 40 ? "many" : "few"; }],
  "the value of an assignment": [2, (row) => ++row.uses],
  "a deletion before a spread": [2, (row) => { Reflect.deleteProperty(row, "note"); return Object.keys({ ...row }).length; }],
  "a sorted array": [2, (row) => row.tags.sort().join()],
  "pop": [2, (row) => row.tags.pop()?.toUpperCase()],
  "the result of splice": [2, (row) => row.tags.splice(0, 1).join("-").toUpperCase()],
  "the size of a Set": [2, (row) => row.seen.add("ann").size > 0],
  "a value of a Map": [2, (row) => { Object.assign(row.shops.get("main") ?? {}, { sales: 1 }); return [...row.shops.values()].some(({ sales }) => sales > 0); }],
  "a Date": [2, (row) => { row.since.setUTCFullYear(2030); return row.since.toISOString(); }],
  "structuredClone": [2, (row) => structuredClone(Object.assign(row, { used: true })).used],
  "one of the listed rows": [2, (_, context) => listed(context).map((row) => Object.assign(row, { used: true }))[1]?.used],
};

for (const [name, [runs, body]] of Object.entries(USED)) {
  test(`an edit of a copy passes: ${name}`, async () => {
    const { shop, counter } = await shopWith(body);
    await shop.run();
    assert.equal(counter.runs, runs);
  });
}

test("a command that is watched takes effect once, also between others of its entry, and a query may edit a copy", async () => {
  const { shop } = await shopWith((row, { state, collections: { coupons } }) => {
    state.total += 1;
    coupons.delete("b");
    return [row.tags.sort().join(), coupons.append(coupon()), coupons.size];
  });
  const [, first, second] = await Promise.all([shop.issue("c"), shop.run(), shop.run(), shop.edit()]);
  assert.deepEqual(
    [first, second],
    [
      ["a,b", 1, 3],
      ["a,b", 2, 4],
    ],
  );
  assert.deepEqual(await shop.all(), [2, [1, 2, "a", "c"]]);
});
