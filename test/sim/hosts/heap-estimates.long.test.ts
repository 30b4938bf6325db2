/** Compares the heap estimates of Drumline's state machines with V8's own count. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { KvMachine } from "../../../nodehost/apps/kv/kv-machine.js";
import { collection, defineObject } from "../../../nodehost/objects.js";
import { threadBlockPool } from "../../../shared/env/block-pool.js";
import { MEMORY_USE, type StateMachineMemory } from "../../../shared/types/heap.js";
import { ObjectShards } from "../../kit/object-shards.js";
import { kvPut } from "./sim-cluster.js";

setFlagsFromString("--expose-gc");
const collect: () => void = runInNewContext("gc");

/** The test runner keeps an entry for each promise, and drops it only in the turn after the promise was collected. */
async function liveBytes(): Promise<number> {
  collect();
  await setImmediate();
  collect();
  // Pages of small objects lie outside of V8's heap, but a host counts them as heap.
  return getHeapStatistics().used_heap_size + threadBlockPool.bytes;
}

function heapOf({ heapBytes, cache }: StateMachineMemory): number {
  return heapBytes + (cache?.bytes ?? 0);
}

/** Keeps the machines alive. V8 may keep an unused one for a while, and then free it during the next measurement. */
const measured: unknown[] = [];

/** `fill` runs twice, so that compiled code and caches do not count. */
async function compare(estimate: () => number, fill: (round: number) => Promise<void> | void): Promise<void> {
  measured.push(estimate);
  await fill(0);
  const [estimated, live] = [estimate(), await liveBytes()];
  await fill(1);
  const ratio = (estimate() - estimated) / ((await liveBytes()) - live);
  assert.ok(ratio > 0.75 && ratio < 1.3, `the estimate is ${ratio} of the heap`);
}

for (const [count, chars] of [
  [30_000, 8],
  [5_000, 1_000],
] as const) {
  test(`the heap estimate matches V8 for kv with values of ${chars} bytes`, () => {
    const machine = new KvMachine();
    return compare(
      () => heapOf(machine[MEMORY_USE]()),
      (round) => {
        for (let i = 0; i < count; i++)
          machine.update([{ index: i + 1, cmd: kvPut(`user-${round}-${i}`, "x".repeat(chars)) }]);
      },
    );
  });
}

const Thing = defineObject("thing", {
  initial: () => ({ name: "", items: [] as { sku: string; price: number }[] }),
  collections: { rows: collection<string>() },
  commands: {
    account({ state, key }) {
      state.name = key;
    },
    cart({ state }, count: number) {
      for (let i = 0; i < count; i++) state.items.push({ sku: `sku-${i}`, price: i + 0.5 });
    },
    rows({ collections }, count: number, chars: number, own: number) {
      for (let i = 0; i < count; i++) collections.rows.set(own * 10_000 + i, String(i).padEnd(chars, "x"));
    },
  },
});

for (const [what, objects, name, ...args] of [
  ["small objects", 24_000, "account"],
  ["objects with many small values", 300, "cart", 150],
  ["short rows", 60, "rows", 1_000, 4],
  ["long rows", 30, "rows", 150, 1_000],
] as const) {
  for (const isDecoded of [true, false])
    test(`the heap estimate matches V8 for ${what}, ${isDecoded ? "decoded" : "encoded"}`, () => {
      const shards = new ObjectShards([Thing]);
      const { cache } = shards.machine()[MEMORY_USE]();
      if (cache !== undefined && !isDecoded) cache.bytesMax = 0;
      // V8 stores equal keys of all Maps only once. So each test has its own keys, or those of an earlier test would hide
      // their size.
      const own = measured.length;
      return compare(
        () => heapOf(shards.machine()[MEMORY_USE]()),
        async (round) => {
          for (let from = 0; from < objects; from += 200) {
            const keys = Array.from({ length: Math.min(200, objects) }, (_, i) => `1-${own}-${round}-${from + i}`);
            await shards.world.until(Promise.all(keys.map((key) => shards.send(key, name, [...args, own]))));
          }
        },
      );
    });
}
