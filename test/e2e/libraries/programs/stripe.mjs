/** A subscription arrives in `done`, the provider names the pause, and what is given up stays listed. */
import assert from "node:assert/strict";
import { defineObject, GiveUp, RetryAfter } from "drumline/objects";
import { open } from "drumline/server";
import Stripe from "stripe";
import { eventually, finish, json, mockProvider } from "./kit.mjs";

const PAUSE_MS = 2_000;
const requests = [];
const running = { now: 0, most: 0 };
const port = await mockProvider((request, body, response) => {
  const customer = new URLSearchParams(body).get("customer");
  const isFirst = !requests.some((earlier) => earlier.customer === customer);
  requests.push({ customer, key: request.headers["idempotency-key"], atMs: Date.now() });
  running.most = Math.max(running.most, ++running.now);
  const price = { object: "price", unit_amount_decimal: "1999.5" };
  const items = { object: "list", data: [{ object: "subscription_item", price }] };
  setTimeout(() => {
    running.now -= 1;
    if (customer === "gone") json(response, 404, { error: { code: "resource_missing", message: "No such customer" } });
    else if (customer === "busy" && isFirst)
      json(response, 429, { error: { message: "Too many requests" } }, { "retry-after": PAUSE_MS / 1000 });
    else json(response, 200, { id: `sub_${customer}`, object: "subscription", items });
  }, 30);
});
const settings = { host: "127.0.0.1", port, protocol: "http", maxNetworkRetries: 0, telemetry: false };
const stripe = new Stripe("sk_test_secret", settings);

const Customer = defineObject("customer", {
  initial: () => ({ subscription: undefined }),
  commands: {
    subscribe({ start }, plan) {
      start("subscribe", plan);
    },
  },
  queries: { read: ({ state }) => state.subscription },
  effects: {
    subscribe: {
      concurrency: 2,
      retry: { minMs: 10, maxMs: 100 },
      async run({ id, key }, price) {
        try {
          return await stripe.subscriptions.create({ customer: key, items: [{ price }] }, { idempotencyKey: id });
        } catch (error) {
          if (error.statusCode === 429) throw new RetryAfter(1000 * error.headers["retry-after"]);
          throw new GiveUp("the customer is unknown", { cause: error });
        }
      },
      done({ state }, subscription) {
        state.subscription = subscription;
      },
    },
  },
});

const options = { objects: [Customer], data: "data", shards: 4 };
let drumline = await open(options);
const keys = ["busy", "a", "b", "c", "d", "e", "f"];
await Promise.all([...keys, "gone"].map((key) => drumline.object(Customer, key).subscribe("plan_gold")));
for (const key of keys) {
  const { id, items } = await eventually(() => drumline.object(Customer, key).read());
  assert.deepEqual([id, items.data[0].price.unit_amount_decimal], [`sub_${key}`, "1999.5"]);
}
assert.ok(running.most <= 2, `${running.most} requests at once`);
const [first, second] = requests.filter(({ customer }) => customer === "busy");
assert.equal(second.key, first.key);
assert.ok(second.atMs - first.atMs >= PAUSE_MS, `a pause of ${second.atMs - first.atMs} ms`);

await drumline.close();
drumline = await open(options);
const errors = JSON.stringify(await drumline.errors({}));
for (const part of ["the customer is unknown", "No such customer", "resource_missing", "404", "plan_gold"])
  assert.ok(errors.includes(part), `${part} is not in ${errors}`);
assert.doesNotMatch(errors, /sk_test_secret/);
assert.equal(requests.filter(({ customer }) => customer === "gone").length, 1);
await finish(drumline);
