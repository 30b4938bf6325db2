/** When a host counts as overloaded, and which shards it names. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { OverloadMeter } from "./overload-meter.js";

function meterAfter(seconds: number, each: (meter: OverloadMeter) => void, idleMs = 0): OverloadMeter {
  let nowMs = 0;
  const meter = new OverloadMeter(() => nowMs);
  for (; nowMs < 1_000 * seconds; nowMs += 1_000) each(meter);
  nowMs += idleMs;
  return meter;
}

test("three seconds with rejections are an overload, which names the hot shards and ends by itself", () => {
  const load = (meter: OverloadMeter): void => {
    meter.addRejected(3, 30, "host");
    meter.addRejected(7, 70, "client");
    meter.addBusy(7, 490);
    meter.addBusy(9, 10);
  };
  assert.equal(meterAfter(2, load).overload(), undefined);
  assert.deepEqual(meterAfter(3, load).overload(), { rejectedPerSecond: 100, busyPercent: 50, shardIds: [7, 3] });
  assert.equal(meterAfter(60, load, 8_000).overload(), undefined);
});

test("a saturated event loop is an overload; half load, one slow call and a slow update are not", () => {
  assert.equal(meterAfter(5, (meter) => meter.addBusy(1, 900)).overload()?.busyPercent, 90);
  assert.equal(meterAfter(5, (meter) => meter.addBusy(1, 500)).overload(), undefined);
  assert.equal(meterAfter(1, (meter) => meter.addBusy(1, 8_000)).overload(), undefined);
  assert.equal(meterAfter(5, (meter) => meter.addApplying(1_000)).overload(), undefined);
});
