/** The real environment: its time is monotonic, whatever happens to the wall clock. */
import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { crc32 } from "../codec/crc32.js";
import { createRealEnv } from "./real-env.js";

const HOUR_MS = 3_600_000;

test("P51: a step of the wall clock by an hour changes neither time nor timers", async () => {
  const env = createRealEnv();
  // Timers of the environment do not keep the process alive.
  const alive = setInterval(() => {}, 1000);
  for (const step of [HOUR_MS, -HOUR_MS]) {
    const before = env.now();
    const clock = mock.method(Date, "now", () => before + step);
    const fired = new Promise<number>((done) => env.timers.after(5, () => done(env.now())));
    assert.ok(env.wallClockMs() === before + step);
    const passed = env.now() - before;
    assert.ok(passed >= 0 && passed < HOUR_MS / 2);
    assert.ok((await fired) - before < HOUR_MS / 2);
    clock.mock.restore();
  }
  clearInterval(alive);
});

test("a timer beyond 32 bits of milliseconds waits, and can be canceled", async () => {
  const { timers } = createRealEnv();
  let fired = 0;
  const far = timers.after(30 * 24 * HOUR_MS, () => {
    fired += 1;
  });
  // Node would fire a longer timer after one millisecond.
  await new Promise((done) => setTimeout(done, 20));
  assert.equal(fired, 0);
  far.cancel();
});

test("the native checksum equals the table's for every length, alignment and seed", () => {
  const env = createRealEnv();
  const bytes = Uint8Array.from({ length: 70_000 }, (_, i) => Math.imul(i, 0x9e3779b1) >>> 24);
  for (const length of [...Array(600).keys(), 4_096, 65_537]) {
    const part = bytes.subarray(length % 17, (length % 17) + length);
    for (const seed of [undefined, 1, 0xffff_ffff]) assert.equal(env.crc32(part, seed), crc32(part, seed));
  }
  assert.equal(env.crc32(new Uint8Array(0), 7), 7);
});
