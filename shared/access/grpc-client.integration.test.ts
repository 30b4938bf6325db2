import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { type TestContext, test } from "node:test";
import { promisify } from "node:util";
import { connectivityState, Server, ServerCredentials } from "@grpc/grpc-js";
import { TestCa } from "../../test/kit/certificates.js";
import { reservedAddress } from "../../test/kit/hosts.js";
import { eventually, HANG_MS } from "../../test/kit/wait.js";
import { MasterClient } from "../client/index.js";
import { fetchHostIdentity } from "../client/port.js";
import { connect } from "../wire/channel.js";
import { Access } from "./access.js";
import { GrpcClient } from "./grpc-client.js";

/** A port that accepts connections and answers nothing, like that of a frozen process. */
async function frozenServer(t: TestContext) {
  const server = createServer().listen(0, "127.0.0.1");
  t.after(() => server.close());
  await once(server, "listening");
  const greeted = once(server, "connection").then(async ([socket]: Socket[]) => {
    assert.ok(socket !== undefined);
    t.after(() => socket.destroy());
    const closed = new Promise((resolve) => socket.on("error", () => {}).once("close", resolve));
    await once(socket, "data");
    return { closed, socket };
  });
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, greeted };
}

function certificateOf(t: TestContext) {
  const ca = new TestCa();
  t.after(() => ca.remove());
  return ca.issue("operator");
}

test("closing ends the socket to a host that never answers", { timeout: HANG_MS }, async (t) => {
  const { address, greeted } = await frozenServer(t);
  const client = new GrpcClient(address, new Access({}));
  client.getChannel().getConnectivityState(true);
  const { closed } = await greeted;
  client.close();
  await closed;
});

test("a client of masters leaves no socket in a TLS handshake", { timeout: HANG_MS }, async (t) => {
  const { address, greeted } = await frozenServer(t);
  const admin = new MasterClient(address, { tls: certificateOf(t) });
  const asked = assert.rejects(admin.status());
  const { closed } = await greeted;
  admin.close();
  await Promise.all([closed, asked]);
});

test("a request to a silent host leaves no socket in a TLS handshake", { timeout: HANG_MS }, async (t) => {
  const { address, greeted } = await frozenServer(t);
  const abort = new AbortController();
  const asked = assert.rejects(
    fetchHostIdentity(new Access({ tls: certificateOf(t) }), { apiAddress: address, signal: abort.signal }),
  );
  const { closed } = await greeted;
  abort.abort();
  await Promise.all([closed, asked]);
});

test("the keepalive timeout restarts while data arrives", { timeout: HANG_MS }, async (t) => {
  const { address, greeted } = await frozenServer(t);
  const access = new Access({});
  const options = { "grpc.keepalive_time_ms": 1, "grpc.keepalive_timeout_ms": HANG_MS };
  const { credentials } = access.channel(address);
  access.channel = () => ({ credentials, options });
  const sample = setTimeout(() => {});
  const refresh = t.mock.method(Object.getPrototypeOf(sample) as NodeJS.Timeout, "refresh");
  const extensions = () => refresh.mock.calls.filter((call) => Object(call.this)._idleTimeout === HANG_MS).length;
  t.mock.timers.enable({ apis: ["setInterval"] });
  const client = new GrpcClient(address, access);
  t.after(() => client.destroy());
  client.getChannel().getConnectivityState(true);
  const { socket } = await greeted;
  let received = "";
  socket.on("data", (bytes: Buffer) => (received += bytes.toString("hex")));
  // Frames of HTTP/2: empty settings, the head of a ping, and 4 KiB of a type that clients ignore.
  socket.write("000000040000000000", "hex");
  await eventually("the client pings", () => received.includes("000008060000000000"));
  t.mock.timers.tick(1_000);
  assert.equal(extensions(), 0);
  const hasMoved = client.watchLine();
  socket.write(`001000fa0000000000${"00".repeat(4096)}`, "hex");
  await eventually("the data has arrived", hasMoved);
  t.mock.timers.tick(1_000);
  assert.equal(extensions(), 1);
});

test("an unused channel stops dialling a host that is gone, and connects again when it is needed", async (t) => {
  const address = await reservedAddress();
  const client = new GrpcClient(address, new Access({}));
  t.after(() => client.close());
  client.idleWhenUnused();
  assert.equal(await connect(client, HANG_MS), "refused");
  await eventually(
    "the channel is idle",
    () => client.getChannel().getConnectivityState(false) === connectivityState.IDLE,
  );
  const server = new Server();
  t.after(() => server.forceShutdown());
  await promisify(server.bindAsync.bind(server))(address, ServerCredentials.createInsecure());
  await eventually("the host is reached", async () => (await connect(client, HANG_MS)) === "ready");
});
