/** Tests the state that the children of a split inherit, and the making of their snapshots. */

import assert from "node:assert/strict";
import { statSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { MalformedError } from "../../../shared/codec/bytes.js";
import { hashKeyBytesToSlot, hashKeyToSlot, KEYSPACE_SLOT_COUNT } from "../../../shared/codec/slots.js";
import { isOpError } from "../../../shared/errors.js";
import { LIMITS } from "../../../shared/limits.js";
import { decodeIndexValue, encodeSortableNumber, readSortableNumber } from "../../../shared/objects/order.js";
import { ValueReader, ValueWriter } from "../../../shared/objects/value.js";
import { FEATURE_LEVEL_MAX } from "../../../shared/types/features.js";
import { SPLIT_COST_FACTORS_METHOD } from "../../../shared/types/replica-report.js";
import { ESTIMATE_STATE_BYTES } from "../../../shared/types/storage.js";
import { mode } from "../../../test/kit/import-target.js";
import { childOf, SplitShards, streamOf } from "../../../test/kit/split-shards.js";
import { tempDir } from "../../../test/kit/temp.js";
import { collection, defineObject, encodeValue, type ObjectDefinition, Refusal } from "../../objects.js";
import { seededRandom } from "../../testkit/seeded-random.js";
import { DiskObjectMachine } from "../state/disk-machine.js";
import { encodeSweepRowsEntry } from "../state/formats/data-changes.js";
import {
  encodeFeatureLevelEntry,
  encodeIncomingMessagesEntry,
  encodeMessagesDeliveredEntry,
  encodeRewindReceivedNumberEntry,
  encodeVersionAnnouncementEntry,
} from "../state/formats/entry.js";
import { encodeOutcomesEntry } from "../state/formats/outcome.js";
import { encodeFreezeEntry, encodeRetireEntry, encodeThawEntry } from "../state/formats/split.js";
import { createPlainMessage } from "../state/formats/task.js";
import { indexStatusOf } from "../state/index-status.js";
import { ObjectMachine } from "../state/machine.js";
import { readSnapshotHead, SnapshotFrameParser, writeSnapshotHead } from "../state/snapshot.js";
import { encodeForgetKeysEntry } from "../state/stores/remembered-keys.js";
import { TableCache } from "../table/table-cache.js";

const NEVER = new AbortController().signal;
const KEYS = [...Array.from({ length: 16 }, (_, at) => `key ${at * at}`), "schlüssel", "鍵", "🔑"];
const CHILDREN = [2, 3];
const LOWER = { splitId: 1, firstSlot: 0, lastSlot: KEYSPACE_SLOT_COUNT / 2 - 1 };
const HOUR_MS = 3_600_000;

/** Its state has a value of every kind, because a child finds the rows of its sibling by passing over states. */
function oddValues() {
  const [dictionary, holes] = [Object.create(null), new Array(2)];
  dictionary.a = [null, undefined, true, false, 0.5, -300, 2n ** 70n, -1n, "\ud800", new Uint8Array(3)];
  return { dictionary, holes, map: new Map([["a", new Set([1])]]), dates: [new Date(-5), new Date(5)] };
}

function boxOf(version: number): ObjectDefinition {
  const Box = defineObject("box", {
    version,
    initial: () => ({ name: "", rung: [] as string[], odd: oddValues() }),
    collections: { lines: collection<number>() },
    indexes: {
      name(state) {
        if (state.name === "bad") throw new Error("no value");
        return state.name;
      },
    },
    commands: {
      fill({ state, collections, schedule, wakeAt, start, send, key, now }) {
        state.name = key;
        for (const isGarbage of [true, false]) {
          for (let line = 0; line < 20; line++) collections.lines.append(line);
          if (isGarbage) collections.lines.clear();
        }
        schedule("bell", now + HOUR_MS, "ring", "timer");
        wakeAt(now + HOUR_MS);
        start("fail");
        send(Box, key, "late", now + HOUR_MS);
      },
      ring: ({ state }, what: string) => void state.rung.push(what),
      drop: ({ remove }) => remove(),
      echo: (_, length: number) => "x".repeat(length),
      late({ state, now }, fromMs: number) {
        if (now < fromMs) throw new Error("too early");
        state.rung.push("message");
      },
    },
    alarm: ({ state }) => void state.rung.push("alarm"),
    effects: { fail: { attempts: 1, run: () => Promise.reject(new Error("down")) } },
    queries: { rung: ({ state }) => [...state.rung].sort() },
  });
  return Box;
}

async function filled(keys = KEYS): Promise<SplitShards> {
  const shards = new SplitShards([boxOf(2)]);
  for (const key of keys) await shards.call(key, "fill");
  await shards.world.run(100);
  return shards;
}

async function restored(chunks: readonly Uint8Array[]): Promise<ObjectMachine> {
  const machine = new ObjectMachine(1, new Map());
  await machine.recoverFromSnapshot(streamOf(chunks), NEVER);
  return machine;
}

test("each object goes to one child with its rows, index entries, timers and failed work, which then runs once", async () => {
  const shards = await filled();
  const recordsOf = (shardId: number) => shards.operate(shardId, "export", { type: "box", after: undefined });
  const before = await recordsOf(1);
  await shards.split(1);
  await shards.world.run(2_000);
  for (const shardId of CHILDREN) {
    const own = before.filter(({ key }) => shards.shardOf(key) === shardId);
    const keys = own.map(({ key }) => key);
    assert.ok(keys.length > 3);
    assert.deepEqual(await recordsOf(shardId), own);
    const { data } = shards.machine(shardId);
    assert.deepEqual(data.rowCounts(), { rows: 20 * keys.length, entries: keys.length });
    assert.deepEqual([data.timers.count, data.versionCounts.above("box", 1)], [keys.length, keys.length]);
    const { found } = await shards.operate(shardId, "find", {
      type: "box",
      index: "name",
      limit: 99,
      query: undefined,
    });
    assert.deepEqual(found.map(({ place }) => decodeIndexValue(place).rest).sort(), keys);
    const { failing, givenUp = [] } = await shards.operate(shardId, "failing", {});
    for (const list of [failing, givenUp]) assert.deepEqual(list.map(({ key }) => key).sort(), keys);
  }
  shards.aheadMs = HOUR_MS;
  await shards.world.run(120_000);
  for (const key of KEYS) assert.deepEqual(await shards.call(key, "rung"), ["alarm", "message", "timer"]);
});

/** Returns the frames of a snapshot, in no particular order, and what its head passes on. */
async function contentOf(machine: ObjectMachine) {
  const frames: string[] = [];
  const parser = new SnapshotFrameParser({
    onHead() {},
    onFrame: (section, bytes, start, end) => frames.push(`${section} ${bytes.toString("latin1", start, end)}`),
  });
  await machine.saveSnapshot(machine.prepareSnapshot(), { write: async (bytes) => parser.add(bytes) }, NEVER);
  const { index: _, announced: __, ...head } = parser.end();
  return { head, frames: frames.sort(), tasks: [...machine.tasks.all.keys()], bytes: machine.answers.bytes };
}

for (const seed of [1, 2, 3, 4, 5, 6]) {
  test(`prepared children equal those that are made from the sealed parent, seed ${seed}`, async () => {
    const random = seededRandom(seed);
    const shards = await filled(KEYS.slice(4));
    const state = (name: string) => encodeValue({ name, rung: [], text: "x".repeat(random.int(40_000)) }, "state");
    const importOne = (key: string, more = {}) =>
      shards.operate(1, "import", {
        records: [{ type: "box", key, state: state(`name ${random.int(9)}`), ...more }],
        replace: true,
        mode,
      });
    const staged: string[] = [];
    let ids = 0;
    const changes = [
      (key: string) => shards.call(key, "fill").catch(() => {}),
      (key: string) => shards.call(key, "drop"),
      (key: string) =>
        shards.call(key, "echo", [random.int(60_000)], {
          id: { client: "slow", number: ++ids, latestMs: shards.now + 200_000, confirmed: 0 },
        }),
      (key: string) =>
        shards.call(key, "ring", ["keyed"], {
          id: { client: `key ${++ids}`, number: 1, latestMs: shards.now + 300_000, confirmed: 0 },
        }),
      importOne,
      () =>
        shards
          .machine()
          .update([{ index: shards.machine().index + 1, cmd: encodeForgetKeysEntry(random.int(ids + 1) >> 1) }]),
      () =>
        shards.operate(1, "stage", {
          type: "box",
          collection: "lines",
          id: `s${staged.push(`s${staged.length + 1}`)}`,
          part: 0,
          rows: [[1, encodeValue(7, "row")]],
        }),
      (key: string) => {
        const id = staged[random.int(staged.length || 1)] ?? "";
        const collections = [{ name: "lines", last: 1, rows: [], staged: { id, parts: 1 } }];
        return importOne(key, shards.machine().data.staged(id) ? { collections } : {});
      },
      () => shards.world.run(1_000),
    ];
    const change = async (): Promise<void> => {
      for (let left = 80; left > 0; left--)
        await changes[random.int(changes.length)]?.(KEYS[random.int(KEYS.length)] ?? "");
    };
    await change();
    const split = await shards.prepare(1);
    if (seed % 2 === 0) shards.aheadMs = HOUR_MS;
    await change();
    await shards.freeze(split);
    const sealed = Buffer.concat(await shards.snapshot());
    const headEnd = 4 + sealed.readUInt32LE(0);
    const head = readSnapshotHead(new ValueReader(sealed.subarray(4, headEnd)));
    const w = new ValueWriter();
    const frame = w.beginFrame();
    writeSnapshotHead(w, { ...head, split: { ...head.split, preparedIndex: 0 } }).endFrame(frame);
    const unprepared = [w.finish(), sealed.subarray(headEnd)];

    // A child may restart between any two parts, and the masters may repeat their request.
    const completing = shards.splits.completeChildren(1);
    await shards.world.when("a child has a part", () => shards.machine(2).split.awaitedPart !== 1);
    assert.ok(shards.machine(2).split.awaitedPart > 1);
    assert.equal(await (await restored(await shards.snapshot(2))).getHash(), await shards.machine(2).getHash());
    await shards.world.until(Promise.all([completing, shards.splits.completeChildren(1)]));
    for (const child of split.children) {
      const pair = [
        await restored(await shards.snapshot(child.shardId)),
        await restored(await childOf(unprepared, { splitId: 1, ...child })),
      ];
      // They may differ in the garbage of the sibling.
      for (const cmd of [encodeThawEntry(1), encodeSweepRowsEntry([])])
        for (const machine of pair) machine.update([{ index: machine.index + 1, cmd }]);
      const [prepared, expected] = await Promise.all(pair.map(contentOf));
      assert.deepEqual(prepared, expected);
    }
  });
}

test("a replica that has lost its preparation refuses to make or complete children, which then never thaw", async () => {
  const shards = await filled();
  const split = await shards.prepare(1);
  const refused = { code: "DL_ERR_INVALID_OPERATION" };
  await shards.call("new", "fill");
  await shards.restart();
  assert.throws(() => shards.splits.checkPrepared(1), refused);
  await assert.rejects(childOf(await shards.snapshot(), LOWER), refused);
  await assert.rejects(shards.complete(split), refused);
  await assert.rejects(childOf(await shards.snapshot(), LOWER), refused);
  await assert.rejects(shards.operate(2, "thaw", { splitId: 1 }), refused);
  await shards.operate(1, "thaw", { splitId: 1 });
  await shards.split(1);
  assert.ok(shards.machine(shards.shardOf("new")).find("box", "new"));
});

test("revisions, incarnations, task ids and time continue from those of the parent", async () => {
  const shards = await filled();
  const parent = shards.machine();
  const incarnations = KEYS.map((key) => parent.find("box", key)?.refs?.incarnation ?? 0);
  const [index, lastTaskId, timeMs] = [parent.index, parent.tasks.lastId, parent.answers.timeMs];
  await shards.split(1);
  const child = shards.machine(shards.shardOf("new"));
  assert.ok(child.answers.timeMs >= timeMs);
  await shards.call("new", "fill");
  assert.ok((child.find("box", "new")?.revision ?? 0) > index);
  assert.ok((child.find("box", "new")?.refs?.incarnation ?? 0) > Math.max(...incarnations));
  for (const { key, id } of child.tasks.all.values()) assert.equal(id > lastTaskId, key === "new");
});

for (const [level, copies] of [
  [4, 2],
  [FEATURE_LEVEL_MAX, 1],
] as const) {
  test(`a shard that is sealed at level ${level} gives the answer of an idempotency key to ${copies} of its children`, async () => {
    const shards = new SplitShards([boxOf(1)]);
    const latestMs = shards.now + 300_000;
    const ring = (key: string, client: string, number: number) =>
      shards.call(key, "ring", ["once"], { id: { client, number, latestMs, confirmed: 0 } });
    const ringAll = async (): Promise<void> => {
      for (const [at, key] of KEYS.entries()) {
        await ring(key, key, 1);
        await ring(key, "a client whose clock is ahead", at + 1);
      }
    };
    if (level === 4) await shards.replay("sealed boxes, level 4");
    else await shards.call("first", "ring", ["once"]).then(ringAll);
    const load = shards.machine()[SPLIT_COST_FACTORS_METHOD]();
    const split = await shards.seal(1);
    await shards.world.when("the level has risen", () => shards.machine().level === FEATURE_LEVEL_MAX);
    await shards.restart();
    await shards.createChildren(split);
    shards.publish(split);
    await shards.finish(split);
    for (const client of KEYS) {
      const keepers = CHILDREN.filter((id) => shards.machine(id).answers.find({ client, number: 1, latestMs }, ""));
      assert.equal(keepers.length, copies);
    }
    await ringAll();
    for (const key of KEYS) assert.deepEqual(await shards.call(key, "rung"), ["once", "once"]);
    assert.equal(Math.round(load.copiedBytes / load.workBytes), copies - 1);
    assert.ok(load.items > 2 * KEYS.length, "objects and index entries count");
  });
}

test("the children divide the remembered keys, the refused tasks and the count of discarded ones", async () => {
  const Box: ObjectDefinition = defineObject("box", {
    initial: () => ({ count: 0 }),
    commands: {
      add({ state, send, schedule, key, now }) {
        for (let n = 0; n < 60; n++) {
          send(Box, key, "refuse");
          schedule(`t${n}`, now, "refuse");
        }
        return ++state.count;
      },
      refuse() {
        throw new Refusal("no");
      },
    },
  });
  const shards = new SplitShards([Box]);
  const addToAll = async (): Promise<void> => {
    for (const key of KEYS) {
      const id = { client: key, number: 1, latestMs: shards.now + 300_000, confirmed: 0 };
      assert.equal(await shards.call(key, "add", [], { id }), 1);
    }
    await shards.world.run(360_000);
    for (const key of KEYS) await assert.rejects(shards.call(key, "refuse"));
  };
  await addToAll();
  const keyBytes = shards.machine().data.keys.bytes;
  await shards.split(1);
  await addToAll();
  const sum = (count: (machine: ObjectMachine) => number) => count(shards.machine(2)) + count(shards.machine(3));
  const counts = [
    sum(({ data }) => data.keys.bytes),
    sum(({ data }) => data.tables.rows.counts().get("keys") ?? 0),
    sum(({ givenUp }) => givenUp.kept.count),
    sum(({ givenUp }) => givenUp.stored.length - givenUp.kept.count),
    sum(({ data }) => data.overflow.all[0]?.count ?? 0),
  ];
  const refused = 60 * KEYS.length;
  assert.deepEqual(counts, [keyBytes, KEYS.length, refused, LIMITS.shardGivenUpMax, refused - LIMITS.shardGivenUpMax]);
});

test("a message that the parent has taken does not run again when its sender repeats it to a child", async () => {
  const shards = new SplitShards([boxOf(1)]);
  const message = createPlainMessage({ type: "box", key: "a", name: "ring", args: encodeValue(["once"], "arguments") });
  const entry = encodeIncomingMessagesEntry(7, [{ ...message, number: 1 }]);
  await shards.operate(1, "deliver", entry);
  await shards.split(1);
  await shards.operate(shards.shardOf("a"), "deliver", entry);
  await shards.world.run(5_000);
  assert.deepEqual(await shards.call("a", "rung"), ["once"]);
});

test("children that get no calls drop the answers that they have inherited, and then quiesce", async () => {
  const shards = new SplitShards([
    defineObject("box", { initial: () => ({}), commands: { get: () => "x".repeat(60_000) } }),
  ]);
  await shards.world.until(Promise.all(["a", "b"].map((key) => shards.send(key, "get"))));
  await shards.split(1);
  const child = shards.machine(2);
  assert.ok(child.answers.bytes > 120_000);
  await shards.world.run(120_000);
  const { index } = child;
  await shards.world.run(120_000);
  assert.deepEqual([child.answers.bytes, child.index], [0, index]);
});

test("an index fill in progress continues in both children, and each counts what it leaves out", async () => {
  const shards = new SplitShards([{ ...boxOf(1), indexes: {} }]);
  const keys = Array.from({ length: 1_500 }, (_, at) => `k${at}`);
  const isBad = (key: string): boolean => key.endsWith("00");
  for (let from = 0; from < keys.length; from += 250) {
    const records = keys
      .slice(from, from + 250)
      .map((key) => ({ type: "box", key, state: encodeValue({ name: isBad(key) ? "bad" : key }, "state") }));
    await shards.operate(1, "import", { records, replace: false, mode });
  }
  shards.definitions = [boxOf(1)];
  await shards.restart();
  await shards.world.when("a page is filled", () => (indexStatusOf(shards.machine())[0]?.filled ?? 0) > 0);
  const split = await shards.seal(1);
  const [{ isReady, failed } = { isReady: true, failed: 0 }] = indexStatusOf(shards.machine());
  assert.ok(!isReady && failed > 0);
  await shards.createChildren(split);
  shards.publish(split);
  await shards.finish(split);
  await shards.world.run(2_000);
  for (const shardId of CHILDREN) {
    const own = keys.filter((key) => shards.shardOf(key) === shardId);
    const [status] = indexStatusOf(shards.machine(shardId));
    assert.deepEqual([status?.isReady, status?.failed], [true, own.filter(isBad).length]);
    assert.equal(shards.machine(shardId).data.rowCounts().entries, own.length);
  }
});

test("staged rows reach their object in one child, and the other one discards them", async () => {
  const shards = new SplitShards([boxOf(1)]);
  const rows = [[1, encodeValue(7, "row")] as const];
  await shards.operate(1, "stage", { type: "box", collection: "lines", id: "s", part: 0, rows });
  await shards.split(1);
  const collections = [{ name: "lines", last: 1, rows: [], staged: { id: "s", parts: 1 } }];
  const records = [{ type: "box", key: "a", state: encodeValue({ name: "a" }, "state"), collections }];
  await shards.operate(shards.shardOf("a"), "import", { records, replace: false, mode });
  await shards.world.run(3 * HOUR_MS);
  for (const shardId of CHILDREN)
    assert.equal(shards.machine(shardId).data.rowCounts().rows, Number(shardId === shards.shardOf("a")));
});

test("a child depends neither on the chunks of its parent nor on entries after the seal, and needs that seal", async () => {
  const shards = await filled();
  const notSealed = { code: "DL_ERR_INVALID_OPERATION" };
  await assert.rejects(childOf(await shards.snapshot(), LOWER), notSealed);
  await shards.seal(1);
  const child = Buffer.concat(await childOf(await shards.snapshot(), LOWER));
  await shards.world.run(60_000);
  await shards.operate(1, "hold", { id: "backup", forMs: 1_000 });
  const entries = [
    encodeVersionAnnouncementEntry(7, new Map([["box", 9]])),
    encodeFeatureLevelEntry(5),
    encodeMessagesDeliveredEntry([]),
    encodeFreezeEntry(1, 1),
  ];
  for (const cmd of [...entries, encodeRewindReceivedNumberEntry(1, 19, 0), encodeOutcomesEntry(shards.now, [])])
    shards.machine().update([{ index: shards.machine().index + 1, cmd }]);
  const later = Buffer.concat(await shards.snapshot());
  const random = seededRandom(1);
  for (const most of [1, 5, 300]) {
    const chunks: Uint8Array[] = [];
    for (let at = 0; at < later.length; at += chunks.at(-1)?.length ?? 0)
      chunks.push(later.subarray(at, at + 1 + random.int(most)));
    assert.deepEqual(Buffer.concat(await childOf(chunks, LOWER)), child);
  }
  await assert.rejects(childOf([later], { ...LOWER, splitId: 2 }), notSealed);
});

test("a large parent is worked through in slices, between which other work runs", async () => {
  const shards = new SplitShards([boxOf(1)]);
  const state = encodeValue({ name: "", text: "x".repeat(10_000) }, "state");
  const records = Array.from({ length: 80 }, (_, at) => ({ type: "box", key: `k${at}`, state }));
  await shards.operate(1, "import", { records, replace: false, mode });
  await shards.seal(1);
  let turns = 0;
  const child = await childOf([Buffer.concat(await shards.snapshot())], {
    ...LOWER,
    nextStep: async () => void turns++,
  });
  assert.ok(turns >= 10 && child.every(({ length }) => length < 100_000));
});

test("cut or changed snapshots of a parent and of a child are refused only with typed errors", async () => {
  const shards = await filled(KEYS.slice(-4));
  await shards.seal(1);
  const parent = Buffer.concat(await shards.snapshot());
  const child = Buffer.concat(await childOf([parent], LOWER));
  const random = seededRandom(2);
  const readers = [
    { bytes: parent, read: (bytes: Uint8Array) => childOf([bytes], LOWER) },
    { bytes: child, read: (bytes: Uint8Array) => restored([bytes]) },
  ];
  for (const { bytes, read } of readers) {
    for (let round = 0; round < 1_000; round++) {
      await assert.rejects(read(bytes.subarray(0, bytes.length - 1 - random.int(round % 2 ? 30 : bytes.length))));
      const changed = Uint8Array.from(bytes);
      changed[random.int(round % 4 === 0 ? 60 : bytes.length)] = random.int(256);
      await read(changed).catch((error) => assert.ok(error instanceof MalformedError || isOpError(error), error));
    }
  }
});

test("the readers that make no values agree with those that do", () => {
  const random = seededRandom(3);
  const odd = Buffer.from(new ValueWriter().exact(oddValues()).finish());
  for (let round = 0; round < 3_000; round++) {
    const bytes = Uint8Array.from(odd, (byte) => (round > 0 && random.int(60) === 0 ? random.int(20) : byte));
    const [end, skipped] = (["value", "skipValue"] as const).map((method) => {
      const r = new ValueReader(bytes);
      try {
        r[method]();
        return r.offset;
      } catch (error) {
        return assert.ok(error instanceof MalformedError && round > 0);
      }
    });
    assert.equal(skipped, end);
    const number = (random.int(2 ** 32) - 2 ** 30) * 2 ** random.int(20);
    assert.equal(readSortableNumber(new ValueReader(Buffer.from(encodeSortableNumber(number)))), number);
  }
  for (const key of KEYS)
    assert.equal(hashKeyBytesToSlot(Buffer.from(`<${key}>`), 1, 1 + Buffer.byteLength(key)), hashKeyToSlot(key));
});

test("on disk a child is the same as in memory, and a retired parent opens without its objects", async (t) => {
  const shards = await filled();
  const { children } = await shards.seal(1);
  const parent = await shards.snapshot();
  const opened = async (directory: string): Promise<DiskObjectMachine> => {
    const machine = new DiskObjectMachine(1, new Map(), { directory, cache: new TableCache(20_000) });
    t.after(() => machine.close());
    await machine.open(NEVER);
    return machine;
  };
  const retire = { index: shards.machine().index + 1, cmd: encodeRetireEntry({ splitId: 1, children }) };
  for (const [payload, entries] of [
    [await childOf(parent, LOWER), []],
    [parent, [retire]],
  ] as const) {
    const directory = await tempDir();
    const [memory, disk] = [await restored(payload), await opened(directory)];
    await disk.recoverFromSnapshot(streamOf(payload), NEVER);
    for (const machine of [memory, disk]) await machine.update(entries);
    await disk.close();
    const again = await opened(directory);
    assert.deepEqual([await again.getHash(), again.split], [await memory.getHash(), memory.split]);
    assert.equal(again.counts().size, entries.length === 0 ? 1 : 0);
    await again.close();
  }
});

test("a retired parent gives the space of its file back while it runs, but not while a snapshot reads it", async (t) => {
  const shards = new SplitShards([boxOf(1)]);
  const state = encodeValue({ name: "", text: "x".repeat(500_000) }, "state");
  for (const key of "abcd")
    await shards.operate(1, "import", { records: [{ type: "box", key, state }], replace: false, mode });
  const { children } = await shards.seal(1);
  for (const isRead of [false, true]) {
    const options = { directory: await tempDir(), cache: new TableCache(20_000) };
    const [disk, again] = [new DiskObjectMachine(1, new Map(), options), new DiskObjectMachine(1, new Map(), options)];
    t.after(() => Promise.all([disk.close(), again.close()]));
    const isLarge = (): boolean => statSync(join(options.directory, "data.mdb")).size > 1_000_000;
    const apply = async (cmd: Uint8Array): Promise<void> => {
      await disk.update([{ index: disk.index + 1, cmd }]);
      await disk.sync();
    };
    await disk.open(NEVER);
    await disk.recoverFromSnapshot(streamOf(await shards.snapshot()), NEVER);
    const view = isRead ? disk.prepareSnapshot() : undefined;
    await apply(encodeRetireEntry({ splitId: 1, children }));
    assert.equal(isLarge(), isRead);
    assert.ok(disk[ESTIMATE_STATE_BYTES]() < 100_000, "free pages do not count for its size");
    if (isRead) await disk.saveSnapshot(view, { write: async () => {} }, NEVER);
    await apply(encodeFeatureLevelEntry(5));
    assert.equal(isLarge(), false);
    const hash = await disk.getHash();
    await disk.close();
    await again.open(NEVER);
    assert.equal(await again.getHash(), hash);
  }
});
