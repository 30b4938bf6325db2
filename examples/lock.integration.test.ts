/** Tests the lock in this process, on virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isRefusal } from "drumline/objects";
import { TestObjects } from "drumline/objects/testing";
import { acquireLease } from "./lease.js";
import { Lock } from "./lock.js";

test("a lease lasts while it is renewed, and passes to a waiter when it expires or is released", async () => {
  const objects = new TestObjects([Lock]);
  const lock = objects.object(Lock, "printer");
  const alice = await acquireLease(objects, "printer", 60_000);
  const waiting = acquireLease(objects, "printer", 60_000);
  await objects.advance(59_000);
  await alice.renew();
  await objects.advance(59_000);
  await assert.rejects(lock.acquire(60_000), (error) => isRefusal(error, "held"));

  await objects.advance(1_000);
  const bob = await waiting;
  await assert.rejects(alice.renew(), (error) => isRefusal(error, "lost"));
  await alice.release();
  assert.equal(await lock.isHeld(), true, "a former holder cannot release the lock");

  await bob.release();
  assert.equal(bob.remainingMs(), 0);
  assert.deepEqual([alice.token, bob.token, await lock.acquire(60_000)], [1, 2, 3]);
});
