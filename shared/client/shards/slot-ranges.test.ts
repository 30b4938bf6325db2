/** `SlotRanges` against a plain array of slots. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../../test/kit/fast-check.js";
import { KEYSPACE_SLOT_COUNT } from "../../codec/slots.js";
import { SlotRanges } from "./slot-ranges.js";

const SLOTS = [0, 1, 2, 3, 100, 101, 8_191, 8_192, KEYSPACE_SLOT_COUNT - 2, KEYSPACE_SLOT_COUNT - 1];
const slot = fc.constantFrom(...SLOTS);

test("any sequence of assignments gives the same shards as an array", async () => {
  const assignments = fc.array(fc.tuple(fc.integer({ min: 1, max: 3 }), slot, slot), { maxLength: 8 });
  await fc.assert(
    fc.property(assignments, slot, slot, (steps, a, b) => {
      const [ranges, model] = [new SlotRanges(), new Uint8Array(KEYSPACE_SLOT_COUNT)];
      for (const [shardId, x, y] of steps) {
        ranges.assign(shardId, Math.min(x, y), Math.max(x, y));
        model.fill(shardId, Math.min(x, y), Math.max(x, y) + 1);
      }
      for (const at of [...SLOTS, 50, 9_000]) assert.equal(ranges.at(at), model[at]);
      assert.equal(ranges.hasGaps, model.includes(0));
      const [first, last] = [Math.min(a, b), Math.max(a, b)];
      const isHeld = model.subarray(first, last + 1).every((shardId) => shardId === 1);
      assert.equal(ranges.holds(1, first, last), isHeld);
    }),
  );
});
