/**
 * The shop of examples/ on real processes, in memory and on disk, with a payment provider that is slow, fails and forgets
 * to answer. Customers order and cancel while hosts are killed, leaders move and a new version is rolled out. Effects
 * that misbehave then run on the same hosts.
 */
import assert from "node:assert/strict";
import { readFileSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import type { Deadline } from "../../deploy/cli/local/deadline.js";
import { listen } from "../../examples/deployment.js";
import { Order, Stock } from "../../examples/shop/objects.js";
import { PaymentsStandIn } from "../../examples/shop/payments-stand-in.js";
import { connect, isRefusal, type ObjectClient } from "../../nodehost/objects.js";
import { HOSTS, MixedDeployment } from "../compat/deployment.js";
import { all } from "../kit/data-model.js";
import { limitOf, MAIN, ROOT } from "../kit/end-to-end.js";
import { createProject, saveFiles } from "../kit/project.js";
import { Rogue, type RogueEffect } from "./kit-rogue-app.js";

/** Almost the longest time for which a call is repeated, so that no outcome is unknown. */
const TIMEOUT_MS = 280_000;
const POLL = { everyMs: 200 };
/** Pause between two orders, because starting processes needs the processors. */
const THINK_MS = 300;
const CARDS = ["good", "slow", "dropped", "flaky", "declined", "good", "silent"];
/** Saffron sells out. */
const GOODS = {
  tea: { count: 100_000, cents: 250 },
  "süße Äpfel": { count: 100_000, cents: 70 },
  saffron: { count: 6, cents: 900 },
};
type Sku = keyof typeof GOODS;

function compiled(path: string): string {
  return readFileSync(new URL(path, import.meta.url), "utf8");
}

/** Places orders in one keyspace, and keeps its own account of them. */
class Customers {
  readonly drumline: ObjectClient;
  readonly orders = new Map<string, { items: [Sku, number][]; card: string; isCancelled?: boolean }>();
  readonly #name: string;
  readonly #work: Promise<unknown>[] = [];
  #isStopped = false;

  constructor(drumline: ObjectClient, name: string) {
    this.drumline = drumline;
    this.#name = name;
  }

  async start(): Promise<void> {
    for (const [sku, { count, cents }] of Object.entries(GOODS))
      await this.drumline.object(Stock, sku).supply(count, cents);
    this.#add(this.#order());
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#work[0];
    await Promise.all(this.#work);
  }

  #add(work: Promise<unknown>): void {
    this.#work.push(work);
    work.catch(() => {}); // `stop` rejects with it
  }

  async #order(): Promise<void> {
    for (let i = 0; !this.#isStopped; i++) {
      const items: [Sku, number][] = [
        ["tea", 1 + (i % 3)],
        [i % 4 === 0 ? "saffron" : "süße Äpfel", 1 + (i % 2)],
      ];
      const [id, card] = [`${this.#name} ${i}`, CARDS[i % CARDS.length] ?? ""];
      const withinMs = i % 5 === 0 ? ([1, 20, 500][i % 3] ?? 1) : 600_000;
      this.orders.set(id, { items, card });
      this.#add(this.#place(id, withinMs, i % 11 < 2 ? (i * 7) % 40 : undefined));
      await pause(THINK_MS);
    }
  }

  async #place(id: string, withinMs: number, cancelAfterMs: number | undefined): Promise<void> {
    const [order, record] = [this.drumline.object(Order, id), this.orders.get(id) ?? assert.fail(id)];
    await order.place(record.items, record.card, withinMs);
    if (cancelAfterMs === undefined) return;
    await pause(cancelAfterMs);
    try {
      await order.cancel("by the customer");
      record.isCancelled = true;
    } catch (error) {
      if (!isRefusal(error, "not open")) throw error;
    }
  }

  /** Resolves to the number of orders by their end. */
  async check(payments: PaymentsStandIn, limit: Deadline): Promise<Record<string, number>> {
    const { drumline } = this;
    await limit.until("no order is open", async () => (await all(drumline.find(Order, "open"))).length === 0, POLL);
    await awaitIdle(drumline, limit);
    const ends: Record<string, number> = {};
    const sold = new Map<string, number>();
    for (const [id, { items, card, isCancelled = false }] of this.orders) {
      const { status, why } = await drumline.object(Order, id).get();
      const price = items.reduce((sum, [sku, count]) => sum + count * GOODS[sku].cents, 0);
      assert.ok(status === "cancelled" || (status === "paid" && !isCancelled), `${id} is ${status}`);
      assert.ok(status === "cancelled" || card !== "declined", `${id} is paid with ${card}`);
      assert.ok([...payments.charges.values()].filter(({ key }) => key === id).length <= 1, `${id} is charged twice`);
      assert.equal(payments.paidFor(id), status === "paid" ? price : 0, `${id} is ${status} (${why})`);
      if (status === "paid") for (const [sku, count] of items) sold.set(sku, (sold.get(sku) ?? 0) + count);
      ends[why || status] = (ends[why || status] ?? 0) + 1;
    }
    for (const [sku, { count }] of Object.entries(GOODS)) {
      assert.equal(await drumline.object(Stock, sku).free(), count - (sold.get(sku) ?? 0), `the stock of ${sku}`);
    }
    return ends;
  }
}

/** Shards answer at different moments, so a message can be missed once. */
async function awaitIdle(drumline: ObjectClient, limit: Deadline): Promise<void> {
  const isIdle = async () =>
    (await drumline.status()).every(({ messages, effects, timers }) => !(messages || effects || timers));
  await limit.until("all work has ended", async () => (await isIdle()) && (await isIdle()) && (await isIdle()), POLL);
}

async function checkRogues(t: TestContext, drumline: ObjectClient, limit: Deadline): Promise<void> {
  const rogue = (key: string) => drumline.object(Rogue, key);
  const expect = async (key: string, name: RogueEffect, wanted: { done: number; failed: number }): Promise<void> => {
    const count = wanted.done + wanted.failed;
    await rogue(key).begin(name, count);
    for await (const { done, failed } of rogue(key).watch("counts")) if (done + failed >= count) break;
    assert.deepEqual(await rogue(key).counts(), wanted, name);
  };
  const before = await rogue("meter").measure();
  await rogue("for ever").begin("throwsForEver", 40);
  for (let i = 0; i < 100; i++) await rogue("flood").begin("hangs", 1000);
  await Promise.all([
    expect("leaks", "leaks", { done: 20, failed: 0 }),
    ...(["ignoresSignal", "throws", "throwsNothing", "listenerThrows"] as const).map((name) =>
      expect(name, name, { done: 0, failed: 20 }),
    ),
    expect("innocent", "works", { done: 1000, failed: 0 }),
  ]);
  // A host that has just taken the shard over has no attempts yet.
  const during = await limit.until("attempts hang", async () => {
    const measured = await rogue("meter").measure();
    return measured.now > 0 ? measured : undefined;
  });
  assert.ok(during.most <= 256, `${during.most} attempts hung at once`);
  assert.ok(during.heapMiB < before.heapMiB + 100, `${during.heapMiB} MiB of heap, ${before.heapMiB} before`);
  for (const key of ["flood", "for ever"]) await rogue(key).remove();
  await awaitIdle(drumline, limit);
  await limit.until("the attempts are aborted", async () => (await rogue("meter").measure()).now === 0, POLL);
  t.diagnostic(JSON.stringify({ before, during, after: await rogue("meter").measure() }));
}

test("a shop and its effects on real processes", async (t) => {
  const limit = limitOf(t);
  const payments = new PaymentsStandIn();
  process.env["PAYMENTS_URL"] = await listen(payments.server);
  const shop = compiled("../../examples/shop/objects.js");
  const project = await createProject({ "shop.mjs": shop, "rogue.mjs": compiled("./kit-rogue-app.js") });
  symlinkSync(join(ROOT, "node_modules", "zod"), join(project, "node_modules", "zod"));
  const deployment = await MixedDeployment.start(t, MAIN, limit, {
    modules: ["shop.mjs", "rogue.mjs"].map((file) => join(project, file)),
    nodeFlags: ["--max-old-space-size=256", "--expose-gc"],
  });
  const { control } = deployment;
  const open = async (keyspace: string, app: string, shards: number, storage: "memory" | "disk") => {
    await limit.until("a keyspace", () => control.createKeyspace(keyspace, { app, shards, storage }), POLL);
    await control.waitForKeyspace(keyspace, { timeoutMs: TIMEOUT_MS });
    const client = await connect(deployment.hostAddresses, { keyspace, timeoutMs: TIMEOUT_MS });
    t.after(() => client.close());
    return client;
  };
  await limit.until("feature level 3", async () => (await control.status()).featureLevel >= 3, POLL);
  const [rogues, inMemory, onDisk] = await Promise.all([
    open("rogues", "rogue", 1, "memory"),
    open("in-memory", "shop", 2, "memory"),
    open("on-disk", "shop", 2, "disk"),
  ]);
  const customers = [new Customers(inMemory, "memory"), new Customers(onDisk, "disk")];
  const awaitCharges = (): Promise<unknown> => {
    const wanted = payments.charges.size + 6;
    return limit.until("more charges", () => payments.charges.size >= wanted);
  };

  t.after(() => Promise.allSettled(customers.map((one) => one.stop())));
  for (const one of customers) await one.start();
  // The second kill comes while the first host catches up.
  for (const name of ["h2", "h3"] as const) {
    await awaitCharges();
    await deployment.crash(name, MAIN);
  }
  await deployment.awaitShards();
  for (const name of ["h1", "h2"] as const) {
    await awaitCharges();
    await Promise.all((await control.shards()).map(({ shardId }) => deployment.moveLeader(shardId, name)));
  }
  const version2 = shop.replace('defineObject("order", {', "$& version: 2,");
  assert.notEqual(version2, shop);
  saveFiles(project, { "shop.mjs": version2 });
  for (const name of HOSTS) {
    await deployment.restart(name, MAIN);
    await awaitCharges();
  }
  for (const one of customers) await one.stop();
  const isGivenUp = ([key, { card }]: [string, { card: string }]) => card === "silent" && payments.reversed.has(key);
  await limit.until("a charge without an answer is reversed", () => [...payments.charges].some(isGivenUp));
  payments.breakSilence();

  await t.test("effects that hang, throw, leak or are started 100,000 times harm no other object", (sub) =>
    checkRogues(sub, rogues, limit),
  );
  await t.test("each order is charged once, ends paid or cancelled, and the stock adds up", async (sub) => {
    for (const one of customers) {
      const ends = await one.check(payments, limit);
      assert.ok(ends["paid"] && ends["timeout"], JSON.stringify(ends));
      sub.diagnostic(JSON.stringify(ends));
    }
    assert.ok([...payments.requests.values()].some((count) => count > 1) && payments.reversed.size > 0);
  });
  assert.deepEqual(deployment.ended, []);
  assert.ok(deployment.logBytes < 20_000_000, `a log has ${deployment.logBytes} bytes`);
});
