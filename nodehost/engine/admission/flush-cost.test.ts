import assert from "node:assert/strict";
import { test } from "node:test";
import { FlushCost } from "./flush-cost.js";

const SIZES = [100_000, 300_000, 150_000, 600_000, 200_000];

function appendAll(cost: FlushCost, sizes: readonly number[], flushMs: number, bytesPerMs: number): number {
  for (const bytes of sizes) cost.onAppend(bytes, flushMs + bytes / bytesPerMs);
  return Math.round(cost.ms);
}

test("large appends of different sizes tell a slow flush from a low bandwidth", () => {
  for (const flushMs of [0, 5, 350]) {
    for (const bytesPerMs of [600, 2_000, 1e9])
      assert.equal(appendAll(new FlushCost(), SIZES, flushMs, bytesPerMs), flushMs);
  }
});

test("two small appends show that flushes have become slow, or fast again", () => {
  const cost = new FlushCost();
  const estimates = [1, 200, 1].map((flushMs) => appendAll(cost, [100, 100], flushMs, 1e9));
  assert.deepEqual(estimates, [1, 200, 1]);
});

test("a single slow append does not raise the estimate", () => {
  for (const slowBytes of [0, 50_000, 900_000]) {
    const cost = new FlushCost();
    appendAll(cost, SIZES, 20, 2_000);
    const estimates = [appendAll(cost, [slowBytes], 500, 2_000), appendAll(cost, [400_000], 20, 2_000)];
    assert.ok(Math.max(...estimates) <= 20, `${estimates} ms after a slow append of ${slowBytes} bytes`);
    assert.equal(appendAll(cost, SIZES, 20, 2_000), 20);
  }
});

test("appends of equal size between two comparisons do not make the estimate start again", () => {
  const cost = new FlushCost();
  for (const bytes of [100_000, 400_000, 400_000, 400_000, 400_000]) cost.onAppend(bytes, 200);
  assert.equal(cost.ms, 0);
  cost.onAppend(100_000, 200);
  assert.equal(cost.ms, 200);
  cost.onAppend(100_000, 5);
  assert.equal(cost.ms, 5);
});
