/** Tests the HTTP port without certificates, with proxies, browsers and slow clients. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { type IncomingMessage, type RequestOptions, request } from "node:http";
import { createConnection } from "node:net";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { MasterClient } from "../../../shared/client/index.js";
import { silentLogger } from "../../../shared/env/env.js";
import { Deployment } from "../../../test/kit/deployment.js";
import { fc } from "../../../test/kit/fast-check.js";
import { eventually, HANG_MS } from "../../../test/kit/wait.js";
import {
  collection,
  defineObject,
  objectApp,
  objectCalls,
  type ServeObjectsOptions,
  serveObjects,
} from "../../objects.js";
import { parseRequestTarget } from "./request.js";
import { WaitingConnections } from "./waiting-connections.js";

const LONG_TIMEOUT = { timeoutMs: HANG_MS };
const WATCH = { headers: { accept: "text/event-stream" } };
const JSON_POST = { method: "POST", headers: { "content-type": "application/json" } };

const Page = defineObject("page", {
  initial: () => ({ edits: 0 }),
  args: { edit: [] },
  authorize: (caller) => caller === undefined,
  collections: { log: collection<number>({ follow: true }) },
  indexes: { edits: ({ edits }) => edits },
  commands: { edit: ({ state }) => ++state.edits },
  queries: { key: ({ key }) => key, large: ({ state }) => `${state.edits} `.padEnd(60_000, "\0") },
});
const Draft = defineObject("draft", {
  initial: () => ({ edits: 0 }),
  args: { edit: [] },
  collections: { log: collection<number>({ follow: true }) },
  indexes: { edits: ({ edits }) => edits },
  commands: { edit: ({ state }) => ++state.edits },
  queries: { key: ({ key }) => key },
});
const APP = objectApp("wiki", [Page, Draft]);

async function open(t: TestContext) {
  const deployment = await Deployment.open(t, 0);
  const openHost = async (i: number) => {
    const host = await deployment.openHost(i, APP);
    objectCalls(host, { commandLimitMs: 0 });
    return host;
  };
  const host = await openHost(0);
  const masters = new MasterClient(deployment.members.map(({ apiAddress }) => apiAddress));
  t.after(() => masters.close());
  await eventually("the keyspace is accepted", () =>
    masters.createKeyspace("main", { app: "wiki", shards: 1, voters: 1, ...LONG_TIMEOUT }),
  );
  await masters.waitForKeyspace("main", LONG_TIMEOUT);
  const serve = async (options: Partial<ServeObjectsOptions> = {}, on = host) => {
    const server = await serveObjects(on, { address: "127.0.0.1:0", ...LONG_TIMEOUT, ...options });
    t.after(() => server.close());
    const send = async (path: string, given: RequestOptions = {}): Promise<IncomingMessage> => {
      const sent = request(`http://${server.address}`, { path: `/main/page/${path}`, agent: false, ...given });
      return (await once(sent.end(), "response"))[0];
    };
    const call = async (...args: Parameters<typeof send>): Promise<string> => {
      const response = await send(...args);
      return `${response.statusCode} ${(await text(response)).trim()}`;
    };
    return { port: Number(server.address.split(":")[1]), send, call };
  };
  const plain = await serve();
  await eventually("the shard answers", async () => (await plain.call("a/key")) === '200 "a"');
  return { deployment, openHost, serve, ...plain };
}

type Opened = Awaited<ReturnType<typeof open>>;

test("objects over plain HTTP", async (t) => {
  const opened = await open(t);
  await t.test("only listed hosts and origins are served", () => origins(opened));
  await t.test("on a public port, anonymous callers reach only types with authorize", () => strangers(opened));
  await t.test("stalled uploads keep nobody out", (inner) => stalled(inner, opened));
  await t.test("a reader that pauses skips answers, which are not kept for it", () => paused(opened));
  await t.test("watches that nobody reads share a limit", (inner) => unread(inner, opened));
  await t.test("in an outage a watch gets 200 and a failure, so that an EventSource returns", () => outage(opened));
});

async function origins({ serve, call: unlisted }: Opened): Promise<void> {
  const { call, send } = await serve({ hosts: ["API.example:8443"], origins: ["https://Shop.example:443/"] });
  const origin = "https://shop.example";
  for (const headers of [{ origin }, { host: "api.example" }, { origin, host: "shop.example" }]) {
    assert.match(await unlisted("a/key", { headers }), /^(403 .*objectsOrigins|421 .*objectsHosts)/);
    assert.equal(await call("a/key", { headers }), '200 "a"');
  }
  for (const other of ["http://shop.example", "https://shop.example:8443", "https://shop.example.test", "null"]) {
    assert.match(await call("a/key", { headers: { origin: other } }), /^403 /);
  }
  assert.equal(await call("", { path: "http://api.example/main/page/../key" }), '200 ".."');
  assert.match(await call("", { path: "http://other.example/main/page/a/key" }), /^421 /);
  const asked = { origin, "access-control-request-headers": "content-type,idempotency-key" };
  const { statusCode, headers } = (await send("a/edit", { method: "OPTIONS", headers: asked })).resume();
  assert.deepEqual(
    [statusCode, headers["access-control-allow-origin"], headers["access-control-allow-headers"]],
    [204, origin, "content-type,idempotency-key"],
  );
  for (const wrong of ["*", "shop.example", "https://*.example", "https://shop.example/cart"]) {
    await assert.rejects(serve({ origins: [wrong] }), { code: "DL_ERR_INVALID_CONFIG", message: /expected an origin/ });
  }
  await assert.rejects(serve({ hosts: [origin] }), /expected a host name/);
}

async function strangers({ serve }: Opened): Promise<void> {
  const events = { headers: { accept: "text/event-stream" } };
  const requests = [
    ["s/edit", JSON_POST],
    ["s/key", {}],
    ["s/key", events],
    ["s/log/follow", events],
    [`indexes/edits/find?args=${encodeURIComponent('[{"limit":1,"query":"key"}]')}`, {}],
  ] as const;
  for (const options of [{}, { hosts: ["api.example"] }, { origins: ["https://shop.example"] }]) {
    const { send } = await serve(options);
    for (const type of ["page", "draft"]) {
      const expected = type === "draft" && Object.keys(options).length > 0 ? 400 : 200;
      for (const [path, given] of requests) {
        const { statusCode } = (await send("", { ...given, path: `/main/${type}/${path}` })).destroy();
        assert.equal(statusCode, expected, `${type}/${path} with ${JSON.stringify(options)}`);
      }
    }
  }
}

async function stalled(t: TestContext, { port, call }: Opened): Promise<void> {
  const head = "Host: localhost\r\nContent-Type: application/json\r\nContent-Length: 2\r\nExpect: 100-continue";
  for (let i = 0; i < 1_030; i++) {
    const socket = createConnection(port, "127.0.0.1");
    t.after(() => socket.destroy());
    socket.write(`POST /main/page/a/edit HTTP/1.1\r\n${head}\r\n\r\n[`);
    // "100 Continue" shows that the server has begun the request.
    await once(socket, "data");
  }
  assert.equal(await call("a/edit", JSON_POST), "200 1");
}

async function paused({ send, call }: Opened): Promise<void> {
  const EDITS = 120;
  const response = await send("b/large", WATCH);
  for (let i = 0; i < EDITS; i++) await call("b/edit", JSON_POST);
  let events = 0;
  for await (const line of createInterface(response)) {
    if (line.startsWith("data: ")) events += 1;
    if (line.startsWith(`data: "${EDITS} `)) break;
  }
  response.destroy();
  // The buffers of the sockets take some events of 360 kB.
  assert.ok(events < EDITS / 2, `${events} events`);
}

async function unread(t: TestContext, { port, call }: Opened): Promise<void> {
  const socket = createConnection(port, "127.0.0.1").on("error", () => {});
  t.after(() => socket.destroy());
  // The first watch never ends, so the events of the others cannot leave the host.
  socket.resume().write("GET /main/page/c/large HTTP/1.1\r\nHost: a\r\nAccept: text/event-stream\r\n\r\n".repeat(200));
  await eventually("the host closes the connection", () => socket.destroyed);
  assert.equal(await call("c/edit", JSON_POST), "200 1");
}

async function outage({ deployment, openHost, serve }: Opened): Promise<void> {
  const failure = /^200 retry: 1000\nevent: failure\ndata: \{"error":"DL_ERR_\w+","message":.*\}$/;
  const other = await serve({ timeoutMs: 100 }, await openHost(1));
  await eventually("the second host answers", async () => (await other.call("a/key")) === '200 "a"');
  await deployment.closeHost(0);
  assert.match(await other.call("a/key", WATCH), failure);
  const { statusCode, headers } = (await other.send("a/key")).resume();
  assert.deepEqual([statusCode, headers["retry-after"]], [503, "1"]);
  assert.match(await other.call("", { ...WATCH, path: "/other/page/a/key" }), /^404 /);
  // A host that starts while the masters are away cannot know whether the keyspace exists.
  for (const id of [...deployment.masters.keys()]) await deployment.closeMaster(id);
  const late = await serve({}, await openHost(2));
  assert.match(await late.call("a/key", WATCH), failure);
  assert.match(await late.call("a/key"), /^503 .*no master has answered/);
}

test("at a limit the connection that has waited longest is closed, and none with a call", () => {
  const closed: string[] = [];
  const waiting = new WaitingConnections({ now: () => 0, logger: silentLogger }, { connections: 3, bytes: 100 });
  const add = (name: string) => {
    const connection = { destroy: () => void closed.push(name), once() {} };
    waiting.add(connection);
    return connection;
  };
  const watch = add("watch");
  waiting.beginCall(watch);
  add("idle");
  const [first, second] = [add("first"), add("second")];
  waiting.hold(first, 60);
  waiting.hold(second, 40);
  assert.deepEqual(closed, []);
  waiting.hold(second, 1);
  assert.deepEqual(closed, ["first"]);
  waiting.hold(first, -60);
  waiting.hold(second, 59);
  waiting.endCall(watch);
  for (const name of ["a", "b", "c"]) add(name);
  assert.deepEqual(closed, ["first", "idle", "second", "watch"]);
});

test("every key arrives as it was sent, with or without percent-encoding", async () => {
  const property = fc.property(fc.string({ unit: "binary" }), fc.boolean(), fc.boolean(), (key, isRaw, isWhole) => {
    const sent = isRaw
      ? Buffer.from(key.replace(/[%/?]/g, encodeURIComponent)).toString("latin1")
      : encodeURIComponent(key);
    const url = `${isWhole ? "http://a" : ""}/${sent}?x?`;
    const { host, path, search } = parseRequestTarget({ url, headers: { host: "b" } });
    assert.deepEqual([host, decodeURIComponent(path), search], [isWhole ? "a" : "b", `/${key}`, "x?"]);
  });
  await fc.assert(property, { seed: 1, numRuns: 500 });
});
