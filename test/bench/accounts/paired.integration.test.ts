import assert from "node:assert/strict";
import test from "node:test";
import { meanRatio } from "./paired.js";

const rounded = (repetitions: number[][]) => Object.values(meanRatio(repetitions)).map((value) => value.toFixed(3));

test("twice and half as fast cancel out, and the error is that of the mean", () => {
  assert.deepEqual(rounded([[2, 0.5]]), ["1.000", Math.LN2.toFixed(3)]);
  assert.deepEqual(rounded([[1.5, 1.5, 1.5]]), ["1.500", "0.000"]);
});

test("many blocks do not hide that two starts disagree", () => {
  assert.deepEqual(rounded([new Array(50).fill(2), new Array(50).fill(0.5)]), ["1.000", Math.LN2.toFixed(3)]);
});
