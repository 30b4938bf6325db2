/** Tests `attach` with the browser client, on a deployment in this process. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { Agent, createServer, request as httpRequest } from "node:http";
import { createServer as createHttpsServer } from "node:https";
import { text } from "node:stream/consumers";
import { after, type TestContext, test } from "node:test";
import { type WebSocket, WebSocketServer } from "ws";
import { z } from "zod";
import { open } from "../../../../deploy/server/index.js";
import { type AttachOptions, collection, defineObject, Refusal } from "../../../../nodehost/objects.js";
import { TestCa } from "../../../../test/kit/certificates.js";
import { collect, listening, pageOf, RawPage, socketsOf, userOf, webServer } from "../../../../test/kit/pages.js";
import { tempDir } from "../../../../test/kit/temp.js";
import { eventually, HANG_MS } from "../../../../test/kit/wait.js";
import { GatewayLink } from "../browser/gateway-link.js";
import { connect, isRefusal } from "../browser/index.js";
import { SUBSCRIPTION_WINDOW_BYTES } from "../browser/protocol.js";

const banned = new Set<string | undefined>();
const secret = (): never => {
  throw new Error("a secret of the server");
};
const Room = defineObject("room", {
  initial: () => ({ count: 0 }),
  collections: { messages: collection<string, number>({ follow: true }), hidden: collection() },
  args: {
    ...{ add: [], say: [String], unsay: [Number], echo: [z.unknown()], refuse: [], fail: [], clear: [], reset: [] },
    picky: [z.string().refine(secret)],
  },
  internal: ["reset"],
  authorize: (caller, key) => !banned.has(caller) && (!key.startsWith("of ") || key === `of ${caller}`),
  commands: {
    add: ({ state }) => ++state.count,
    say: ({ collections }, text: string) => collections.messages.append(text),
    unsay: ({ collections }, key: number) => collections.messages.delete(key),
    refuse() {
      throw new Refusal("no", { at: new Map([[1n, "x"]]) });
    },
    fail: secret,
    picky(_, _text: string) {},
    clear: ({ remove }) => remove(),
    reset({ state }) {
      state.count = 0;
    },
    unchecked() {},
  },
  queries: {
    count: ({ state }) => state.count,
    mine: ({ state, caller }) => `${caller} ${state.count}`,
    echo: (_, value: unknown) => value,
    plain: (_, value?: number) => value,
  },
});
const Vault = defineObject("vault", { initial: () => ({}), commands: {}, queries: { read: () => "gold" } });
type Room = typeof Room;

const drumline = await open({ objects: [Room, Vault], data: await tempDir(), shards: 2, timeoutMs: HANG_MS });
after(() => drumline.close());

async function serve(t: TestContext, more: Partial<AttachOptions> = {}) {
  const web = await webServer(t);
  const log: string[] = [];
  const logger = { warn: (fields: object, message: string) => void log.push(`${message} ${JSON.stringify(fields)}`) };
  const options = { path: "/objects", types: [Room], authenticate: userOf, logger, heartbeatMs: HANG_MS, ...more };
  const attachment = drumline.attach(web.server, options);
  t.after(() => attachment.close());
  return { ...web, options, attachment, log, stats: attachment.stats };
}

test("a browser client calls as its user, with the values and refusals of objects, and in the order of its calls", async (t) => {
  const { url } = await serve(t);
  const states: string[] = [];
  const page = pageOf(t, url, "Zoë K", { onState: (state) => states.push(state) });
  const room = page.object<Room>("room", "größe 1");
  assert.equal(await room.mine(), "Zoë K 0");
  const value = { map: new Map([[1, new Set([2n])]]), bytes: new Uint8Array([1, 2]), none: undefined, half: "\ud800" };
  assert.deepEqual(await room.echo(value), value);
  await assert.rejects(room.echo({ at: /a/ }), { code: "DL_ERR_INVALID_ARGUMENT", message: /at.* is a RegExp/ });
  await assert.rejects(room.refuse(), (error) => isRefusal(error, "no") && error.data["at"] instanceof Map);
  // More calls than may be open, and more than the rate limit allows in one burst.
  const counts = await Promise.all(Array.from({ length: 130 }, () => room.add()));
  assert.deepEqual(
    counts,
    counts.map((_, i) => i + 1),
  );
  await assert.rejects(room.say("x".repeat(1024 * 1024)), { code: "DL_ERR_PAYLOAD_TOO_BIG", outcome: "rejected" });
  const watched = collect(room.watch("count"));
  await eventually("the first answer", () => watched.all[0]);
  page.close();
  await assert.rejects(room.add(), { code: "DL_ERR_CLOSED", outcome: "rejected" });
  await eventually("the watch ends", () => watched.isDone);
  assert.deepEqual([states, page.caller], [["connecting", "open", "closed"], "Zoë K"]);
});

test("types and methods that are not opened stay closed, and a browser client gets no internal error message", async (t) => {
  const { url, log, stats, server, options } = await serve(t);
  const page = pageOf(t, url, "eve");
  const loose = (type: string, key: string) =>
    page.object(type, key) as unknown as Record<string, (...args: unknown[]) => Promise<unknown>>;
  const errorOf = (call: Promise<unknown> | undefined) =>
    call?.then(
      () => "no error",
      ({ code, message }) => `${code} ${message}`,
    );
  const closed: [Promise<unknown> | undefined, RegExp][] = [
    [loose("vault", "a")["read"]?.(), /NOT_AUTHORIZED.*"vault" is not open/],
    [loose("", "a")["export"]?.(), /NOT_AUTHORIZED/],
    [loose("room", "of ann")["add"]?.(), /NOT_AUTHORIZED the object does not allow this caller$/],
    [loose("room", "a")["reset"]?.(), /room has no command or query "reset"$/],
    [loose("room", "a")["hasOwnProperty" as string]?.(), /room has no command or query/],
    [loose("room", "a")["unchecked"]?.(), /add args: { unchecked/],
    [loose("room", "a")["plain"]?.(1), /add args: { plain/],
    [loose("room", "a")["say"]?.(1), /room.say, argument 1: expected string, received number$/],
    [loose("room", "a")["picky"]?.(""), /INVALID_ARGUMENT an argument is not valid$/],
    [loose("room", "a")["fail"]?.(), /COMMAND_FAILED .* and changed nothing$/],
    [loose("room", "k".repeat(1025))["add"]?.(), /up to 1024 characters/],
    [page.object<Room>("room", "of ann").watch("count").next(), /NOT_AUTHORIZED/],
    [
      page
        .object<Room>("room", "a")
        .watch("add" as "count")
        .next(),
      /room has no query "add"/,
    ],
    [page.follow("room", "of ann", "messages").next(), /NOT_AUTHORIZED/],
    [page.follow("room", "a", "hidden").next(), /no collection "hidden" to follow/],
  ];
  const errors = await Promise.all(closed.map(([call]) => errorOf(call)));
  for (const [i, [, expected]] of closed.entries()) assert.match(errors[i] ?? "", expected);
  assert.equal(await page.object<Room>("room", "of eve").add(), 1);
  assert.match(log.join("\n"), /failed with DL_ERR_COMMAND_FAILED.*"eve".*a secret of the server/);
  assert.deepEqual([stats().failures["DL_ERR_NOT_AUTHORIZED"], stats().watches], [5, 0]);

  const wrong = (more: object, message: RegExp): void =>
    assert.throws(() => drumline.attach(server, { ...options, path: "/other", ...more }), { message });
  wrong({ types: [Room, Vault] }, /vault has no authorize/);
  wrong({ authenticate: undefined }, /needs authenticate/);
  wrong({ path: "/objects" }, /already attached/);
  wrong({ origins: ["*"] }, /origins of attach has "\*"/);
  wrong({ limits: { watches: 0 } }, /limits.watches is 0/);
  wrong({ limit: {} }, /"limit" is not an option/);
  assert.throws(() => drumline.attach((() => {}) as never, options), /app.listen/);
});

test("the hosts keep a type closed whose definition there has no authorize", async (t) => {
  const { url, log } = await serve(t, { types: [{ ...Vault, authorize: () => true }] });
  const vault = pageOf(t, url, "eve").object<typeof Vault>("vault", "a");
  await assert.rejects(vault.read(), { code: "DL_ERR_INVALID_ARGUMENT" });
  await assert.rejects(vault.watch("read").next(), { code: "DL_ERR_INVALID_ARGUMENT" });
  assert.match(log.join(), /on the hosts has no authorize/);
});

test("a call whose answer was lost is applied once when it is repeated on another server, and another user cannot use its id", async (t) => {
  const [first, second] = [await serve(t), await serve(t)];
  let { url } = first;
  const sockets: WebSocket[] = [];
  const page = connect(() => url, {
    WebSocket: socketsOf(
      () => "ann",
      (socket) => sockets.push(socket),
    ),
    timeoutMs: 240_000,
  });
  t.after(() => page.close());
  const room = page.object<Room>("room", "once");
  const watched = collect(room.watch("count"));
  await eventually("the first answer", () => watched.all.length === 1);
  sockets[0]?.pause();
  const added = [room.add(), room.add()];
  await eventually("both have run", async () => (await drumline.object(Room, "once").count()) === 2);
  ({ url } = second);
  sockets[0]?.removeAllListeners("message").terminate();
  assert.deepEqual([await Promise.all(added), await room.add(), sockets.length], [[1, 2], 3, 2]);
  await eventually("the watch continues", () => watched.all.at(-1) === 3);

  const [ann, eve] = [await RawPage.open(t, url, "ann"), await RawPage.open(t, url, "eve")];
  assert.equal(await eve.call(9, "add", [], { confirmed: 8 }), 1);
  assert.deepEqual([await ann.call(1, "add"), await ann.call(1, "add"), await ann.call(9, "add")], [2, 2, 3]);
  assert.equal(await ann.call(1, "say", ["other"]), "DL_ERR_CALL_ID_REUSED");
});

test("a call with a wrong deadline is corrected, and is applied once", async (t) => {
  const { url, stats } = await serve(t);
  const room = pageOf(t, url, "ann").object<Room>("room", "clock");
  assert.equal(await room.add(), 1);
  // A shard's time can differ from the time that the server has reported.
  for (const [i, jumpMs] of [-3_600_000, 3_600_000].entries()) {
    const mock = t.mock.getter(GatewayLink.prototype, "timeMs", () => Date.now() + jumpMs);
    assert.equal(await room.add(), i + 2);
    mock.mock.restore();
  }
  assert.deepEqual(stats().failures, { DL_ERR_CALL_EXPIRED: 1, DL_ERR_INVALID_ARGUMENT: 1 });
});

test("only web pages of the server's own origin connect, even behind a proxy that terminates TLS", async (t) => {
  const { url, address, stats, log } = await serve(t, { origins: ["https://App.example:443"] });
  const verdictOf = (headers: Record<string, string>, to = url, more = {}): Promise<string> => {
    const page = new RawPage(t, to, "ann", { headers, ...more });
    return Promise.race([
      page.ended,
      new Promise<string>((resolve) => page.socket.once("message", () => resolve("in"))),
    ]);
  };
  const proxied = { host: "chat.example", "x-forwarded-proto": "https" };
  const allowed = [
    { origin: `http://${address}` },
    { origin: "https://app.example" },
    { origin: "https://chat.example", host: "chat.example:443" },
    { origin: "https://chat.example", ...proxied },
    { origin: "https://chat.example:8443", "x-forwarded-host": "chat.example:8443" },
  ];
  const foreign = [
    { origin: "https://evil.example" },
    { origin: "null" },
    { origin: "http://127.0.0.1:1" },
    { origin: "http://app.example" },
    { origin: "http://chat.example", ...proxied },
    { origin: "https://chat.example.evil.example", ...proxied },
    { origin: "https://chat.example:8443", ...proxied },
  ];
  for (const headers of allowed) assert.equal(await verdictOf(headers), "in", headers.origin);
  for (const headers of foreign) assert.match(await verdictOf(headers), /403/, headers.origin);
  assert.deepEqual([stats().refused.origin, log.length], [foreign.length, 1]);

  const ca = new TestCa();
  t.after(() => ca.remove());
  const { caFile, certFile = "", keyFile = "" } = ca.issue("web");
  const secure = createHttpsServer({ cert: readFileSync(certFile), key: readFileSync(keyFile) });
  const at = await listening(t, secure);
  const attachment = drumline.attach(
    { server: secure },
    { path: "/", types: [Room], authenticate: userOf, logger: { warn() {} } },
  );
  t.after(() => attachment.close());
  assert.equal(await verdictOf({ origin: `https://${at}` }, `wss://${at}`, { ca: readFileSync(caFile) }), "in");
  assert.match(await verdictOf({ origin: `http://${at}` }, `wss://${at}`, { ca: readFileSync(caFile) }), /403/);
});

test("attach shares its server, serves the client, and leaves nothing behind", async (t) => {
  const { server, address, url, options, attachment } = await serve(t);
  const second = drumline.attach(server, { ...options, path: "/zwei ü" });
  assert.equal(await pageOf(t, `ws://${address}/zwei ü?token=1`, "ann").object<Room>("room", "share").count(), 0);
  assert.match(await new RawPage(t, `${url}/not`, "ann").ended, /response: 200/, "the application answers");
  await second.close();
  const own = new WebSocketServer({ noServer: true });
  server.on("upgrade", (request, socket, head) => {
    if (request.url === "/own")
      setImmediate(() => own.handleUpgrade(request, socket, head, (ws) => ws.close(4000, "own")));
  });
  assert.equal(await new RawPage(t, `ws://${address}/own`, "ann").ended, "4000 own");

  const script = await fetch(`http://${address}/objects/client.js`);
  assert.ok(Number(script.headers.get("content-length")) < 13_500, "the compressed client has 13 kB, rounded");
  const client = await import(`data:text/javascript,${encodeURIComponent(await script.text())}`);
  const page = client.connect(url, { WebSocket: socketsOf(() => "ann"), timeoutMs: 240_000 });
  t.after(() => page.close());
  await assert.rejects(page.object("room", "share").refuse(), (error) => error instanceof Refusal);
  const headers = { "if-none-match": script.headers.get("etag") ?? "" };
  assert.equal((await fetch(`http://${address}/objects/client.js`, { headers })).status, 304);

  await attachment.close();
  await eventually("the page notices", () => page.state === "connecting");
  assert.equal(await (await fetch(`http://${address}/objects/client.js`)).text(), "the application");
  assert.deepEqual([server.listenerCount("upgrade"), attachment.stats().pages], [1, 0]);
});

test("a WebSocket library that handles every upgrade does not get those for the attached path, whichever is added first", async (t) => {
  for (const isFirst of [true, false]) {
    const { server, address, url } = await webServer(t);
    const greedy = (): WebSocketServer =>
      new WebSocketServer({ server }).on("connection", (ws) => ws.close(4000, "own"));
    if (isFirst) greedy();
    const attachment = drumline.attach(server, { path: "/objects", types: [Room], authenticate: userOf });
    t.after(() => attachment.close());
    if (!isFirst) greedy();
    assert.match(await new RawPage(t, url, "").ended, /not logged in/);
    assert.equal(await pageOf(t, url, "ann").object<Room>("room", "beside").count(), 0);
    assert.equal(await new RawPage(t, `ws://${address}/own`, "ann").ended, "4000 own");
    await attachment.close();
    assert.equal(await new RawPage(t, url, "ann").ended, "4000 own");
  }
});

test("other requests are served as without attach, including those that offer an upgrade", async (t) => {
  const server = createServer(async (request, response) => response.end(`${request.url} ${await text(request)}`));
  const address = await listening(t, server);
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  t.after(() => agent.destroy());
  const offer = async (upgrade: string, path: string, body = ""): Promise<string> => {
    const headers = { connection: "Upgrade", upgrade };
    const sent = httpRequest(`http://${address}${path}`, { agent, headers, method: body === "" ? "GET" : "POST" });
    return await text((await once(sent.end(body), "response"))[0]);
  };
  const answers = async (): Promise<string[]> => [
    await offer("h2c", "/orders"),
    await offer("h2c", "/orders", "one more"),
    await offer("h2c", "/objects"),
    await offer("websocket", "/objects/other"),
  ];
  const expected = ["/orders ", "/orders one more", "/objects ", "/objects/other "];
  assert.deepEqual(await answers(), expected);
  for (const path of ["/objects", "/more"]) {
    const attachment = drumline.attach(server, { path, types: [Room], authenticate: userOf });
    t.after(() => attachment.close());
    await RawPage.open(t, `ws://${address}${path}`, "ann");
    assert.deepEqual(await answers(), expected);
    agent.destroy();
    assert.deepEqual(await answers(), expected);
  }
  assert.match(await offer("h2c", "/objects/client.js"), /export/);
  assert.equal(server.listenerCount("upgrade"), 0);
});

test("an exception while a client is admitted ends only its connection", async (t) => {
  const { url, log } = await serve(t);
  const failing = t.mock.method(WebSocketServer.prototype, "handleUpgrade", secret);
  await new RawPage(t, url, "ann").ended;
  assert.match(log.join(), /could not accept a browser client.*a secret of the server/);
  failing.mock.restore();
  assert.equal(await pageOf(t, url, "ann").object<Room>("room", "beside").count(), 0);
});

for (const isPeriodic of [false, true]) {
  test(`a watch that authorize no longer allows ends with ${isPeriodic ? "the next check" : "recheck"}`, async (t) => {
    const { url, attachment, stats } = await serve(t, isPeriodic ? { recheckMs: 200 } : {});
    const key = `withdrawn ${isPeriodic}`;
    const watchAs = (user: string) => pageOf(t, url, user).object<Room>("room", key).watch("count");
    const [allowed, ...withdrawn] = [watchAs("ann"), watchAs("mallory"), watchAs("mallory")] as const;
    for (const watch of [allowed, ...withdrawn]) assert.equal((await watch.next()).value, 0);
    banned.add("mallory");
    t.after(() => banned.delete("mallory"));
    if (isPeriodic) await eventually("the watches have ended", () => stats().watches === 1);
    else await attachment.recheck();
    await drumline.object(Room, key).add();
    for (const watch of withdrawn) await assert.rejects(watch.next(), { code: "DL_ERR_NOT_AUTHORIZED" });
    assert.equal((await allowed.next()).value, 1);
    await eventually("one upstream is left", () => stats().upstreams === 1 && stats().watches === 1);
  });
}

test("a browser client without a login is refused, one whose login ends is closed, and a failing check is tried again", async (t) => {
  const sessions = new Map<string, unknown>([
    ["a", "ann"],
    ["b", "bob"],
    ["refusal", new Refusal("expired")],
    ["number", 7],
  ]);
  const authenticate: AttachOptions["authenticate"] = async (request) => {
    // As middleware does, it keeps the session on the request.
    const { session = sessions.get(userOf(request) ?? "") } = request as { session?: unknown };
    Object.assign(request, { session });
    if (session instanceof Error) throw session;
    return session as string;
  };
  const { url, attachment, stats, log } = await serve(t, { authenticate });
  for (const cookie of ["nobody", "refusal"]) {
    const page = pageOf(t, url, cookie);
    await assert.rejects(page.object<Room>("room", "login").add(), {
      code: "DL_ERR_NOT_LOGGED_IN",
      outcome: "rejected",
    });
    assert.equal(page.state, "refused");
  }
  assert.equal(await new RawPage(t, url, "number").ended, "1013 the login cannot be checked");
  assert.match(log.join(), /authenticate failed.*of type number/);

  sessions.set("a", new Error("the database is down"));
  const [ann, bob] = [pageOf(t, url, "a"), pageOf(t, url, "b")];
  const added = ann.object<Room>("room", "login").add();
  await eventually("a failed check", () => stats().refused.authenticate > 1);
  sessions.set("a", "ann");
  assert.equal(await added, 1);

  const rows = collect(ann.follow("room", "login", "messages"));
  await eventually("it follows", () => stats().upstreams === 1 && bob.state === "open");
  sessions.delete("a");
  await attachment.recheck();
  await bob.object<Room>("room", "login").say("not for ann");
  assert.equal(Object(await eventually("the loop fails", () => rows.error)).code, "DL_ERR_NOT_LOGGED_IN");
  assert.deepEqual([ann.state, bob.state, rows.all, stats().cutOff.login], ["refused", "open", [], 1]);

  sessions.set("b", "eve");
  await attachment.recheck("bob");
  await assert.rejects(bob.object<Room>("room", "login").add(), { message: /another user has logged in/ });
  assert.equal(await bob.object<Room>("room", "login").mine(), "eve 1");
});

test("watches are shared within one caller only, and each begins with the current answer", async (t) => {
  const { url, stats } = await serve(t);
  const watchAs = (user: string) => pageOf(t, url, user).object<Room>("room", "watched").watch("mine");
  const watches = ["ann", "ann", "bob"].map(watchAs);
  const seen = watches.map(collect);
  await eventually("all have an answer", () => seen.every(({ all }) => all.length === 1) && stats().upstreams === 2);
  await drumline.object(Room, "watched").add();
  const late = watchAs("ann");
  assert.equal((await late.next()).value, "ann 1");
  await eventually("all have the change", () => seen.every(({ all }) => all.length === 2));
  assert.deepEqual(
    seen.map(({ all }) => all.join()),
    ["ann 0,ann 1", "ann 0,ann 1", "bob 0,bob 1"],
  );
  await Promise.all([...watches, late].map((watch) => watch.return()));
  await eventually("nothing is left", () => stats().upstreams === 0 && stats().watches === 0);
});

test("readers at any position and of any speed share one upstream, and each gets every row once", async (t) => {
  const { url, stats, attachment } = await serve(t);
  const room = drumline.object(Room, "feed");
  const follow = (user: string, after = 0) =>
    pageOf(t, url, user).follow<Room, "messages">("room", "feed", "messages", { after });
  const keysOf = ({ all }: { all: { key: number }[] }) => all.map(({ key }) => key);
  const range = (from: number, to: number) => Array.from({ length: to - from + 1 }, (_, i) => from + i);
  const [early, slow] = [collect(follow("ann")), follow("slow")];
  const firstOfSlow = slow.next();
  const stalled = await RawPage.open(t, url, "stalled");
  stalled.send({ kind: "follow", id: 1, type: "room", key: "feed", name: "messages", born: 0, after: 0 });
  await eventually("they follow", () => stats().watches === 3 && stats().upstreams === 1);

  const joiners: [number, typeof early][] = [];
  for (let key = 1; key <= 60; key++) {
    await room.say("x".repeat(50_000));
    if (key % 6 === 0) joiners.push([key / 2, collect(follow(`user ${key}`, key / 2))]);
  }
  await eventually("all have the last row", () =>
    [early, ...joiners.map(([, rows]) => rows)].every((rows) => keysOf(rows).at(-1) === 60),
  );
  assert.deepEqual(keysOf(early), range(1, 60));
  for (const [from, rows] of joiners) assert.deepEqual(keysOf(rows), range(from + 1, 60));
  await eventually("one upstream", () => stats().upstreams === 1);
  const sent = stalled.replies.reduce((sum, reply) => sum + (reply.kind === "rows" ? reply.value.length : 0), 0);
  assert.ok(sent < 1.5 * SUBSCRIPTION_WINDOW_BYTES, `a reader that takes nothing got ${sent} bytes`);
  const rest = collect(slow);
  await eventually("the slow one catches up", () => keysOf(rest).at(-1) === 60);
  assert.deepEqual([(await firstOfSlow).value.key, ...keysOf(rest)], range(1, 60));

  await room.unsay(60);
  await room.say("last");
  assert.deepEqual((await follow("late", 59).next()).value, { key: 61, value: "last" });
  await assert.rejects(follow("ahead", 62).next(), { code: "DL_ERR_OBJECT_REPLACED" });

  // The late reader has read the row on its own. Ann gets it from the feed, which may still pause after the large rows.
  await eventually("ann has the row before she loses her right", () => keysOf(early).at(-1) === 61);
  banned.add("ann").add("eve");
  t.after(() => banned.clear());
  await assert.rejects(follow("eve", 61).next(), { code: "DL_ERR_NOT_AUTHORIZED" });
  await eventually("ann is refused", async () => {
    await attachment.recheck("ann");
    return early.error;
  });
  await room.say("not for ann");
  await eventually("the others continue", () => keysOf(rest).at(-1) === 62);
  assert.deepEqual([Object(early.error).code, keysOf(early).at(-1)], ["DL_ERR_NOT_AUTHORIZED", 61]);

  await room.clear();
  await room.say("new");
  assert.equal(Object(await eventually("the old readers fail", () => rest.error)).code, "DL_ERR_OBJECT_REPLACED");
  assert.deepEqual((await follow("new").next()).value, { key: 1, value: "new" });
});
