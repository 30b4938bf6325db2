import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualWorld } from "../../../test/kit/virtual-world.js";
import { pause, silentLogger } from "../../env/env.js";
import { OpError } from "../../errors.js";
import type { ClientCallOptions } from "./call-sender.js";
import { OPENING_WATCHES_MAX, WatchQueue } from "./watch-queue.js";

function setUp() {
  const world = new VirtualWorld(1);
  const { env } = world.hostEnv(silentLogger);
  const queue = new WatchQueue(env, ({ retryable }) => retryable);
  const opening = { now: 0, most: 0, total: 0 };
  /** Resolves to "open" or the error's code, and the time. The shard answers after `answerMs`, if there is time. */
  const watch = (shardId: number, answerMs: number, options?: ClientCallOptions): Promise<[string, number]> => {
    const open = async (timeoutMs: number): Promise<string> => {
      opening.total += 1;
      opening.most = Math.max(opening.most, ++opening.now);
      await pause(env.timers, Math.min(answerMs, timeoutMs), options?.signal);
      opening.now -= 1;
      if (answerMs > timeoutMs) throw new OpError("DL_ERR_UNREACHABLE");
      return "open";
    };
    const ended = queue.run(shardId, options, open).catch((error: OpError) => error.code);
    return ended.then((result) => [result, world.nowMs]);
  };
  const many = (count: number, start: (i: number) => Promise<[string, number]>) =>
    Promise.all(Array.from({ length: count }, (_, i) => start(i)));
  return { world, opening, watch, many };
}

const NEVER = Number.POSITIVE_INFINITY;
const resultsOf = (ends: [string, number][]): string[] => [...new Set(ends.map(([result]) => result))];
const lastOf = (ends: [string, number][]): number => Math.max(...ends.map(([, atMs]) => atMs));

test("a burst of watches opens a few at a time, and none times out although the burst takes longer", async () => {
  const { world, opening, watch, many } = setUp();
  const ends = await world.until(many(2_000, (i) => watch(i % 4, 200, { timeoutMs: 1_000 })));
  assert.deepEqual(resultsOf(ends), ["open"]);
  assert.ok(lastOf(ends) > 2_000);
  assert.equal(opening.most, OPENING_WATCHES_MAX);
});

test("the watches of an unavailable shard fail on time with the cause, and delay no other shard", async () => {
  const { world, watch, many } = setUp();
  const failing = many(2_000, () => watch(1, NEVER, { timeoutMs: 5_000 }));
  assert.deepEqual(await world.until(watch(2, 10)), ["open", 10]);
  assert.deepEqual(await world.until(watch(1, NEVER, { timeoutMs: 100 })), ["DL_ERR_TIMEOUT", 610]);
  const ends = await world.until(failing);
  assert.deepEqual([resultsOf(ends), lastOf(ends)], [["DL_ERR_UNREACHABLE"], 5_000]);
});

test("watches that wait for their own reasons give up their places", async () => {
  const { world, watch, many } = setUp();
  const slow = many(OPENING_WATCHES_MAX, () => watch(1, 9_000));
  assert.deepEqual(await world.until(watch(1, 10)), ["open", 2_010]);
  assert.deepEqual(resultsOf(await world.until(slow)), ["open"]);
});

test("a watch whose reader leaves while it waits ends immediately, and is never opened", async () => {
  const { world, opening, watch, many } = setUp();
  const ahead = many(OPENING_WATCHES_MAX, () => watch(1, 100));
  const left = new AbortController();
  const waiting = [watch(1, 10, { signal: left.signal }), watch(1, 10, { signal: AbortSignal.abort() })];
  left.abort();
  const ends = await world.until(Promise.all(waiting));
  assert.deepEqual([resultsOf(ends), lastOf(ends)], [["DL_ERR_ABORTED"], 0]);
  await world.until(ahead);
  assert.equal(opening.total, OPENING_WATCHES_MAX);
});
