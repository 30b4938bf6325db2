/**
 * 256 callers that keep adding 500 kB, beside small calls to another shard, for large-writes.long.test.ts. Arguments: the
 * storage, and a data directory or the addresses of hosts. It prints what it saw as a line of JSON.
 */
import { setTimeout as pause } from "node:timers/promises";
import { open } from "../../deploy/server/index.js";
import { KvClient } from "../../nodehost/kv.js";
import { connect, type ObjectStorage } from "../../nodehost/objects.js";
import { ShardClient, ShardRegistry } from "../../shared/client/index.js";
import { hashKeyToSlot, KEYSPACE_SLOT_COUNT } from "../../shared/codec/slots.js";
import { isOpError } from "../../shared/errors.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import { Box } from "./large-writes-app.js";

const CALLERS = 256;
const VALUE_BYTES = 500_000;
/** Twice the heap. */
const WRITES_MAX = 4 * CALLERS;
const LONG_TIMEOUT = { timeoutMs: HANG_MS };

interface Store {
  put(key: string, value: string): Promise<unknown>;
  sizeOf(key: string): Promise<number>;
  drop(key: string): Promise<unknown>;
  /** Writes and reads on the last shard, with the default timeout. */
  small(): Promise<unknown>;
}

const [storage = "", place = ""] = process.argv.slice(2);
const isOfLastShard = (key: string): boolean => hashKeyToSlot(key) >= 0.75 * KEYSPACE_SLOT_COUNT;
const allKeys = Array.from({ length: 2 * WRITES_MAX }, (_, n) => `box-${n}`);
const keys = allKeys.filter((key) => !isOfLastShard(key)).slice(0, WRITES_MAX);
const smallKey = allKeys.find(isOfLastShard) ?? "";

async function objects(): Promise<Store> {
  const drumline = place.includes(":")
    ? await connect(place)
    : await open({ objects: [Box], data: place, storage: storage as ObjectStorage, shards: 4 });
  const box = (key: string) => drumline.object(Box, key, LONG_TIMEOUT);
  const small = drumline.object(Box, smallKey);
  return {
    put: (key, value) => box(key).put(value),
    sizeOf: (key) => box(key).size(),
    drop: (key) => box(key).drop(),
    small: () => small.put("small").then(() => small.size()),
  };
}

async function pairs(): Promise<Store> {
  const shards = new ShardClient(await ShardRegistry.open(place.split(",")));
  const kv = (key: string) => new KvClient(shards, 1 + Math.floor((4 * hashKeyToSlot(key)) / KEYSPACE_SLOT_COUNT));
  return {
    put: (key, value) => kv(key).put(key, value, LONG_TIMEOUT),
    sizeOf: async (key) => (await kv(key).get(key, LONG_TIMEOUT))?.length ?? 0,
    drop: (key) => kv(key).delete(key, LONG_TIMEOUT),
    small: () =>
      kv(smallKey)
        .put(smallKey, "small")
        .then(() => kv(smallKey).get(smallKey)),
  };
}

const store = await (storage.startsWith("kv") ? pairs() : objects());
const errors: Record<string, number> = {};
const smallErrors: Record<string, number> = {};
const count = (into: Record<string, number>) => (error: unknown) => {
  const code = isOpError(error) ? error.code : String(error);
  into[code] = (into[code] ?? 0) + 1;
};

await store.small();
const stored: string[] = [];
const left = [...keys];
let [isLoaded, smallCalls, slowestMs] = [true, 0, 0];
const smallCaller = (async () => {
  for (; isLoaded; smallCalls++, await pause(20)) {
    const startMs = performance.now();
    await store.small().catch(count(smallErrors));
    slowestMs = Math.max(slowestMs, Math.round(performance.now() - startMs));
  }
})();
const caller = async (): Promise<void> => {
  for (let key = left.pop(); key !== undefined; key = left.pop()) {
    const name = key;
    // A flat string of its own, as from the body of a request.
    await store
      .put(name, Buffer.alloc(VALUE_BYTES, name).toString("latin1"))
      .then(() => stored.push(name), count(errors));
    if (left.length % CALLERS === 0) console.error(`${left.length} writes are left`);
  }
};
await Promise.all(Array.from({ length: CALLERS }, caller));
isLoaded = false;
await smallCaller;

let lost = 0;
for (const key of stored) if ((await store.sizeOf(key)) !== VALUE_BYTES) lost += 1;
for (const key of stored.slice(0, 64)) await store.drop(key);
const again = () =>
  store.put(keys[0] ?? "", "x".repeat(VALUE_BYTES)).then(
    () => true,
    () => undefined,
  );
await eventually("writes continue", again);
const result = { stored: stored.length, lost, errors, smallCalls, smallErrors, slowestMs };
process.stdout.write(`${JSON.stringify(result)}\n`, () => process.exit(0));
