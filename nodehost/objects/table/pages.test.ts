/** Pages behave like a Map whose keys are sorted for each scan, with any characters and sizes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { seedsOf } from "../../../test/kit/volume.js";
import { seededRandom } from "../../testkit/seeded-random.js";
import { PackedSortedMap } from "./pages.js";

/** The edges of printable ASCII and of the parts of an escape, and halves of surrogate pairs. */
const UNITS = [0, 1, 0x1f, 0x20, 0x61, 0x7e, 0x7f, 0x80, 0xff, 0x3fff, 0x4000, 0xd83d, 0xde00, 0xe000, 0xffff];

const hexOf = (bytes: Uint8Array | undefined) => bytes && Buffer.from(bytes).toString("hex");

function listOf(view: ReturnType<PackedSortedMap["view"]>): unknown[] {
  const list: unknown[] = [];
  for (const page of view) for (const { key, value } of page) list.push([key, hexOf(value)]);
  return list;
}

for (const seed of seedsOf(2, 40)) {
  test(`seed ${seed}: they agree with a sorted Map, and a view ignores later changes`, () => {
    const [random, pages, model] = [seededRandom(seed), new PackedSortedMap(), new Map<string, string | undefined>()];
    const newKey = (): string => {
      const units = Array.from({ length: random.int(4) }, () => UNITS[random.int(UNITS.length)] ?? 0);
      return (random.int(4) === 0 ? "a common beginning " : "") + String.fromCharCode(...units);
    };
    for (let round = 0; round < 30; round++) {
      const sorted = [...model.keys()].sort();
      const [view, expected] = [pages.view(), sorted.map((key) => [key, model.get(key)])];
      for (let scan = 0; scan < 8; scan++) {
        const [from, to] = [0, 1].map(() => (random.int(3) === 0 ? undefined : newKey()));
        const within = sorted.filter((key) => key >= (from ?? "") && (to === undefined || key < to));
        assert.deepEqual([...pages.keys({ from, to })], within);
        assert.deepEqual([...pages.keys({ from, to, reverse: true })], within.reverse());
      }
      for (let step = 0; step < 400; step++) {
        const key = round < 20 ? newKey() : (sorted[random.int(sorted.length + 1)] ?? "");
        assert.equal(hexOf(pages.get(key)), model.get(key));
        const value = Uint8Array.from({ length: random.int(random.int(2) === 0 ? 8 : 520) }, () => random.int(3) * 127);
        if (random.int(10) < (round < 20 ? 2 : 9) || !PackedSortedMap.fits(key, value.length)) {
          pages.delete(key);
          model.delete(key);
        } else {
          if (!pages.append(key, value)) pages.set(key, value);
          model.set(key, hexOf(value));
        }
        if (step % 2 === 0) assert.equal(hexOf(pages.get(key)), model.get(key));
      }
      assert.deepEqual(listOf(view), expected);
    }
  });
}

test("rising keys are appended, and can be read immediately", () => {
  const pages = new PackedSortedMap();
  const keys = Array.from({ length: 5_000 }, (_, n) => `${n}`).sort();
  for (const key of keys) assert.ok(pages.append(key, Buffer.from(key.repeat(30))));
  for (const key of ["", "4999", "999"]) assert.equal(pages.append(key, Buffer.alloc(0)), false);
  assert.equal(hexOf(pages.get("999")), hexOf(Buffer.from("999".repeat(30))));
  assert.deepEqual([...pages.keys({})], keys);
});

test("an entry of the largest size fits, and one more byte does not", () => {
  for (const [key, bytes] of [
    ["k", 508],
    ["語", 506],
    ["k".repeat(509), 0],
  ] as const) {
    assert.deepEqual([PackedSortedMap.fits(key, bytes), PackedSortedMap.fits(key, bytes + 1)], [true, false]);
    const pages = new PackedSortedMap();
    for (const first of "bdac") pages.set(first + key.slice(1), Buffer.alloc(bytes, first));
    for (const first of "abcd") assert.equal(hexOf(pages.get(first + key.slice(1))), hexOf(Buffer.alloc(bytes, first)));
  }
});
