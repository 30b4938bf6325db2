/** Max-min fairness: sizes that fit stay as they are, and only the largest ones are cut. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { computeMaxMinFairCap } from "./log-monitor.js";

test("one large replica among small ones is the only one above its share", () => {
  assert.equal(computeMaxMinFairCap([1, 700, 2, 3], 640), 634);
  assert.equal(computeMaxMinFairCap([1, 2, 3], 640), Number.POSITIVE_INFINITY);
});

test("equal replicas that do not fit together all exceed their share", () => {
  assert.equal(computeMaxMinFairCap([10, 10, 10, 10], 20), 5);
  assert.equal(computeMaxMinFairCap([1, 10, 10], 20), 9.5);
});
