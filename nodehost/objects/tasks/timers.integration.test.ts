/** Named timers, expiry, and replies to messages. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../../shared/limits.js";
import { collection } from "../../../shared/objects/collection.js";
import { defineObject, Refusal } from "../../../shared/objects/define.js";
import type { Asked, Reply } from "../../../shared/objects/definition.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { TestObjects } from "../../testkit/test-objects.js";

const Box = defineObject("box", {
  initial: () => ({ log: [] as unknown[] }),
  collections: { rows: collection<number>() },
  indexes: { size: (state) => state.log.length },
  internal: ["replied"],
  commands: {
    set({ schedule, now }, name: string, inMs: number, text: string = name) {
      schedule(name, now + inMs, "note", text);
    },
    many({ schedule, now }, from: number, count: number, inMs: number) {
      for (let i = from; i < from + count; i++) schedule(`t${i}`, now + inMs, "nothing");
    },
    any({ schedule }, ...args: unknown[]) {
      Reflect.apply(schedule, undefined, args);
    },
    unset({ unschedule }, name: string) {
      unschedule(name);
    },
    expire({ expireAt, now, collections }, inMs?: number) {
      collections.rows.append(1);
      expireAt(inMs === undefined ? undefined : now + inMs);
    },
    note({ state }, text: string) {
      if (text === "bug") throw new Error("a bug");
      if (text === "") throw new Refusal("empty", { length: 0 });
      return state.log.push(text);
    },
    tell({ send }, key: string, text: string) {
      send(Box, key, "note", text);
    },
    nothing() {},
    large: (_, length: number) => "x".repeat(length),
    query({ ask }, key: string, text: string) {
      ask("replied", Box, key, "note", text);
    },
    misfit({ ask }, reply: string) {
      ask(reply as "counted", Box, "b", "nothing");
    },
    flood({ ask }, key: string, count: number) {
      for (let i = 0; i < count; i++) ask("counted", Box, key, "large", 60_000);
    },
    counted({ state }) {
      state.log[0] = Number(state.log[0] ?? 0) + 1;
    },
    replied({ state }, reply: Reply<number>, asked: Asked<[string]>) {
      state.log.push([reply, asked]);
    },
    end({ remove }) {
      remove();
    },
  },
  args: { note: [String] },
  queries: { log: ({ state }) => state.log },
});

test("timers run once at their times; the same name replaces, and unschedule cancels", async () => {
  const objects = new TestObjects([Box]);
  const box = objects.object(Box, "a");
  await box.set("b ü\u0000", 2_000, "b");
  await box.set("a", 1_000, "stale");
  await box.set("a", 3_000);
  await box.set("c", 1_500);
  await box.unset("c");
  await objects.object(Box, "none").unset("c");
  await objects.advance(2_999);
  assert.deepEqual([await box.log(), objects.keys(Box)], [["b"], ["a"]]);
  await objects.advance(365 * 86_400_000);
  assert.deepEqual(await box.log(), ["b", "a"]);
});

test("a timer that is due does not run if an earlier one of the same entry has replaced, canceled or removed it", async () => {
  const shards = new ObjectShards([Box]);
  const at = shards.now + 1_000;
  const first = { replaced: ["set", "b", 5_000, "new"], canceled: ["unset", "b"], removed: ["end"] };
  for (const [key, command] of Object.entries(first)) {
    await shards.call(key, "any", ["a", at, ...command]);
    await shards.call(key, "any", ["b", at, "note", "stale"]);
  }
  await shards.world.run(10_000);
  for (const key of Object.keys(first))
    assert.deepEqual(await shards.call(key, "log"), key === "replaced" ? ["new"] : []);
});

test("a failing timer is retried, until it is replaced or its object is removed", async () => {
  const objects = new TestObjects([Box]);
  const [a, b] = [objects.object(Box, "a"), objects.object(Box, "b")];
  for (const box of [a, b]) await box.set("t", 0, "bug");
  await objects.advance(3_000);
  assert.deepEqual(
    objects.failing.map(({ failures }) => failures),
    [3, 3],
  );
  await a.set("t", 10);
  await Promise.all([b.end(), b.note("again")]);
  await objects.advance(10);
  assert.deepEqual([await a.log(), await b.log(), objects.failing], [["t"], ["again"], []]);
});

test("expiry removes an object with its rows, index entries and timers, after the timers before it", async () => {
  const objects = new TestObjects([Box]);
  const [box, kept] = [objects.object(Box, "a"), objects.object(Box, "kept")];
  await Promise.all([
    box.note("x"),
    box.expire(1_000),
    box.set("late", 1_001),
    box.any("t", objects.now + 999, "tell", "kept", "bye"),
  ]);
  await kept.expire(1_000);
  await kept.expire();
  const watch = box.watch("log");
  assert.deepEqual((await watch.next()).value, ["x"]);
  await objects.advance(5_000);
  assert.deepEqual([(await watch.next()).value, objects.keys(Box), await kept.log()], [[], ["kept"], ["bye"]]);
  await watch.return();
  for await (const { key } of objects.find(Box, "size")) assert.equal(key, "kept");
});

test("thousands of timers outlast a snapshot, write nothing while they wait, and go with their object in slices", async () => {
  const shards = new ObjectShards([Box]);
  for (const key of ["a", "b"]) for (let i = 0; i < 5; i++) await shards.call(key, "many", [1_000 * i, 1_000, 60_000]);
  const hash = await shards.machine().getHash();
  await shards.restart();
  assert.equal(await shards.machine().getHash(), hash);
  // After a restart, the shard compares its index values with the code, and records that.
  await shards.world.run(10_000);
  const { index, tasks, data } = shards.machine();
  await shards.world.run(20_000);
  assert.deepEqual([shards.machine().index, tasks.all.size], [index, 0]);
  await shards.call("b", "end");
  await shards.world.run(1_000);
  assert.equal((await shards.operate(1, "status", undefined)).timers, 5_000);
  shards.replica().takeRuns();
  await shards.world.run(60_000);
  assert.equal(shards.replica().takeRuns().runs.get("box")?.get("nothing")?.outcomes[0], 5_000);
  assert.deepEqual([data.timers.count, data.timers.firstDueMs], [0, Number.POSITIVE_INFINITY]);
});

test("a wrong timer or reply changes nothing, and says why", async () => {
  const shards = new ObjectShards([Box]);
  const longest = "n".repeat(LIMITS.objectOrderedCharsMax);
  for (const name of ["", `${longest}n`, 1])
    await assert.rejects(shards.call("a", "any", [name, 1, "nothing"]), /the name of a timer is/);
  for (const time of [null, "1", undefined, 8.64e15 + 1])
    await assert.rejects(shards.call("a", "any", ["t", time, "nothing"]), /the time of schedule is/);
  await assert.rejects(shards.call("a", "any", ["t", 0, "log"]), /schedule: "box" has no command "log"/);
  await assert.rejects(
    shards.call("a", "any", ["t", 0, "note", 5]),
    /schedule of box\.note, argument 1: expected string/,
  );
  await assert.rejects(shards.call("a", "misfit", ["repleid"]), /ask, for the reply: "box" has no command "repleid"/);
  await assert.rejects(shards.call("a", "misfit", ["note"]), /args\.note of "box" can never accept/);
  assert.equal(shards.machine().counts().size, 0);
  await shards.call("a", "any", [longest, 8.64e15, "nothing"]);
});

test("a reply comes once from another shard: a value, a refusal, or an operator's drop", async () => {
  const shards = new ObjectShards([Box]);
  shards.away.add(2);
  for (const text of ["x", "", "bug"]) await shards.call("a", "query", ["2b", text]);
  await shards.restart();
  shards.away.clear();
  shards.away.add(1);
  await shards.world.run(5_000);
  await shards.operate(2, "amend", { action: "drop", type: "box", dryRun: false });
  await shards.restart(2);
  shards.away.clear();
  await shards.world.run(10_000);
  assert.deepEqual(await shards.call("a", "log"), [
    [{ value: 1 }, { key: "2b", args: ["x"] }],
    [
      { refusal: "empty", data: { length: 0 } },
      { key: "2b", args: [""] },
    ],
    [
      { refusal: "dropped", data: {} },
      { key: "2b", args: ["bug"] },
    ],
  ]);
});

test("a reply reaches neither a removed object nor its successor", async () => {
  const shards = new ObjectShards([Box]);
  shards.away.add(2);
  for (const key of ["gone", "again"]) {
    await shards.call(key, "query", ["2b", "old"]);
    await shards.call(key, "end");
  }
  await shards.call("again", "query", ["2b", "new"]);
  shards.away.clear();
  await shards.world.run(10_000);
  assert.deepEqual(shards.machine().keys("box", undefined, 9), ["again"]);
  assert.deepEqual(await shards.call("again", "log"), [[{ value: 3 }, { key: "2b", args: ["new"] }]]);
  const objects = new TestObjects([Box]);
  const box = objects.object(Box, "a");
  await Promise.all([box.query("b", "old"), box.end(), box.query("b", "new")]);
  assert.deepEqual(await box.log(), [[{ value: 2 }, { key: "b", args: ["new"] }]]);
});

test("replies wait while the outbox is full, and then all arrive", async () => {
  const shards = new ObjectShards([Box]);
  shards.away.add(1);
  for (let i = 0; i < 3; i++) await shards.call("a", "flood", ["2b", 1_000]);
  await shards.world.run(5_000);
  const { outbox, tasks } = shards.machine(2);
  assert.ok(tasks.messages > 0 && outbox.bytes < 2.1 * LIMITS.objectMessagesBytesMax, `${outbox.bytes} bytes`);
  shards.away.clear();
  await shards.world.run(30_000);
  assert.deepEqual(await shards.call("a", "log"), [3_000]);
});
