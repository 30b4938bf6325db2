/** The tracing channels of `open`. test/e2e/libraries/programs/tracing.mjs uses them with the OpenTelemetry SDK. */
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { subscribe } from "node:diagnostics_channel";
import { test } from "node:test";
import { defineObject, Refusal } from "../../nodehost/objects.js";
import { silentLogger } from "../../shared/env/env.js";
import { tempDir } from "../../test/kit/temp.js";
import { eventually, HANG_MS } from "../../test/kit/wait.js";
import { open } from "./index.js";

const Order = defineObject("order", {
  initial: () => ({}),
  commands: {
    pay({ start }) {
      start("charge");
      return "paying";
    },
    refund() {
      throw new Refusal("too-late");
    },
  },
  effects: {
    charge: { timeoutMs: 20, run: async ({ attempt }) => (attempt === 1 ? await new Promise(() => {}) : "paid") },
  },
});

test("calls are traced in their caller's context, and each attempt of an effect in none, even if it hangs", async (t) => {
  const request = new AsyncLocalStorage<string>();
  const ended = { call: [] as unknown[], effect: [] as unknown[] };
  for (const [channel, events] of Object.entries(ended)) {
    subscribe(`tracing:drumline:${channel}:start`, (event) =>
      Object.assign(Object(event), { store: request.getStore() }),
    );
    subscribe(`tracing:drumline:${channel}:asyncEnd`, (event) => {
      const { error, result, ...fields } = Object(event);
      events.push({ ...fields, end: result ?? error.name });
    });
  }
  const drumline = await open({
    objects: [Order],
    data: await tempDir(),
    shards: 1,
    timeoutMs: HANG_MS,
    logger: silentLogger,
  });
  t.after(() => drumline.close());
  await request.run("first", () => drumline.object(Order, "a").pay());
  await assert.rejects(request.run("second", () => drumline.object(Order, "a", { idempotencyKey: "k" }).refund()));
  await eventually("the second attempt", () => ended.effect.length === 2);
  const object = { keyspace: "main", type: "order", key: "a" };
  assert.deepEqual(ended.call, [
    { ...object, method: "pay", store: "first", end: "paying" },
    { ...object, method: "refund", store: "second", end: "Refusal" },
  ]);
  assert.deepEqual(ended.effect, [
    { ...object, name: "charge", attempt: 1, store: undefined, end: "TimeoutError" },
    { ...object, name: "charge", attempt: 2, store: undefined, end: "paid" },
  ]);
});
