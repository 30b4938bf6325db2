/** Chunks pass at the configured rate, and more slowly while clients are delayed. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { TimerHandle } from "../../../shared/env/env.js";
import { LIMITS } from "../../../shared/limits.js";
import { SnapshotRateLimiter } from "./rate-limiter.js";

const CHUNK = new Uint8Array(1_000);

/** Times at which the chunks passed. */
async function passed(bytesPerSecond: number, delayMs = 0): Promise<number[]> {
  let nowMs = 0;
  const after = (forMs: number, call: () => void): TimerHandle => {
    queueMicrotask(() => {
      nowMs += forMs;
      call();
    });
    return { cancel: () => {} };
  };
  const timers = { after, soon: (call: () => void) => after(0, call), every: after };
  const limit = new SnapshotRateLimiter({ now: () => nowMs, timers }, bytesPerSecond, {
    copied: (share = 1) => share * delayMs,
    pause: (wantedMs) => wantedMs,
  });
  async function* chunks() {
    for (let i = 0; i < 4; i++) yield CHUNK;
  }
  const times: number[] = [];
  for await (const _ of limit.paced(chunks())) times.push(nowMs);
  return times;
}

test("an idle host passes chunks at the configured rate", async () => {
  assert.deepEqual(await passed(100_000), [0, 10, 20, 30]);
  assert.deepEqual(await passed(0), [0, 0, 0, 0]);
});

test("delayed clients slow a snapshot transfer down, but not below an eighth of its rate", async () => {
  const delayMs = LIMITS.snapshotChunkBytes / CHUNK.length;
  assert.deepEqual(await passed(100_000, delayMs), [0, 14, 28, 42]);
  assert.deepEqual(await passed(100_000, 1_000 * delayMs), [0, 80, 160, 240]);
});

test("a higher limit, or none, does not raise the rate to which a transfer yields", async () => {
  for (const bytesPerSecond of [50e6, 400e6, 0]) {
    const [, secondMs = 0] = await passed(bytesPerSecond, 1e6);
    assert.equal(Math.round(CHUNK.length / secondMs), 6_250);
  }
});
