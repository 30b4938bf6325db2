/** A table of objects gives the same values, views and hashes with any budget, and knows what it takes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { BlockPool } from "../../../shared/env/block-pool.js";
import {
  decodeValue,
  EXACT_ENCODING,
  encodeWith,
  type PlainObjectOrArray,
  ValueWriter,
} from "../../../shared/objects/value.js";
import { seedsOf } from "../../../test/kit/volume.js";
import { seededRandom } from "../../testkit/seeded-random.js";
import {
  createObjectCodec,
  EncodedObjectReader,
  ROW_CODEC,
  StoredObject,
  writeObject,
} from "../state/formats/stored-object.js";
import { MemoryRowTable } from "./memory-row-table.js";
import { MemoryObjectTable } from "./object-table.js";
import { latin1Of, writeEntryFrame } from "./port.js";
import { TableCache } from "./table-cache.js";

const MIB = 1024 * 1024;
const times = <T>(length: number, make: (n: number) => T): T[] => Array.from({ length }, (_, n) => make(n));

function open(cacheBytes: number) {
  const [cache, kind] = [new TableCache(cacheBytes), createObjectCodec()];
  const calls = { decode: 0, encode: 0 };
  const counting: typeof kind = {
    ...kind,
    decode(...args) {
      calls.decode += 1;
      return kind.decode(...args);
    },
    encode(value) {
      calls.encode += 1;
      return kind.encode(value);
    },
  };
  const pool = new BlockPool();
  return { cache, calls, pool, table: new MemoryObjectTable(counting, cache, pool) };
}

/** `size` is the bound that the changes of the object have added up to. */
function storedOf(
  key: string,
  state: PlainObjectOrArray,
  size = encodeWith(state, "", EXACT_ENCODING).length,
): StoredObject {
  return new StoredObject({ type: "a", key, revision: 1, version: 1, size }, state);
}

function put(table: MemoryObjectTable<StoredObject>, key: string, state: PlainObjectOrArray, size?: number): void {
  table.set("a", key, storedOf(key, state, size));
}

function assertNear(bytes: number, expected: number): void {
  assert.ok(Math.abs(bytes - expected) < 0.1 * expected, `${bytes}, expected about ${expected}`);
}

const STATES: readonly ((n: number) => PlainObjectOrArray)[] = [
  (n) => ({ z: n, 7: -0, a: undefined, 3: [1.5, null] }),
  (n) => ({ text: "é😀\ud800".repeat(n), at: new Date(n), big: -BigInt(n) }),
  (n) => ({ map: new Map([[n, new Set(["b", "a"])]]), dictionary: Object.assign(Object.create(null), { y: 1, x: 2 }) }),
  (n) => Object.assign(new Array(n + 2), { [n]: "after holes" }),
  (n) => ({ bytes: new Uint8Array(40 * n).fill(n) }),
  (n) => ({ text: "語".repeat(20 * n) }),
];

for (const cacheBytes of [0, 20_000, 64 * MIB]) {
  test(`with a budget of ${cacheBytes} bytes it agrees with a Map, and its views and hashes ignore later changes`, async () => {
    const { table, cache } = open(cacheBytes);
    const [random, model, kind] = [seededRandom(1), new Map<string, StoredObject>(), createObjectCodec()];
    const lineOf = (key: string, bytes: Uint8Array): string => `${key} ${Buffer.from(bytes).toString("hex")}`;
    for (let round = 0; round < 20; round++) {
      const [before, view, hash] = [new Map(model), table.view(), table.hash()];
      for (let step = 0; step < 300; step++) {
        const [key, choice] = [`${random.int(200)}`, random.int(10)];
        const stored = storedOf(key, STATES[random.int(STATES.length)]?.(random.int(60)) ?? {});
        if (choice < 3) {
          const [found, expected] = [table.get("a", key)?.state, model.get(key)?.state];
          assert.deepEqual([found, Object.keys(found ?? {})], [expected, Object.keys(expected ?? {})]);
        } else if (choice < 5) assert.equal(table.delete("a", key), model.delete(key));
        else if (choice < 9) assert.equal(table.set("a", key, stored), model.size < model.set(key, stored).size);
        else cache.tidy();
      }
      const expected = [...before].map(([key, stored]) => lineOf(key, kind.encode(stored)));
      assert.deepEqual(Array.from(view, ({ key, value }) => lineOf(key, value)).sort(), expected.sort());
      assert.equal(
        await hash,
        [...before].reduce((sum, [key, stored]) => (sum + kind.hash("a", key, stored)) | 0, 0),
      );
      assert.deepEqual(table.keys("a", {}, 1_000), [...model.keys()].sort());
    }
    for (const key of model.keys()) table.delete("a", key);
    assert.deepEqual([cache.bytes, ...Object.values(table.footprint)], [0, 0, 0, 0, 0]);
  });
}

/** Starts a snapshot of the table. `step` writes some frames, and compares them with the model after the last. */
function beginSaving(table: MemoryObjectTable<StoredObject>, model: ReadonlyMap<string, StoredObject>) {
  const [view, w] = [table.view(), new ValueWriter()];
  const steps = view.writeFrames?.(w)[Symbol.iterator]() ?? assert.fail();
  const expected = Array.from(model.values(), (stored) => latin1Of(writeObject(new ValueWriter(), stored).finish()));
  return (): boolean => {
    if (steps.next().done !== true) return true;
    view.close();
    const [bytes, frames] = [Buffer.from(w.finish()), [] as string[]];
    for (let at = 0; at < bytes.length; at += 4 + bytes.readUInt32LE(at))
      frames.push(bytes.toString("latin1", at + 4, at + 4 + bytes.readUInt32LE(at)));
    assert.deepEqual([view.length, frames.sort()], [expected.length, expected.sort()]);
    return false;
  };
}

for (const seed of seedsOf(2, 30)) {
  test(`seed ${seed}: overlapping snapshots hold the state of their start, while objects change and pages move`, () => {
    const { table, cache, pool } = open(seed % 2 === 0 ? 0 : 100_000);
    const [random, model] = [seededRandom(seed), new Map<string, StoredObject>()];
    let saves: (() => boolean)[] = [];
    for (let step = 0; step < 12_000; step++) {
      const key = `${["", "é", "a long beginning "][random.int(3)]}${random.int(random.int(4) === 0 ? 5 : 500)}`;
      assert.deepEqual(table.get("a", key)?.state, model.get(key)?.state);
      const stored = storedOf(key, { step, list: times(random.int(20) === 0 ? 300 : 40 * random.int(3), Number) });
      if (random.int(10) < (step % 6_000 < 4_000 ? 1 : 9)) assert.equal(table.delete("a", key), model.delete(key));
      else assert.equal(table.set("a", key, stored), model.size < model.set(key, stored).size);
      if (random.int(400) === 0) saves.push(beginSaving(table, model));
      if (random.int(10) === 0) saves = saves.filter((save) => save());
      if (random.int(50) > 0) continue;
      cache.tidy();
      pool.compact();
    }
    table.release();
    while (saves.length > 0) saves = saves.filter((save) => save());
    assert.deepEqual([pool.bytes, cache.bytes], [0, 0]);
  });
}

test("a hash that fails releases its pages", async () => {
  const { table, pool } = open(0);
  for (let n = 0; n < 2_000; n++) put(table, `${n}`, { text: "x".repeat(100) });
  await assert.rejects(
    table.hash(() => Promise.reject(new RangeError())),
    RangeError,
  );
  table.release();
  assert.equal(pool.bytes, 0);
});

test("loading, saving and hashing decode nothing, and an object in use is not encoded at each change", async () => {
  const { table, calls } = open(MIB);
  const kind = createObjectCodec();
  for (let n = 0; n < 100; n++)
    table.load({ prefix: "a", key: `${n}`, value: kind.encode(storedOf(`${n}`, { n })) }, 0);
  assert.equal([...table.view()].length, 100);
  await table.hash();
  assert.deepEqual(calls, { decode: 0, encode: 0 });
  for (let n = 0; n < 1_000; n++) put(table, "7", { n, was: table.get("a", "7")?.revision }, 10 + 4 * n);
  assert.ok(calls.decode === 1 && calls.encode <= 20, JSON.stringify(calls));
  assert.equal(table.coldChanges, 1);
});

test("a scan of far more objects than the cache holds leaves the hot ones decoded", () => {
  const { table, calls, cache } = open(MIB);
  const hot = times(500, (n) => `hot ${n}`);
  for (const key of [...hot, ...times(50_000, String)]) put(table, key, { key });
  for (let round = 0; round < 100; round++) for (const key of hot) table.get("a", key);
  for (let n = 0; n < 20_000; n++) table.get("a", `${n}`);
  calls.decode = 0;
  for (const key of hot) table.get("a", key);
  assert.equal(calls.decode, 0);
  assert.ok(cache.bytes <= MIB);
});

for (const [count, reads] of [
  [20_000, 2],
  [140_000, 5],
] as const) {
  test(`a cache with spare capacity keeps few of ${count} objects that are used once, and those read ${reads} times`, () => {
    const { table, calls, cache } = open(1_024 * MIB);
    const keys = times(count, String);
    for (const key of keys) put(table, key, { key });
    const bytesOfFirstUse = cache.bytes;
    for (const key of keys) put(table, key, { key, was: table.get("a", key)?.revision });
    assertNear(cache.bytes, bytesOfFirstUse);
    const read = keys.slice(-10_000);
    for (let round = 0; round < reads; round++) {
      calls.decode = 0;
      for (const key of read) table.get("a", key);
    }
    assert.ok(
      calls.decode < 100 && cache.bytes > 1.5 * bytesOfFirstUse,
      `${calls.decode} ${cache.bytes} ${bytesOfFirstUse}`,
    );
    table.release();
    assert.equal(cache.values, 0);
  });
}

test("objects that are not used are encoded within two minutes, and a smaller budget is met in steps", () => {
  const { table, cache } = open(200 * MIB);
  for (let n = 0; n < 300; n++) put(table, `${n}`, { items: times(1_000, (i) => ({ i })) });
  const full = cache.bytes;
  cache.bytesMax = full / 4;
  cache.tidy();
  assert.ok(cache.bytes < full && cache.bytes > full / 4, `${cache.bytes} of ${full}`);
  const { state } = table.get("a", "299") ?? assert.fail();
  for (let call = 0; call < 1_200; call++) {
    cache.tidy();
    assert.equal(table.get("a", "299")?.state, state);
  }
  assertNear(cache.bytes, full / 300);
});

test("an object whose string would take more heap stays a tree, whether it is evicted or loaded", () => {
  for (const [state, heapBytes, outsideBytes] of [
    [{ bytes: new Uint8Array(900_000) }, 600, 900_000],
    [{ text: "語".repeat(100_000) }, 200_000, 0],
  ] as const) {
    const [changed, loaded] = [open(0), open(0)];
    put(changed.table, "k", decodeValue(encodeWith(state, "", EXACT_ENCODING)) as PlainObjectOrArray);
    changed.cache.tidy();
    for (const entry of changed.table.view()) loaded.table.load(entry, heapBytes);
    for (const { table, cache } of [changed, loaded]) {
      const { footprint } = table;
      assert.ok(Math.abs(footprint.heapBytes - heapBytes) < 600, `${footprint.heapBytes}`);
      assert.deepEqual([footprint.outsideBytes, table.get("a", "k")?.state, cache.bytes], [outsideBytes, state, 0]);
    }
  }
});

for (const seed of seedsOf(3, 40)) {
  test(`seed ${seed}: raw entries load and save like decoded ones, in any order and with any key`, () => {
    const random = seededRandom(seed);
    const pick = <T>(items: readonly T[]): T => items[random.int(items.length)] as T;
    const keyOf = () =>
      times(random.int(6), () =>
        pick(random.int(20) === 0 ? ["\0", "\x7f", "é", "語", "k".repeat(150)] : [..." 0az~"]),
      );
    const keys = times(3_000, () => keyOf().join("")).sort();
    // Only the end is unordered, because no key is appended after a higher one.
    keys.push(...times(100, () => keyOf().join("")));
    const textOf = () => "x".repeat(random.int(seed % 2 === 0 && random.int(500) === 0 ? 900 : 260));
    const [plain, raw, reader] = [open(MIB), open(MIB), new EncodedObjectReader()];
    let rawCount = 0;
    for (const key of keys) {
      const frame = Buffer.from(writeObject(new ValueWriter().u8(0), storedOf(key, { text: textOf() })).finish());
      reader.read(frame, 1, frame.length);
      plain.table.load(reader, reader.leastHeapBytes);
      if (raw.table.loadRaw(reader.prefix, reader)) rawCount += 1;
      else raw.table.load(reader, reader.leastHeapBytes);
    }
    assert.ok(rawCount > 0);
    const stateOf = ({ table, cache }: typeof raw) => [{ ...table.footprint }, table.counts(), cache.values];
    assert.deepEqual(stateOf(raw), stateOf(plain));
    // The second change of a cached value leaves its page outdated.
    for (const key of times(200, () => pick(keys)))
      for (const { table } of [plain, raw]) for (const n of [1, 2]) put(table, key, { n });
    const [expected, found, codec] = [new ValueWriter(), new ValueWriter(), createObjectCodec()];
    for (const _step of raw.table.view().writeFrames?.(found) ?? assert.fail());
    for (const { prefix, key } of plain.table.view())
      writeEntryFrame(expected, { prefix, key, value: codec.encode(plain.table.get(prefix, key) ?? assert.fail()) });
    assert.ok(found.equals(expected.finish()));
  });
}

test("a long text stays a tree, so that a view of it holds no second copy", () => {
  const [changed, loaded] = [open(64 * MIB), open(0)];
  put(changed.table, "k", { text: "x".repeat(500_000) });
  const value = changed.table.get("a", "k");
  const view = changed.table.view();
  changed.cache.bytesMax = 0;
  changed.cache.tidy();
  assert.equal(changed.cache.bytes, 0);
  assert.equal(changed.table.get("a", "k"), value);
  for (const entry of view) loaded.table.load(entry, 500_100);
  assert.deepEqual([loaded.table.get("a", "k")?.state, loaded.cache.bytes], [value?.state, 0]);
});

test("texts of medium size count the gaps that they leave in pages", () => {
  const { table } = open(0);
  for (let n = 0; n < 10; n++) put(table, `${n}`, { text: "x".repeat(90_000) });
  assertNear(table.footprint.heapBytes + table.footprint.gapBytes, 10 * 128 * 1024);
});

test("objects that change often count with their real size", () => {
  for (const cacheBytes of [0, 64 * MIB]) {
    const { table, cache } = open(cacheBytes);
    for (let i = 0; i < 5_000; i++) put(table, `${10_000 + i}`, { text: "x".repeat(i < 2_500 ? 500 : 1_500) }, MIB);
    cache.tidy();
    assertNear(table.footprint.encodedBytes, 5_000_000);
  }
});

test("an object that grows while it is in use counts with its size", () => {
  const { table } = open(64 * MIB);
  for (let n = 1; n <= 1_000; n++) put(table, "k", { text: "x".repeat(100 * n) });
  assert.ok(table.footprint.encodedBytes > 85_000, `${table.footprint.encodedBytes}`);
});

test("rows count with their keys, as they are set, replaced and deleted", () => {
  const table = new MemoryRowTable(ROW_CODEC);
  table.set("rows", "ab", "x".repeat(2_000_000));
  table.set("rows", "c", "xyz");
  table.set("timers", "d", "");
  assert.equal(table.footprint.encodedBytes, 2_000_007);
  table.set("rows", "ab", "x");
  table.delete("rows", "c");
  assert.equal(table.footprint.encodedBytes, 4);
});
