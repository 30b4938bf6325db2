/** A watch of an object sleeps through the changes of other objects, and wakes for every change of its own. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { collection } from "../../../shared/objects/collection.js";
import { defineObject } from "../../../shared/objects/define.js";
import { type CollectionTail, tailQueryOf } from "../../../shared/objects/follow.js";
import { unwrapAnswer } from "../../../shared/objects/handle.js";
import type { Message } from "../../../shared/objects/message.js";
import { encodeShardOperationCall } from "../../../shared/objects/operations.js";
import { encodeValue } from "../../../shared/objects/value.js";
import { decodeWatchAnswer, encodeWatchQuery } from "../../../shared/objects/watch-codec.js";
import type { ObjectStorage } from "../../../shared/types/storage.js";
import { CONFIG, SimObjects, shardOf } from "../../../test/sim/hosts/sim-objects.js";

const SHARD = shardOf("a");
const OTHER_KEYS = Array.from({ length: 3_000 }, (_, i) => `other ${i}`).filter((key) => shardOf(key) === SHARD);
/** Long enough for a follower to apply a command, and for a watch to fall asleep. */
const SETTLE_MS = 60;

const roomOf = ({ version }: { readonly version: number }) =>
  defineObject("room", {
    version,
    initial: () => ({ topic: "", banned: "" }),
    ...(version > 1 && { migrate: (state: { topic: string }) => ({ banned: "", topic: `old ${state.topic}` }) }),
    collections: { lines: collection<string, number>({ follow: true }) },
    authorize: (caller, _key, _name, { state }) => caller !== state.banned,
    commands: {
      set({ state }, topic: string) {
        state.topic = topic;
      },
      ban({ state }, user: string) {
        state.banned = user;
      },
      say: ({ collections }, line: string) => void collections.lines.append(line),
      edit: ({ collections }, row: number, line: string) => void collections.lines.set(row, line),
      expire: ({ expireAt, now }, inMs: number) => expireAt(now + inMs),
      close: ({ remove }) => remove(),
    },
    queries: {
      topic: ({ state }) => state.topic,
      firstLine: ({ collections }) => collections.lines.get(1) ?? "",
    },
  });

const queryOf = (name: string, key = "a"): Message => ({ type: "room", key, name, args: encodeValue([], name) });

async function open(storage: ObjectStorage) {
  const objects = await SimObjects.open(1, roomOf, { storage });
  const { cluster } = objects;
  const { world } = cluster;
  const leader = await cluster.leader(SHARD);
  const follower = (leader + 1) % 3;
  const call = async (key: string, name: string, ...args: unknown[]): Promise<void> => {
    unwrapAnswer(await world.until(objects.call(key, name, args, leader)));
    await world.run(SETTLE_MS);
  };
  /** Returns a list that collects the answers, and the code of the error that ends the watch. */
  const watch = (query: Message, host = follower): unknown[] => {
    const seen: unknown[] = [];
    const values = cluster.host(host).objects?.watch(SHARD, encodeWatchQuery({ ...query, caller: "ann" })) ?? [];
    const read = async (): Promise<void> => {
      for await (const { value, index } of values) seen.push(unwrapAnswer(decodeWatchAnswer(value, index)));
    };
    read().catch((error: unknown) => seen.push(Object(error).code));
    return seen;
  };
  await call("a", "set", "first");
  const [topics, tails] = [
    watch(queryOf("topic")),
    watch(tailQueryOf({ type: "room", key: "a", collection: "lines" })),
  ];
  await world.run(SETTLE_MS);
  const existence = (): boolean[] => tails.map((tail) => (tail as CollectionTail).exists);
  return { objects, cluster, world, leader, follower, call, watch, topics, tails, existence };
}

for (const storage of ["memory", "disk"] as const) {
  test(`${storage}: idle watches are not asked when other objects change, and delay no other watch`, async (t) => {
    const { cluster, world, follower, call, watch, topics } = await open(storage);
    const idle = OTHER_KEYS.map((key) => watch(queryOf("topic", key)));
    await world.run(500);
    assert.ok(idle.every((seen) => seen.length === 1));
    const lookup = t.mock.method(cluster.host(follower).machineOf(SHARD) as { lookup(): unknown }, "lookup");
    for (const topic of ["1", "2", "3"]) {
      await call("a", "set", topic);
      assert.equal(topics.at(-1), topic);
    }
    assert.ok(lookup.mock.callCount() < 50, `${lookup.mock.callCount()} queries`);
  });

  test(`${storage}: a watch sees changed rows, a removal, a new object, an import and an expiry`, async () => {
    const { objects, world, call, watch, topics, tails, existence } = await open(storage);
    const lines = watch(queryOf("firstLine"));
    await world.run(SETTLE_MS);
    await call("a", "say", "helo");
    await call("a", "edit", 1, "hello");
    assert.deepEqual([lines, Object(tails.at(-1)).last], [["", "helo", "hello"], 1]);
    await call("a", "close");
    await call("a", "set", "second");
    const records = [{ type: "room", key: "a", state: encodeValue({ topic: "imported", banned: "" }, "state") }];
    const mode = { holdsAll: false, keepWork: false };
    const page = encodeShardOperationCall(SHARD, "import", { records, replace: true, mode });
    await world.until(objects.send({ ...page, id: objects.callOf("a", "import").id }));
    await call("a", "expire", 1_000);
    assert.deepEqual(topics, ["first", "", "second", "imported"]);
    await world.run(2_000);
    assert.deepEqual(topics.slice(4), [""]);
    assert.deepEqual(existence(), [true, true, false, true, false]);
  });

  test(`${storage}: a watch ends when its user loses access`, async () => {
    const { call, topics, tails } = await open(storage);
    await call("a", "ban", "ann");
    assert.deepEqual([topics, tails.at(-1)], [["first", "DL_ERR_NOT_AUTHORIZED"], "DL_ERR_NOT_AUTHORIZED"]);
  });

  test(`${storage}: a watch of new code sees the writes of old code, and the command that migrates`, async () => {
    const { objects, world, leader, follower, call, watch } = await open(storage);
    const upgrade = async (host: number): Promise<void> => {
      objects.versions[host] = 2;
      await world.until(objects.stop(host));
      await world.until(objects.reopen(host));
      await world.run(1_000);
    };
    await upgrade(follower);
    const topics = watch(queryOf("topic"));
    await world.run(SETTLE_MS);
    await call("a", "set", "second");
    for (const host of [leader, (follower + 1) % 3]) await upgrade(host);
    await call("a", "set", "third");
    assert.deepEqual(topics, ["old first", "old second", "third"]);
  });

  test(`${storage}: a watch sees a change that arrives in a snapshot, and the changes after it`, async (t) => {
    const { objects, cluster, world, leader, follower, call, watch, topics } = await open(storage);
    const later = watch(queryOf("topic", OTHER_KEYS[0]));
    await world.run(SETTLE_MS);
    const machine = cluster.host(follower).machineOf(SHARD) as { recoverFromSnapshot(): unknown };
    const recover = t.mock.method(machine, "recoverFromSnapshot");
    // The follower is cut off for less than an election timeout, so its watches stay open.
    objects.isolate(follower);
    for (let i = 1; i <= CONFIG.snapshotEntries + 10; i++)
      await world.until(objects.call("a", "set", [`${i}`], leader));
    cluster.network.heal();
    await world.run(1_000);
    assert.equal(recover.mock.callCount(), 1);
    assert.equal(topics.at(-1), `${CONFIG.snapshotEntries + 10}`);
    await call(OTHER_KEYS[0] ?? "", "set", "later");
    assert.deepEqual(later, ["", "later"]);
  });

  test(`${storage}: a watch outlasts an aborted split, and ends with a finished one`, async () => {
    const { objects, world, call, topics, tails } = await open(storage);
    await world.until(objects.operate(SHARD, "freeze", { splitId: 1 }));
    await world.until(objects.operate(SHARD, "thaw", { splitId: 1 }));
    await call("a", "set", "second");
    await world.until(objects.operate(SHARD, "freeze", { splitId: 2 }));
    const children = [0, 100].map((firstSlot, at) => ({ shardId: 10 + at, firstSlot }));
    await world.until(objects.operate(SHARD, "retire", { splitId: 2, children }));
    await world.run(SETTLE_MS);
    assert.deepEqual([topics, tails.at(-1)], [["first", "second", "DL_ERR_SHARD_NOT_READY"], "DL_ERR_SHARD_NOT_READY"]);
  });

  test(`${storage}: a watch ends when its replica stops`, async () => {
    const { cluster, world, follower, topics } = await open(storage);
    await world.until(cluster.host(follower).stopShard(SHARD));
    await world.run(1);
    assert.deepEqual(topics, ["first", "DL_ERR_SHARD_CLOSED"]);
  });
}
