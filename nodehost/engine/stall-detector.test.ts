/** StallDetector: what counts as a stall of this process, and which deadlines are postponed after it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { StallDetector } from "./stall-detector.js";

test("an election deadline is extended once, if it passed during a stall of at least half an election timeout (P52)", () => {
  const watch = new StallDetector(50, 0);
  for (let nowMs = 50; nowMs <= 1_000; nowMs += 50) assert.equal(watch.note(nowMs, "tick"), false);
  assert.equal(watch.note(1_100, "tick"), false, "a late tick is no stall");
  assert.equal(watch.excuses(1_050, 100), false);
  assert.equal(watch.note(6_100, "tick"), true);
  assert.equal(watch.excuses(1_100, 500), false, "was due before");
  assert.equal(watch.excuses(1_101, 500), true);
  assert.equal(watch.excuses(6_100, 500), true);
  assert.equal(watch.excuses(6_101, 500), false, "falls due after");
  assert.equal(watch.excuses(3_000, 20_000), false, "too short for such a timeout");
  assert.equal(watch.note(6_150, "tick"), false);
  assert.equal(watch.note(9_000, "tick"), true);
  assert.equal(watch.excuses(6_000, 500), false, "the stall before the last one");
});

test("a long round of the event loop counts as two ticks towards election timeouts, whenever its turns run", () => {
  const watch = new StallDetector(50, 0);
  watch.note(90, "tick");
  assert.equal(watch.lostMs, 0);
  for (const nowMs of [170, 250]) watch.note(nowMs, "turn");
  assert.equal(watch.lostMs, 60);
  watch.note(330, "tick");
  watch.note(380, "tick");
  assert.equal(watch.lostMs, 140);
});
