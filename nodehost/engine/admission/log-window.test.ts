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

/** Returns whether a log that holds 900 ms of work takes a command, after it has made no progress for `stalledMs`. */
function takesCommand(owner: "host" | "replica", timeoutMs: number, stalledMs: number): boolean {
  const window = new LogAdmissionWindow(owner, { ms: 0 });
  let nowMs = 0;
  // The latency grows while the throughput stays the same, so the log has a queue.
  for (const tookMs of [50, 100, 200, 400]) {
    window.enter(tookMs, 1_000 * tookMs, nowMs);
    nowMs += tookMs;
    window.leave(tookMs, () => nowMs);
  }
  window.enter(900, 900_000, nowMs);
  nowMs += stalledMs;
  return window.hasCapacity({ timeoutMs, deadlineMs: nowMs + timeoutMs }, 1_000, nowMs);
}

test("a short timeout counts only in the window of a replica, and only while its log has a queue", () => {
  assert.equal(takesCommand("replica", 800, 0), false);
  assert.equal(takesCommand("replica", 1_200, 0), true, "the command is in time");
  assert.equal(takesCommand("replica", 800, 500), true, "a stall");
  assert.equal(takesCommand("host", 800, 0), true);
});
