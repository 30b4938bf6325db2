/** Channels between processes of a deployment: they use no proxy, and do not wait for machines that do not respond. */
import assert from "node:assert/strict";
import { promises as dns } from "node:dns";
import { type AddressInfo, createServer, type Server as TcpServer } from "node:net";
import { after, test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { Client, connectivityState, credentials, Server, ServerCredentials } from "@grpc/grpc-js";
import { connectOrGetError, GRPC_CHANNEL_OPTIONS } from "./grpc.js";

/** Accepts connections, sends them `greeting`, and never answers, like a stopped process. */
async function silentServer(greeting = ""): Promise<{ server: TcpServer; port: number; connections: () => number }> {
  let count = 0;
  const sockets = new Set<{ destroy(): void }>();
  const server = createServer((socket) => {
    count += 1;
    sockets.add(socket);
    socket.on("error", () => {});
    socket.write(greeting, "latin1");
  });
  await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
  after(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  return { server, port: (server.address() as AddressInfo).port, connections: () => count };
}

test("calls between hosts do not use a web proxy", async () => {
  const proxy = await silentServer();
  const server = new Server();
  after(() => server.forceShutdown());
  const port = await new Promise<number>((done, fail) => {
    const bound = (error: Error | null, at: number) => (error ? fail(error) : done(at));
    server.bindAsync("127.0.0.1:0", ServerCredentials.createInsecure(), bound);
  });
  const before = process.env["http_proxy"];
  process.env["http_proxy"] = `http://127.0.0.1:${proxy.port}`;
  try {
    const client = new Client(`127.0.0.1:${port}`, credentials.createInsecure(), GRPC_CHANNEL_OPTIONS);
    after(() => client.close());
    assert.equal(await connectOrGetError(client, 10_000), undefined);
    assert.equal(proxy.connections(), 0);
  } finally {
    if (before === undefined) delete process.env["http_proxy"];
    else process.env["http_proxy"] = before;
  }
});

test("a process that accepts connections without a reply is abandoned in time", async () => {
  const silent = await silentServer();
  const client = new Client(`127.0.0.1:${silent.port}`, credentials.createInsecure(), GRPC_CHANNEL_OPTIONS);
  after(() => client.close());
  assert.equal((await connectOrGetError(client, 100))?.code, "DL_ERR_TIMEOUT");
  assert.ok(silent.connections() > 0);
});

/** An HTTP/2 frame with empty settings, after which a client takes the connection for ready. */
const SETTINGS = "\0\0\0\x04\0\0\0\0\0";

test("a connection without calls is closed 20 seconds after the other side has disappeared", async (t) => {
  const gone = await silentServer(SETTINGS);
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const client = new Client(`127.0.0.1:${gone.port}`, credentials.createInsecure(), GRPC_CHANNEL_OPTIONS);
  t.after(() => client.close());
  const channel = client.getChannel();
  while (channel.getConnectivityState(true) !== connectivityState.READY) await turn();
  for (const _half of [1, 2]) t.mock.timers.tick(10_000);
  assert.notEqual(channel.getConnectivityState(false), connectivityState.READY);
});

test("the name of an unreachable host is resolved again after a second, because it may have moved", async (t) => {
  const broken = createServer((socket) => void socket.destroy());
  await new Promise<void>((done) => broken.listen(0, "127.0.0.1", done));
  t.after(() => broken.close());
  const lookup = t.mock.method(dns, "lookup", async () => [{ address: "127.0.0.1", family: 4 }]);
  const resolveTxt = t.mock.method(dns, "resolveTxt", async () => []);
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const { port } = broken.address() as AddressInfo;
  const client = new Client(`host7.example:${port}`, credentials.createInsecure(), GRPC_CHANNEL_OPTIONS);
  t.after(() => client.close());
  const channel = client.getChannel();
  while (channel.getConnectivityState(true) !== connectivityState.TRANSIENT_FAILURE) await turn();
  assert.equal(lookup.mock.callCount(), 1);
  t.mock.timers.tick(1_000);
  assert.equal(lookup.mock.callCount(), 2);
  assert.equal(resolveTxt.mock.callCount(), 0, "an unanswered DNS query would delay the exit");
});
