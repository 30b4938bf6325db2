/** Collections and `follow`: wrong use, limits, removal in slices, export and import, and feature levels. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { type ImportTarget, importRecords } from "../../../shared/client/objects/transfer.js";
import type { ObjectRecord } from "../../../shared/objects/operations.js";
import { all } from "../../../test/kit/data-model.js";
import { importTargetOf } from "../../../test/kit/import-target.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { type Collection, collection, defineObject, encodeValue } from "../../objects.js";
import { TestObjects } from "../../testkit/test-objects.js";
import { STAGED_IMPORT_ROWS_TTL_MS } from "../background-jobs/maintenance-job.js";

const MIB = 1024 * 1024;
/** A string of this length has exactly 1 MiB as a row. */
const ROW_CHARS = MIB - 4;
const leaked: Collection[] = [];

const Room = defineObject("room", {
  initial: () => ({ title: "", pinned: { text: "pinned" } }),
  collections: { messages: collection<{ text: string }>({ follow: true }), things: collection() },
  commands: {
    say: ({ collections }, text: string) => collections.messages.append({ text }),
    unsay: ({ collections }, key: number) => collections.messages.delete(key),
    pin: ({ state, collections }) => collections.messages.append(state.pinned),
    edit({ collections }, key: number) {
      const { text } = Object.assign(collections.messages.get(key) ?? {}, { text: "changed" });
      return [text, collections.messages.get(key)];
    },
    use({ state, collections }, method: string, ...args: unknown[]): unknown {
      state.title = "used";
      collections.things.set("first", 1);
      return Reflect.apply(Reflect.get(collections.things, method), collections.things, args);
    },
    fill({ collections }, count: number, chars: number) {
      for (let i = 0; i < count; i++) collections.things.append("x".repeat(chars));
    },
    date: ({ collections }) => collections.things.append({ at: new Date(Number.NaN) }),
    leak: ({ collections }) => void leaked.push(collections.things),
    close({ collections, remove }, writes?: boolean) {
      remove();
      if (writes) collections.messages.append({ text: "late" });
    },
  },
  queries: {
    title: ({ state }) => state.title,
    sizes: ({ collections }) => [collections.messages.size, collections.things.size],
    things: ({ collections }, limit: number) => collections.things.list({ limit }),
    // @ts-expect-error A query's collections have no append.
    spoil: ({ collections }) => void collections.things.append(1),
  },
  authorize: (caller, _key, name) => caller !== "eve" || name !== "messages",
});

const failed = (message: RegExp) => ({ code: "DL_ERR_COMMAND_FAILED", message });

test("wrong use says what is wrong, and changes neither rows nor the state", async () => {
  const objects = new TestObjects([Room]);
  const room = objects.object(Room, "a");
  for (const [message, method, ...args] of [
    [/key of things.get is an object, expected a finite number or a string/, "get", {}],
    [/key of things.set is null/, "set", null, 1],
    [/key of things.set is a string of 513 characters/, "set", "k".repeat(513), 1],
    [/key of things.delete is a string with half of a surrogate pair/, "delete", "\ud800"],
    [/row of things.append is undefined/, "append"],
    [/limit of things.list is undefined, expected a whole number from 0 to 10000/, "list"],
    [/limit of things.list is 10001/, "list", { limit: 10_001 }],
    [/things.list: "from" is not an option/, "list", { limit: 1, from: 1 }],
    [/things.list: prefix is a number/, "list", { limit: 1, prefix: 1 }],
    [/things.list: reverse is 1/, "list", { limit: 1, reverse: 1 }],
  ] as const) {
    await assert.rejects(room.use(method, ...args), failed(message));
  }
  await assert.rejects(room.date(), failed(/row of things\.append: the value at \.at is an invalid Date/));
  await assert.rejects(room.spoil(), failed(/a query cannot change rows/));
  await assert.rejects(room.close(true), failed(/messages.append after remove\(\)/));
  await room.leak();
  assert.throws(() => leaked[0]?.append(1), /room.leak has ended/);
  assert.deepEqual([objects.keys(Room), await room.title(), await room.sizes()], [[], "", [0, 0]]);
  await room.use("set", "k".repeat(512), 1);
  await room.use("set", Number.MAX_SAFE_INTEGER, 1);
  await assert.rejects(room.use("append", 1), failed(/no key left/));
});

test("a definition with a wrong collection is refused", () => {
  const define = (collections: unknown) => () =>
    defineObject("x", { initial: () => ({}), commands: { say() {} }, collections: collections as never });
  assert.throws(define({ a: {} }), /collections.a must be made with collection\(\)/);
  assert.throws(define({ say: collection({ follow: true }) }), /say is both a collection to follow and a command/);
  assert.throws(define({ "": collection() }), /the name "" in "collections" must have/);
  assert.throws(() => collection({ folow: true } as never), /collection: "folow" is not an option/);
});

test("a row is a copy, also of a part of the state, and a change of a row wakes watches", async () => {
  const room = new TestObjects([Room]).object(Room, "a");
  const sizes = room.watch("sizes");
  assert.deepEqual((await sizes.next()).value, [0, 0]);
  assert.deepEqual(await room.edit(await room.pin()), ["changed", { text: "pinned" }]);
  assert.deepEqual((await sizes.next()).value, [1, 0]);
  await sizes.return();
});

test("a row and arguments have up to 1 MiB, an outcome 3 MiB, the answer of a query 4 MiB, a list 16 MiB", async () => {
  const room = new TestObjects([Room]).object(Room, "a");
  await assert.rejects(room.fill(1, ROW_CHARS + 1), failed(/1048577 bytes, at most 1048576/));
  for (const count of [3, 1000]) await assert.rejects(room.fill(count, ROW_CHARS), failed(/more than 3145728 bytes/));
  await room.fill(3, ROW_CHARS - 100);
  assert.equal((await room.things(3)).length, 3);
  for (let i = 0; i < 7; i++) await room.fill(2, ROW_CHARS);
  await assert.rejects(room.things(5), failed(/answer of room.things has \d+ bytes, at most 4194304/));
  await assert.rejects(room.things(17), failed(/reads more than 16777216 bytes/));
  const longest = "x".repeat(MIB - encodeValue(["get", "x".repeat(100_000)], "").length + 100_000);
  await assert.rejects(room.use("get", longest), failed(/key of things.get/));
  await assert.rejects(room.use("get", `${longest}x`), { code: "DL_ERR_PAYLOAD_TOO_BIG" });
});

test("follow begins after a key, skips deleted rows, waits for new ones, and fails for a new object", async () => {
  const objects = new TestObjects([Room]);
  const room = objects.object(Room, "a");
  const early = objects.follow(Room, "a", "messages");
  const first = early.next();
  for (const text of ["one", "two", "three", "four"]) await room.say(text);
  const { value: row } = await first;
  assert.deepEqual(row, { key: 1, value: { text: "one" } });
  await early.return();
  await room.unsay(3);
  const rows = objects.follow(Room, "a", "messages", { after: 1 });
  const keyOfNext = async (): Promise<unknown> => (await rows.next()).value?.key;
  assert.deepEqual([await keyOfNext(), await keyOfNext()], [2, 4]);
  await room.unsay(4);
  assert.deepEqual(await Promise.all([keyOfNext(), room.say("five")]), [5, 5]);
  await Promise.all([room.close(), ...Array.from({ length: 9 }, () => room.say("again"))]);
  await assert.rejects(rows.next(), { code: "DL_ERR_OBJECT_REPLACED", message: /removed and created again/ });
  await assert.rejects(objects.follow(Room, "a", "messages", { after: 10 }).next(), /ends at row 9, before 10/);
});

test("follow passes authorize, and refuses other collections and wrong options", async () => {
  const objects = new TestObjects([Room]);
  await assert.rejects(objects.follow(Room, "a", "messages", { caller: "eve" }).next(), {
    code: "DL_ERR_NOT_AUTHORIZED",
  });
  await assert.rejects(objects.follow(Room, "a", "things").next(), /room.things cannot be followed/);
  // @ts-expect-error The name is checked.
  await assert.rejects(objects.follow(Room, "a", "constructor").next(), /no collection "constructor", expected one of/);
  assert.throws(() => objects.follow(Room, "a", "messages", { after: -1 }), /follow: after is -1/);
  const shards = new ObjectShards([Room]);
  const page = { type: "room", key: "a", collection: "messages", after: 0 };
  await assert.rejects(shards.operate(1, "follow", page, { caller: "eve" }), { code: "DL_ERR_NOT_AUTHORIZED" });
});

test("a removed object's rows are invisible immediately, and are freed in slices, also after a restart", async () => {
  const shards = new ObjectShards([Room]);
  await shards.call("a", "fill", [20_000, 1]);
  await shards.call("a", "close");
  assert.ok(shards.machine().data.rowCounts().rows > 10_000, "the removal has not waited for the rows");
  await shards.restart();
  await shards.call("a", "fill", [1, 1]);
  assert.deepEqual(await shards.call("a", "things", [5]), [{ key: 1, value: "x" }]);
  await shards.world.when("the rows are freed", () => !shards.machine().data.hasGarbage);
  assert.equal(shards.machine().data.rowCounts().rows, 1);
});

function targetOf(shards: ObjectShards): ImportTarget {
  return importTargetOf(shards.operate.bind(shards));
}

test("a large collection is exported in parts, and appears whole with its object or not at all", async () => {
  const objects = new TestObjects([Room]);
  await objects.object(Room, "a").fill(9_000, 50);
  await objects.object(Room, "a").unsay(await objects.object(Room, "a").say("gone"));
  const records = await all(objects.export());
  assert.ok(records.length > 3 && records.slice(0, -1).every(({ collection: name }) => name === "things"));
  const shards = new ObjectShards([Room]);
  const { data } = shards.machine();
  await assert.rejects(importRecords(records.slice(0, -1).values(), targetOf(shards)), /no record with its state/);
  assert.deepEqual(await shards.call("a", "sizes"), [0, 0]);
  assert.deepEqual(await importRecords(records, targetOf(shards)), { imported: 1, skipped: 0 });
  assert.deepEqual([await shards.call("a", "say", ["next"]), await shards.call("a", "sizes")], [2, [1, 9_000]]);
  assert.deepEqual(await importRecords(records, targetOf(shards)), { imported: 0, skipped: 1 });
  assert.equal(data.stagedIds(9).length, 1, "only the rows of the import that broke off wait");
  shards.aheadMs = STAGED_IMPORT_ROWS_TTL_MS;
  await shards.world.when("they are freed", () => data.rowCounts().rows === 9_001, 120_000);
});

test("an import with wrong rows names the record, and writes nothing", async () => {
  const objects = new TestObjects([Room]);
  const good = { type: "room", key: "a", state: {} };
  const things = (...rows: unknown[]) => ({ collections: { things: { rows } } });
  for (const [message, fields] of [
    [/room has no collection "other"/, { collections: { other: {} } }],
    [/row 1 of things of room "b" occurs twice/, things({ key: 1, value: 1 }, { key: 1, value: 2 })],
    [/a key of things of room "b" is true/, things({ key: true, value: 1 })],
    [/has no value/, things({ key: 1 })],
    [/at most 1048576/, things({ key: 1, value: "x".repeat(MIB) })],
    [/state has no effect in a record with rows/, { collection: "things", rows: [] }],
  ] as const) {
    const records = [good, { ...good, key: "b", ...fields } as ObjectRecord];
    await assert.rejects(objects.import(records), { message: new RegExp(`record 2: .*${message.source}`) });
  }
  assert.deepEqual(objects.keys(Room), []);
});

test("in a collection with follow, set refuses a new row that a reader would miss", async () => {
  const Chat = defineObject("chat", {
    initial: () => ({}),
    collections: { followed: collection({ follow: true }), plain: collection() },
    commands: {
      put({ collections }, name: "followed" | "plain", ...keys: (number | string)[]) {
        for (const key of keys) collections[name].set(key, 0);
      },
      drop: ({ collections }, key: number) => collections.followed.delete(key),
      renew({ collections }, key: number) {
        collections.followed.delete(key);
        collections.followed.set(key, 1);
      },
    },
  });
  const chat = new TestObjects([Chat]).object(Chat, "a");
  for (const keys of [[5, 4], [4], [9]]) await chat.put("followed", ...keys);
  await chat.renew(5);
  await chat.drop(9);
  const missed = [8, 9, 0, -1, 10.5, 2 ** 53, "10"];
  for (const key of missed)
    await assert.rejects(chat.put("followed", key), /followed.set adds a row that follow would miss/);
  await assert.rejects(chat.renew(3), /follow would miss/);
  await chat.put("plain", ...missed);
});
