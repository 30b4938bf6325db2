/** The measured load of a host: moving averages over some seconds, and no value without a measurement. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LoadMeter } from "./load-meter.js";

function rig() {
  const now = { ms: 0, cpuMs: 0, ageMs: 0, durableWrites: 0, writeMs: 0 };
  const late: { tick: () => void } = { tick: () => {} };
  const timers = {
    after: () => ({ cancel() {} }),
    soon: () => ({ cancel() {} }),
    every(_intervalMs: number, call: () => void) {
      late.tick = call;
      return { cancel() {} };
    },
  };
  const metrics = () => ({ ...now, appends: 0, bytesWritten: 0, segments: 0, diskBytes: 0 });
  const env = { now: () => now.ms, cpuMs: () => now.cpuMs, timers };
  const proposals = { count: 0, sum: 0 };
  const meter = new LoadMeter(env, { metrics, appendAgeMs: () => now.ageMs }, () => ({ ...proposals }));
  meter.start();
  /** Advances the time by half a second plus `lateMs`, with `writes` writes that take `eachMs` each. */
  const step = (times: number, { lateMs = 0, writes = 0, eachMs = 0, cpuMs = 0 }): void => {
    for (let i = 0; i < times; i++) {
      now.ms += 500 + lateMs;
      now.cpuMs += cpuMs;
      now.durableWrites += writes;
      now.writeMs += writes * eachMs;
      late.tick();
    }
  };
  return { meter, now, proposals, step };
}

test("a lasting change of latency shows after some seconds, and a single spike hardly at all", () => {
  const { meter, step } = rig();
  step(20, { writes: 10, eachMs: 4, cpuMs: 100 });
  assert.deepEqual(meter.effort(), { diskWriteMs: 4, loopDelayMs: 0, cpuPercent: 18, writeMicros: 0 });
  step(1, { writes: 1, eachMs: 100, lateMs: 80 });
  assert.ok(meter.effort().diskWriteMs < 20 && meter.effort().loopDelayMs <= 8);
  step(40, { writes: 1, eachMs: 100, lateMs: 80 });
  const { diskWriteMs, loopDelayMs } = meter.effort();
  assert.ok(diskWriteMs >= 95 && loopDelayMs >= 75, `${diskWriteMs}, ${loopDelayMs}`);
});

test("a hanging write counts immediately; after a minute without writes the latency is unknown", () => {
  const { meter, now, step } = rig();
  step(5, { writes: 1, eachMs: 2 });
  now.ageMs = 3_000;
  assert.equal(meter.effort().diskWriteMs, 3_000);
  now.ageMs = 0;
  step(60, {});
  assert.equal(meter.effort().diskWriteMs, 2);
  step(60, {});
  assert.equal(meter.effort().diskWriteMs, 0);
});

test("writes per second: of shards led here, from the second report of each, averaged over time", () => {
  const { meter, now } = rig();
  const rate = (passedMs: number, ...commits: readonly (number | undefined)[]): number => {
    now.ms += passedMs;
    const rows = commits.map((commit, i) => ({ shardId: i + 1, isLeader: commit !== undefined, commit: commit ?? 0 }));
    return meter.writesPerSecond(rows);
  };
  assert.equal(rate(2_000, 500, 70), 0);
  assert.equal(rate(2_000, 700, 90), 110);
  assert.equal(rate(100, 800, 90), 110, "asked again immediately");
  assert.equal(rate(1_900, 900, undefined), 100);
  assert.equal(rate(2_000, 900, 5_000), 0, "led again");
});

test("the latency of writes is an average over some seconds, and unknown after a minute without writes", () => {
  const { meter, proposals, step } = rig();
  for (let i = 0; i < 5; i++) {
    proposals.count += 10;
    proposals.sum += 25;
    step(1, {});
  }
  assert.equal(meter.effort().writeMicros, 2_500);
  step(119, {});
  assert.equal(meter.effort().writeMicros, 2_500);
  step(1, {});
  assert.equal(meter.effort().writeMicros, 0);
});
