import assert from "node:assert/strict";
import { test } from "node:test";
import { SlowCallLogger } from "../scheduling/slow-calls.js";
import { createFallbackLogger } from "./fallback-logger.js";
import { createOncePerMinuteLogLimiter, LOG_LINES_PER_PERIOD, LogRateLimiter } from "./log-rate-limiter.js";

test("it prints errors and the warnings about objects, and no control characters", () => {
  const lines: string[] = [];
  const logger = createFallbackLogger(
    () => 0,
    (text) => lines.push(text),
  ).child({ shardId: 1 });
  logger.info({ method: "a.b" }, "normal");
  logger.warn({ peer: "b" }, "corrected");
  logger.warn({ method: "a.b", text: "Error: \x1b[2J", stack: "at run (a.js:1:1)" }, "failed");
  logger.error({}, "fenced");
  assert.deepEqual(lines, [
    'drumline: failed (shardId=1, method="a.b")\n  Error: \\x1b[2J\n    at run (a.js:1:1)',
    "drumline: fenced (shardId=1)",
  ]);
});

test("a frequent error hides no other, and its next line says how many were left out", () => {
  const lines: string[] = [];
  let nowMs = 0;
  const logger = createFallbackLogger(
    () => nowMs,
    (text) => lines.push(text),
  );
  for (let i = 0; i < LOG_LINES_PER_PERIOD + 5; i++) logger.error({ method: "a" }, "failed");
  logger.error({ method: "b" }, "failed");
  nowMs = 60_000;
  logger.error({ method: "a" }, "failed");
  assert.deepEqual(lines.slice(LOG_LINES_PER_PERIOD), [
    'drumline: failed (method="b")',
    'drumline: failed (method="a", leftOut=5)',
  ]);
});

test("lines are also limited if each has a different kind", () => {
  const budget = new LogRateLimiter(1_000);
  const passed = Array.from({ length: 10_000 }, (_, at) => budget.take(`${at}`, 0)).filter((n) => n !== undefined);
  assert.deepEqual([passed.length, budget.take("later", 1_000)], [200 + LOG_LINES_PER_PERIOD, 0]);
});

test("a repeated event is logged once per minute and kind", () => {
  let nowMs = 0;
  const mayLog = createOncePerMinuteLogLimiter(() => nowMs);
  assert.deepEqual(["a", "a", "b"].map(mayLog), [true, false, true]);
  nowMs = 59_999;
  assert.equal(mayLog("a"), false);
  nowMs = 60_000;
  assert.deepEqual(["a", "a"].map(mayLog), [true, false]);
});

test("a slow call is printed only if it ran for a second, and without its key", () => {
  const lines: string[] = [];
  const logger = createFallbackLogger(
    () => 0,
    (text) => lines.push(text),
  );
  const slowCalls = new SlowCallLogger(logger);
  for (const runMs of [250, 999, 1_000]) slowCalls.log({ shardId: 1, key: "ann@example.com", method: "a", runMs }, 0);
  assert.equal(lines.length, 1);
  assert.match(lines[0] ?? "", /\(shardId=1, method="a", runMs=1000\)$/);
});
