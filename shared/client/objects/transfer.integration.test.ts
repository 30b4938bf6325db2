/** What an import refuses, what it warns of, and what it costs. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { readSnapshotInventory, readSnapshotObjectsWithSpool } from "../../../nodehost/objects/transfers/backup.js";
import { RowSpool } from "../../../nodehost/objects/transfers/row-spool.js";
import { collection, defineObject, type ObjectDefinition } from "../../../nodehost/objects.js";
import { seededRandom } from "../../../nodehost/testkit/seeded-random.js";
import { all } from "../../../test/kit/data-model.js";
import { importTargetOf } from "../../../test/kit/import-target.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { isOpError } from "../../errors.js";
import type { CallShardOperation, ObjectRecord } from "../../objects/operations.js";
import { DuplicateDetector } from "./duplicate-detector.js";
import { exportShards, type ImportOptions, importRecords } from "./transfer.js";

const Room = defineObject("room", {
  initial: () => ({ title: "" }),
  collections: { messages: collection(), old: collection() },
  indexes: { title: (state) => state.title },
  commands: {
    fill({ collections }, name: "messages" | "old", count: number, chars = 1) {
      for (let i = 0; i < count; i++) collections[name].append("x".repeat(chars));
    },
    clear: ({ collections }) => collections.old.clear(),
    note(_, _text: string) {},
    plan({ schedule, now }, count: number, chars: number) {
      for (let i = 0; i < count; i++) schedule(`t${i}`, now + 1e9, "note", "x".repeat(chars));
    },
  },
  queries: { size: ({ collections }) => collections.messages.size },
});
const Later = defineObject("room", { initial: () => ({}), collections: { messages: collection() }, commands: {} });

const room = (key: string, more: object = {}) => ({ type: "room", key, state: { title: "" }, ...more });
const rowsOf = (key: string, ...rows: [number | string, unknown][]) => {
  return { type: "room", key, collection: "messages", rows: rows.map(([at, value]) => ({ key: at, value })) };
};

function open(definition: ObjectDefinition = Room) {
  const shards = new ObjectShards([definition]);
  const warnings: string[] = [];
  let last: Promise<unknown> = Promise.resolve();
  // Virtual time runs for one call at a time.
  const operate: CallShardOperation = (shardId, name, argument) => {
    const result = last.then(() => shards.operate(shardId, name, argument));
    last = result.catch(() => {});
    return result;
  };
  const load = (records: Iterable<unknown>, options: ImportOptions = { replace: true }) => {
    const target = { ...importTargetOf(operate, options.replace === true), time: Date.now };
    return importRecords(records as ObjectRecord[], target, {
      onWarning: (text) => warnings.push(text),
      onSkipped() {},
      ...options,
    });
  };
  return { shards, warnings, load, dump: () => all(exportShards(operate, [1], undefined)) };
}

async function fromBackup(shards: ObjectShards, memoryBytes?: number): Promise<ObjectRecord[]> {
  const chunks = await shards.snapshot();
  async function* payload(): AsyncGenerator<Uint8Array> {
    yield* chunks;
  }
  return (
    await all(readSnapshotObjectsWithSpool(payload, await readSnapshotInventory(payload()), new RowSpool(memoryBytes)))
  ).flat();
}

test("an export that has lost, gained or moved a line is refused, and the object stays", async () => {
  const { shards, load, dump, warnings } = open();
  await shards.call("a", "fill", ["messages", 5_000]);
  await shards.call("a", "plan", [600, 500]);
  const before = await dump();
  for (const records of [before, await fromBackup(shards)]) {
    const [object, parts] = [records.at(-1), records.slice(0, -1)];
    assert.deepEqual(object?.separateRows, { messages: 5_000 });
    const rows = parts.filter((record) => record.rows !== undefined);
    for (const [wrong, message] of [
      [[object], /record 1: the export wrote 5000 rows of messages of room "a" in separate lines, but 0 come/],
      [[object, ...parts], /but 0 come/],
      [records.filter((record) => record !== rows[0]), /wrote 5000 rows/],
      [records.map((record) => (record === rows[1] ? rows[0] : record)), /wrote 5000 rows/],
      [[rowsOf("a", [0, "more"]), ...records], /but 5001 come/],
      [[...rows, object], /wrote \d+ timers of room "a" in separate lines, but 0 come/],
    ] as const) {
      await assert.rejects(load(wrong.values()), message);
    }
    assert.deepEqual(await dump(), before);
    assert.deepEqual(await load(records), { imported: 1, skipped: 0 });
    await load([...parts, { ...object, separateRows: undefined, separateTimers: undefined }]);
    assert.deepEqual([await dump(), warnings], [before, []]);
  }
});

test("a record without rows deletes those of its object only on request, and nothing is written otherwise", async () => {
  const { shards, load, dump } = open();
  await load([rowsOf("a", [1, 1], [2, 2]), room("a")]);
  const before = await dump();
  await load([room("a")], {});
  await load([room("a", { separateRows: { messages: 0 } })], { replace: true, dryRun: true });
  const records = [...Array.from({ length: 300 }, (_, i) => room(`k${i}`)), room("a")];
  const refusal = {
    code: "DL_ERR_UNSAFE",
    message: /record 301: replacing room "a" would delete its 2 rows of messages/,
  };
  for (const dryRun of [true, false]) await assert.rejects(load(records, { replace: true, dryRun }), refusal);
  assert.deepEqual(await dump(), before);
  await load(records, { replace: true, dropRows: true });
  assert.equal(await shards.call("a", "size"), 0);
});

test("rows after their object are named, and a source that is read once has not emptied it by then", async () => {
  const { shards, load } = open();
  await load([rowsOf("a", [1, 1]), room("a")]);
  const others = Array.from({ length: 300 }, (_, i) => room(`k${i}`));
  const late = /record 2: there are rows of room "a", but no record .*: move them before/;
  await assert.rejects(load([room("a"), rowsOf("a", [1, 2])].values()), late);
  await assert.rejects(load([room("a"), ...others, rowsOf("a", [1, 2])].values()), { code: "DL_ERR_UNSAFE" });
  assert.equal(await shards.call("a", "size"), 1);
});

test("contradicting rows are refused, and repeated ones are not", async () => {
  const { load, dump, warnings } = open();
  const inside = room("a", { collections: { messages: { rows: [{ key: 1, value: "y" }] } } });
  const x = rowsOf("a", [1, "x"]);
  await assert.rejects(load([x, rowsOf("a", [1, "y"]), room("a")]), /record 2: row 1 of .* different values/);
  await assert.rejects(load([x, inside]), /record 2: row 1 of .* different values/);
  await assert.rejects(load([x, room("a"), rowsOf("a", [2, "x"]), room("a")]), /record 4: room "a" occurs twice/);
  await assert.rejects(load([x, room("a"), room("a")]), /record 3: room "a" occurs twice/);
  assert.deepEqual(await dump(), []);
  await load([x, x, rowsOf("a", ["1", "y"]), room("a"), rowsOf("a", ["1", "y"], [1, "x"]), room("a")]);
  assert.deepEqual([(await dump())[0]?.collections?.["messages"]?.rows?.length, warnings], [2, []]);
  const twice = [room("b"), room("b", { state: { title: "other" } })];
  await assert.rejects(load(twice), /record 2: room "b" occurs twice with different content.*nothing was imported/);
  await assert.rejects(load(twice.values()), /record 2: room "b" occurs twice with different content/);
});

test("null is a missing field, a field without effect is refused, and the number of warnings is bounded", async () => {
  const { load, dump, warnings } = open();
  const nulls = { version: null, wakeAt: null, timers: null, collections: null, separateRows: null };
  const timer = { name: "t", time: 9e12, command: "clear", args: null };
  await load([
    { ...rowsOf("a", [1, null]), ...nulls, state: null },
    { ...rowsOf("a"), rows: null },
    { type: "room", key: "a", ...nulls, state: null, timers: [timer] },
    room("a", { ...nulls, collection: null, rows: null, collections: { messages: null, old: null } }),
  ]);
  const [{ collections, timers } = {}] = await dump();
  assert.deepEqual(collections, { messages: { last: 1, rows: [{ key: 1, value: null }] } });
  assert.deepEqual([timers, warnings], [[{ ...timer, args: [], version: 1, seed: `${timer.time} t` }], []]);
  await assert.rejects(
    load([{ ...rowsOf("b", [1, 1]), wakeAt: 5 }, room("b")]),
    /record 1: wakeAt has no effect in a record with rows/,
  );
  for (const ifrevision of ["1", null])
    await assert.rejects(load([room("a", { ifrevision })], { replace: true }), /record 1: "ifrevision" is unknown/);
  const undeclared = (i: number) => ({ collections: { [`old${i}`]: { last: 1, rows: [{ key: 1, value: 1 }] } } });
  await load(Array.from({ length: 22 }, (_, i) => room(`k${i}`, undeclared(i))));
  assert.deepEqual([warnings.length, warnings.at(-1)], [21, "the import has 2 further warnings"]);
});

test("any value in any field is imported, or rejected with the location of its record", async () => {
  const { load } = open();
  await assert.rejects(
    load([room("a"), room("b", { state: { title: null } })]),
    /record 2: room "b" cannot be indexed/,
  );
  const values = [{ toString: 1 }, Object.create(null), [{ toString: 1 }], 1n, Symbol(), -1, NaN, "", true, null];
  const fields = [..."type key state version wakeAt expireAt timers collections collection rows".split(" ")];
  for (const field of [...fields, "separateRows", "separateTimers"]) {
    for (const value of values) {
      for (const record of [room("a"), rowsOf("a", [1, 1]), { type: "room", key: "a", timers: [] }]) {
        await load([{ ...record, [field]: value }, room("a")], { dryRun: true }).catch((error) => {
          assert.ok(isOpError(error) && /record [12]: /.test(error.message), `${field}: ${error.stack}`);
        });
      }
    }
  }
});

test("an export with a retired collection is read, and an unknown name without last is not", async () => {
  const first = open();
  await first.shards.call("a", "fill", ["old", 2]);
  await first.shards.call("a", "clear");
  await first.shards.call("b", "fill", ["old", 5_000]);
  const records = await first.dump();
  const { load, dump, warnings } = open(Later);
  await load(records);
  assert.deepEqual(await dump(), records);
  assert.match(warnings.join("\n"), /^record 2: room has no collection "old": its rows are stored[^\n]*$/);
  await assert.rejects(load([{ ...rowsOf("c", [1, 1]), collection: "mesages" }, room("c")]), /no collection "mesages"/);
  const unnamed = { collections: { "": { last: 1, rows: [{ key: 1, value: 1 }] } } };
  await assert.rejects(load([room("c", unnamed)]), /no collection ""/);
});

test("rows in records of their own cost no more entries than rows inside their objects", async () => {
  const keys = Array.from({ length: 500 }, (_, i) => `k${i}`);
  const [inside, apart] = [open(Later), open(Later)];
  await inside.load(keys.map((key) => room(key, { collections: { messages: { rows: [{ key: 1, value: "x" }] } } })));
  await apart.load([...keys.map((key) => rowsOf(key, [1, "x"])), ...keys.map((key) => room(key))]);
  assert.equal(apart.shards.machine().index, inside.shards.machine().index);
  assert.deepEqual(await apart.dump(), await inside.dump());
});

test("rows that exceed the memory of an import are staged, and the host does not search them each time", async (t) => {
  const { shards, load } = open(Later);
  const keys = Array.from({ length: 300 }, (_, i) => `k${i}`);
  const { data } = shards.machine();
  const reads = t.mock.method(data, "staged");
  let staged = 0;
  function* records(): Generator<unknown> {
    for (const key of keys) yield rowsOf(key, [1, "x".repeat(250_000)]);
    staged = data.stagedIds(keys.length).length;
    for (const key of keys) yield room(key, { collections: { messages: { rows: [{ key: 2, value: 2 }] } } });
  }
  await load(records());
  assert.deepEqual([staged, data.rowCounts().rows, data.stagedIds(1)], [32, 600, []]);
  assert.ok(reads.mock.callCount() < 8 * staged, `${reads.mock.callCount()} reads`);
});

test("an export from a backup is the same whether its rows fit into memory or not", async () => {
  const { shards, dump } = open();
  for (let round = 0; round < 3; round++) {
    for (const key of ["a", "b", "c"]) await shards.call(key, "fill", ["messages", 10, key === "b" ? 20_000 : 100]);
  }
  const records = await fromBackup(shards, 500);
  assert.deepEqual(records, await fromBackup(shards));
  assert.deepEqual(records.map(({ key }) => key).join(""), "abbbbc");
  const copy = open();
  await copy.load(records);
  assert.deepEqual(await copy.dump(), await dump());
});

test("fingerprints agree with a Map", () => {
  const random = seededRandom(1);
  const [table, model] = [new DuplicateDetector(), new Map<string, readonly [number, number]>()];
  for (let i = 0; i < 50_000; i++) {
    const name = `room "${random.int(40_000)}"`;
    assert.deepEqual([table.has(name), table.add(name, [i, -1 - i])], [model.has(name), model.get(name)]);
    if (!model.has(name)) model.set(name, [i, -1 - i]);
  }
  assert.equal(table.size, model.size);
});

test("an import warns once of objects that have expired already", async () => {
  const { load, warnings } = open();
  await load([room("a"), room("b", { expireAt: null }), room("c", { expireAt: Date.now() + 3_600_000 })]);
  assert.deepEqual(warnings, []);
  await load([room("a"), room("b", { expireAt: 1e12 }), room("c", { expireAt: 1e12 })]);
  assert.match(warnings.join("\n"), /^record 2: expireAt has passed[^\n]*$/);
});

test("an export that reads ahead has each row once, in records that are the pages of the host", async () => {
  const { shards, load, dump } = open();
  const keys = [...Array.from({ length: 150 }, (_, i) => (i * i) / 2 - 500), ..."abcdefghijklmnopqrstuvwxyz"];
  const rows = keys.map((key, i): [number | string, string] => [key, "x".repeat((i * 7_919) % 40_000)]);
  await load([rowsOf("a", ...rows), room("a")]);
  const exported = (await dump()).flatMap(({ rows }) => (rows === undefined ? [] : [rows.map(({ key }) => key)]));
  assert.deepEqual(exported.flat(), keys);
  for (const [at, record] of exported.entries()) {
    const request = { type: "room", key: "a", collection: "messages", after: exported[at - 1]?.at(-1), version: 1 };
    assert.deepEqual(
      record,
      (await shards.operate(1, "rows", request)).map(([key]) => key),
    );
  }
});
