/** Tests the limits of a connection and the parsing of its messages, on a mock clock and without hosts. */

import assert from "node:assert/strict";
import type { Duplex } from "node:stream";
import { type TestContext, test } from "node:test";
import { withRun } from "../../../../test/kit/byte-runs.js";
import { fc } from "../../../../test/kit/fast-check.js";
import { RawPage, userOf, webServer } from "../../../../test/kit/pages.js";
import { eventually } from "../../../../test/kit/wait.js";
import { MalformedError } from "../../../codec/bytes.js";
import type { Timers } from "../../../env/env.js";
import { createRealEnv } from "../../../env/real-env.js";
import { defineObject } from "../../../objects/define.js";
import { encodeValue } from "../../../objects/value.js";
import { ConnectionAuthenticator } from "./connection-authenticator.js";
import { GatewayMonitor } from "./monitor.js";
import { type AttachOptions, settingsOf } from "./options.js";
import { checkExposedToBrowsers, decodeBrowserRequest, PublicError } from "./requests.js";
import type { PerCallerHostTransport } from "./route.js";

const Room = defineObject("room", {
  initial: () => ({}),
  args: { bytes: [Number], hang: [] },
  authorize: () => true,
  commands: { bytes() {}, hang() {} },
  queries: { count: () => 0 },
});
const [HEARTBEAT_MS, RECHECK_MS, AUTHENTICATE_MS] = [15_000, 60_000, 10_000];
const LARGE = encodeValue(new Uint8Array(1024 * 1024), "answer");
const NO_ARGUMENTS = encodeValue([], "arguments");

const aborted = (signal: AbortSignal) => new Promise<never>((_, reject) => signal.addEventListener("abort", reject));
const hosts: PerCallerHostTransport = {
  call: async ({ name }, _, { signal }) =>
    name === "hang" ? await aborted(signal) : { value: name === "bytes" ? LARGE : encodeValue(0, "count"), index: 1 },
  page: (_, signal) => aborted(signal),
  watch: (_, signal) => ({ [Symbol.asyncIterator]: () => ({ next: () => aborted(signal) }) }),
};

async function serve(t: TestContext, more: Partial<AttachOptions>) {
  const { server, url } = await webServer(t);
  const clock = { nowMs: 0 };
  const real = createRealEnv();
  const due = new Map<() => void, number>();
  const byTest: Timers["every"] = (ms, call) => {
    due.set(call, ms);
    return { cancel: () => void due.delete(call) };
  };
  const after: Timers["after"] = (ms, call) => (ms === AUTHENTICATE_MS ? byTest : real.timers.after)(ms, call);
  const env = { random: real.random, now: () => clock.nowMs, timers: { ...real.timers, every: byTest, after } };
  const settings = settingsOf({ path: "/objects", types: [Room], authenticate: userOf, ...more });
  const monitor = new GatewayMonitor({ warn() {} }, env);
  const stopping = new AbortController();
  const authenticator = new ConnectionAuthenticator(
    { settings, env, monitor, route: { time: () => 0, as: () => hosts } },
    stopping.signal,
  );
  const sockets: Duplex[] = [];
  server.on("upgrade", (request, socket, head) => {
    sockets.push(socket);
    void authenticator.admit(request, socket, head);
  });
  const bystander = await RawPage.open(t, url, "bystander");
  t.after(() => stopping.abort());
  return {
    ...{ url, clock, sockets, bystander, authenticator, due, stats: monitor.stats },
    fire(ms: number): void {
      for (const [call, of] of [...due]) if (of === ms) call();
    },
    /** Checks that one client was disconnected for this reason, and that another client was not affected. */
    async cutOff(kind: keyof typeof monitor.stats.cutOff): Promise<void> {
      await eventually(`a page is cut off: ${kind}`, () => monitor.stats.cutOff[kind] === 1);
      assert.deepEqual([await bystander.call(1, "count"), monitor.stats.pages], [0, 1]);
    },
  };
}

test("a message larger than messageBytes disconnects its client", async (t) => {
  const { url, cutOff } = await serve(t, { limits: { messageBytes: 1_000 } });
  const page = await RawPage.open(t, url, "eve");
  const padded = (bytes: number) => ({
    pad: "x".repeat(bytes - encodeValue(page.callOf(1, "count", [], { pad: "" }), "").length - 1),
  });
  assert.equal(encodeValue(page.callOf(1, "count", [], padded(1_000)), "").length, 1_000);
  assert.equal(await page.call(1, "count", [], padded(1_000)), 0);
  page.send(page.callOf(1, "count", [], padded(1_001)));
  await cutOff("messageBytes");
});

for (const flood of ["calls", "pings", "padded calls", "false acknowledgments"]) {
  test(`a flood beyond messagesPerSecond disconnects its client: ${flood}`, async (t) => {
    const { url, clock, cutOff } = await serve(t, { limits: { messagesPerSecond: 4 } });
    const page = await RawPage.open(t, url, "eve");
    /** The last message is a call, which shows that the client is still connected. */
    const spend = async (count: number): Promise<void> => {
      const pad = flood === "padded calls" ? "x".repeat((count - 2) * 16 * 1024) : undefined;
      if (pad !== undefined) await page.call(1, "count", [], { pad });
      for (let i = 1; i < count && pad === undefined; i++) {
        if (flood === "pings") page.socket.ping();
        else page.send(flood === "calls" ? page.callOf(2, "count") : { kind: "beat", token: i });
      }
      assert.equal(await page.call(1, "count"), 0);
    };
    clock.nowMs += 60_000;
    await spend(20);
    clock.nowMs += 1_000;
    await spend(4);
    page.send({ kind: "stop", id: 1 });
    await cutOff("messagesPerSecond");
    assert.equal(await page.ended, "1008 over 4 messages per second");
  });
}

test("a call beyond openCalls disconnects its client", async (t) => {
  const { url, cutOff, stats } = await serve(t, { limits: { openCalls: 3 } });
  const page = await RawPage.open(t, url, "eve");
  for (const id of [1, 2]) page.send(page.callOf(id, "hang", [], { key: "other" }));
  assert.deepEqual([await page.call(3, "count"), await page.call(4, "count")], [0, 0]);
  page.send(page.callOf(5, "hang"));
  await eventually("three are open", () => stats.calls === 5);
  assert.equal(stats.cutOff.openCalls, 0);
  page.send(page.callOf(6, "count"));
  await cutOff("openCalls");
});

test("a watch beyond the limit of watches is rejected", async (t) => {
  const { url, stats, cutOff } = await serve(t, { limits: { watches: 2 } });
  const page = await RawPage.open(t, url, "eve");
  const watch = (id: number) =>
    page.send({ kind: "watch", id, type: "room", key: `${id}`, name: "count", args: NO_ARGUMENTS });
  for (const id of [1, 2, 3]) watch(id);
  const { code, isPassing } = Object(await page.reply(3));
  assert.deepEqual([code, isPassing, stats.watches], ["DL_ERR_SYSTEM_BUSY", false, 2]);
  page.send({ kind: "stop", id: 1 });
  watch(4);
  await page.call(5, "count");
  assert.deepEqual([page.replies.length, stats.watches], [1, 2]);
  watch(4);
  await cutOff("malformed");
  await eventually("nothing is left", () => stats.watches + stats.upstreams === 0);
});

test("a client that leaves more than unreadBytes unread is disconnected", async (t) => {
  const reply = encodeValue({ kind: "answer", id: 1, value: LARGE, refusal: undefined }, "");
  // Two replies with their headers. The socket is corked, so that the kernel's buffers take none of it.
  const { url, sockets, stats, cutOff } = await serve(t, { limits: { unreadBytes: 2 * (reply.length + 10) } });
  const page = await RawPage.open(t, url, "eve");
  const socket = sockets[1] ?? assert.fail();
  socket.cork();
  for (const id of [1, 2, 3]) page.send(page.callOf(id, "bytes", [0]));
  await eventually("the third is sent at the limit", () => socket.writableLength === 3 * (reply.length + 10));
  assert.equal(stats.cutOff.unreadBytes, 0);
  page.send(page.callOf(4, "count"));
  await cutOff("unreadBytes");
  await eventually("its memory is freed", () => socket.destroyed);
});

test("a client that never reads is disconnected, for its unread answers or for its silence", async (t) => {
  const { url, fire, bystander, cutOff, stats } = await serve(t, {});
  const greedy = await RawPage.open(t, url, "eve");
  greedy.socket.pause();
  for (let id = 1; id <= 60; id++) greedy.send(greedy.callOf(id, "bytes", [0]));
  await cutOff("unreadBytes");

  const nonReader = await RawPage.open(t, url, "eve");
  nonReader.socket.pause();
  for (let beats = 1; beats <= 3; beats++) {
    assert.equal(stats.cutOff.silent, 0);
    fire(HEARTBEAT_MS);
    const beat = await eventually(
      "a heartbeat",
      () => bystander.replies.filter(({ kind }) => kind === "beat")[beats - 1],
    );
    bystander.send(beat);
    nonReader.send({ kind: "beat", token: -1 >>> 0 });
    await bystander.call(1, "count");
  }
  await cutOff("silent");
});

test("a user's connections beyond connectionsPerCaller are refused", async (t) => {
  const { url, stats } = await serve(t, { limits: { connectionsPerCaller: 2 } });
  const [first] = [await RawPage.open(t, url, "eve"), await RawPage.open(t, url, "eve")];
  assert.equal(await new RawPage(t, url, "eve").ended, "1013 this user has too many connections");
  first.socket.close();
  await eventually("there is capacity", () => stats.pages === 2);
  await RawPage.open(t, url, "eve");
});

test("a login is checked at intervals, including one that ends or hangs during its first check", async (t) => {
  const logins = new Map<string | undefined, string | Promise<string>>([
    ["bystander", "bystander"],
    ["ann", "ann"],
  ]);
  const { url, fire, authenticator, due, stats, cutOff } = await serve(t, {
    authenticate: (request) => logins.get(userOf(request)),
  });
  const ann = await RawPage.open(t, url, "ann");
  fire(RECHECK_MS);
  assert.equal(await ann.call(1, "count"), 0);
  logins.delete("ann");
  fire(RECHECK_MS);
  await cutOff("login");

  let answer = (_: string): void => {};
  const isChecking = () => [...due.values()].includes(AUTHENTICATE_MS);
  logins.set(
    "bob",
    new Promise((resolve) => {
      answer = resolve;
    }),
  );
  const hanging = new RawPage(t, url, "bob");
  await eventually("the check has begun", isChecking);
  fire(AUTHENTICATE_MS);
  assert.equal(await hanging.ended, "1013 the login cannot be checked");

  const bob = new RawPage(t, url, "bob");
  await eventually("the check has begun", isChecking);
  logins.delete("bob");
  await authenticator.recheck("bob");
  answer("bob");
  assert.deepEqual([await bob.ended, stats.pages], ["1008 the login has ended", 1]);
});

test("text, and arguments that are no list, are malformed", async (t) => {
  const { url, stats } = await serve(t, {});
  const [text, odd] = [await RawPage.open(t, url, "eve"), await RawPage.open(t, url, "eve")];
  text.socket.send("hello");
  odd.send(odd.callOf(1, "count", [], { args: new Uint8Array([12, 9]) }));
  await eventually("both are cut off", () => stats.cutOff.malformed === 2);
});

test("fuzz: any bytes are a request that can be checked, or malformed", async () => {
  const target = { id: 1, type: "room", key: "a", name: "count" };
  const valid = [
    { kind: "call", ...target, args: NO_ARGUMENTS, page: "p", latestMs: 9, confirmed: 0, timeoutMs: 5 },
    { kind: "watch", ...target, args: encodeValue([new Map([[1, "x"]])], "") },
    { kind: "follow", ...target, born: 0, after: 3 },
    { kind: "taken", id: 1, bytes: 70_000 },
  ];
  const names = fc.constantFrom(...new Set(valid.flatMap(Object.keys)));
  const odd = fc.oneof(
    fc.jsonValue(),
    fc.uint8Array(),
    fc.constantFrom("constructor", "toString", "\ud800", 2 ** 53, 1n),
  );
  const changed = fc.tuple(fc.constantFrom(...valid), names, odd).map(([request, name, value]) => {
    return JSON.stringify(value, (_, part) => (typeof part === "bigint" ? 0 : part)).includes("__proto__")
      ? new Uint8Array()
      : encodeValue({ ...request, [name]: value }, "");
  });
  const damaged = fc
    .tuple(fc.constantFrom(...valid), fc.nat(), fc.uint8Array({ maxLength: 3 }), fc.nat(3))
    .map(([request, at, put, cut]) => {
      const bytes = [...encodeValue(request, "")];
      return new Uint8Array(bytes.toSpliced(at % bytes.length, cut, ...put));
    });
  const run = withRun(fc.constantFrom(...valid).map((request) => encodeValue(request, "")));
  const { types } = settingsOf({ path: "/", types: [Room], authenticate: userOf });
  const seen = new Set<string>();
  const property = fc.property(fc.oneof(changed, damaged, run, fc.uint8Array()), (bytes) => {
    try {
      const request = decodeBrowserRequest(bytes);
      if (request.kind !== "call" && request.kind !== "watch" && request.kind !== "follow") return;
      checkExposedToBrowsers(types, request);
      assert.deepEqual([request.type, request.name, request.id > 0], ["room", "count", true]);
      seen.add("accepted");
    } catch (error) {
      if (!(error instanceof MalformedError || error instanceof PublicError)) throw error;
      // The error message becomes the reason in a close frame, whose size is limited.
      if (error instanceof MalformedError) assert.match(error.message, /^[ -~]+$/);
      seen.add(error.constructor.name);
    }
  });
  await fc.assert(property, { seed: 1, numRuns: 5_000 });
  assert.deepEqual([...seen].sort(), ["MalformedError", "PublicError", "accepted"]);
});
