/** Tests the client of pages against a scripted socket, with the test's own time. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import type { ObjectDefinition } from "../objects/definition.js";
import { connect } from "./index.js";
import type { CallRequest, Failure, Reply, Request } from "./protocol.js";
import { decode, encode } from "./values.js";

type Room = ObjectDefinition<object, { say(context: never, text: string): number }, { count(): number }>;

const LIMITS = { heartbeatMs: 1_000, messageBytes: 1_000, messagesPerSecond: 10, openCalls: 20 };
const FAILURE = {
  kind: "failure",
  detail: undefined,
  outcome: "rejected",
  timeMs: undefined,
  isPassing: false,
} as const;

function begin(t: TestContext) {
  let nowMs = 0;
  t.mock.timers.enable({ apis: ["setTimeout"] });
  t.mock.method(performance, "now", () => nowMs);
  const wall = { offsetMs: 5e11 };
  t.mock.method(Date, "now", () => nowMs + wall.offsetMs);
  t.mock.method(Math, "random", () => 0.5);
  const sockets: Scripted[] = [];
  class Scripted extends EventTarget {
    binaryType = "";
    readonly sent: Request[] = [];
    readonly openedMs = nowMs;
    constructor() {
      super();
      sockets.push(this);
    }
    send(data: Uint8Array): void {
      this.sent.push(decode(data) as Request);
    }
    close(): void {}
  }
  const last = (): Scripted => sockets.at(-1) ?? assert.fail();
  const reply = (message: Reply) =>
    last().dispatchEvent(Object.assign(new Event("message"), { data: encode(message) }));
  const reasons: string[] = [];
  const page = connect("http://server/objects", {
    WebSocket: Scripted,
    onState: (...told) => reasons.push(told.join(" ")),
  });
  return {
    ...{ page, wall, sockets, reply, reasons, room: page.object<Room>("room", "a") },
    sent: () => last().sent.splice(0) as CallRequest[],
    welcome: (timeMs = 1e12) => reply({ kind: "welcome", caller: "ann", timeMs, ...LIMITS }),
    lose: () => last().dispatchEvent(new Event("error")),
    async pass(ms: number): Promise<void> {
      for (let left = ms; left > 0; left -= 50) {
        nowMs += 50;
        t.mock.timers.tick(50);
      }
      await nextTurn();
    },
  };
}

test("pauses between attempts double, and a silent connection is replaced", async (t) => {
  const { sockets, welcome, lose, pass, reply, sent, reasons, page } = begin(t);
  for (const pauseMs of [250, 500, 1_000, 2_000, 4_000, 8_000, 10_000, 10_000]) {
    const before = sockets.length;
    // A server that ends each connection at once is not asked more often than one that is down.
    if (before === 3) welcome();
    lose();
    await pass(pauseMs - 50);
    assert.equal(sockets.length, before);
    await pass(50);
    assert.equal(sockets.length, before + 1);
  }
  welcome();
  for (const token of [1, 2, 3]) {
    await pass(2_450);
    reply({ kind: "beat", token, timeMs: 1e12 });
    assert.deepEqual(sent(), [{ kind: "beat", token }]);
  }
  await pass(2_500);
  assert.equal(reasons.at(-1), "connecting the server is silent");
  await pass(250);
  assert.equal(sockets.length, 10);
  await pass(15_000 + 500);
  assert.equal(sockets.length, 11, "an attempt without a welcome is given up");
  page.close();
  await pass(60_000);
  assert.equal(sockets.length, 11);
});

test("a repeated call keeps its id and latest time, and its error does not claim that it never ran", async (t) => {
  const { room, welcome, lose, pass, reply, sent } = begin(t);
  const errorOf = (call: Promise<unknown>) => call.catch(({ code, outcome }) => `${code} ${outcome}`);
  const unsent = errorOf(room.say("never"));
  await pass(30_000);
  assert.equal(await unsent, "DL_ERR_TIMEOUT rejected");
  await pass(1_000);
  welcome();
  const calls = [room.say("one"), room.say("two")].map(errorOf);
  const first = sent();
  lose();
  await pass(2_000);
  welcome(2e12);
  const idsOf = (requests: CallRequest[]) =>
    requests.map(({ page, id, latestMs, confirmed }) => [page, id, latestMs, confirmed]);
  assert.deepEqual([first.length, idsOf(sent())], [2, idsOf(first)]);
  assert.deepEqual([first[1]?.latestMs, first[1]?.confirmed], [1e12 + 60_000, 1]);
  reply({ ...FAILURE, id: 2, code: "DL_ERR_CALL_EXPIRED", timeMs: 2e12 });
  assert.deepEqual([await calls[0], sent()], ["DL_ERR_CALL_EXPIRED unknown", []]);
  await pass(28_000);
  assert.equal(await calls[1], "DL_ERR_TIMEOUT unknown");
});

test("after a sleep, a call waits for a new connection and its time", async (t) => {
  const { room, wall, welcome, pass, sent } = begin(t);
  welcome();
  wall.offsetMs += 3_600_000;
  room.say("awake").catch(() => {});
  assert.deepEqual(sent(), []);
  await pass(250);
  welcome(2e12);
  assert.equal(sent()[0]?.latestMs, 2e12 + 59_750);
});

test("the client keeps the rate and the number of open calls, also of those that it has given up", async (t) => {
  const { page, welcome, pass, reply, sent } = begin(t);
  welcome();
  const stop = new AbortController();
  const first = page.object<Room>("room", "a", { signal: stop.signal }).say("given up");
  for (let i = 0; i < 30; i++)
    page
      .object<Room>("room", "a")
      .say("x")
      .catch(() => {});
  assert.equal(sent().length, 10);
  stop.abort();
  await assert.rejects(first, { code: "DL_ERR_CANCELED", outcome: "unknown" });
  await pass(2_000);
  assert.equal(sent().length, 10);
  reply({ kind: "answer", id: 1, value: encode(1), refusal: undefined });
  assert.equal(sent().length, 1);
});

test("follow refuses options that an old server would ignore, and asks for the last rows only once", async (t) => {
  const { page, welcome, pass, reply, sent, lose } = begin(t);
  welcome();
  for (const options of [{ last: 0 }, { untilRemoved: true }]) {
    await assert.rejects(page.follow("room", "a", "messages", options).next(), { code: "DL_ERR_VERSION" });
  }
  const connectAgain = async (): Promise<void> => {
    lose();
    await pass(1_000);
    reply({ kind: "welcome", caller: "ann", timeMs: 1e12, ...LIMITS, hasFollowOptions: true });
  };
  await connectAgain();
  const ended = page.follow("room", "a", "messages", { last: 0, untilRemoved: true }).next();
  reply({ kind: "rows", id: 3, born: 7, upTo: 5, value: encode([]), object: "exists" });
  await connectAgain();
  const position = { born: 7, after: 5, untilRemoved: true, hasExisted: true };
  assert.deepEqual(sent(), [{ kind: "follow", type: "room", key: "a", name: "messages", ...position, id: 4 }]);
  reply({ kind: "rows", id: 4, born: 7, upTo: 5, value: encode([]), object: "removed" });
  assert.equal((await ended).done, true);
  const warn = t.mock.method(console, "warn", () => {});
  for (const options of [120, 121]) page.follow("room", "a", "messages", options as never);
  assert.equal(warn.mock.callCount(), 1);
});

test("after a passing failure, follow goes on from its position, and drops late rows of the old request", async (t) => {
  const { page, welcome, pass, reply, sent } = begin(t);
  welcome();
  const rows = page.follow("room", "a", "messages");
  const first = rows.next();
  const send = (id: number, key: number) =>
    reply({ kind: "rows", id, born: 7, upTo: key, value: encode([[key, encode(key)]]) });
  send(1, 1);
  reply({ ...FAILURE, id: 1, code: "DL_ERR_SHARD_NOT_READY", isPassing: true } satisfies Failure);
  await pass(1_000);
  assert.deepEqual(sent()[1], { kind: "follow", type: "room", key: "a", name: "messages", born: 7, after: 1, id: 2 });
  send(1, 2);
  send(2, 3);
  assert.deepEqual([(await first).value.key, (await rows.next()).value.key], [1, 3]);
  await rows.return();
  assert.deepEqual(sent(), [{ kind: "stop", id: 2 }]);
});
