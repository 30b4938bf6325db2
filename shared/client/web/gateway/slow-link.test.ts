/** Tests the browser client behind a link that delivers only when the test says so, on a deployment in this process. */
import assert from "node:assert/strict";
import { after, type TestContext, test } from "node:test";
import type { WebSocket } from "ws";
import { open } from "../../../../deploy/server/index.js";
import { collection, defineObject, type PageLimits } from "../../../../nodehost/objects.js";
import { collect, pageOf, RawPage, socketsOf, userOf, webServer } from "../../../../test/kit/pages.js";
import { tempDir } from "../../../../test/kit/temp.js";
import { eventually, HANG_MS } from "../../../../test/kit/wait.js";
import { ReplySender } from "./reply-sender.js";

const banned = new Set<string>();
const Room = defineObject("room", {
  initial: () => ({ count: 0 }),
  collections: { messages: collection<string, number>({ follow: true }) },
  args: { add: [Number], say: [String], text: [Number] },
  authorize: (_, key) => !banned.has(key),
  commands: {
    add: ({ state }, length: number) => `${++state.count}`.padEnd(length),
    say: ({ collections }, text: string) => collections.messages.append(text),
  },
  queries: { count: ({ state }) => state.count, text: (_, length: number) => "x".repeat(length) },
});
type Room = typeof Room;

const drumline = await open({ objects: [Room], data: await tempDir(), shards: 2, timeoutMs: HANG_MS });
after(() => drumline.close());

async function serve(t: TestContext, limits: Partial<PageLimits> = {}) {
  const { server, url } = await webServer(t);
  const options = { path: "/objects", types: [Room], authenticate: userOf, heartbeatMs: HANG_MS, limits };
  const attachment = drumline.attach(server, { ...options, logger: { warn() {} } });
  t.after(() => attachment.close());
  const held: (() => void)[] = [];
  const line = { isHolding: false, bytes: 0, sockets: 0 };
  const hold = (socket: WebSocket): void => {
    const emit = socket.emit.bind(socket);
    line.sockets += 1;
    socket.emit = (event: string, ...args: unknown[]) => {
      if (event !== "message" || !line.isHolding) return emit(event, ...args);
      line.bytes += (args[0] as ArrayBuffer).byteLength;
      return held.push(() => emit(event, ...args)) > 0;
    };
  };
  const page = pageOf(t, url, "ann", { WebSocket: socketsOf(() => "ann", hold) });
  await page.object<Room>("room", "first").count();
  line.isHolding = true;
  const deliver = (): void => {
    for (const emit of held.splice(0)) emit();
  };
  const release = (): void => {
    line.isHolding = false;
    deliver();
  };
  return { url, page, line, deliver, release, stats: attachment.stats };
}

const countOf = (key: string) => drumline.object(Room, key).count();

test("a call overtakes a backlog of rows", async (t) => {
  const { page, line, deliver, release } = await serve(t);
  await Promise.all(Array.from({ length: 100 }, () => drumline.object(Room, "long").say("x".repeat(10_000))));
  const rows = collect(page.follow("room", "long", "messages"));
  await eventually("rows are on their way", () => line.bytes > 32_000);
  let isAnswered = false;
  const added = page.object<Room>("room", "small").add(1);
  void added.then(() => (isAnswered = true));
  await eventually("the call has run", async () => (await countOf("small")) === 1);
  assert.ok(line.bytes < 64_000, `${line.bytes} bytes are on their way`);
  await eventually("its answer", () => isAnswered || void deliver());
  assert.ok(rows.all.length < 50, `${rows.all.length} rows came first`);
  release();
  await eventually("all rows", () => rows.all.length === 100);
  assert.ok(rows.all.every(({ key }, i) => key === i + 1));
});

test("answers of more than unreadBytes arrive on one connection, and their commands are applied once", async (t) => {
  const { page, line, release, stats } = await serve(t, { unreadBytes: 100_000 });
  const keys = Array.from({ length: 10 }, (_, i) => `large ${i}`);
  const answers = keys.flatMap((key) => [50_000, 50_000].map((length) => page.object<Room>("room", key).add(length)));
  await eventually("all have run", async () => (await Promise.all(keys.map(countOf))).every((count) => count > 0));
  release();
  assert.deepEqual(
    await Promise.all(answers),
    keys.flatMap(() => ["1", "2"].map((count) => count.padEnd(50_000))),
  );
  assert.deepEqual([line.sockets, stats().cutOff.unreadBytes], [1, 0]);
});

test("a dropped answer is fetched again, and a failure of that does not claim that the call never ran", async (t) => {
  const { page, line, release } = await serve(t, { unreadBytes: 1 });
  const answerBytes = t.mock.getter(ReplySender.prototype, "answerBytes");
  const first = page.object<Room>("room", "ahead").add(60_000);
  await eventually("the line is full", () => line.bytes > 32_000);
  const command = page.object<Room>("room", "command").add(60_000);
  const query = page.object<Room>("room", "query").text(60_000);
  await eventually("each large answer has asked for capacity", () => answerBytes.mock.callCount() === 3);
  banned.add("command").add("query");
  release();
  await assert.rejects(query, { code: "DL_ERR_NOT_AUTHORIZED", outcome: "unknown" });
  assert.deepEqual([await first, await command], ["1".padEnd(60_000), "1".padEnd(60_000)]);
});

test("a client that asks for parts and never reads cannot pile up answers or failures on the server", async (t) => {
  const { url, stats } = await serve(t, { unreadBytes: 1_000, openCalls: 3 });
  for (const limit of ["openCalls", "unreadBytes"] as const) {
    const page = await RawPage.open(t, url, "eve");
    page.send({ kind: "ping" });
    page.send(page.callOf(1, "add", [60_000]));
    await eventually("the line is full", () => page.replies.filter(({ kind }) => kind === "part").length === 2);
    const follow = { kind: "follow", type: "closed", key: "", name: "", born: 0, after: 0 };
    for (let id = 2; id < 30; id++) page.send(limit === "openCalls" ? page.callOf(id, "count") : { ...follow, id });
    await eventually(`it is cut off: ${limit}`, () => stats().cutOff[limit] === 1);
  }
});

test("a ping gets a beat, unless a beat is in flight", async (t) => {
  const { url } = await serve(t);
  const page = await RawPage.open(t, url, "ann");
  const beatsAfter = async (...requests: object[]) => {
    for (const request of requests) page.send(request);
    await page.call(1, "count");
    return page.replies.splice(1);
  };
  const ping = { kind: "ping" };
  const beats = await beatsAfter(ping, ping, ping);
  assert.deepEqual([beats.length, (await beatsAfter(...beats, ping)).length], [1, 1]);
});
