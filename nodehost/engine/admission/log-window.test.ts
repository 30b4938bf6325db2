import assert from "node:assert/strict";
import { test } from "node:test";
import { LogAdmissionWindow } from "./log-window.js";

test("light traffic before a burst does not lower the limit for that burst", () => {
  const window = new LogAdmissionWindow("replica", { ms: 0 });
  let position = 0;
  let nowMs = 0;
  const pass = (size: number, tookMs: number): void => {
    window.enter(++position, size, nowMs);
    nowMs += tookMs;
    window.leave(position, () => nowMs);
  };
  for (let i = 0; i < 40; i++) pass(1_000, 130);
  // The log shows that it can process 7.5 MB per second.
  pass(1_125_000, 150);
  pass(4_500_000, 600);
  const call = { timeoutMs: 2_000, deadlineMs: nowMs + 2_000 };
  window.enter(++position, 3_000_000, nowMs);
  // A call that has waited for most of its timeout begins an overload, so the limit applies.
  assert.equal(window.hasCapacity({ ...call, deadlineMs: nowMs + 300 }, 300_000, nowMs), false);
  assert.equal(window.hasCapacity(call, 300_000, nowMs), true);
  window.enter(++position, 12_000_000, nowMs);
  assert.equal(window.hasCapacity(call, 300_000, nowMs), false);
});

/** Returns a window whose log has shown a queue. It processes 1,000 bytes per ms, and now holds `workMs` of work. */
function queuedWindow(owner: "host" | "replica", workMs: number) {
  const window = new LogAdmissionWindow(owner, { ms: 0 });
  let nowMs = 0;
  // The latency grows while the throughput stays the same.
  for (const tookMs of [1, 2, 4, 8].map((factor) => (factor * workMs) / 18)) {
    window.enter(tookMs, 1_000 * tookMs, nowMs);
    nowMs += tookMs;
    window.leave(tookMs, () => nowMs);
  }
  window.enter(workMs, 1_000 * workMs, nowMs);
  const takes = (timeoutMs: number, { stalledMs = 0, leftMs = timeoutMs } = {}): boolean =>
    window.hasCapacity({ timeoutMs, deadlineMs: nowMs + stalledMs + leftMs }, 1_000, nowMs + stalledMs);
  return { window, nowMs, takes };
}

test("a short timeout counts only in the window of a replica, and only while its log has a queue", () => {
  assert.equal(queuedWindow("replica", 900).takes(800), false);
  assert.equal(queuedWindow("replica", 900).takes(1_200), true, "the command is in time");
  assert.equal(queuedWindow("replica", 900).takes(800, { stalledMs: 500 }), true, "a stall");
  assert.equal(queuedWindow("replica", 360).takes(300), true, "the timeout counts as 500 ms");
  assert.equal(queuedWindow("host", 900).takes(800), true);
});

test("an overloaded replica fills its log with 200 ms of work, even for a caller with little time left", () => {
  const { window, nowMs, takes } = queuedWindow("replica", 900);
  assert.equal(takes(2_000, { leftMs: 300 }), false, "this begins the overload");
  window.forget(900, 900);
  window.enter(901, 190_000, nowMs);
  assert.equal(takes(2_000, { leftMs: 300 }), true);
  window.enter(902, 20_000, nowMs);
  assert.equal(takes(2_000, { leftMs: 300 }), false);
});
