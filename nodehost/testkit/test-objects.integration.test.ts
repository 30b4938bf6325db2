/** `TestObjects` itself. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { defineObject } from "../../shared/objects/define.js";
import { TestObjects } from "./test-objects.js";

test("an alarm that is always due makes the call reject instead of blocking the process", async () => {
  const Poller = defineObject("poller", {
    initial: () => ({}),
    commands: { start: ({ wakeAt }) => wakeAt(0), stop: ({ remove }) => remove() },
    alarm: ({ wakeAt }) => wakeAt(0),
  });
  const objects = new TestObjects([Poller]);
  const poller = objects.object(Poller, "p");
  await assert.rejects(poller.start(), /time stood still, next poller\.alarm of "p": give wakeAt a time after/);
  await poller.stop();
  assert.deepEqual(objects.keys(Poller), []);
});

test("a time that is not a number is refused, and leaves the clock as it was", async () => {
  const objects = new TestObjects([], 1_000);
  for (const ms of [undefined, "1s"])
    await assert.rejects(objects.advance(ms as never), { code: "DL_ERR_INVALID_ARGUMENT" });
  assert.equal(objects.now, 1_000);
});

test("a single definition instead of an array is refused, but an iterator of definitions is accepted", () => {
  const One = defineObject("one", { initial: () => ({}), commands: {} });
  assert.throws(() => new TestObjects(One as never), { code: "DL_ERR_INVALID_ARGUMENT", message: /needs an array/ });
  const iterator = { map: (each: (definition: unknown) => unknown) => [One].map(each).values() };
  assert.deepEqual(new TestObjects(iterator as never).keys(One), []);
});

test("an exception of the application is the cause of its call's error", async () => {
  const fail = (_: unknown, why = "no arguments"): never => {
    throw new TypeError(why);
  };
  const Cart = defineObject("cart", {
    initial: () => ({ items: 0 }),
    indexes: { items: (state) => state.items },
    authorize: (_caller, key) => key !== "guarded" || fail(undefined, "authorize"),
    commands: { pay: fail, add: ({ state }) => ++state.items },
    queries: { total: fail },
  });
  const objects = new TestObjects([Cart]);
  const cart = objects.object(Cart, "a");
  const causeOf = (call: Promise<unknown>) => call.then(String, (error) => String(error.cause));
  await cart.add();
  assert.deepEqual(
    await Promise.all([cart.pay("first"), cart.add(), cart.total("query"), cart.pay("second")].map(causeOf)),
    ["TypeError: first", "2", "TypeError: query", "TypeError: second"],
  );
  assert.equal(await causeOf(cart.watch("total", "watch").next()), "TypeError: watch");
  assert.equal(await causeOf(objects.find(Cart, "items", { query: "total" }).next()), "TypeError: no arguments");
  assert.equal(await causeOf(objects.object(Cart, "guarded").add()), "TypeError: authorize");
});
