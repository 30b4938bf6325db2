/** The budgets of all shards together stay within the heap of their host. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { defineObject } from "../../../shared/objects/define.js";
import { MEMORY_USE } from "../../../shared/types/heap.js";
import type { ShardBudgetName } from "../../../shared/types/object-reports.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { longTest } from "../../../test/kit/volume.js";
import { parseStoredTaskError } from "../method-runs/failure-recorder.js";
import { HeapBudgets, heapBytesOf } from "./heap-budgets.js";

const MIB = 1024 * 1024;
const SHARDS = [1, 2, 3, 4];
const HINT = /for the heap of this host/;

setFlagsFromString("--expose-gc");
const collect: () => void = runInNewContext("gc");

const down = (): never => {
  throw new TypeError("fetch failed", { cause: new Error("connect ECONNREFUSED 127.0.0.1:443") });
};

const provider = { call: (): Promise<void> => new Promise(() => {}) };

const Job = defineObject("job", {
  initial: () => ({}),
  commands: {
    begin({ start }, effect: "hang" | "other" | "fail" | "late", count: number) {
      for (let n = 0; n < count; n++) start(effect, n);
    },
    post({ send }, to: string, count: number) {
      for (let n = 0; n < count; n++) send(Job, `${to}-${n}`, "take", n);
    },
    take(_, _n: number) {
      down();
    },
    nothing() {},
  },
  effects: {
    hang: { run: (_, _n: number) => new Promise(() => {}) },
    other: { run: (_, _n: number) => new Promise(() => {}) },
    late: { timeoutMs: 10, run: (_, _n: number) => provider.call() },
    // The virtual clock keeps a canceled timer until its time.
    fail: { timeoutMs: 10, run: (_, _n: number) => down() },
  },
});

function open(heapBytes: number) {
  const shards = new ObjectShards([Job]);
  const heap = { collected: (_liveBytes: number): void => {} };
  const onCollected = (call: (liveBytes: number) => void) => {
    heap.collected = call;
    return { cancel() {} };
  };
  shards.heapBudgets = new HeapBudgets({ limitBytes: () => heapBytes, onCollected }, shards.env.timers);
  const used = (kind: ShardBudgetName) => SHARDS.reduce((sum, id) => sum + heapBytesOf(shards.machine(id), kind), 0);
  /** Repeats the call until it is refused. */
  const flood = async (call: (n: number) => Promise<unknown>): Promise<string> => {
    for (let n = 0; n < 20_000; n++) {
      const refusal = await call(n).then(() => undefined, String);
      if (refusal !== undefined) return refusal;
    }
    return "never refused";
  };
  const keyed = (n: number, key = `${1 + (n % 4)}-${n}`) => {
    const id = { client: n.toString(16).padStart(43, "0"), number: 1, latestMs: shards.now + 300_000, confirmed: 0 };
    return shards.call(key, "nothing", [], { id });
  };
  /** Lets time pass, so that the host adds up its shards again instead of estimating. */
  const begin = (key: string, effect: string, count: number) =>
    shards.call(key, "begin", [effect, count]).then(() => shards.world.run(20));
  return { shards, heap, used, flood, keyed, begin };
}

test("effects that fill the host are refused by object, then by name, and other work continues", async () => {
  const { shards, used, flood } = open(32 * MIB);
  assert.match(await flood((n) => shards.call(`${1 + (n % 4)}`, "begin", ["hang", 100])), /this object .* heap/);
  assert.ok(used("effects") > 11 * MIB && used("effects") < 13 * MIB, `${used("effects")}`);
  assert.ok((shards.replica().figures()?.budgets.effects ?? 0) > 0.95, "the alert fires");
  await shards.call("1-innocent", "begin", ["other", 1000]);
  assert.match(await flood((n) => shards.call(`${1 + (n % 4)}-${n}`, "begin", ["hang", 4])), /this name .* heap/);
  await shards.call("1-small", "begin", ["other", 1]);
  assert.ok(used("effects") < 15 * MIB, `${used("effects")}`);
  await shards.call("1", "nothing");
  await shards.call("5", "begin", ["hang", 1]);
});

longTest("a heap of 256 MiB of which 80 are in use holds 100,000 effects", async () => {
  const { heap, begin } = open(256 * MIB);
  heap.collected(80 * MIB);
  for (let n = 0; n < 100; n++) await begin("1", "hang", 1000);
  await begin("1-innocent", "other", 1000);
});

longTest("effects that fill the host and then fail keep short errors, and others keep theirs whole", async (t) => {
  const { shards, used, flood, begin } = open(12 * MIB);
  assert.match(await flood((n) => begin(`1-${n}`, "late", 200)), /this name .* heap/);
  await shards.call("1-innocent", "begin", ["fail", 1]);
  const before = used("effects");
  t.mock.method(provider, "call", () => Promise.reject(new Error("x".repeat(1_000))));
  const tasks = () => [...shards.machine(1).tasks.all.values()];
  while (tasks().some(({ error }) => !/xxx|fetch/.test(error))) await shards.world.run(500);
  assert.ok(used("effects") < 1.25 * before, `${used("effects")}, ${before} before`);
  const innocent = tasks().find(({ key }) => key === "1-innocent");
  assert.match(parseStoredTaskError(innocent?.error ?? "").text ?? "", /ECONNREFUSED/);
  shards.machine(1).close();
});

test("commands that run before any is applied do not pass the budget together", async () => {
  const { shards, used } = open(32 * MIB);
  const calls = Array.from({ length: 100 }, (_, n) => shards.send(`${1 + (n % 4)}-${n}`, "begin", ["hang", 1000]));
  const ends = await shards.world.until(Promise.allSettled(calls));
  assert.ok(ends.some(({ status }) => status === "fulfilled"));
  assert.ok(used("effects") < 16 * MIB, `${used("effects")}`);
});

test("the budget shrinks when the application's own data fills the heap, and grows again", async () => {
  const { shards, heap, used, flood } = open(32 * MIB);
  heap.collected(22 * MIB);
  assert.match(await flood(() => shards.call("1", "begin", ["hang", 100])), HINT);
  assert.ok(used("effects") < 3 * MIB, `${used("effects")}`);
  heap.collected(4 * MIB);
  await shards.call("1", "begin", ["hang", 100]);
});

test("decoded objects do not shrink the budget, and a cache that shards share counts once", async (t) => {
  const { shards, heap, used, flood } = open(32 * MIB);
  const cache = { bytes: 10 * MIB, bytesMax: 10 * MIB, tidy() {} };
  for (const shardId of SHARDS) {
    await shards.call(`${shardId}`, "nothing");
    t.mock.method(shards.machine(shardId), MEMORY_USE, () => ({ heapBytes: 0, gapBytes: 0, outsideBytes: 0, cache }));
  }
  heap.collected(19 * MIB);
  assert.match(await flood(() => shards.call("1", "begin", ["hang", 100])), HINT);
  // 45 % of what 9 MiB leave of 85 % of the heap are 8.2 MiB. The refusal comes earlier, because recent proposals count
  // threefold. Counting the cache as needed would give 3.7 MiB, and subtracting it for each shard 12.2 MiB.
  assert.ok(used("effects") > 6 * MIB && used("effects") < 9 * MIB, `${used("effects")}`);
});

longTest("undelivered messages, failed messages and stored answers are refused within the heap", async () => {
  const { shards, used, flood, keyed } = open(16 * MIB);
  shards.away.add(9);
  assert.match(await flood((n) => shards.call(`${1 + (n % 4)}`, "post", ["9", 100])), /wait for delivery/);
  const failing = async (n: number) => {
    await shards.call("5", "post", [`${1 + (n % 4)}-${n}`, 50]);
    await shards.world.run(100);
  };
  assert.match(await flood(failing), /have failed/);
  assert.match(await flood(keyed), /idempotency keys.* heap/);
  for (const kind of ["outbox", "failed", "answers"] as const)
    assert.ok(used(kind) > 2 * MIB && used(kind) < 6 * MIB, `${kind}: ${used(kind)}`);
});

longTest("a budget counts what its items take of the real heap", async (t) => {
  const ITEMS = 4_000;
  const fills: Record<string, (host: ReturnType<typeof open>, n: number) => Promise<unknown>> = {
    effects: ({ shards }, n) => shards.send(`1-${n}`, "begin", ["fail", 1]),
    "effects of one object": ({ shards }) => shards.send("1", "begin", ["hang", 1]),
    outbox: ({ shards }, n) => shards.send("1", "post", [`9-${n}`, 1]),
    failed: ({ shards }, n) => shards.send("2", "post", [`1-${n}`, 1]),
    answers: ({ shards }, n) => {
      const id = { client: n.toString(16).padStart(43, "0"), number: 1, latestMs: shards.now + 300_000, confirmed: 0 };
      return shards.send(`1-${n}`, "nothing", [], { id });
    },
  };
  for (const [kind, fill] of Object.entries(fills)) {
    const host = open(4096 * MIB);
    host.shards.away.add(9);
    // The first round compiles the code, and makes what exists once.
    const sizes: number[][] = [];
    for (const first of [0, ITEMS]) {
      for (let n = first; n < first + ITEMS; n += 100)
        await host.shards.world.until(Promise.all(Array.from({ length: 100 }, (_, at) => fill(host, n + at))));
      await host.shards.world.run(2_000);
      collect();
      // The answer to an idempotency key is also remembered, which counts against a budget of its own.
      const keyBytes = SHARDS.reduce((sum, id) => sum + host.shards.machine(id).data.keys.bytes, 0);
      sizes.push([process.memoryUsage().heapUsed, keyBytes + host.used(kind.split(" ")[0] as ShardBudgetName)]);
    }
    const [real = 0, counted = 0] = [0, 1].map((at) => ((sizes[1]?.[at] ?? 0) - (sizes[0]?.[at] ?? 0)) / ITEMS);
    assert.ok(real < 1.25 * counted && counted < 2 * real, `${kind}: ${real} bytes each, counted as ${counted}`);
    // V8 may keep an unused host for a while, and then free it in the middle of the next measurement.
    for (const id of SHARDS) t.after(() => host.shards.machine(id).close());
  }
});
