/** `TestObjects` in the place of a client: the same program runs on it and on a deployment, and sees the same. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { open } from "../../deploy/server/index.js";
import { silentLogger } from "../../shared/env/env.js";
import { pageOf, userOf, webServer } from "../../test/kit/pages.js";
import { tempDir } from "../../test/kit/temp.js";
import { eventually, HANG_MS } from "../../test/kit/wait.js";
import { collection, defineObject, type ObjectClient } from "../objects.js";
import { TestObjects } from "./test-objects.js";

const Room = defineObject("room", {
  initial: () => ({ members: ["ann"] }),
  collections: { messages: collection<string>({ follow: true }) },
  indexes: { bySize: (state) => state.members.length },
  args: { say: [String] },
  authorize: (caller, _key, name, { state }) => name === "keys" || state.members.includes(caller ?? ""),
  commands: {
    say: ({ collections, caller }, text) => collections.messages.append(`${caller}: ${text}`),
    invite: ({ state }, name: string) => state.members.push(name),
    leave: ({ state }) => state.members.pop(),
    arm: ({ schedule, now }) => schedule("bomb", now, "fail"),
    fail() {
      throw new Error("broken");
    },
  },
  queries: { size: ({ state }) => state.members.length },
});
const Closed = defineObject("closed", { initial: () => ({}), commands: {}, authorize: () => false });
type Room = typeof Room;

async function all<T>(values: AsyncIterable<T>): Promise<T[]> {
  const list: T[] = [];
  for await (const value of values) list.push(value);
  return list;
}

async function useData(t: TestContext, drumline: ObjectClient): Promise<void> {
  const room = drumline.object<Room>("room", "a", { caller: "ann" });
  assert.equal(await drumline.exists(Room, "a"), false);
  await room.say("hello");
  await room.invite("bob");
  assert.equal(await drumline.exists("room", "a", { timeoutMs: HANG_MS }), true);
  await assert.rejects(drumline.exists(Closed, "a"), { code: "DL_ERR_NOT_AUTHORIZED" });
  assert.equal(await drumline.exists(Room, "a", { caller: "bob" }), true);
  assert.equal(await drumline.exists(Room, "b", { caller: "ann" }), false);
  await assert.rejects(drumline.exists(Room, "b", { caller: "bob" }), { message: /refuses exists of "b" to bob/ });
  await assert.rejects(drumline.exists("rom", "a", { caller: "ann" }), /there is no object "rom"/);
  await assert.rejects(drumline.exists(Room, "a", { caller: "" }), { code: "DL_ERR_INVALID_ARGUMENT" });
  assert.deepEqual(await all(drumline.keys("room", { timeoutMs: HANG_MS })), ["a"]);
  assert.deepEqual(await drumline.keys(Room).next(), { value: "a", done: false });
  assert.deepEqual(await all(drumline.find<Room>("room", "bySize")), [{ key: "a", value: 2 }]);
  assert.equal((await drumline.follow("room", "a", "messages", { caller: "bob" }).next()).value.value, "ann: hello");

  const { server, url } = await webServer(t);
  drumline.attach(server, { path: "/objects", types: [Room], authenticate: userOf });
  const page = pageOf(t, url, "bob");
  const rows = page.follow<Room, "messages">("room", "a", "messages", { after: 1 });
  await page.object<Room>("room", "a").say("hi");
  assert.equal((await rows.next()).value.value, "bob: hi");
  assert.equal((await page.object<Room>("room", "a").watch("size").next()).value, 2);
  await room.leave();
  await assert.rejects(rows.next(), { code: "DL_ERR_NOT_AUTHORIZED" });
}

async function administer(drumline: ObjectClient): Promise<void> {
  const room = drumline.object(Room, "a", { caller: "ann" });
  assert.deepEqual((await drumline.inspect("room", "a")).state, { members: ["ann"] });
  assert.deepEqual((await drumline.status())[0]?.objects, { room: 1 });
  await assert.rejects(room.fail());
  await room.arm();
  await eventually("the timer fails", async () => (await drumline.errors()).failingCount === 1);
  assert.match((await drumline.errors({ type: "room" })).calls[0]?.text ?? "", /broken/);
  assert.deepEqual([await drumline.retry(), await drumline.drop({ type: "room" }, { dryRun: true })], [1, 1]);

  const records = await all(drumline.export("room"));
  assert.deepEqual(await all(drumline.export("closed")), []);
  assert.deepEqual(await drumline.import(records, { replace: false }), { imported: 0, skipped: 1 });
  assert.equal((await drumline.remove({ type: "room", key: "a" })).objects, 1);
  assert.deepEqual(await drumline.import(records), { imported: 1, skipped: 0 });

  const watch = room.watch("size");
  await watch.next();
  const next = watch.next();
  drumline.close();
  assert.equal((await next).done, true);
  await assert.rejects(room.size(), { code: "DL_ERR_CLOSED" });
}

test("a program for a client runs on a deployment", async (t) => {
  const drumline = await open({
    objects: [Room, Closed],
    data: await tempDir(),
    shards: 1,
    timeoutMs: HANG_MS,
    logger: silentLogger,
  });
  t.after(() => drumline.close());
  await useData(t, drumline);
  await administer(drumline);
});

test("the same program runs on TestObjects, without a cast", async (t) => {
  const objects = new TestObjects([Room, Closed]);
  t.after(() => objects.close());
  await useData(t, objects);
  await administer(objects);
});

test("keys is still an array and import still has no result, and a loop fails where a client would", async () => {
  const objects = new TestObjects([Closed]);
  const imported: Promise<void> = objects.import([{ type: "closed", key: "a", state: {} }]);
  await imported;
  const keys: readonly string[] = objects.keys(Closed);
  assert.deepEqual(keys, ["a"]);
  await assert.rejects(all(objects.keys("closed")), { code: "DL_ERR_NOT_AUTHORIZED" });
});
