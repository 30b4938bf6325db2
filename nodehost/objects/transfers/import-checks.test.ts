/** Imports and exports that would silently lose or spoil data. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { collection, defineObject, type ObjectRecord } from "../../objects.js";
import { TestObjects } from "../../testkit/test-objects.js";

const Account = defineObject("account", {
  initial: () => ({ balance: 0 as number | string, name: "", limits: { isOn: false, since: new Date(0), cents: 0n } }),
  collections: { ledger: collection<string>() },
  commands: {
    set({ state }, balance: number | string) {
      state.balance = balance;
    },
    book: ({ collections }) => collections.ledger.append("entry"),
    plan: ({ schedule, now }) => schedule("fee", now + 60_000, "book"),
    tell({ send, key }) {
      send(Account, key, "fail");
    },
    fail() {
      throw new Error("a bug");
    },
    pay: ({ start }) => void start("payout"),
  },
  alarm() {},
  effects: { payout: { run: () => Promise.reject(new Error("the provider is down")) } },
});

const account = (key: string, more: Partial<ObjectRecord> = {}): ObjectRecord => ({
  type: "account",
  key,
  state: {},
  ...more,
});
/** More than a page, so that a check that came only with the writing would leave objects behind. */
const others = (more?: Partial<ObjectRecord>) => Array.from({ length: 600 }, (_, at) => account(`k${at}`, more));

async function correctionOf(objects: TestObjects, more: Partial<ObjectRecord> = {}): Promise<ObjectRecord> {
  const { value } = await objects.export("account", { revisions: true }).next();
  return { ...value, ifRevision: value.revision, ...more };
}

test("a field of another kind than in initial is refused before anything is written", async () => {
  const objects = new TestObjects([Account]);
  for (const [state, message] of [
    [{ balance: "12" }, /record 601: .* a string in balance, but initial has a number/],
    [{ balance: "n/a" }, /record 601: .* a string in balance, but initial has a number/],
    [{ balance: "" }, /a string in balance/],
    [{ name: 12 }, /a number in name, but initial has a string/],
    [{ limits: "none" }, /a string in limits, but initial has an object/],
    [{ limits: { isOn: 0 } }, /a number in limits.isOn, but initial has a boolean/],
    [{ limits: { isOn: "false" } }, /limits.isOn, but initial has a boolean/],
    [{ limits: { since: "2030-01-31T12:00:00Z" } }, /limits.since, but initial has a Date/],
    [{ limits: { cents: "-5" } }, /limits.cents, but initial has a bigint/],
  ] as const) {
    await assert.rejects(objects.import([...others({ state: { balance: 1 } }), account("a", { state })]), message);
  }
  assert.deepEqual(objects.keys(Account), []);
  const valid = [
    { balance: 1, name: "12", other: "12" },
    { balance: null, limits: { other: "12" } },
  ];
  const records = [
    ...valid.map((state, at) => account(`${at}`, { state })),
    account("a", { version: 1, state: { balance: "12" } }),
  ];
  assert.equal((await objects.import(records, {})).imported, 3);
});

test("an array or object in the place of a Set, a Map or the state is refused before anything is written", async () => {
  const initial = () => ({ tags: new Set<string>(), prices: new Map<string, number>(), list: [] });
  const objects = new TestObjects([defineObject("account", { initial, commands: { touch() {} } })]);
  for (const [state, message] of [
    [{ tags: ["x"] }, /record 601: .* an array in tags, but initial has a Set/],
    [{ prices: { a: 1 } }, /an object in prices, but initial has a Map/],
    [[], /is an array, but initial is an object/],
  ] as const) {
    await assert.rejects(objects.import([...others(), account("a", { state })]), message);
  }
  assert.equal((await objects.export("account").next()).done, true);
  const state = { tags: new Set(["x"]), prices: null, list: [1] };
  const valid = [account("a", { state }), account("b", { version: 1, state: { tags: [] } })];
  assert.equal((await objects.import(valid, {})).imported, 2);
});

test("a duration as the time of an alarm or an expiry is refused before anything is written", async () => {
  const objects = new TestObjects([Account]);
  for (const name of ["wakeAt", "expireAt"]) {
    const records = [...others({ [name]: objects.now + 60_000 }), account("a", { [name]: 60_000 })];
    await assert.rejects(objects.import(records), /record 601: .* add now to a duration/);
  }
  assert.deepEqual(objects.keys(Account), []);
});

test("a correction may keep such a string, but may not introduce it", async () => {
  const objects = new TestObjects([Account]);
  const correct = async () => await objects.import([await correctionOf(objects, { state: { balance: "n/a" } })], {});
  await objects.object(Account, "a").set(5);
  await assert.rejects(correct(), /a string in balance/);
  await objects.object(Account, "a").set("5");
  assert.equal((await correct()).imported, 1);
});

test("a record that does not mention timers deletes them only on request", async () => {
  const objects = new TestObjects([Account]);
  for (const [more, options] of [
    [{ timers: [] }, {}],
    [{ version: 1 }, {}],
    [{}, { keepWork: false }],
  ] as const) {
    await objects.object(Account, "a").plan();
    await assert.rejects(objects.import([account("a")], { replace: true }), /would delete its 1 timer/);
    await objects.import([account("a", more)], { replace: true, ...options });
    assert.equal((await objects.inspect("account", "a")).timers, undefined);
  }
});

test("a correction of an object that has got rows since its export is a conflict, and not a loss", async () => {
  const objects = new TestObjects([Account]);
  await objects.object(Account, "a").set(5);
  const stale = await correctionOf(objects);
  await objects.object(Account, "a").book();
  assert.equal((await objects.import([stale], {})).conflicts?.length, 1);
  await assert.rejects(objects.import([await correctionOf(objects, { collections: {} })]), { code: "DL_ERR_UNSAFE" });
});

for (const [command, message] of [
  ["tell", /1 message has not run/],
  ["pay", /1 effect has not finished/],
] as const) {
  test(`an export that would lack pending work needs force (${command})`, async () => {
    const objects = new TestObjects([Account]);
    await objects.object(Account, "a").set(5);
    await objects.object(Account, "a")[command]();
    await assert.rejects(objects.export().next(), { code: "DL_ERR_UNSAFE", message });
    assert.equal((await objects.export(undefined, { force: true }).next()).value.key, "a");
  });
}
