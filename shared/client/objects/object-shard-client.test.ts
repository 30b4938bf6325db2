/** Which changes of the registry move a watch. deploy/server/rollback.integration.test.ts promotes a real keyspace. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { type TestContext, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { KEYSPACE_SLOT_COUNT } from "../../codec/slots.js";
import { OpError } from "../../errors.js";
import { tailQueryOf } from "../../objects/follow.js";
import type { Message } from "../../objects/message.js";
import { encodeWatchQuery } from "../../objects/watch-codec.js";
import { RegistryTable } from "../../registry/index.js";
import { ShardClient } from "../shards/shard-client.js";
import { SlotMap } from "../shards/slot-map.js";
import { createFollowTransport } from "./data-calls.js";
import { ObjectShardClient } from "./object-shard-client.js";

const QUERY = { type: "room", key: "a", name: "topic", args: new Uint8Array(0) };
const TAIL = tailQueryOf({ type: "room", key: "a", collection: "lines" });
const range = (keyspace: string) => ({ keyspace, firstSlot: 0, lastSlot: KEYSPACE_SLOT_COUNT - 1 });
const shard = (shardId: number, fields = {}) => ({
  ...{ shardId, name: "", app: "a", configChangeIndex: 0, leaderReplicaId: 0, leaderTerm: 0, replicas: [] },
  ...fields,
});
const main = (shardId: number) => shard(shardId, { slots: range("main") });
const retired = (shardId: number) => shard(shardId, { retiredSlots: range("main") });
type Batch = ReturnType<typeof shard>[];

/** Each shard answers with its id, and shard 1 has the keyspace at first. */
async function open(t: TestContext, answerOf = (shardId: number) => shardId) {
  t.mock.method(
    ShardClient.prototype,
    "watchObject",
    async function* (id: number, _: unknown, { signal }: AbortController) {
      if (!signal.aborted) yield { value: Uint8Array.of(answerOf(id)), index: 1 };
      if (!signal.aborted) await once(signal, "abort");
    },
  );
  const table = new RegistryTable();
  const slots = new SlotMap(table, undefined);
  const client = new ObjectShardClient(new ShardClient(async () => []), slots);
  const left = new AbortController();
  t.after(() => left.abort());
  t.after(() => table.close());
  const publish = async (...batches: Batch[]): Promise<void> => {
    const change = { revision: 1, hosts: [], removedHostIds: [], removedShardIds: [] };
    for (const shards of batches) {
      table.apply({ ...change, shards, isCurrent: true, isComplete: true });
      await setImmediate();
    }
  };
  const watch = async (query: Message): Promise<unknown[]> => {
    const seen: unknown[] = [];
    const read = async (): Promise<void> => {
      for await (const { value } of client.watch(1, encodeWatchQuery(query), { signal: left.signal }))
        seen.push(value?.[0]);
    };
    read().catch((error: unknown) => seen.push(Object(error).code));
    await setImmediate();
    return seen;
  };
  await publish([main(1)]);
  return { publish, watch, client, slots };
}

const PROMOTIONS: Record<string, Batch[]> = {
  "step by step": [[shard(5, { copySlots: range("copy") })], [shard(1)], [main(5)]],
  "in one change": [[main(5), shard(1)]],
  "before the deletion": [[main(5)], [shard(1)]],
  "after a split": [[main(2), retired(1)], [shard(2)], [main(5)]],
};

for (const [name, batches] of Object.entries(PROMOTIONS)) {
  test(`a watch moves and a follow fails if the registry reports a promotion ${name}`, async (t) => {
    const { publish, watch } = await open(t);
    const [answers, tails] = [await watch(QUERY), await watch(TAIL)];
    await publish(...batches);
    assert.deepEqual(answers, [1, 5]);
    assert.deepEqual(tails, [1, "DL_ERR_OBJECT_REPLACED"]);
  });

  test(`a follow requests no page from a keyspace whose promotion is reported ${name}`, async (t) => {
    const { publish, client, slots } = await open(t);
    const shardOf = client.of("main").pin(async () => slots.known(0, "main") ?? 0);
    const seen: unknown[] = [];
    for (const batch of [[], ...batches, []]) {
      await publish(batch);
      seen.push(await shardOf("a").catch((error) => error.code));
    }
    assert.deepEqual([seen[0], seen.includes(5), seen.at(-1)], [1, false, "DL_ERR_OBJECT_REPLACED"]);
  });
}

test("a split is no promotion, also if the child is reported first, or a lagging host reports the parent", async (t) => {
  const { publish, watch } = await open(t);
  const [answers, tails] = [await watch(QUERY), await watch(TAIL)];
  await publish([main(2)], [retired(1)], [main(1)], [retired(1)]);
  assert.deepEqual([answers, tails], [[1], [1]]);
});

test("a watch that starts on a shard that was just replaced gets no answer from that shard", async (t) => {
  const { publish, watch } = await open(t);
  await publish([shard(1), main(5)]);
  assert.deepEqual(await watch(QUERY), [5]);
});

test("a watch does not repeat an answer that the promoted keyspace shares", async (t) => {
  const { publish, watch } = await open(t, () => 7);
  const answers = await watch(QUERY);
  await publish([shard(1), main(5)]);
  assert.deepEqual(answers, [7]);
});

test("a page that meets the seal tells a reader with rows to start over", async () => {
  const route = { call: () => Promise.reject(new OpError("DL_ERR_SHARD_SEALED")), watch: () => assert.fail() };
  const { page } = createFollowTransport(route, async () => 1);
  const read = (after: number) =>
    page({ type: "room", key: "a", collection: "lines", after }, new AbortController().signal);
  await assert.rejects(read(7), { code: "DL_ERR_OBJECT_REPLACED" });
  await assert.rejects(read(0), { code: "DL_ERR_SHARD_SEALED" });
});

test("nobody waits for a replacement of the old data of a replaced keyspace", async (t) => {
  const { publish, client } = await open(t);
  await publish([shard(1, { copySlots: range("main.replaced-1") }), main(5)]);
  assert.deepEqual([client.of("main").mayBeReplaced(), client.of("main.replaced-1").mayBeReplaced()], [true, false]);
});
