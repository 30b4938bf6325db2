/** The interval of reports follows the shorter of two settings: that of the host, and that of its masters. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ReportTiming } from "./report-timing.js";

test("a host reports as often as its masters need, and never less often than configured", () => {
  const pace = new ReportTiming({});
  assert.deepEqual([pace.reportIntervalMs, pace.peerSilenceMs], [3_000, 60_000]);
  assert.equal(pace.learn(3_000), true);
  assert.equal(pace.learn(3_000), false);
  assert.deepEqual([pace.reportIntervalMs, pace.peerSilenceMs], [300, 1_800]);
  pace.learn(300_000);
  assert.deepEqual([pace.reportIntervalMs, pace.peerSilenceMs], [3_000, 60_000]);
  const fast = new ReportTiming({ reportIntervalMs: 50, peerSilenceMs: 400 });
  fast.learn(3_000);
  assert.deepEqual([fast.reportIntervalMs, fast.peerSilenceMs], [50, 400]);
});
