/** Memory limits of a real grpc-js server, tested with misbehaving clients on loopback. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { type ClientHttp2Session, type ClientHttp2Stream, connect, createServer } from "node:http2";
import { connect as connectSocket } from "node:net";
import { type TestContext, test } from "node:test";
import { gzipSync } from "node:zlib";
import {
  Client,
  type ClientOptions,
  compressionAlgorithms,
  credentials,
  Server,
  ServerCredentials,
  ServerInterceptingCall,
  type ServerInterceptor,
} from "@grpc/grpc-js";
import type { Timers } from "../env/env.js";
import { createRealEnv } from "../env/real-env.js";
import { CallMemoryBudget } from "../wire/call-memory.js";
import { callUnary, createGrpcHandlers, GRPC_MESSAGE_SIZE_OPTIONS, NODE_HOST_SERVICE } from "../wire/grpc.js";
import { CallLimits } from "./call-limits.js";
import { Access, GrpcClient } from "./index.js";

const { propose, read } = NODE_HOST_SERVICE;
const SERVICE = { propose, read };
const KIB = 1024;
const MIB = 1024 * KIB;
const ANSWER_BYTES = 600 * KIB;
const timeoutMs = 600_000;

/** Answers reads with ANSWER_BYTES; reads with a query get 1 MiB. */
async function start(t: TestContext, idleMax?: number) {
  const polls: (() => void)[] = [];
  const warnings: object[] = [];
  const { timers, logger } = createRealEnv();
  const every: Timers["every"] = (_intervalMs, call) => {
    polls.push(call);
    return { cancel() {} };
  };
  const env = { timers: { ...timers, every }, logger: { ...logger, warn: (fields: object) => warnings.push(fields) } };
  const limits = new CallLimits(env, new CallMemoryBudget(timers.soon, 2 * MIB), idleMax);
  // Takes the place of a Guard's interceptor.
  const interceptors: ServerInterceptor[] = [(_method, call) => new ServerInterceptingCall(call)];
  const server = new Server({ ...GRPC_MESSAGE_SIZE_OPTIONS, ...limits.serverOptions({ interceptors }) });
  const proposed: number[] = [];
  const handlers: Parameters<typeof createGrpcHandlers<typeof SERVICE>>[1] = {
    propose: async ({ command }) => {
      proposed.push(command.length);
      return {};
    },
    read: async ({ query }, { bytes }) => {
      const data = await bytes.lookUp(() => Buffer.alloc(query.length === 0 ? ANSWER_BYTES : MIB, 1));
      return { data, found: true };
    },
  };
  server.addService(
    SERVICE,
    createGrpcHandlers(SERVICE, handlers, (_method, error) => assert.fail(String(error)), limits),
  );
  const port = await new Promise<number>((done, fail) => {
    server.bindAsync("127.0.0.1:0", ServerCredentials.createInsecure(), (error, bound) =>
      error ? fail(error) : done(bound),
    );
  });
  limits.limitConnections(server);
  t.after(() => server.forceShutdown());
  const open = (options: ClientOptions = {}): Client => {
    const client = new Client(`127.0.0.1:${port}`, credentials.createInsecure(), options);
    t.after(() => client.close());
    return client;
  };
  return {
    address: `http://127.0.0.1:${port}`,
    open,
    poll: () => {
      for (const call of polls) call();
    },
    proposed,
    warnings,
  };
}

/** Sends a message, completely or without its last byte, and reads nothing. */
function send(
  session: ClientHttp2Session,
  path: string,
  message: Buffer,
  { isPacked = false, isWhole = true } = {},
): ClientHttp2Stream {
  const encoding = isPacked ? { "grpc-encoding": "gzip" } : {};
  const headers = { ":method": "POST", ":path": path, "content-type": "application/grpc", te: "trailers", ...encoding };
  const stream = session.request(headers);
  stream.on("error", () => {});
  const head = Buffer.alloc(5);
  head[0] = isPacked ? 1 : 0;
  head.writeUInt32BE(message.length, 1);
  const framed = Buffer.concat([head, message]);
  if (isWhole) stream.end(framed);
  else stream.write(framed.subarray(0, -1));
  return stream;
}

/** Status of a call that is refused before it is answered; undefined if there is an answer. */
async function statusOfRefusal(stream: ClientHttp2Stream): Promise<string | undefined> {
  const [headers] = await once(stream, "response");
  return headers["grpc-status"];
}

function openBadly(t: TestContext, address: string): ClientHttp2Session {
  const session = connect(address);
  session.on("error", () => {});
  t.after(() => session.destroy());
  return session;
}

const READ = Buffer.from(read.requestSerialize({ shardId: 1 }));

test("a client that does not read is refused, others are served, and it is finally disconnected", async (t) => {
  const { address, open, poll, warnings } = await start(t);
  const session = openBadly(t, address);
  const streams = Array.from({ length: 6 }, () => send(session, read.path, READ));
  const statuses = await Promise.all(streams.map(statusOfRefusal));
  assert.deepEqual(statuses.sort(), ["8", "8", "8", "8", undefined, undefined]);
  const other = open();
  for (let i = 0; i < 5; i++) {
    const { data } = await callUnary(other, read, {}, { timeoutMs });
    assert.equal(data.length, ANSWER_BYTES);
  }
  poll();
  assert.equal(session.closed, false);
  poll();
  poll();
  await once(session, "close");
  assert.equal(warnings.length, 1);
  // All memory is free again.
  const { data } = await callUnary(other, read, { query: Buffer.alloc(1) }, { timeoutMs });
  assert.equal(data.length, MIB);
});

test("a slow client that reads is served completely", async (t) => {
  const { address, poll, warnings } = await start(t);
  const session = openBadly(t, address);
  const stream = send(session, read.path, READ);
  let taken = 0;
  for (let part = 0; part < 4; part++) {
    poll();
    const enough = taken + 128 * KIB;
    while (taken < enough) {
      const chunk: Buffer | null = stream.read();
      if (chunk === null) await once(stream, "readable");
      else taken += chunk.length;
    }
  }
  for await (const chunk of stream) taken += chunk.length;
  assert.ok(taken > ANSWER_BYTES);
  assert.deepEqual(warnings, []);
});

test("a client that waits for a large request does not count as one that does not read", async (t) => {
  const { address, poll, warnings, proposed } = await start(t);
  const session = openBadly(t, address);
  const message = Buffer.from(propose.requestSerialize({ command: Buffer.alloc(ANSWER_BYTES) }));
  const stream = send(session, propose.path, message, { isWhole: false });
  await once(stream, "drain");
  // The next call is answered only after the server has read everything before it.
  await once(send(session, read.path, Buffer.from("x")), "response");
  for (let i = 0; i < 3; i++) poll();
  stream.end(message.subarray(-1));
  await once(stream, "response");
  assert.deepEqual([proposed, warnings], [[ANSWER_BYTES], []]);
});

test("compressed requests count with their decompressed size", async (t) => {
  const { address, open, proposed } = await start(t);
  const giant = gzipSync(propose.requestSerialize({ shardId: 1, command: Buffer.alloc(8 * MIB) }));
  assert.ok(giant.length < 16 * KIB);
  const session = openBadly(t, address);
  assert.equal(await statusOfRefusal(send(session, propose.path, giant, { isPacked: true })), "8");
  assert.equal(await statusOfRefusal(send(session, propose.path, Buffer.from("no gzip"), { isPacked: true })), "3");
  const packing = open({ "grpc.default_compression_algorithm": compressionAlgorithms.gzip });
  await callUnary(packing, propose, { command: Buffer.alloc(512 * KIB) }, { timeoutMs });
  assert.deepEqual(proposed, [512 * KIB]);
  await assert.rejects(callUnary(packing, propose, { command: Buffer.alloc(8 * MIB) }, { timeoutMs }), (error) => {
    assert.match(String(error), /the limit is \d+/);
    return true;
  });
});

test("a large request is refused while it arrives", async (t) => {
  const { open, proposed } = await start(t);
  const request = { command: Buffer.alloc(8 * MIB) };
  const busy = { code: "DL_ERR_SYSTEM_BUSY", outcome: "rejected" };
  await assert.rejects(callUnary(open(), propose, request, { timeoutMs }), busy);
  assert.deepEqual(proposed, []);
});

test("a connection without a call ends after five minutes, one with a call does not", async (t) => {
  const { address } = await start(t);
  t.mock.timers.enable({ apis: ["setTimeout", "Date"] });
  const idle = openBadly(t, address);
  const busy = openBadly(t, address);
  await Promise.all([once(idle, "connect"), once(busy, "connect")]);
  await once(send(busy, read.path, READ), "response");
  // Makes sure that the server has accepted both connections.
  await once(send(idle, read.path, Buffer.from("x")), "response");
  t.mock.timers.tick(300_000);
  await once(idle, "close");
  assert.equal(busy.closed, false);
});

test("with too many idle connections, the one that has been idle longest is closed", async (t) => {
  const { address } = await start(t, 2);
  const openIdle = async (): Promise<ClientHttp2Session> => {
    const session = openBadly(t, address);
    // The server has accepted the connection.
    await once(session, "remoteSettings");
    return session;
  };
  const [used, unused] = [await openIdle(), await openIdle()];
  await once(send(used, read.path, READ).resume(), "close");
  const latest = await openIdle();
  await once(unused, "close");
  assert.deepEqual([used.closed, latest.closed], [false, false]);
});

test("a server lets a client send megabytes without waiting, on a stream and on the connection", async (t) => {
  const session = openBadly(t, (await start(t)).address);
  await statusOfRefusal(send(session, read.path, Buffer.alloc(0)));
  assert.equal(session.remoteSettings.initialWindowSize, 8 * MIB);
  assert.ok(Number(session.state.remoteWindowSize) > 7 * MIB);
});

test("a client grants the same window", async (t) => {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const client = new GrpcClient(`127.0.0.1:${Object(server.address()).port}`, new Access({}));
  t.after(() => {
    client.destroy();
    server.close();
  });
  client.getChannel().getConnectivityState(true);
  const [session] = await once(server, "session");
  const [settings] = await once(session, "remoteSettings");
  assert.equal(settings.initialWindowSize, 8 * MIB);
});

test("a client that answers no ping is disconnected after three minutes", async (t) => {
  const { address } = await start(t);
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const socket = connectSocket(Number(new URL(address).port), "127.0.0.1").on("error", () => {});
  t.after(() => socket.destroy());
  const closed = new Promise((resolve) => socket.once("close", resolve));
  // The preface of HTTP/2, and empty settings.
  socket.write("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0", "latin1");
  await once(socket, "data");
  socket.resume();
  for (const ms of [60_000, 120_000]) t.mock.timers.tick(ms);
  await closed;
});
