/** The steps of a split, and what becomes of calls, messages and effects while it runs and afterwards. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { hasErrorReason } from "../../../shared/errors.js";
import { encodeShardOperationCall } from "../../../shared/objects/operations.js";
import { type ObjectCall, stripOnBehalfTypePrefix } from "../../../shared/objects/port.js";
import { mode } from "../../../test/kit/import-target.js";
import { ELSEWHERE, SplitShards } from "../../../test/kit/split-shards.js";
import { defineObject, encodeValue, objectApp } from "../../objects.js";
import { checkStateMachine } from "../../testing.js";
import { seededRandom } from "../../testkit/seeded-random.js";
import { KeyspaceMeter } from "../metrics/keyspace-meter.js";
import { objectMetrics } from "../metrics/object-metrics.js";
import {
  encodeFeatureLevelEntry,
  encodeIncomingMessagesEntry,
  encodeRewindReceivedNumberEntry,
} from "../state/formats/entry.js";
import {
  encodeFreezeEntry,
  encodeRetireEntry,
  encodeThawEntry,
  REFUSED_BY_FROZEN_SHARD_RESULT,
} from "../state/formats/split.js";
import { createPlainMessage } from "../state/formats/task.js";

const INVALID = { code: "DL_ERR_INVALID_OPERATION" };
const CHILDREN = [
  { shardId: 2, firstSlot: 0 },
  { shardId: 3, firstSlot: 8_192 },
];
const wasSplit = (error: unknown): boolean => hasErrorReason(error, "wasSplit");

function lists() {
  /** Each ends one attempt of the effect. */
  const running: (() => void)[] = [];
  const callers: (string | undefined)[] = [];
  const List = defineObject("list", {
    initial: () => ({ items: [] as string[] }),
    authorize: (caller) => callers.push(caller) > 0,
    args: { add: [String] },
    commands: {
      add: ({ state }, item) => state.items.push(item),
      tell({ send }, key: string, item: string) {
        send(List, key, "add", item);
      },
      go({ start }) {
        start("work");
      },
    },
    effects: {
      work: {
        run: () => new Promise<void>((end) => running.push(end)),
        done: ({ state }) => void state.items.push("done"),
      },
    },
    queries: { items: ({ state }) => state.items },
  });
  return { shards: new SplitShards([List]), running, callers };
}

test("steps may be repeated and arrive late, and only a sealed shard is retired", async () => {
  const { shards } = lists();
  const freeze = async (splitId: number) => (await shards.operate(1, "freeze", { splitId })).sealedIndex;
  await shards.operate(1, "thaw", { splitId: 1 });
  assert.deepEqual([await freeze(1), shards.machine().isFrozen], [0, false]);
  shards.away.add(ELSEWHERE.shardId);
  await shards.call("a", "tell", [ELSEWHERE.key, "x"]);
  assert.equal(await freeze(2), 0, "the outbox is not empty");
  await assert.rejects(shards.operate(1, "retire", { splitId: 2, children: CHILDREN }), INVALID);
  shards.away.clear();
  await shards.world.run(2_000);
  const { index } = shards.machine();
  await shards.operate(1, "thaw", { splitId: 1 });
  assert.deepEqual([await freeze(2), (await shards.operate(1, "status", undefined)).isFrozen], [index, true]);
  await assert.rejects(shards.operate(1, "retire", { splitId: 1, children: CHILDREN }), INVALID);
  for (const _ of [1, 2]) await shards.operate(1, "retire", { splitId: 2, children: CHILDREN });
  await shards.operate(1, "thaw", { splitId: 3 });
  await shards.restart();
  assert.deepEqual([await freeze(2), shards.machine().isFrozen, shards.machine().counts().size], [index, true, 0]);
  await assert.rejects(freeze(3), INVALID);
});

test("a paused copy is not frozen", async () => {
  const { shards } = lists();
  const machine = shards.machine();
  const apply = (cmd: Uint8Array) => machine.update([{ index: machine.index + 1, cmd }]);
  for (const cmd of [encodeFeatureLevelEntry(4), encodeIncomingMessagesEntry(0, [{ ...messageOf("x"), number: 1 }])])
    apply(cmd);
  await assert.rejects(shards.operate(1, "freeze", { splitId: 1 }), INVALID);
  apply(encodeFreezeEntry(1, 1));
  assert.equal(machine.isFrozen, false);
});

function messageOf(item: string) {
  return createPlainMessage({ type: "list", key: "a", name: "add", args: encodeValue([item], "arguments") });
}

test("calls wait for a frozen shard within their time, and run when it is thawed", async () => {
  const { shards } = lists();
  await shards.seal(1);
  await assert.rejects(shards.call("a", "add", ["late"]), { code: "DL_ERR_TIMEOUT", outcome: "rejected" });
  const waiting = shards.send("a", "add", ["x"]);
  await shards.world.run(5_000);
  await shards.operate(1, "thaw", { splitId: 1 });
  assert.equal(await shards.world.until(waiting), 1);
});

test("a call that is repeated at any ancestor runs once, and listings of an ancestor are refused", async () => {
  const { shards } = lists();
  const id = { client: "other", number: 1, latestMs: shards.now + 60_000, confirmed: 0 };
  const ancestors = [1];
  await shards.call("a", "add", ["x"], { id });
  for (let round = 0; round < 3; round++) {
    await shards.split(shards.shardOf("a"));
    ancestors.push(shards.shardOf("a"));
    for (const shardId of ancestors) assert.equal(await shards.call("a", "add", ["x"], { id, shardId }), 1);
  }
  assert.deepEqual(await shards.call("a", "items", [], { shardId: 1 }), ["x"]);
  const inspect = (shardId: number) => shards.operate(shardId, "inspect", { type: "list", key: "a" });
  assert.deepEqual(await inspect(1), await inspect(shards.shardOf("a")));
  const page = { type: "list", after: undefined };
  const listings = [
    () => shards.replica(1).reads.keys({ shardId: 1, type: "list", limit: 10 }, {}),
    () => shards.operate(1, "keys", page),
    () => shards.operate(1, "export", page),
    () => shards.operate(1, "find", { type: "list", index: "any", limit: 1, query: undefined }),
    () => shards.operate(1, "failing", {}),
    () => shards.operate(1, "status", undefined),
    () => shards.operate(1, "import", { records: [], replace: false, mode }),
    () => shards.operate(1, "deliver", encodeRewindReceivedNumberEntry(9, 1, 0)),
  ];
  for (const listing of listings) await assert.rejects(listing, wasSplit);
});

test("a forwarded call keeps its caller and its checks, and never becomes an operation", async () => {
  const { shards, callers } = lists();
  await shards.split(1);
  const sent: Pick<ObjectCall, "type" | "isFromServer" | "needsSchema">[] = [];
  shards.onTheWay = ({ type, isFromServer = false, needsSchema = false, ...call }) => {
    sent.push({ type, isFromServer, needsSchema });
    return { ...call, type: stripOnBehalfTypePrefix(type) ?? type, needsSchema };
  };
  const origins = [
    {},
    { caller: "ann" },
    { caller: "bob", needsSchema: true },
    { caller: "eve", needsAuthorize: true },
  ];
  for (const origin of origins) await shards.call("a", "items", [], { shardId: 1, ...origin });
  assert.deepEqual(callers, [undefined, "ann", "bob", "eve"]);
  assert.deepEqual(sent.splice(0), [
    { type: "list", isFromServer: false, needsSchema: false },
    { type: "@list", isFromServer: true, needsSchema: false },
    { type: "@list", isFromServer: true, needsSchema: true },
    { type: "@list", isFromServer: false, needsSchema: false },
  ]);
  const calls = [
    encodeShardOperationCall(1, "thaw", { splitId: 9 }),
    { ...encodeShardOperationCall(1, "caller", []), type: "@list" },
  ];
  const ends: string[] = [];
  const [answer, fail] = [() => ends.push("answered"), () => ends.push("refused")];
  shards.replica(1).calls.callAll({ shardId: 1, calls, timeoutMs: 100, answer, fail, lookUp: async () => {} });
  await shards.world.run(200);
  assert.deepEqual([ends, sent], [["refused", "refused"], []]);
});

test("a delivery that the freeze overtakes is refused, and later messages wait for it", async () => {
  const { shards } = lists();
  const tell = (item: string) => shards.call(ELSEWHERE.key, "tell", ["a", item]);
  await tell("1");
  await shards.world.run(100);
  // The inbox has found the shard open, and the entry is applied after the freeze.
  shards.onTheWay = (call) => {
    const machine = shards.machine();
    const freeze = () => machine.update([{ index: machine.index + 1, cmd: encodeFreezeEntry(1, 1) }]);
    if (!machine.isFrozen) queueMicrotask(freeze);
    return call;
  };
  await tell("2");
  await shards.world.run(100);
  const split = await shards.seal(1);
  await shards.createChildren(split);
  shards.publish(split);
  await shards.finish(split);
  await tell("3");
  await shards.world.run(3_000);
  assert.deepEqual(await shards.call("a", "items"), ["1", "2", "3"]);
});

test("a frozen shard delivers its messages to itself, even if it must rewind their numbers first", async () => {
  const { shards } = lists();
  await shards.call("a", "items");
  const machine = shards.machine();
  const apply = (cmd: Uint8Array) => machine.update([{ index: machine.index + 1, cmd }]);
  apply(encodeIncomingMessagesEntry(1, [{ ...messageOf("old"), number: 2 ** 52 }]));
  await shards.world.run(100);
  const told = shards.send("a", "tell", ["a", "new"]);
  await shards.world.when("the message is sent", () => machine.outbox.all.size > 0);
  apply(encodeFreezeEntry(1, 1));
  await shards.world.until(told);
  await shards.seal(1);
  await shards.operate(1, "thaw", { splitId: 1 });
  await shards.split(1);
  await shards.world.run(10_000);
  assert.deepEqual(await shards.call("a", "items"), ["old", "new"]);
});

test("an effect that runs through two splits runs once, and its result counts at the grandchild", async () => {
  const { shards, running } = lists();
  await shards.call("a", "go");
  for (const _ of [1, 2]) {
    await shards.world.run(100);
    await shards.split(shards.shardOf("a"));
  }
  await shards.world.run(20_000);
  running[0]?.();
  await shards.world.run(1_000);
  assert.deepEqual([await shards.call("a", "items"), running.length], [["done"], 1]);
});

test("an effect whose parent has died runs again at the child", async () => {
  const { shards, running } = lists();
  await shards.call("a", "go");
  await shards.world.run(100);
  await shards.split(1);
  await shards.restart(1);
  await shards.world.run(20_000);
  for (const end of running) end();
  await shards.world.run(1_000);
  assert.deepEqual([await shards.call("a", "items"), running.length], [["done"], 2]);
});

test("metrics show how long a shard is frozen, and count each object once", async () => {
  const { shards } = lists();
  let withSlots = [1];
  const meter = new KeyspaceMeter({
    now: () => shards.world.nowMs,
    replicas: () => [1, 2, 3].map((shardId) => shards.replica(shardId)),
    keyspaceOf: (shardId) => (withSlots.includes(shardId) ? "main" : ""),
    showsKeys: false,
  });
  const read = () => {
    const all = objectMetrics(meter.measure());
    return ["objects", "object_frozen_shards", "object_frozen_seconds"].map((name) => {
      const samples = all.find((family) => family.name === `drumline_${name}`)?.samples ?? [];
      return samples.map(({ labels, value }) => `${labels["keyspace"]} ${Math.floor(value)}`).join();
    });
  };
  await shards.call("a", "add", ["x"]);
  const split = await shards.seal(1);
  await shards.createChildren(split);
  await shards.world.run(2_000);
  assert.deepEqual(read(), ["main 1", "main 1", "main 2"]);
  withSlots = [2, 3];
  assert.deepEqual(read(), ["main 1", "main 2", "main 2"]);
  await shards.finish(split);
  assert.deepEqual(read(), ["main 1", "main 0", "main 0"]);
});

test("the steps and the state of a split have these bytes", async () => {
  const { shards } = lists();
  const steps = [encodeThawEntry(1), encodeFreezeEntry(2, 1), encodeRetireEntry({ splitId: 2, children: CHILDREN })];
  const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString("hex");
  assert.deepEqual(steps.map(hex), ["011b01", "011a0201", "011c02020200038040"]);
  const machine = shards.machine();
  machine.update([encodeFeatureLevelEntry(4), ...steps].map((cmd, at) => ({ index: at + 1, cmd })));
  assert.equal(
    (await shards.snapshot()).map(hex).join(""),
    "1c00000005040000000000000400000000000000000203000300020200038040",
  );
  assert.deepEqual(machine.update([{ index: 5, cmd: encodeRewindReceivedNumberEntry(9, 1, 0) }]), [
    REFUSED_BY_FROZEN_SHARD_RESULT,
  ]);
});

test("damaged steps never stop a replica, and leave a state that snapshots hold", async () => {
  const steps = [
    encodeFreezeEntry(1, 1),
    encodeThawEntry(1),
    encodeFreezeEntry(2, 1),
    encodeRetireEntry({ splitId: 2, children: CHILDREN }),
  ];
  const random = seededRandom(1);
  const damaged = (cmd: Uint8Array): Uint8Array =>
    Uint8Array.from(cmd, (byte, at) => (at > 1 && random.int(6) === 0 ? random.int(2) * random.int(256) : byte));
  for (let round = 0; round < 200; round++) {
    const entries = steps.map((cmd) => damaged(round % 5 === 0 ? cmd.subarray(0, 2 + random.int(cmd.length)) : cmd));
    assert.deepEqual(
      await checkStateMachine(objectApp("t", []), [encodeFeatureLevelEntry(4), ...entries]),
      [],
      `round ${round}`,
    );
  }
});
