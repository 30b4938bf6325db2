/** Tests the slots of keys against zlib, and the ranges that shards own. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { firstSlotOfNthEqualRange, hashKeyToSlot, KEYSPACE_SLOT_COUNT } from "./slots.js";

test("the slot of a key never changes", () => {
  // CRC-32 of the UTF-8 bytes by Python's zlib, modulo 16,384.
  const known = { "": 0, alice: 15431, 123456789: 14630, "größe-€-🥁": 11154 };
  for (const [key, slot] of Object.entries(known)) assert.equal(hashKeyToSlot(key), slot, key);
});

test("ranges cover every slot once, and differ by at most one slot", () => {
  for (const count of [1, 3, 16, 1_000, KEYSPACE_SLOT_COUNT]) {
    const sizes = Array.from(
      { length: count },
      (_, i) => firstSlotOfNthEqualRange(i + 1, count) - firstSlotOfNthEqualRange(i, count),
    );
    assert.deepEqual(
      [firstSlotOfNthEqualRange(0, count), firstSlotOfNthEqualRange(count, count)],
      [0, KEYSPACE_SLOT_COUNT],
    );
    assert.ok(Math.max(...sizes) - Math.min(...sizes) <= 1, `${count} ranges`);
  }
});
