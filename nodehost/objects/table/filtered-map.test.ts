import assert from "node:assert/strict";
import { test } from "node:test";
import { seededRandom } from "../../testkit/seeded-random.js";
import { FilteredMap } from "./filtered-map.js";

test("it agrees with a Map while it grows, shrinks and rebuilds its filter", () => {
  const [random, map, model] = [seededRandom(1), new FilteredMap<number>(), new Map<string, number>()];
  for (let step = 0; step < 40_000; step++) {
    const key = `${["", "k", "語"][random.int(3)]}${random.int(1_000) + (step >> 3) || ""}`;
    assert.equal(map.get(key), model.get(key));
    for (const one of [map, model]) one.set(key, step);
    const isShrinking = step % 10_000 > 7_000;
    if (isShrinking) for (const old of [...model.keys().take(2)]) for (const one of [map, model]) one.delete(old);
  }
  assert.deepEqual([...map], [...model]);
});
