/** Callers whose rights end lose them on open connections and streams, too. Other callers are not affected. */
import assert from "node:assert/strict";
import { copyFileSync, readFileSync, writeFileSync } from "node:fs";
import { connect } from "node:http2";
import { after, type TestContext, test } from "node:test";
import { Server } from "@grpc/grpc-js";
import { Guard } from "../../shared/access/index.js";
import { type ClientAccess, HostClient } from "../../shared/client/index.js";
import { type Env, silentLogger } from "../../shared/env/env.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import { isOpError } from "../../shared/errors.js";
import { NODE_HOST_SERVICE, serve } from "../../shared/wire/index.js";
import { TestCa } from "../../test/kit/certificates.js";
import { eventually } from "../../test/kit/wait.js";
import { bindServer, closeServer } from "../grpc/grpc-service.js";

const ca = new TestCa();
after(() => ca.remove());
const DAY_MS = 86_400_000;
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
  const server = new Server(guard.serverOptions(service, { ping: "read", watchRegistry: "read" }));
  const handlers = {
    ping: async () => ({}),
    async *watchRegistry(_request: unknown, { signal }: { readonly signal: AbortSignal }) {
      yield {};
      await new Promise((resolve) => signal.addEventListener("abort", resolve));
    },
  };
  server.addService(
    service,
    serve(service, handlers, () => {}),
  );
  const address = await bindServer(server, "127.0.0.1:0", guard);
  t.after(async () => {
    guard.close();
    await closeServer(server);
  });
  const tick = (): void => {
    for (const call of [...ticks]) call();
  };
  return { address, clock, lines, tick };
}

/** Opens a connection with an open stream. */
async function follow(t: TestContext, address: string, access: ClientAccess) {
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
