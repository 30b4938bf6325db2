/** Messages within the budgets of their shards: one bad object or absent shard holds up no other. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../../shared/limits.js";
import { defineObject } from "../../../shared/objects/define.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { longTest } from "../../../test/kit/volume.js";

const MIB = 1024 * 1024;
const LARGE = new Uint8Array(60_000);

/** A message visits the keys of its route. Keys that contain "bad" throw until the code is corrected. */
function open() {
  const code = { isBroken: true };
  const Node = defineObject("node", {
    initial: () => ({ count: 0, inOrder: true }),
    commands: {
      post({ send }, route: string[], [first, count]: [number, number], load?: Uint8Array) {
        for (let n = first; n < first + count; n++) send(Node, route[0] ?? "", "take", route.slice(1), n, load);
      },
      take({ state, key, send }, route: string[], n: number, load?: Uint8Array) {
        if (key.includes("bad") && code.isBroken) throw new Error("a bug");
        state.inOrder &&= n === state.count;
        state.count += 1;
        if (route[0] !== undefined) send(Node, route[0], "take", route.slice(1), n, load);
      },
      double({ key, send }, load: Uint8Array) {
        send(Node, key, "double", load);
        send(Node, key, "double", load);
      },
    },
    queries: { read: ({ state }) => state },
  });
  const shards = new ObjectShards([Node]);
  const read = async (key: string) => Object(await shards.call(key, "read"));
  return {
    code,
    shards,
    read,
    /** Posts large messages until that is refused, and returns their number and the refusal. */
    async flood(from: string, route: (n: number) => string[]): Promise<[number, string]> {
      for (let sent = 0; sent < 8000; sent += 8) {
        const failure = await shards.call(from, "post", [route(sent), [sent, 8], LARGE]).catch(String);
        if (typeof failure === "string") return [sent, failure];
        await shards.world.run(8);
      }
      throw new Error("the flood was never refused");
    },
    async reaches(from: string, to: string): Promise<boolean> {
      const { count } = await read(to);
      await shards.call(from, "post", [[to], [count, 1]]);
      await shards.world.run(2_000);
      return (await read(to)).count === count + 1;
    },
  };
}

test("a batch ends before it passes its size, whatever one command sends", async () => {
  const { shards, read } = open();
  await shards.call("1", "post", [["2"], [0, 8], LARGE]);
  await shards.world.run(2_000);
  assert.deepEqual(await read("2"), { count: 8, inOrder: true });
  assert.ok(Math.max(...shards.deliveries) <= 256 * 1024, `${shards.deliveries}`);
});

test("messages that keep failing close their own object only, and all run once it is corrected", async () => {
  const { code, shards, read, flood, reaches } = open();
  const [sent, refusal] = await flood("1", () => ["2bad", "2bad", "3"]);
  assert.match(refusal, /too many messages for node "2bad" have failed/);
  const { parkedBytes } = shards.machine(2).tasks;
  assert.ok(parkedBytes > LIMITS.objectParkedBytesMax && parkedBytes < LIMITS.objectParkedBytesMax + 4 * MIB);
  assert.ok(await reaches("1", "2healthy"));
  code.isBroken = false;
  await shards.world.run(30_000);
  assert.equal((await read("3")).count, sent, "also those that the closed object sends to itself");
  assert.ok(await reaches("1", "2bad"));
});

longTest(
  "a type whose objects each fail a little is closed as a whole, until an operator drops the messages",
  async () => {
    const { shards, flood, reaches } = open();
    const [sent, refusal] = await flood("1", (n) => [`2bad${n}`]);
    assert.match(refusal, /too many messages for objects of type node have failed/);
    assert.ok(await reaches("1", "3"));
    const dropped = await shards.operate(2, "amend", { action: "drop", type: "node", dryRun: false });
    assert.deepEqual([dropped.tasks, shards.machine(2).tasks.parkedBytes], [sent, 0]);
    await shards.world.run(1_000);
    assert.ok(await reaches("1", "2healthy"));
  },
);

test("a shard that is away refuses only the callers that send to it, and status says why", async () => {
  const { shards, read, flood, reaches } = open();
  shards.away.add(2);
  const [sent, refusal] = await flood("1", () => ["2"]);
  assert.match(refusal, /too many messages of this shard wait for delivery to shard 2/);
  assert.ok(Math.abs(shards.machine(1).outbox.bytes - LIMITS.objectMessagesBytesMax) < MIB);
  assert.ok(await reaches("1", "3"));
  const { delays = [] } = await shards.operate(1, "status", undefined);
  assert.deepEqual(
    delays.map(({ what, messages }) => [what, messages]),
    [["to shard 2", sent]],
  );
  shards.away.clear();
  await shards.world.run(5_000);
  assert.deepEqual(await read("2"), { count: sent, inOrder: true });
});

test("a relay without capacity waits: nothing fails, nothing overtakes, and its neighbours continue", async () => {
  const { shards, read, flood, reaches } = open();
  shards.away.add(3);
  const [sent, refusal] = await flood("1", () => ["2relay", "3"]);
  assert.match(refusal, /too many messages for node "2relay" wait to run/);
  const { failingCount, delays = [] } = await shards.operate(2, "status", undefined);
  assert.equal(failingCount, 0);
  assert.match(JSON.stringify(delays), /2relay.*it cannot send: too many messages of this shard wait for delivery/);
  assert.ok(await reaches("1", "2healthy"));
  shards.away.clear();
  await shards.world.run(15_000);
  assert.deepEqual(await read("3"), { count: sent, inOrder: true });
});

longTest("a message that sends itself twice stops at a bound, and the rest of its shard continues", async () => {
  const { shards, reaches } = open();
  await shards.call("1bomb", "double", [LARGE]);
  await shards.world.run(20_000);
  const { tasks, outbox } = shards.machine(1);
  assert.ok(tasks.messageBytes + outbox.bytes < 3 * LIMITS.objectParkedBytesMax);
  assert.ok((await reaches("2", "1healthy")) && (await reaches("1", "1neighbour")));
  await shards.operate(1, "amend", { action: "dropAll", type: "node", key: "1bomb", dryRun: false });
  await shards.world.run(1_000);
  assert.deepEqual([tasks.all.size, outbox.all.size], [0, 0]);
});

test("a shard restored behind the numbers it has used sends new messages once, and old ones never", async () => {
  const { shards, read } = open();
  shards.away.add(2);
  await shards.call("1", "post", [["2"], [0, 1]]);
  const snapshot = await shards.snapshot(1);
  shards.away.clear();
  shards.aheadMs = 86_400_000;
  await shards.call("1", "post", [["2"], [1, 1]]);
  await shards.world.run(2_000);
  shards.aheadMs = 0;
  await shards.restart(1, { snapshot });
  await shards.call("1", "post", [["2"], [2, 2]]);
  await shards.world.run(2_000);
  assert.deepEqual(await read("2"), { count: 4, inOrder: true });
});

test("a shard that holds takes no deliveries until its release or its time, and tells which it was", async () => {
  const { shards, read, reaches } = open();
  const hold = (id: string) => shards.operate(2, "hold", { id, forMs: 10_000 });
  const release = (id: string) => shards.operate(2, "release", { id });
  await hold("a");
  assert.equal(await reaches("1", "2"), false);
  await shards.restart(2);
  assert.deepEqual([await release("a"), await release("a"), await release("unknown")], [true, true, false]);
  await hold("a");
  await shards.world.run(2_000);
  assert.equal((await read("2")).count, 1, "a late repeat does not begin the hold again");
  await hold("b");
  await hold("c");
  assert.deepEqual([await reaches("1", "2"), await release("b")], [false, false]);
  await shards.world.run(10_000);
  assert.deepEqual([(await read("2")).count, await release("c")], [2, false]);
});
