/** Tests the browser client against a scripted socket, on a mock clock. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import type { ObjectDefinition } from "../../../objects/definition.js";
import { createWatchSource } from "../react/sources.js";
import { subscribeToHookStore } from "../react/stores.js";
import { type Address, type BrowserOptions, connect } from "./index.js";
import type { BrowserRequest, CallRequest, FailureReply, Reply } from "./protocol.js";
import { decodeBrowserValue, encodeBrowserValue } from "./values.js";

type Room = ObjectDefinition<object, { say(context: never, text: string): number }, { count(): number }>;

const LIMITS = { heartbeatMs: 1_000, messageBytes: 1_000, messagesPerSecond: 10, openCalls: 20 };
const FAILURE = {
  kind: "failure",
  detail: undefined,
  outcome: "rejected",
  timeMs: undefined,
  isPassing: false,
} as const;

/** Sets globals until the test ends. */
function setGlobals(t: TestContext, values: Record<string, unknown>): void {
  for (const [name, value] of Object.entries(values)) {
    const before = Object.getOwnPropertyDescriptor(globalThis, name);
    Object.defineProperty(globalThis, name, { value, configurable: true });
    t.after(
      () => Reflect.deleteProperty(globalThis, name) && before && Object.defineProperty(globalThis, name, before),
    );
  }
}

function begin(t: TestContext, address: Address = "http://server/objects", options: BrowserOptions = {}) {
  const [window, document] = [new EventTarget(), { hidden: false }];
  setGlobals(t, {
    document,
    addEventListener: window.addEventListener.bind(window),
    removeEventListener: window.removeEventListener.bind(window),
  });
  let nowMs = 0;
  t.mock.timers.enable({ apis: ["setTimeout"] });
  t.mock.method(performance, "now", () => nowMs);
  const wall = { offsetMs: 5e11 };
  t.mock.method(Date, "now", () => nowMs + wall.offsetMs);
  t.mock.method(Math, "random", () => 0.5);
  const sockets: Scripted[] = [];
  class Scripted extends EventTarget {
    binaryType = "";
    readonly sent: BrowserRequest[] = [];
    readonly openedMs = nowMs;
    readonly url: string;
    constructor(url: string) {
      super();
      this.url = url;
      sockets.push(this);
    }
    send(data: Uint8Array): void {
      this.sent.push(decodeBrowserValue(data) as BrowserRequest);
    }
    close(): void {}
  }
  const last = (): Scripted => sockets.at(-1) ?? assert.fail();
  const reply = (message: Reply) =>
    last().dispatchEvent(Object.assign(new Event("message"), { data: encodeBrowserValue(message) }));
  const reasons: string[] = [];
  const page = connect(address, {
    ...options,
    WebSocket: Scripted,
    onState: (...told) => reasons.push(told.join(" ")),
  });
  return {
    ...{ page, wall, document, sockets, reply, reasons, room: page.object<Room>("room", "a") },
    sent: () => last().sent.splice(0) as CallRequest[],
    /** Opens the connection, and takes the ping with which the client begins. */
    welcome(timeMs = 1e12): void {
      reply({ kind: "welcome", caller: "ann", timeMs, ...LIMITS });
      assert.deepEqual(last().sent.shift(), { kind: "ping" });
    },
    fire: (type: string) => window.dispatchEvent(new Event(type)),
    end: (code: number, reason: string) => last().dispatchEvent(Object.assign(new Event("close"), { code, reason })),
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
    // A server that closes each connection immediately is not dialled more often than one that is down.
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

test("the client obeys the limits on rate and open calls, and counts the calls that it has given up", async (t) => {
  const { page, welcome, pass, reply, sent } = begin(t);
  welcome();
  const stop = new AbortController();
  const first = page.object<Room>("room", "a", { signal: stop.signal }).say("given up");
  for (let i = 0; i < 30; i++)
    page
      .object<Room>("room", `a${i}`)
      .say("x")
      .catch(() => {});
  assert.equal(sent().length, 9, "the first ping counts as well");
  stop.abort();
  await assert.rejects(first, { code: "DL_ERR_CANCELED", outcome: "unknown" });
  await pass(2_000);
  assert.equal(sent().length, 11);
  reply({ kind: "answer", id: 1, value: encodeBrowserValue(1), refusal: undefined });
  assert.equal(sent().length, 1);
});

test("follow asks for the last rows only once", async (t) => {
  const { page, welcome, pass, reply, sent, lose } = begin(t);
  welcome();
  const connectAgain = async (): Promise<void> => {
    lose();
    await pass(1_000);
    welcome();
  };
  const ended = page.follow("room", "a", "messages", { last: 0, untilRemoved: true }).next();
  reply({ kind: "rows", id: 1, born: 7, upTo: 5, value: encodeBrowserValue([]), object: "exists" });
  await connectAgain();
  const position = { born: 7, after: 5, untilRemoved: true, hasExisted: true };
  assert.deepEqual(sent(), [{ kind: "follow", type: "room", key: "a", name: "messages", ...position, id: 2 }]);
  reply({ kind: "rows", id: 2, born: 7, upTo: 5, value: encodeBrowserValue([]), object: "removed" });
  assert.equal((await ended).done, true);
});

test("after a transient failure, follow resumes from its position, and drops late rows of the old request", async (t) => {
  const { page, welcome, pass, reply, sent } = begin(t);
  welcome();
  const rows = page.follow("room", "a", "messages");
  const first = rows.next();
  const send = (id: number, key: number) =>
    reply({ kind: "rows", id, born: 7, upTo: key, value: encodeBrowserValue([[key, encodeBrowserValue(key)]]) });
  send(1, 1);
  reply({ ...FAILURE, id: 1, code: "DL_ERR_SHARD_NOT_READY", isPassing: true } satisfies FailureReply);
  await pass(1_000);
  assert.deepEqual(sent()[1], { kind: "follow", type: "room", key: "a", name: "messages", born: 7, after: 1, id: 2 });
  send(1, 2);
  send(2, 3);
  assert.deepEqual([(await first).value.key, (await rows.next()).value.key], [1, 3]);
  await rows.return();
  assert.deepEqual(sent(), [{ kind: "stop", id: 2 }]);
});

const WELCOME = { kind: "welcome", caller: "ann", timeMs: 1e12, ...LIMITS, heartbeatMs: 15_000 } as const;

for (const event of ["online", "visibilitychange"]) {
  test(`${event} probes the connection, keeps a live one and replaces a dead one`, async (t) => {
    const { page, room, sockets, reply, sent, fire, pass, lose } = begin(t);
    reply(WELCOME);
    assert.deepEqual(sent(), [{ kind: "ping" }]);
    fire(event);
    assert.deepEqual(sent(), [{ kind: "ping" }]);
    reply({ kind: "beat", token: 1, timeMs: 1e12 });
    await pass(10_000);
    assert.deepEqual([sockets.length, page.state], [1, "open"]);

    fire(event);
    const said = room.say("hello");
    await pass(3_000);
    fire(event);
    await pass(1_000);
    assert.deepEqual([page.state, page.reason], ["connecting", "the server is silent"]);
    await pass(250);
    reply(WELCOME);
    reply({ kind: "answer", id: sent().at(-1)?.id ?? 0, value: encodeBrowserValue(7), refusal: undefined });
    assert.equal(await said, 7);

    lose();
    fire(event);
    assert.equal(sockets.length, 3, "it does not wait for the end of a pause");
    page.close();
    fire(event);
    assert.equal(sockets.length, 3);
  });
}

test("a web page that becomes hidden does not probe its connection, unless it comes online", (t) => {
  const { document, reply, sent, fire } = begin(t);
  reply(WELCOME);
  sent();
  document.hidden = true;
  fire("visibilitychange");
  assert.deepEqual(sent(), []);
  fire("online");
  assert.deepEqual(sent(), [{ kind: "ping" }]);
});

test("each failed attempt has a reason, even before the first connection", async (t) => {
  const { page, room, reasons, end, lose, pass, welcome } = begin(t, undefined, { timeoutMs: 1_000 });
  const failed = assert.rejects(room.count(), { code: "DL_ERR_TIMEOUT", message: /too many connections/ });
  lose();
  await pass(250);
  end(1013, "too many connections");
  await pass(750);
  await failed;
  await pass(15_000 + 1_000);
  welcome();
  await pass(0);
  const failures = ["the connection failed", "too many connections", "the server is silent"];
  assert.deepEqual(reasons, ["connecting ", ...failures.map((reason) => `connecting ${reason}`), "open "]);
  assert.equal(page.reason, "");
});

test("an asynchronous address function may fail, hang or resolve late, and is called again before a refusal", async (t) => {
  const asked: { resolve(url: string): void; reject(error: Error): void }[] = [];
  const address = () => new Promise<string>((resolve, reject) => asked.push({ resolve, reject }));
  const { page, sockets, reasons, end, pass, welcome, lose } = begin(t, address);
  const answer = async (token: string): Promise<void> => {
    asked.at(-1)?.resolve(`http://server/objects?${token}`);
    await pass(0);
  };
  asked[0]?.reject(new Error("no token"));
  await pass(0);
  assert.equal(page.reason, "Error: no token");
  await pass(250 + 15_000);
  assert.equal(page.reason, "the address function is silent");
  await answer("late");
  await pass(500);
  await answer("expired");
  end(4401, "not logged in");
  await pass(1_000);
  await answer("fresh");
  welcome();
  lose();
  assert.ok(!reasons.join().includes("refused"));
  for (const state of ["connecting", "refused"]) {
    await pass(5_000);
    await answer("wrong");
    end(4401, "not logged in");
    assert.deepEqual([page.state, page.reason], [state, "not logged in"]);
  }
  page.reconnect();
  page.close();
  await answer("closed");
  assert.deepEqual(
    sockets.map(({ url }) => url.split("?")[1]),
    ["expired", "fresh", "wrong", "wrong"],
  );
});

for (const keepLoops of [true, false]) {
  test(`reconnect keeps handles and loops, and those ${keepLoops ? "wait" : "fail"} while it is refused`, async (t) => {
    const { page, room, welcome, reply, sent, end } = begin(t, undefined, { keepLoops });
    const follows = (): { id: number; after: number } => Object(sent().at(-1));
    const send = (id: number, key: number) =>
      reply({ kind: "rows", id, born: 7, upTo: key, value: encodeBrowserValue([[key, encodeBrowserValue(key)]]) });
    welcome();
    let rows = page.follow("room", "a", "messages");
    for (const key of [1, 2]) {
      const row = rows.next();
      const { id, after } = follows();
      send(id, key);
      assert.deepEqual([after, (await row).value.key], [key - 1, key]);
      page.reconnect();
      if (key === 1) welcome();
    }
    let third = rows.next();
    end(4401, "not logged in");
    if (!keepLoops) await assert.rejects(third, { code: "DL_ERR_NOT_LOGGED_IN" });
    await assert.rejects(room.count(), { code: "DL_ERR_NOT_LOGGED_IN" });
    page.reconnect();
    if (!keepLoops) {
      rows = page.follow("room", "a", "messages", { after: 2 });
      third = rows.next();
    }
    welcome();
    const { id, after } = follows();
    send(id, 3);
    assert.deepEqual([after, (await third).value.key], [2, 3]);
    const count = room.count();
    reply({ kind: "answer", id: follows().id, value: encodeBrowserValue(3), refusal: undefined });
    assert.equal(await count, 3);

    page.reconnect();
    end(4401, "not logged in");
    page.close();
    if (keepLoops) assert.equal((await rows.next()).done, true);
    assert.throws(() => page.reconnect(), { code: "DL_ERR_CLOSED" });
  });
}

test("a call belongs to the login under which it was made", async (t) => {
  const { page, room, reply, sent, lose, pass } = begin(t);
  const textsOf = (requests: CallRequest[]) => requests.map(({ args }) => decodeBrowserValue(args));
  const refused = (call: Promise<unknown>, outcome: string) =>
    assert.rejects(call, { code: "DL_ERR_NOT_LOGGED_IN", outcome });
  reply(WELCOME);
  const former = [refused(room.say("of ann"), "unknown")];
  page.reconnect();
  former.push(refused(room.say("of a login that never connected"), "rejected"));
  page.reconnect();
  const ofBob = [refused(room.say("of bob"), "unknown")];
  reply({ ...WELCOME, caller: "bob" });
  assert.deepEqual(textsOf(sent().slice(1)), [["of bob"]]);
  await Promise.all(former);
  // Another tab changes the cookie, so this page does not call reconnect.
  lose();
  ofBob.push(refused(room.say("of bob, without a connection"), "rejected"));
  await pass(250);
  reply(WELCOME);
  assert.deepEqual(sent(), [{ kind: "ping" }]);
  await Promise.all(ofBob);
});

test("a hook does not retry after a permanent error", async (t) => {
  const { page, room, reply, sent, pass } = begin(t);
  reply(WELCOME);
  const retries: Record<string, number> = {};
  for (const code of ["INVALID_ARGUMENT", "OBJECT_REPLACED", "NOT_LOGGED_IN", "COMMAND_FAILED"]) {
    const unsubscribe = subscribeToHookStore(
      page,
      code,
      () => createWatchSource(() => room.watch("count")),
      () => {},
    );
    await pass(0);
    reply({ ...FAILURE, id: sent().at(-1)?.id ?? 0, code: `DL_ERR_${code}` });
    await pass(0);
    await pass(5_000);
    retries[code] = sent().length;
    unsubscribe();
  }
  assert.deepEqual(retries, { INVALID_ARGUMENT: 0, OBJECT_REPLACED: 0, NOT_LOGGED_IN: 0, COMMAND_FAILED: 1 });
});

test("replies arrive in the parts of two lanes, and a new connection drops half of one", async (t) => {
  const { room, welcome, reply, lose, pass } = begin(t);
  welcome();
  const answers = Promise.all([room.say("a"), room.say("b")]);
  const part = (lane: number, half: number, text: string): void => {
    const whole = encodeBrowserValue({
      kind: "answer",
      id: lane + 1,
      value: encodeBrowserValue(text),
      refusal: undefined,
    });
    const value = half === 0 ? whole.subarray(0, 10) : whole.subarray(10);
    reply({ kind: "part", lane, at: 10 * half, bytes: whole.length, value });
  };
  part(0, 0, "");
  lose();
  await pass(250);
  welcome();
  for (const half of [0, 1]) for (const lane of [0, 1]) part(lane, half, `lane ${lane}`);
  assert.deepEqual(await answers, ["lane 0", "lane 1"]);
});

test("while a server renders, a client starts nothing, and its calls fail immediately", async (t) => {
  const opened = t.mock.fn(class extends EventTarget {});
  const [timers, onState] = [t.mock.method(globalThis, "setTimeout"), t.mock.fn()];
  const addresses = ["/objects", () => assert.fail("needs a page"), async () => "ws://a/", () => Promise.reject()];
  const expected = { code: "DL_ERR_INVALID_ARGUMENT", message: /outside a page/ };
  setGlobals(t, { WebSocket: opened });
  const pages = addresses.map((address) => connect(address, { onState }));
  await nextTurn();
  assert.deepEqual([timers.mock.callCount(), opened.mock.callCount(), onState.mock.callCount()], [0, 0, 0]);
  for (const page of pages) {
    page.reconnect();
    assert.equal(page.state, "connecting");
    await assert.rejects(page.object<Room>("room", "a").count(), expected);
    await assert.rejects(page.follow("room", "a", "messages").next(), expected);
  }
  assert.throws(() => connect("/objects", { WebSocket: opened as never }), /must be absolute/);
});
