import assert from "node:assert/strict";
import test from "node:test";
import { compare, dropWarmups, type Figure } from "./figures.js";

/** Each list holds the values of the changed build during one start. */
function verdict(figure: Figure, base: number, ...starts: number[][]): string | undefined {
  const toPair = (value: number) => ({ base: { [figure]: base }, changed: { [figure]: value } });
  return compare(starts.map((values) => values.map(toPair)))[0]?.verdict;
}

test("lower throughput and longer durations are worse", () => {
  assert.equal(verdict("perSecond", 100, [70, 72, 68]), "WORSE");
  assert.equal(verdict("perSecond", 100, [0, 0, 0]), "WORSE");
  assert.equal(verdict("perSecond", 100, [140, 150, 145]), "better");
  assert.equal(verdict("tookMs", 100, [140, 150, 145]), "WORSE");
  assert.equal(verdict("tookMs", 100, [70, 72, 68]), "better");
});

test("small differences are not marked, even without noise", () => {
  assert.equal(verdict("perSecond", 100, [95, 95, 95]), "");
  assert.equal(verdict("medianMs", 1, [2, 2, 2]), "");
  assert.equal(verdict("failed", 0, [0, 0, 0]), "");
});

test("an outlier, or starts that disagree, are reported as noise", () => {
  assert.equal(verdict("tookMs", 100, [100, 95, 900]), "noisy");
  assert.equal(verdict("perSecond", 100, [50, 50, 50, 50], [100, 100, 100, 100]), "noisy");
});

test("a single failed call is worse if the other build has none", () => {
  assert.equal(verdict("failed", 0, [0, 0, 0, 1]), "WORSE");
  assert.equal(verdict("failed", 20, [20, 19, 21]), "");
});

test("the warm-up contributes its failed calls and nothing else", () => {
  const cold = { base: { perSecond: 9, failed: 0 }, changed: { perSecond: 1, failed: 7 } };
  const warm = { base: { perSecond: 50, failed: 0 }, changed: { perSecond: 50, failed: 0 } };
  assert.deepEqual(dropWarmups([cold, warm, warm], 1), [{ ...warm, changed: { perSecond: 50, failed: 7 } }, warm]);
});
