/** Curves of the last hour: means of steps, gaps, and limited memory. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { info } from "../../test/kit/detect/detect-fixtures.js";
import { LoadHistory } from "./load-history.js";

const { load } = info("h1", 1);
const HOUR_MS = 3_600_000;

test("a step has the mean of its reports, and a step without reports is a gap", () => {
  const history = new LoadHistory();
  history.note("h1", { ...load, writesPerSecond: 10, writeMicros: 1_500, cpuPercent: 50 }, 0);
  history.note("h1", { ...load, writesPerSecond: 30, writeMicros: 2_500, cpuPercent: 10 }, 10_000);
  history.note("h1", { ...load, writesPerSecond: 7, diskSizeBytes: 200, diskFreeBytes: 50 }, 60_000);
  const curves = history.of("h1");
  assert.equal(curves?.stepMs, 30_000);
  assert.equal(curves.writesPerSecond.length, 120);
  assert.deepEqual(curves.writesPerSecond.slice(-4), [null, 20, null, 7]);
  assert.deepEqual(curves.writeMs.slice(-3), [2.25, null, null], "weighted by writes; no value without them");
  assert.deepEqual(curves.cpuPercent.slice(-3), [30, null, 0]);
  assert.deepEqual(curves.diskPercent.slice(-3), [null, null, 75], "no value without a known size");
});

test("a report without a value does not hide those of the same step", () => {
  const history = new LoadHistory();
  for (const writeMicros of [0, 2_000, 0, 4_000]) history.note("h1", { ...load, writeMicros }, 0);
  assert.equal(history.of("h1")?.writeMs.at(-1), 3);
});

test("what is older than an hour is forgotten, and so is a host that is gone", () => {
  const history = new LoadHistory();
  history.note("gone", load, 0);
  for (let atMs = 0; atMs <= 2 * HOUR_MS; atMs += 30_000) {
    history.note("h1", { ...load, writesPerSecond: atMs / 30_000 }, atMs);
    assert.equal(history.of("gone") === undefined, atMs >= HOUR_MS);
  }
  assert.deepEqual(
    history.of("h1")?.writesPerSecond,
    Array.from({ length: 120 }, (_, i) => 121 + i),
  );
});
