import assert from "node:assert/strict";
import { test } from "node:test";
import { ApplyDelay } from "./apply-delay.js";

test("quick entries between two stalls do not make a replica look fast to other voters", () => {
  const delay = new ApplyDelay();
  delay.begin(1, 0);
  delay.onApplied(1, () => 800);
  for (let index = 2; index < 30; index++) {
    delay.begin(index, 800 + index);
    delay.onApplied(index, () => 801 + index);
  }
  assert.ok(delay.delayMs(900) < 2);
  assert.equal(delay.peakDelayMs(900), 800);
  assert.ok(delay.peakDelayMs(4_000) < 2, "the stall is forgotten");
});

test("the last entries of a backlog, which are only a little late, do not replace its peak", () => {
  const delay = new ApplyDelay();
  delay.begin(1, 0);
  delay.onApplied(1, () => 8_000);
  for (let index = 2; index < 12; index++) {
    delay.begin(index, 8_000 + 150 * (index - 2));
    delay.onApplied(index, () => 8_000 + 150 * (index - 1));
  }
  assert.equal(delay.peakDelayMs(9_500), 8_000);
  assert.ok(delay.peakDelayMs(18_000) < 300, "the backlog is forgotten");
});
