/** Tests the limiter in this process, on virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isRefusal } from "drumline/objects";
import { TestObjects } from "drumline/objects/testing";
import { Limiter } from "./limiter.js";

test("five calls at once are allowed, then one a minute", async () => {
  const objects = new TestObjects([Limiter]);
  const alice = objects.object(Limiter, "alice");
  for (const left of [4, 3, 2, 1, 0]) assert.equal(await alice.take(), left);
  await objects.advance(20_000);
  await assert.rejects(alice.take(), (error) => isRefusal(error, "limited") && error.data["retryAfterMs"] === 40_000);
  assert.equal(await objects.object(Limiter, "bob").take(), 4, "bob has calls of his own");
  await objects.advance(40_000);
  assert.equal(await alice.take(), 0);
});

test("a key is removed when it has all its tokens again", async () => {
  const objects = new TestObjects([Limiter]);
  const alice = objects.object(Limiter, "alice");
  await alice.take();
  await alice.take();
  await objects.advance(119_999);
  assert.deepEqual(objects.keys(Limiter), ["alice"]);
  await objects.advance(1);
  assert.deepEqual(objects.keys(Limiter), []);
  assert.equal(await alice.take(), 4);
});
