/** When new calls wait for those in flight. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { BatchingPolicy } from "./batching-policy.js";

function after(...latenciesMs: number[]): BatchingPolicy {
  const gathering = new BatchingPolicy();
  for (const ms of latenciesMs) gathering.onAnswer(ms);
  gathering.tick(0);
  return gathering;
}

test("calls wait to be batched only while many are in flight, and only until their batch is large", () => {
  const gathering = after(3);
  assert.deepEqual([gathering.waitMs(1, 7), gathering.waitMs(1, 8)], [0, 6]);
  assert.deepEqual([gathering.waitMs(127, 500), gathering.waitMs(128, 500)], [6, 0]);
});

test("the fastest recent call limits the wait", () => {
  assert.deepEqual([after().waitMs(1, 99), after(80).waitMs(1, 99), after(80, 0.4, 80).waitMs(1, 99)], [0, 10, 0]);
  const gathering = after(80);
  gathering.onAnswer(0.4);
  assert.equal(gathering.waitMs(1, 99), 0, "a quick call counts immediately");
  gathering.tick(0);
  gathering.tick(0);
  assert.equal(gathering.waitMs(1, 99), 0, "a period without answers tells nothing");
  gathering.onAnswer(2);
  gathering.tick(0);
  assert.equal(gathering.waitMs(1, 99), 4);
});

test("nothing waits for calls that hang", () => {
  const gathering = after(3);
  gathering.tick(20);
  assert.deepEqual([gathering.waitMs(1, 27), gathering.waitMs(1, 28)], [0, 6]);
});
