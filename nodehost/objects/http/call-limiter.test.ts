import assert from "node:assert/strict";
import { test } from "node:test";
import { OverloadMeter } from "../../../shared/scheduling/overload-meter.js";
import { HttpCallLimiter, OPEN_HTTP_CALLS_MAX } from "./call-limiter.js";

const BUSY = { code: "DL_ERR_SYSTEM_BUSY", outcome: "rejected" };

function open() {
  const meter = new OverloadMeter(() => 0);
  const calls = new HttpCallLimiter(meter);
  return { meter, calls, add: (shardId: number, key: string) => calls.addCall({ shardId, type: "doc", key }) };
}

test("a hot object gets the whole ordinary limit, and other objects are accepted beyond it", () => {
  const { meter, add } = open();
  const ends = Array.from({ length: OPEN_HTTP_CALLS_MAX }, () => add(1, "hot"));
  assert.throws(() => add(1, "hot"), BUSY);
  assert.equal(meter.rejected.host, 1);
  for (const end of Array.from({ length: 64 }, () => add(1, "quiet"))) end();
  ends[0]?.();
  add(1, "hot");
});

test("a hot shard with many objects leaves places for other shards", () => {
  const { add } = open();
  for (let i = 0; i < 2 * OPEN_HTTP_CALLS_MAX; i++) add(1, `key${i}`);
  assert.throws(() => add(1, "another"), BUSY);
  for (let i = 0; i < 128; i++) add(2, `key${i}`);
});

test("requests are bounded in number and size, but large arguments do not keep small ones out", () => {
  const { calls } = open();
  const endLarge = calls.addRequest(64 * 1024 * 1024);
  assert.throws(() => calls.addRequest(5_000), BUSY);
  for (let i = 1; i < 3 * OPEN_HTTP_CALLS_MAX; i++) calls.addRequest(100);
  assert.throws(() => calls.addRequest(0), BUSY);
  endLarge();
  calls.addRequest(5_000);
});
