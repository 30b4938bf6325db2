/** The window depends on the rate of answers, not on the number of calls that clients make. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CallWindow } from "./call-window.js";

/** Answers `perMs` calls per millisecond for one second, each after `latencyMs`. */
function run(window: CallWindow, fromMs: number, perMs: number, latencyMs: number): number {
  for (let ms = fromMs; ms < fromMs + 1_000; ms++) {
    for (let i = 0; i < perMs; i++) window.onAnswer(latencyMs, ms);
    window.measure(ms);
  }
  return fromMs + 1_000;
}

test("the window is the reply rate times the sum of the shortest latency and a short wait", () => {
  const window = new CallWindow();
  assert.equal(window.calls, 1_024);
  let nowMs = run(window, 0, 50, 10);
  const atBest = window.calls;
  assert.ok(atBest > 50 * 100 && atBest < 50 * 150, `${atBest}`);
  // Longer waiting times on a busy host do not increase the window.
  nowMs = run(window, nowMs, 50, 400);
  assert.equal(window.calls, atBest);
  run(window, nowMs, 1, 400);
  assert.equal(window.calls, 1_024, "not below the least that a burst needs");
});

test("half of the window keeps a slow network busy", () => {
  const window = new CallWindow();
  run(window, 0, 20, 300);
  assert.ok(window.calls / 2 >= 20 * 300, `${window.calls}`);
});

test("streams share the window, and each one gets a part", () => {
  const window = new CallWindow();
  assert.deepEqual([window.share(0), window.share(4), window.share(10_000)], [1_024, 256, 16]);
});

test("under overload, the window holds 400 ms of expensive calls, and grows again when calls are only slow", () => {
  const meter = { applicationMs: 0, hasRejectedRecently: false };
  const window = new CallWindow(meter);
  let nowMs = 0;
  const measure = (costMs: number): number => {
    for (let i = 0; i < 25; i++) {
      nowMs += 5;
      window.onAnswer(5, nowMs);
      meter.applicationMs += costMs;
    }
    window.measure(nowMs);
    return window.calls;
  };
  assert.deepEqual([5, 5, 5, 5, 5].map(measure), new Array(5).fill(1_024), "no call was rejected");
  meter.hasRejectedRecently = true;
  assert.deepEqual([0, 5, 5, 5, 0].map(measure), new Array(5).fill(1_024), "a few measurements can be chance");
  assert.deepEqual([5, 5, 5, 5, 0, 0, 0, 0].map(measure), [1_024, 1_024, 1_024, 80, 160, 320, 640, 1_024]);
});
