/** A duration, or a time in another unit, is refused wherever an expiry, a timer or an alarm is set. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { defineObject } from "../../objects.js";
import { TestObjects } from "../../testkit/test-objects.js";
import { checkDueTime } from "./due-time.js";

const Cart = defineObject("cart", {
  initial: () => ({ rings: 0 }),
  commands: {
    ring: ({ state }) => ++state.rings,
    expireAt: ({ expireAt }, timeMs: number) => expireAt(timeMs),
    wakeAt: ({ wakeAt }, timeMs: number) => wakeAt(timeMs),
    schedule({ schedule }, timeMs: number) {
      schedule("timer", timeMs, "ring");
    },
  },
  alarm: ({ state }) => void ++state.rings,
});

const DAY_MS = 86_400_000;
const SOON_MS = Date.UTC(2030, 5);
const MISTAKES = [1, -5_000, 30 * DAY_MS, 3_650 * DAY_MS, SOON_MS / 1_000, SOON_MS * 1_000];
const MESSAGE = /gives \w+ the time .*, expected milliseconds since 1970/;

test("a command that gives a duration, seconds or microseconds as a time fails, and its object stays", async () => {
  const cart = new TestObjects([Cart]).object(Cart, "a");
  await cart.ring();
  for (const setter of ["expireAt", "schedule", "wakeAt"] as const)
    for (const time of MISTAKES) await assert.rejects(cart[setter](time), MESSAGE);
  await assert.rejects(cart.expireAt(0), /pass undefined for no expiry/);
  assert.equal(await cart.ring(), 2);
});

test("a real time in the past is due immediately, and so is 0 for a timer or an alarm", async () => {
  const cart = new TestObjects([Cart]).object(Cart, "a");
  for (const setter of ["schedule", "wakeAt"] as const)
    for (const time of [0, Date.UTC(1999, 0)]) await cart[setter](time);
  assert.equal(await cart.ring(), 5);
  await cart.expireAt(Date.UTC(1999, 0));
  assert.equal(await cart.ring(), 1);
});

test("an import with such a time is refused, except for an alarm that a shard has exported", async () => {
  const objects = new TestObjects([Cart]);
  const record = { type: "cart", key: "a", state: { rings: 0 } };
  for (const time of MISTAKES) {
    const timers = [{ name: "timer", time, command: "ring", args: [] }];
    for (const part of [{ expireAt: time }, { wakeAt: time }, { timers }])
      await assert.rejects(objects.import([{ ...record, ...part }]), MESSAGE);
  }
  assert.deepEqual(objects.keys(Cart), []);
  await objects.import([{ ...record, wakeAt: 5_000, wakeVersion: 1 }]);
  assert.equal(await objects.object(Cart, "a").ring(), 2);
});

test("on a fake clock that starts near 0, small times are valid", () => {
  for (const time of [0, 1_000, 5_000_000]) assert.equal(checkDueTime(time, "expireAt", 5_000, "a test"), time);
});
