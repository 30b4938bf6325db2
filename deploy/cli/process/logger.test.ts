/** Tests that values in readable log lines cannot start a new line. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { formatLogLine } from "./logger.js";

const output = { paint: (_colour: string, text: string) => text };

test("a logged value can neither start a new line nor control the terminal", () => {
  const error = "the certificate of x\n02:00:00.000 INFO  forged \u001b[2J\u009b31m\r\u2028\u202e";
  const event = { level: "warn", time: "2026-01-02T03:04:05.678Z", msg: "a peer\nis refused", error, shardId: 7 };
  assert.equal(
    formatLogLine(output, JSON.stringify(event)),
    "2026-01-02T03:04:05.678Z WARN  a peer\\nis refused (error=the certificate of x\\n02:00:00.000 INFO  forged " +
      "\\u001b[2J\\u009b31m\\r\\u2028\\u202e, shardId=7)\n",
  );
});

test("ordinary values are written as they are", () => {
  const event = { level: "info", time: "2026-01-02T03:04:05.678Z", msg: "ready", host: 'Zürich 東京 "a\\b"' };
  assert.equal(
    formatLogLine(output, JSON.stringify(event)),
    '2026-01-02T03:04:05.678Z INFO  ready (host=Zürich 東京 "a\\b")\n',
  );
});
