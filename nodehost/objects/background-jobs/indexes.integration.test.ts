/** Indexes and `find`: wrong use, `authorize`, filling, and versions. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { createFindPageReaders } from "../../../shared/client/objects/data-calls.js";
import { findAcrossShards } from "../../../shared/objects/find.js";
import { all } from "../../../test/kit/data-model.js";
import { mode } from "../../../test/kit/import-target.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { decodeValue, defineObject, encodeValue, Refusal } from "../../objects.js";
import { checkStateMachine } from "../../testing.js";
import { seededRandom } from "../../testkit/seeded-random.js";
import { TestObjects } from "../../testkit/test-objects.js";
import { objectApp } from "../app.js";
import { texts } from "../state/formats/codecs.js";
import {
  type CollectionAndIndexChanges,
  encodeStageRowsEntry,
  encodeSweepRowsEntry,
  type LegacyIndexBuildPage,
} from "../state/formats/data-changes.js";
import { beginEntry, EntryKind, encodeFeatureLevelEntry } from "../state/formats/entry.js";
import { encodeOutcomesEntry, StateChangeKind } from "../state/formats/outcome.js";
import { ObjectMachine } from "../state/machine.js";

interface State {
  n: number;
}

const methods = {
  initial: (): State => ({ n: 0 }),
  commands: { put: ({ state }: { state: State }, n: unknown) => void Object.assign(state, { n }) },
};

function luckyValue(state: State): number {
  if (state.n === 13) throw new Error("unlucky");
  if (state.n === 14) state.n = 15;
  return state.n;
}

const Order = defineObject("order", {
  ...methods,
  indexes: { n: (state) => luckyValue(state) },
  queries: {
    double({ state }) {
      if (state.n === 4) throw new Refusal("four");
      return 2 * state.n;
    },
  },
  authorize: (caller, key, name) => caller !== "eve" && !(caller === "bob" && key === "c" && name === "double"),
});

function find(shards: ObjectShards, options: unknown = {}, shardIds = [1]): Promise<unknown[]> {
  const call = async ({ shardId, args }: { shardId: number; args: Uint8Array }) => {
    return { value: encodeValue(await shards.operate(shardId, "find", decodeValue(args) as never), ""), index: 0 };
  };
  return all(
    findAcrossShards(
      createFindPageReaders({ call, watch: () => assert.fail() }, shardIds),
      { type: "order", index: "n" },
      options,
    ),
  );
}

function filled(shards: ObjectShards, version: number): Promise<void> {
  return shards.world.when("the index is filled", () => {
    const [state] = shards.machine().data.indexesOf("order");
    return state?.version === version && state.next === undefined && !shards.machine().data.hasGarbage;
  });
}

async function importMany(shards: ObjectShards, count: number): Promise<void> {
  for (let from = 0; from < count; from += 250) {
    const records = Array.from({ length: 250 }, (_, i) => {
      return { type: "order", key: `k${from + i}`, state: encodeValue({ n: 100 + from + i }, "state") };
    });
    await shards.operate(1, "import", { records, replace: false, mode });
  }
}

test("an index function that throws or returns a wrong value fails the command or the import", async () => {
  const objects = new TestObjects([Order]);
  const order = objects.object(Order, "a");
  await order.put(1);
  for (const [n, message] of [
    [13, /unlucky/],
    [14, /an index function cannot change the state/],
    [null, /value of index order.n is null, expected a string, a finite number or an array/],
    [[1, [2]], /an item of the value of index order.n is an array/],
    [["x".repeat(512), "x"], /at most 512 characters/],
    [new Array(17).fill(0), /at most 16 items/],
  ] as const) {
    await assert.rejects(order.put(n), { code: "DL_ERR_COMMAND_FAILED", message });
  }
  const records = Array.from({ length: 600 }, (_, i) => ({ type: "order", key: `k${i}`, state: { n: 612 - i } }));
  await assert.rejects(
    objects.import(records.toSpliced(598, 1)),
    /order "k599" cannot be indexed: .*unlucky.*nothing was/,
  );
  assert.deepEqual(await all(objects.find(Order, "n")), [{ key: "a", value: 1 }]);
});

test("find checks its options and authorize, and fails only for hits that it reaches", async () => {
  const objects = new TestObjects([Order]);
  for (const [at, key] of ["a", "b", "c", "d"].entries()) await objects.object(Order, key).put(at + 1);
  const hits = await all(objects.find(Order, "n", { query: "double", limit: 2, caller: "bob" }));
  assert.deepEqual(
    hits.map(({ value, answer }): number => value + answer),
    [3, 6],
  );
  const denied = { code: "DL_ERR_NOT_AUTHORIZED" };
  await assert.rejects(all(objects.find(Order, "n", { query: "double", caller: "bob" })), denied);
  await assert.rejects(all(objects.find(Order, "n", { caller: "eve" })), denied);
  await assert.rejects(all(objects.find(Order, "n", { query: "double" })), { code: "four" });
  // @ts-expect-error The name of the index is checked.
  await assert.rejects(all(objects.find(Order, "m")), /no index "m", expected one of n/);
  // @ts-expect-error A command is no query.
  await assert.rejects(all(objects.find(Order, "n", { query: "put" })), /no query "put"/);
  for (const options of [{ equal: 1 }, { limit: -1 }, { from: Number.NaN }, { after: "a" }, { prefix: 1 }]) {
    await assert.rejects(all(objects.find(Order, "n", options as never)), { code: "DL_ERR_INVALID_ARGUMENT" });
  }
});

test("a new index is filled in the background while objects change, and continues after a restart", async () => {
  const shards = new ObjectShards([defineObject("order", methods)]);
  await importMany(shards, 5_000);
  await shards.call("bad", "put", [13]);
  shards.definitions = [defineObject("order", { ...methods, version: 2, indexes: { n: luckyValue } })];
  await shards.restart();
  await shards.call("k7", "put", [7]);
  await shards.world.when("the fill has begun", () => (shards.machine().data.indexesOf("order")[0]?.filled ?? 0) > 0);
  await assert.rejects(find(shards), /filled it for \d+ of its 5001 objects/);
  await shards.restart();
  await Promise.all(["k0", "k999", "a", "z"].map((key, at) => shards.call(key, "put", [at])));
  await filled(shards, 2);
  const { indexes: [status] = [] } = await shards.operate(1, "status", undefined);
  assert.match(`${status?.failed} ${status?.error}`, /^1 "bad": .*unlucky/);
  await shards.operate(1, "amend", { type: "order", key: "bad", action: "remove", dryRun: false });
  const hits = await find(shards);
  assert.equal(hits.length, 5_002);
  assert.deepEqual(
    hits.slice(0, 6).map((hit) => Object(hit).key),
    ["k0", "k999", "a", "z", "k7", "k1"],
  );
});

test("a changed index replaces the old entries, and a removed index leaves nothing", async () => {
  const shards = new ObjectShards([Order]);
  await importMany(shards, 3_000);
  shards.definitions = [defineObject("order", { ...methods, version: 2, indexes: { n: ({ n }) => -n } })];
  await shards.restart();
  await filled(shards, 2);
  assert.deepEqual(await find(shards, { limit: 1 }), [{ key: "k2999", value: -3099 }]);
  assert.equal(shards.machine().data.rowCounts().entries, 3_000);
  shards.definitions = [defineObject("order", { ...methods, version: 3 })];
  await shards.restart();
  await shards.world.when("the entries are gone", () => shards.machine().data.rowCounts().entries === 0);
  await assert.rejects(find(shards), /no index "n"/);
});

test("find merges the pages of several shards", async () => {
  const shards = new ObjectShards([Order]);
  // Shard 2 has the lowest values, so that its first page is not enough.
  const keys = Array.from({ length: 90 }, (_, n) => `${n < 40 ? 2 : 1 + (n % 3)}-${n}`);
  for (const [n, key] of keys.entries()) await shards.call(key, "put", [100 + n]);
  const expected = keys.map((key, n) => ({ key, value: 100 + n }));
  assert.deepEqual(await find(shards, { limit: 45 }, [1, 2, 3]), expected.slice(0, 45));
  assert.deepEqual(
    await find(shards, { reverse: true, after: expected[70] }, [1, 2, 3]),
    expected.slice(0, 70).reverse(),
  );
});

function outcome(
  key: string,
  revision: number,
  version: number,
  data?: Partial<CollectionAndIndexChanges>,
): Uint8Array {
  const effect = { stateChange: StateChangeKind.Whole, size: 2, bytes: [encodeValue({}, "state")], alarmMs: undefined };
  const changes = data && { isReset: false, collections: [], indexed: undefined, ...data };
  return encodeOutcomesEntry(1, [
    { type: "t", key, revision, version, calls: [], tasks: [], sent: [], data: changes, ...effect },
  ]);
}

function encodeLegacyIndexBuildEntry({
  type,
  version,
  names,
  id,
  from,
  next,
  objects,
}: LegacyIndexBuildPage): Uint8Array {
  const w = texts.write(beginEntry(EntryKind.Fill).text(type).varint(version), names);
  w.varint(id).text(from).text(next).varint(objects.length);
  for (const { key, revision, error, values } of objects) texts.write(w.text(key).varint(revision).text(error), values);
  return w.finish();
}

const DECLARED = { type: "t", version: 2, names: ["i"] };
const ROWS = [["sk", "\u0001"] as const];
const ENTRIES = [
  encodeFeatureLevelEntry(3),
  outcome("a", 0, 1),
  outcome("b", 0, 1),
  encodeLegacyIndexBuildEntry({ ...DECLARED, id: 0, from: "", next: "", objects: [] }),
  encodeStageRowsEntry({ timeMs: 5, id: "s", part: 0, rows: ROWS }),
  outcome("a", 2, 2, {
    indexed: { ...DECLARED, values: ["snew\u0000"] },
    collections: [{ name: "c", isCleared: true, last: 4, staged: { id: "s", parts: 1 }, rows: [["sl", "\u0002"]] }],
  }),
  encodeLegacyIndexBuildEntry({
    ...DECLARED,
    ...{ id: 1, from: "", next: "" },
    objects: [2, 3].map((revision, at) => ({ key: "ab"[at] ?? "", revision, error: "", values: ["sold\u0000"] })),
  }),
  encodeSweepRowsEntry(["s"]),
];

/** The last five entries, and the snapshot. What is stored must stay readable: change these only with a new version. */
const GOLDEN = [
  "010b01740201016900000000",
  "010c050173000102736b0101",
  "010a0101017401610202000000000001016301040173010102736c01020201016905736e6577000202020d00",
  "010b01740201016901000002016102000105736f6c6400016203000105736f6c6400",
  "010d010173",
  "130000000308010000000101740200030000020000000622000000017401610602020d00010163020602040110c2bfc3b00000000000" +
    "0000736e6577001c000000017401620301020d00000110c2bfc3b000000000000000736f6c64001000000008636f756e746572730369" +
    "64730205024700000007696e646578657301743c0d0702696405010776657273696f6e0502056e616d65730c01070169046e65787400" +
    "0666696c6c65640502066661696c65640500056572726f7207001300000004726f77730bc38000000000000000736b01011300000004" +
    "726f77730bc38000000000000000736c01021b00000007656e747269657311c2bfc3b000000000000000736e65770061001b00000007" +
    "656e747269657311c2bfc3b000000000000000736f6c64006200",
];

test("replicas keep newer values than those of a fill, refuse older versions, and write these bytes", async () => {
  const machine = new ObjectMachine(1, new Map());
  const apply = (cmd: Uint8Array) => machine.update([{ index: machine.index + 1, cmd }])[0]?.value;
  assert.deepEqual(ENTRIES.map(apply), new Array(ENTRIES.length).fill(0));
  const index = machine.data.indexesOf("t")[0] ?? assert.fail();
  assert.deepEqual(machine.data.places(index, {}, 9), ["snew\u0000a", "sold\u0000b"]);
  const chunks: Uint8Array[] = [];
  const sink = { write: async (bytes: Uint8Array) => void chunks.push(new Uint8Array(bytes)) };
  await machine.saveSnapshot(machine.prepareSnapshot(), sink, new AbortController().signal);
  const hex = [...ENTRIES.slice(3), Buffer.concat(chunks)].map((bytes) => Buffer.from(bytes).toString("hex"));
  assert.deepEqual(hex, GOLDEN);
  assert.deepEqual([apply(outcome("b", 3, 1)), apply(outcome("c", 0, 1))], [1, 1]);
});

test("damaged entries of collections and indexes never stop a replica, and leave a state that snapshots hold", async () => {
  const random = seededRandom(1);
  for (let round = 0; round < 150; round++) {
    const damage = (cmd: Uint8Array) =>
      cmd.map((byte, at) => (at > 1 && random.int(50) === 0 ? random.int(256) : byte));
    const entries = [encodeFeatureLevelEntry(3), ...ENTRIES.slice(1).map((cmd) => damage(new Uint8Array(cmd)))];
    assert.deepEqual(await checkStateMachine(objectApp("t", []), entries), [], `round ${round}`);
  }
});
