import assert from "node:assert/strict";
import { test } from "node:test";
import { Refusal } from "drumline/objects";
import { TestObjects } from "drumline/objects/testing";
import { Order, Stock } from "./objects.js";

const MINUTE = 60_000;

/** A shop with five packets of tea, whose provider answers each attempt to charge with `charge`. */
async function openShop(charge: (attempt: number) => Promise<void>) {
  const objects = new TestObjects([Order, Stock]);
  const [charged, reversed]: [string[], string[]] = [[], []];
  objects.replaceEffect(Order, "charge", ({ id }) => charge(charged.push(id)));
  objects.replaceEffect(Order, "reverse", async (_, id) => void reversed.push(id));
  const tea = objects.object(Stock, "tea");
  await tea.supply(5, 250);
  return { objects, charged, reversed, tea, order: objects.object(Order, "first") };
}

test("a charge whose answer is lost is repeated under its id, and the order is paid", async () => {
  const { objects, charged, reversed, tea, order } = await openShop(async (attempt) => {
    if (attempt === 1) await new Promise(() => {});
  });
  await order.place([["tea", 2]], "card", MINUTE);
  assert.equal((await objects.find(Order, "open").next()).value?.key, "first");
  await objects.advance(2 * MINUTE);
  assert.deepEqual(await order.get(), { status: "paid", why: "", cents: 500 });
  assert.deepEqual([charged, reversed, await tea.free()], [[charged[0], charged[0]], [], 3]);
  assert.ok((await objects.find(Order, "open").next()).done);
});

test("an order with an item that is sold out gives the others back, and charges nothing", async () => {
  const { charged, tea, order } = await openShop(async () => {});
  await order.place(
    [
      ["tea", 1],
      ["saffron", 1],
      ["tea", 2],
    ],
    "card",
    MINUTE,
  );
  assert.deepEqual([(await order.get()).why, charged, await tea.free()], ["saffron is sold out", [], 5]);
});

test("a card that is declined needs no refund", async () => {
  const { charged, reversed, tea, order } = await openShop(() => Promise.reject(new Refusal("declined")));
  await order.place([["tea", 2]], "card", MINUTE);
  assert.deepEqual([(await order.get()).why, charged.length, reversed, await tea.free()], ["declined", 1, [], 5]);
});

test("a charge with an unknown outcome is reversed", async () => {
  const { objects, charged, reversed, tea, order } = await openShop(() => Promise.reject(new Error("no route")));
  await order.place([["tea", 2]], "card", MINUTE);
  await objects.advance(MINUTE / 2);
  assert.equal((await order.get()).why, "no answer from the provider");
  assert.deepEqual([charged.length, reversed, await tea.free()], [3, [charged[0]], 5]);
});

test("a charge that runs at the order's timeout is reversed at once, and its late success changes nothing", async () => {
  let succeed = (): void => {};
  const { objects, charged, reversed, tea, order } = await openShop(
    () => new Promise((resolve) => (succeed = resolve)),
  );
  await order.place([["tea", 2]], "card", 1000);
  await objects.advance(1000);
  assert.deepEqual([(await order.get()).why, reversed, await tea.free()], ["timeout", [charged[0]], 5]);
  succeed();
  await objects.advance(0);
  assert.deepEqual([(await order.get()).status, reversed, await tea.free()], ["cancelled", [charged[0]], 5]);
});
