/** Callers whose rights end lose them on open connections and streams, too. Other callers are not affected. */
import assert from "node:assert/strict";
import { copyFileSync, readFileSync, writeFileSync } from "node:fs";
import { connect, type Http2Server, type Http2Session } from "node:http2";
import { Agent, get } from "node:https";
import { after, type TestContext, test } from "node:test";
import type { TLSSocket } from "node:tls";
import { Metadata, Server, type ServerInterceptingCallInterface } from "@grpc/grpc-js";
import { Access, bindHttpServer, CallLimits, Guard } from "../../shared/access/index.js";
import { type ClientAccess, HostClient } from "../../shared/client/index.js";
import { type Env, silentLogger } from "../../shared/env/env.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import { isOpError } from "../../shared/errors.js";
import { createGrpcHandlers, NODE_HOST_SERVICE } from "../../shared/wire/index.js";
import { TestCa } from "../../test/kit/certificates.js";
import { eventually } from "../../test/kit/wait.js";
import { bindServer, closeServer } from "../grpc/grpc-service.js";

const ca = new TestCa();
after(() => ca.remove());
const DAY_MS = 86_400_000;
const KEEPALIVE_MS = 10;
const { ping, watchRegistry } = NODE_HOST_SERVICE;
const service = { ping, watchRegistry };

/** A server with a clock and periodic timers that the test controls. */
async function start(t: TestContext, files: { readonly caFile?: string; readonly tokenFile?: string }) {
  const clock = { aheadMs: 0 };
  const ticks = new Set<() => void>();
  const real = createRealEnv();
  const every = (_ms: number, call: () => void) => {
    ticks.add(call);
    return { cancel: () => void ticks.delete(call) };
  };
  const lines: string[] = [];
  const env: Env = {
    ...real,
    logger: { ...silentLogger, info: (_fields, text) => void lines.push(text) },
    wallClockMs: () => Date.now() + clock.aheadMs,
    timers: { ...real.timers, every },
  };
  const { tokenFile, ...own } = files;
  const guard = new Guard({ mutualTls: { ...ca.issue("server"), ...own }, tokenFile, env });
  const limits = new CallLimits(real);
  const options = limits.serverOptions(guard.serverOptions(service, { ping: "read", watchRegistry: "read" }));
  const server = new Server({ ...options, "grpc.keepalive_time_ms": KEEPALIVE_MS });
  const handlers = {
    ping: async () => ({}),
    async *watchRegistry(_request: unknown, { signal }: { readonly signal: AbortSignal }) {
      yield {};
      await new Promise((resolve) => signal.addEventListener("abort", resolve));
    },
  };
  server.addService(
    service,
    createGrpcHandlers(service, handlers, () => {}),
  );
  const address = await bindServer(server, "127.0.0.1:0", guard);
  limits.limitConnections(server);
  const sessions: Http2Session[] = [];
  const http2Servers: Map<Http2Server, unknown> = Reflect.get(server, "http2Servers");
  for (const one of http2Servers.keys()) one.on("session", (session) => sessions.push(session));
  t.after(async () => {
    guard.close();
    await closeServer(server);
  });
  const tick = (): void => {
    for (const call of [...ticks]) call();
  };
  return { address, clock, guard, lines, sessions, tick };
}

/** Opens a connection with an open stream. */
async function follow(t: TestContext, address: string, access: ClientAccess | Access) {
  const client = new HostClient(address, access);
  t.after(() => client.close());
  const changes = client.watchRegistry();
  await changes.next();
  const state = { end: "" };
  const codeOf = (error: unknown): string => (isOpError(error) ? error.code : String(error));
  void changes.next().then(
    () => (state.end = "without an error"),
    (error: unknown) => (state.end = codeOf(error)),
  );
  const call = (): Promise<string> => client.ping().then(() => "let in", codeOf);
  assert.equal(await call(), "let in");
  return { state, call };
}

test("a removed token ends its streams and calls, and no others", async (t) => {
  const tokenFile = ca.path("tokens");
  const [gone, kept] = ["g".repeat(32), "k".repeat(32)];
  writeFileSync(tokenFile, `read gone ${gone}\nread kept ${kept}\n`, { mode: 0o600 });
  const { address, tick } = await start(t, { tokenFile });
  const tls = { caFile: ca.caFile };
  const loser = await follow(t, address, { tls, token: gone });
  const other = await follow(t, address, { tls, token: kept });
  writeFileSync(tokenFile, `read kept ${kept}\n`);
  tick();
  await eventually("the stream ends", () => loser.state.end !== "");
  assert.equal(loser.state.end, "DL_ERR_PERMISSION_DENIED");
  assert.equal(await loser.call(), "DL_ERR_PERMISSION_DENIED");
  assert.deepEqual([await other.call(), other.state.end], ["let in", ""]);
});

test("refused calls of one caller are logged once a minute", async (t) => {
  const { address, lines } = await start(t, {});
  for (let connection = 0; connection < 2; connection++) {
    const client = new HostClient(address, { tls: { caFile: ca.caFile } });
    t.after(() => client.close());
    for (let i = 0; i < 10; i++) await assert.rejects(client.ping(), { code: "DL_ERR_PERMISSION_DENIED" });
  }
  assert.deepEqual(lines, ["a call was refused"]);
});

test("an expired certificate closes its streams, and calls on its connection are refused", async (t) => {
  const { address, clock, tick } = await start(t, {});
  const short = await follow(t, address, { tls: ca.issue("short", { usage: "clientAuth", days: 1 }) });
  const long = await follow(t, address, { tls: ca.issue("long", { usage: "clientAuth", days: 9 }) });
  clock.aheadMs = 2 * DAY_MS;
  assert.equal(await short.call(), "DL_ERR_PERMISSION_DENIED");
  tick();
  await eventually("the stream ends", () => short.state.end !== "");
  assert.equal(short.state.end, "DL_ERR_PERMISSION_DENIED");
  assert.deepEqual([await long.call(), long.state.end], ["let in", ""]);
});

test("a connection closes shortly before its certificate expires, so that a renewed one is presented", async (t) => {
  const { address, clock, tick } = await start(t, {});
  const { caFile, certFile, keyFile } = ca.issue("renewing", { usage: "clientAuth", days: 1 });
  const [authority, cert, key] = [caFile, certFile, keyFile].map((file) => readFileSync(file));
  const session = connect(`https://${address}`, { ca: authority, cert, key });
  t.after(() => session.destroy());
  const headers = { ":method": "POST", ":path": ping.path, "content-type": "application/grpc", te: "trailers" };
  const request = session.request(headers);
  request.end(Buffer.alloc(5));
  request.resume();
  await new Promise((resolve) => request.once("close", resolve));
  tick();
  assert.equal(session.closed, false);
  const closed = new Promise((resolve) => session.once("close", resolve));
  clock.aheadMs = DAY_MS - 15_000;
  tick();
  await closed;
});

test("a removed CA ends connections with its certificates, and no others", async (t) => {
  const old = new TestCa("old CA");
  t.after(() => old.remove());
  const caFile = ca.path("both.crt");
  writeFileSync(caFile, Buffer.concat([readFileSync(old.caFile), readFileSync(ca.caFile)]));
  const { address, tick } = await start(t, { caFile });
  const stolen = { ...old.issue("stolen", { usage: "clientAuth" }), caFile };
  const loser = await follow(t, address, { tls: { ...stolen, caFile } });
  const other = await follow(t, address, { tls: ca.issue("renewed", { usage: "clientAuth" }) });
  copyFileSync(ca.caFile, caFile);
  tick();
  await eventually("the stream ends", () => loser.state.end !== "");
  assert.equal(loser.state.end, "DL_ERR_PERMISSION_DENIED");
  await eventually("calls are refused", async () => (await loser.call()) === "DL_ERR_PERMISSION_DENIED");
  assert.deepEqual([await other.call(), other.state.end], ["let in", ""]);
});

test("a token with another role or name ends its streams, so that the client opens them again", async (t) => {
  const tokenFile = ca.path("changed-tokens");
  const tokens = ["l", "r", "n", "k"].map((letter) => letter.repeat(32));
  const write = (...callers: string[]): void =>
    writeFileSync(tokenFile, callers.map((caller, at) => `${caller} ${tokens[at]}\n`).join(""), { mode: 0o600 });
  write("web lowered", "read raised", "data ann", "web kept");
  const { address, tick } = await start(t, { tokenFile });
  const callers = await Promise.all(tokens.map((token) => follow(t, address, { tls: { caFile: ca.caFile }, token })));
  write("data lowered", "admin raised", "data bob", "web kept");
  tick();
  await eventually("the streams end", () => callers.slice(0, 3).every(({ state }) => state.end !== ""));
  for (const { call } of callers) assert.equal(await call(), "let in");
  assert.deepEqual(
    callers.map(({ state }) => state.end),
    ["DL_ERR_UNREACHABLE", "DL_ERR_UNREACHABLE", "DL_ERR_UNREACHABLE", ""],
  );
});

test("only the connection of an expiring certificate closes, and its stream outlives the keepalives", async (t) => {
  const { address, clock, sessions, tick } = await start(t, {});
  const access = new Access({ tls: ca.issue("short", { usage: "clientAuth", days: 1 }) });
  const channel = access.channel(address);
  access.channel = () => ({ ...channel, options: { ...channel.options, "grpc.keepalive_time_ms": KEEPALIVE_MS } });
  const short = await follow(t, address, access);
  await follow(t, address, { tls: ca.issue("long", { usage: "clientAuth", days: 9 }) });
  clock.aheadMs = DAY_MS - 19_000;
  tick();
  assert.deepEqual(
    sessions.map(({ closed }) => closed),
    [true, false],
  );
  const keepalives = { ofServer: 0, ofClient: 0 };
  sessions[0]?.on("localSettings", () => (keepalives.ofServer += 1));
  sessions[0]?.on("remoteSettings", () => (keepalives.ofClient += 1));
  await eventually("keepalives", () => short.state.end !== "" || Math.min(...Object.values(keepalives)) >= 3);
  assert.equal(short.state.end, "");
});

/** Two files with the certificates of `ca` and of another CA: one for the server, and one for clients. */
function withOldCa(t: TestContext) {
  const old = new TestCa("old CA");
  t.after(() => old.remove());
  const caFile = old.path("both.crt");
  writeFileSync(caFile, Buffer.concat([readFileSync(old.caFile), readFileSync(ca.caFile)]));
  const ofClients = old.path("clients.crt");
  copyFileSync(caFile, ofClients);
  return { old, caFile, ofClients };
}

test("clients of an intermediate CA keep their connections if their root is kept or renewed", async (t) => {
  const { old, caFile, ofClients } = withOldCa(t);
  const { address, sessions, tick } = await start(t, { caFile });
  const below = (root: TestCa) => ({
    tls: { ...root.issue("below", { usage: "clientAuth", issuer: root.issueCa("issuing") }), caFile: ofClients },
  });
  const kept = await follow(t, address, below(ca));
  const loser = await follow(t, address, below(old));
  writeFileSync(caFile, ca.renewed(9000));
  tick();
  await eventually("the stream ends", () => loser.state.end !== "");
  assert.equal(loser.state.end, "DL_ERR_PERMISSION_DENIED");
  assert.deepEqual([await kept.call(), kept.state.end, sessions[0]?.closed], ["let in", "", false]);
});

test("a client with a new certificate connects again, and is not refused when its old CA is removed", async (t) => {
  const { old, caFile, ofClients } = withOldCa(t);
  const { address, tick } = await start(t, { caFile });
  const tls = { ...old.issue("moving", { usage: "clientAuth" }), caFile: ofClients };
  const access = new Access({ tls });
  const client = new HostClient(address, access);
  t.after(() => client.close());
  const [before, after] = [client.watchRegistry(), client.watchRegistry()];
  await before.next();
  const ended = assert.rejects(before.next(), { code: "DL_ERR_UNREACHABLE", message: /previous certificate/ });
  const next = ca.issue("moved", { usage: "clientAuth" });
  for (const file of ["certFile", "keyFile"] as const) copyFileSync(next[file], tls[file]);
  await access.channel(address).identity?.look();
  await after.next();
  let isOpen = true;
  void after.next().catch(() => (isOpen = false));
  copyFileSync(ca.caFile, caFile);
  tick();
  await ended;
  await client.ping();
  assert.ok(isOpen);
});

test("a connection whose certificate was refused closes, so that the client can present another", async (t) => {
  const { old, ofClients } = withOldCa(t);
  const { address, sessions, tick } = await start(t, {});
  const client = new HostClient(address, { tls: { ...old.issue("stranger"), caFile: ofClients } });
  t.after(() => client.close());
  await assert.rejects(client.ping(), { code: "DL_ERR_PERMISSION_DENIED" });
  tick();
  assert.equal(sessions[0]?.closed, true);
});

test("over HTTP, a removed CA ends only its own requests, even among resumed sessions", async (t) => {
  const { old, caFile } = withOldCa(t);
  const { guard, tick } = await start(t, { caFile });
  const lost: string[] = [];
  const sockets: TLSSocket[] = [];
  const server = guard.httpsServer().on("request", (request, response) => {
    sockets.push(request.socket as TLSSocket);
    const { caller } = guard.admit(request, "data", () => lost.push(caller.name));
    response.flushHeaders();
  });
  const { address, close } = await bindHttpServer(server, "127.0.0.1:0");
  t.after(close);
  for (const [name, root] of Object.entries({ kept: ca, removed: old })) {
    const { certFile, keyFile } = root.issue(name, { usage: "clientAuth", issuer: root.issueCa("issuing") });
    const agent = new Agent({ ca: readFileSync(ca.caFile), cert: readFileSync(certFile), key: readFileSync(keyFile) });
    for (let i = 0; i < 2; i++)
      await new Promise((done) => get(`https://${address}`, { agent }, done).on("error", done));
  }
  assert.ok(sockets[1]?.isSessionReused());
  copyFileSync(ca.caFile, caFile);
  tick();
  await eventually("requests are lost", () => lost.length > 0);
  assert.deepEqual(lost, ["removed", "removed"]);
  assert.deepEqual(
    sockets.map(({ destroyed }) => destroyed),
    [false, false, true, true],
  );
});

test("a stream that has lost its permission delivers no more messages, even while its status cannot be sent", async (t) => {
  const tokenFile = ca.path("stream-tokens");
  const token = "s".repeat(32);
  writeFileSync(tokenFile, `read ann ${token}\n`, { mode: 0o600 });
  const { guard, lines, tick } = await start(t, { tokenFile });
  const [intercept] = guard.serverOptions(service, { ping: "read", watchRegistry: "read" }).interceptors ?? [];
  type Listener = Parameters<ServerInterceptingCallInterface["start"]>[0];
  const listeners: Listener[] = [];
  const stuck = { stream: {}, getPeer: () => "peer", sendStatus() {}, start: (one: Listener) => listeners.push(one) };
  const received: unknown[] = [];
  intercept?.(watchRegistry as never, stuck as unknown as ServerInterceptingCallInterface).start({
    onReceiveMetadata() {},
    onReceiveMessage: (message) => void received.push(message),
    onReceiveHalfClose() {},
    onCancel() {},
  });
  const metadata = new Metadata();
  metadata.set("authorization", `Bearer ${token}`);
  listeners[0]?.onReceiveMetadata(metadata);
  listeners[0]?.onReceiveMessage("before");
  writeFileSync(tokenFile, "");
  tick();
  await eventually("the stream is refused", () => lines.includes("a call was refused"));
  listeners[0]?.onReceiveMessage("after");
  assert.deepEqual(received, ["before"]);
});
