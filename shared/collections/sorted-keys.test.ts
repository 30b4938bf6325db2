/** Keys stay sorted during random changes, compared with a sorted array. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { seededRandom } from "../../nodehost/testkit/seeded-random.js";
import { SortedKeys } from "./sorted-keys.js";

test("keys are returned in order from any key on, across chunks", () => {
  const { int } = seededRandom(7);
  const order = new SortedKeys();
  const model = new Set<string>();
  assert.deepEqual([...order.within({ from: "" })], []);
  for (let step = 0; step < 20_000; step++) {
    const key = String.fromCharCode(int(256)).repeat(int(3)) + int(4_000);
    // Grows to thousands of keys, then shrinks to none.
    const grows = step < 12_000;
    if (model.has(key)) {
      if (!grows || int(3) === 0) {
        model.delete(key);
        order.delete(key);
      }
    } else if (grows) {
      model.add(key);
      order.add(key);
    }
    if (step % 1_000 !== 0) continue;
    const sorted = [...model].sort();
    for (const first of ["", key, sorted.at(-1) ?? "", "\u00ff\u00ff\u00ff"]) {
      const expected = sorted.filter((other) => other >= first);
      assert.deepEqual([...order.within({ from: first })], expected, `from ${JSON.stringify(first)} at step ${step}`);
    }
  }
  for (const key of model) order.delete(key);
  assert.deepEqual([...order.within({ from: "" })], []);
});
