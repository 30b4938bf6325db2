/** The map behaves like a Map whose keys are sorted for each scan, and its memory follows its data. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { BlockPool } from "../../../shared/env/block-pool.js";
import { seedsOf } from "../../../test/kit/volume.js";
import { seededRandom } from "../../testkit/seeded-random.js";
import { PackedSortedMap } from "./packed-sorted-map.js";
import { type Page, PageReader } from "./page.js";

/** The edges of printable ASCII and of the parts of an escape, and halves of surrogate pairs. */
const UNITS = [0, 1, 0x1f, 0x20, 0x61, 0x7e, 0x7f, 0x80, 0xff, 0x3fff, 0x4000, 0xd83d, 0xde00, 0xe000, 0xffff];

const hexOf = (bytes: Uint8Array | undefined) => bytes && Buffer.from(bytes).toString("hex");

function* entriesOf(view: Iterable<Page>): Generator<[string, string | undefined]> {
  for (const page of view) {
    for (const reader = new PageReader(page); reader.next();) yield [reader.key, hexOf(reader.value())];
  }
}

for (const seed of seedsOf(1, 40)) {
  test(`seed ${seed}: it agrees with a sorted Map, and views that are read slowly ignore later changes`, () => {
    const [random, pool, model] = [seededRandom(seed), new BlockPool(), new Map<string, string | undefined>()];
    const map = new PackedSortedMap(pool);
    const newKey = (): string => {
      const units = Array.from({ length: random.int(4) }, () => UNITS[random.int(UNITS.length)] ?? 0);
      return (random.int(4) === 0 ? "a common beginning " : "") + String.fromCharCode(...units);
    };
    const change = (key: string, deletes: number): void => {
      assert.equal(hexOf(map.get(key)), model.get(key));
      const length = (random.int(3) === 0 && map.lengthOf(key)) || random.int(random.int(2) === 0 ? 8 : 520);
      const value = Uint8Array.from({ length }, () => random.int(3) * 127);
      if (random.int(10) < deletes || !PackedSortedMap.fits(key, length)) {
        map.delete(key);
        model.delete(key);
      } else {
        if (!map.append(key, value)) map.set(key, value);
        model.set(key, hexOf(value));
      }
      if (random.int(2) === 0) assert.equal(hexOf(map.get(key)), model.get(key));
    };
    const readers: { entries: Iterator<unknown>; expected: unknown[] }[] = [];
    const advance = ({ entries, expected }: (typeof readers)[number]): void =>
      assert.deepEqual(entries.next().value, expected.pop());
    for (let round = 0; round < 30; round++) {
      const sorted = [...model.keys()].sort();
      readers.push({ entries: entriesOf(map.view()), expected: sorted.map((key) => [key, model.get(key)]).reverse() });
      for (let scan = 0; scan < 8; scan++) {
        const [from, to] = [0, 1].map(() => (random.int(3) === 0 ? undefined : newKey()));
        const within = sorted.filter((key) => key >= (from ?? "") && (to === undefined || key < to));
        assert.deepEqual([...map.keys({ from, to })], within);
        assert.deepEqual([...map.keys({ from, to, reverse: true })], within.reverse());
      }
      for (let step = 0; step < 400; step++) {
        if (round < 20) change(step % 8 === 0 ? `\uffff\uffff\uffff${round + 10}${step + 100}` : newKey(), 2);
        else change(sorted[random.int(sorted.length + 1)] ?? "", 9);
        for (const reader of readers.slice(-3)) advance(reader);
        if (random.int(20) === 0) pool.compact();
      }
    }
    for (const key of model.keys()) map.delete(key);
    for (const reader of readers) for (let left = reader.expected.length; left >= 0; left--) advance(reader);
    assert.equal(pool.bytes, 0);
  });
}

function filled(count: number, valueBytes: number) {
  const pool = new BlockPool();
  const [map, keys] = [new PackedSortedMap(pool), Array.from({ length: count }, (_, n) => `${n}`).sort()];
  for (const key of keys) assert.ok(map.append(key, Buffer.alloc(valueBytes, key)));
  map.endAppending();
  return { pool, map, keys };
}

test("rising keys are appended, and can be read immediately", () => {
  const { map, keys } = filled(5_000, 90);
  for (const key of ["", "4999", "999"]) assert.equal(map.append(key, Buffer.alloc(0)), false);
  assert.ok(map.append("a", Buffer.from("last")));
  assert.deepEqual([map.get("a"), map.get("999")], [Buffer.from("last"), Buffer.alloc(90, "9")]);
  assert.deepEqual([...map.keys({})], [...keys, "a"]);
});

test("an entry of the largest size fits, and one more byte does not", () => {
  for (const [key, bytes] of [
    ["k", 508],
    ["語", 506],
    ["k".repeat(509), 0],
  ] as const) {
    assert.deepEqual([PackedSortedMap.fits(key, bytes), PackedSortedMap.fits(key, bytes + 1)], [true, false]);
    const [map, firsts] = [new PackedSortedMap(new BlockPool()), "qwertzuiopasdfghjklyxcvbnm"];
    for (const first of firsts) map.set(first + key.slice(1), Buffer.alloc(bytes, first));
    for (const first of firsts) assert.equal(hexOf(map.get(first + key.slice(1))), hexOf(Buffer.alloc(bytes, first)));
  }
});

test("a map of one entry takes three bytes more than its key and value", () => {
  assert.equal(filled(1, 10).pool.bytes, 14);
});

test("a value that was read is not overwritten by a later write", () => {
  const { map } = filled(1, 10);
  const value = map.get("0");
  map.set("0", Buffer.alloc(10));
  assert.deepEqual(value, Buffer.alloc(10, "0"));
});

test("a stalled view holds one copy of the pages at most, and frees them as it advances or closes", () => {
  const { pool, map, keys } = filled(2_000, 100);
  const [bytes, view] = [pool.bytes, map.view()];
  for (let round = 0; round < 3; round++) for (const key of keys) map.set(key, Buffer.alloc(100, round));
  // A saved entry has one more byte.
  assert.equal(pool.bytes, 2 * bytes + keys.length);
  const entries = entriesOf(view);
  for (let left = keys.length / 2; left > 0; left--) entries.next();
  assert.ok(pool.bytes < 1.55 * bytes, `${pool.bytes} of ${bytes}`);
  view.close();
  assert.equal(pool.bytes, bytes);
  assert.throws(() => [...entries], { name: "AssertionError" });
});

test("a stalled view holds only the entries that have changed", () => {
  const { pool, map, keys } = filled(2_000, 100);
  const [bytes, view] = [pool.bytes, map.view()];
  for (const [at, key] of keys.entries()) if (at % 10 === 0) map.set(key, Buffer.alloc(100));
  assert.ok(pool.bytes < 1.11 * bytes, `${pool.bytes} of ${bytes}`);
  view.close();
});

test("a view has all entries of a map that was emptied", () => {
  const { map, keys } = filled(2_000, 500);
  const view = map.view();
  for (const key of keys) map.delete(key);
  assert.deepEqual(
    [...entriesOf(view)],
    keys.map((key) => [key, hexOf(Buffer.alloc(500, key))]),
  );
});

test("a view outlives the release of its map", () => {
  const { pool, map, keys } = filled(500, 100);
  const view = map.view();
  map.release();
  assert.deepEqual([Array.from(entriesOf(view), ([key]) => key), pool.bytes], [keys, 0]);
});

for (const order of ["ascending", "descending"]) {
  test(`pages are merged when nine in ten keys are deleted in ${order} order`, () => {
    const { pool, map, keys } = filled(5_000, 100);
    for (const [at, key] of (order === "ascending" ? keys : keys.toReversed()).entries())
      if (at % 10 > 0) map.delete(key);
    const meanPageBytes = pool.bytes / [...map.view()].length;
    assert.ok(meanPageBytes > 4_000, `${meanPageBytes}`);
  });
}
