/** What a table on disk costs: the keys that a queue reads, and the heap of the cache. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import type { KeyRange } from "../../../shared/objects/order.js";
import { tempDir } from "../../../test/kit/temp.js";
import { seededRandom } from "../../testkit/seeded-random.js";
import { createObjectCodec, ROW_CODEC, StoredObject } from "../state/formats/stored-object.js";
import { DiskStore } from "./disk-store.js";
import { LmdbRecordStore } from "./records.js";
import { TableCache } from "./table-cache.js";

const CACHE_BYTES = 1024 * 1024;

setFlagsFromString("--expose-gc");
const collectGarbage: () => void = runInNewContext("gc");
const keyOf = (n: number): string => `${n}`.padStart(6, "0");
const times = <T>(length: number, make: (n: number) => T): T[] => Array.from({ length }, (_, n) => make(n));

function openStore(directory: string): Promise<DiskStore> {
  return DiskStore.open(directory, new TableCache(CACHE_BYTES), () => assert.fail("damaged"));
}

async function rowsOf(t: TestContext, count: number) {
  const store = await openStore(await tempDir());
  t.after(() => store.close());
  const table = store.table(ROW_CODEC);
  for (let n = 0; n < count; n++) table.set("rows", keyOf(n), "job");
  await store.write();
  return { store, table };
}

for (const reverse of [false, true]) {
  test(`taking the ${reverse ? "last" : "first"} row does not pass the deletions that LMDB lacks`, async (t) => {
    const { table } = await rowsOf(t, 2_000);
    const { keys } = LmdbRecordStore.prototype;
    let read = 0;
    t.mock.method(
      LmdbRecordStore.prototype,
      "keys",
      function* (this: LmdbRecordStore, ...args: [number, string, KeyRange]) {
        for (const key of keys.apply(this, args)) {
          read += 1;
          yield key;
        }
      },
    );
    for (let n = 0; n < 1_000; n++) {
      const expected = keyOf(reverse ? 1_999 - n : n);
      assert.deepEqual(table.keys("rows", { reverse }, 1), [expected]);
      table.delete("rows", expected);
    }
    assert.ok(read <= 4 * 1_000, `${read} keys were read`);
  });
}

test("rows that come back among deleted ones are found before, during and after a write", async (t) => {
  const { store, table } = await rowsOf(t, 60);
  const model = new Set(times(60, keyOf));
  const random = seededRandom(1);
  for (let round = 0; round < 40; round++) {
    const writing = round % 2 === 0 ? store.write() : undefined;
    for (let step = 0; step < 40; step++) {
      const [from, reverse] = [keyOf(random.int(60)), random.int(2) === 0];
      const within = [...model].sort().filter((key) => key >= from);
      const keys = table.keys("rows", { from, reverse }, 3);
      assert.deepEqual(keys, (reverse ? within.reverse() : within).slice(0, 3));
      if (random.int(4) === 0) for (const key of keys) assert.equal(table.delete("rows", key), model.delete(key));
      else assert.equal(table.set("rows", from, "job"), model.size < model.add(from).size);
    }
    await writing;
  }
});

function tableOf(fields: number, name: string): Record<string, number> {
  const record: Record<string, number> = {};
  for (let i = 0; i < fields; i++) record[`${name} ${i}`] = i;
  return record;
}

/** States of some kilobytes, by the number of their object. */
const SHAPES: Record<string, (n: number) => unknown> = {
  "one small record": (n) => ({ count: n, name: `name ${n}` }),
  records: (n) => times(40, (i) => ({ id: i, name: `item ${n} ${i}`, price: i + 0.5, isPaid: false, tags: null })),
  "records with many fields": () => times(10, () => tableOf(25, "field")),
  "records with names of their own": (n) => times(40, (i) => ({ [`user ${n} ${i}`]: true })),
  "a record as a table": (n) => tableOf(200, `user ${n}`),
  "records with integer keys": () => times(10, (i) => ({ [900 + i]: 1 })),
  dictionaries: () => times(40, (i) => Object.assign(Object.create(null), { a: i })),
  "empty objects": () => times(300, () => ({})),
  "small integers": () => times(2_000, (i) => i % 100),
  fractions: () => times(1_000, (i) => i + 0.5),
  "pairs of numbers": () => times(100, (i) => [i, i]),
  "empty arrays": () => times(500, () => []),
  "short strings": (n) => times(500, (i) => `${n}-${i}`),
  "a long string": (n) => `${n}`.padEnd(20_000, "x"),
  "a string with one wide character": (n) => `${n}€`.padEnd(10_000, "x"),
  "a Map": (n) => new Map(times(300, (i) => [`${n} ${i}`, i])),
  "small Maps": () => times(100, (i) => new Map([[i, i]])),
  "small Sets": () => times(100, (i) => new Set([i])),
  "short bytes": () => times(100, () => new Uint8Array(4)),
  "long bytes": () => new Uint8Array(20_000),
  bigints: () => times(500, (i) => BigInt(i)),
};

function usedBytes(): number {
  collectGarbage();
  collectGarbage();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}

for (const [name, make] of Object.entries(SHAPES)) {
  test(`a cache full of ${name} takes between a third of its size and twice its size`, async () => {
    const directory = await tempDir();
    const count = name === "one small record" ? 3_000 : 200;
    const writer = await openStore(directory);
    const written = writer.table(createObjectCodec());
    for (let n = 0; n < count; n++) {
      const [key, state] = [keyOf(n), { value: make(n) }];
      const stored = new StoredObject({ type: "t", key, revision: 1, version: 1, size: 0 }, state);
      written.set("t", key, stored);
    }
    await writer.write();
    await writer.close();
    const store = await openStore(directory);
    const table = store.table(createObjectCodec());
    for (let n = 0; n < count; n++) assert.ok(table.get("t", keyOf(n)));
    const full = usedBytes();
    table.release();
    const share = (full - usedBytes()) / CACHE_BYTES;
    await store.close();
    assert.ok(share > 1 / 3 && share < 2, `${share.toFixed(2)} times its size`);
  });
}
