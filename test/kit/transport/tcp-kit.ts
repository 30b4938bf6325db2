/** Helpers of the TCP tests: raw connections and a manual clock. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type Server, type Socket } from "node:net";
import { type TransportHarness, TransportTestCluster } from "../../../nodehost/testkit/transport/test-cluster.js";
import { parseAddress } from "../../../nodehost/transport/address.js";
import { FrameKind, FrameReader } from "../../../nodehost/transport/frame.js";
import { Lane, writeAcceptFrame, writeHello } from "../../../nodehost/transport/hello.js";
import type { Hello } from "../../../nodehost/transport/port.js";
import { createTcpTransport, type TcpTransport } from "../../../nodehost/transport/tcp-transport.js";
import { openPeerSocket, type TransportTls } from "../../../nodehost/transport/tls-link.js";
import { ByteWriter } from "../../../shared/codec/bytes.js";
import { crc32 } from "../../../shared/codec/crc32.js";
import type { Env } from "../../../shared/env/env.js";
import { createRealEnv } from "../../../shared/env/real-env.js";
import { ManualClock } from "../manual-clock.js";

export class TcpHarness implements TransportHarness {
  readonly env: Env;
  /** TLS settings of the transports that are created next. */
  tls: TransportTls | undefined;

  constructor(env: Env = createRealEnv(), tls?: TransportTls) {
    this.env = env;
    this.tls = tls;
  }

  create(options: Parameters<TransportHarness["create"]>[0]): TcpTransport {
    return createTcpTransport({ env: this.env, tls: this.tls, ...options });
  }

  async inject(from: Hello, to: string, bytes: Uint8Array): Promise<void> {
    const socket = await greetAs(from, to, Lane.Messages, this.tls);
    const closed = closeOf(socket);
    socket.write(bytes);
    socket.resume();
    await closed;
  }
}

/** Resolves when the socket is closed, with or without an error. */
export function closeOf(socket: Socket): Promise<void> {
  return new Promise((resolve) => {
    socket.once("close", () => resolve());
  });
}

/** Opens a raw connection on which both sides have accepted each other. */
export async function greetAs(from: Hello, to: string, lane: Lane, tls?: TransportTls): Promise<Socket> {
  const socket = openPeerSocket(parseAddress(to), tls);
  socket.on("error", () => {});
  const w = new ByteWriter();
  writeHello(w, { hello: from, lane }, crc32);
  socket.write(w.finish());
  await frameOf(socket, FrameKind.Accept);
  const accept = new ByteWriter();
  writeAcceptFrame(accept, crc32);
  socket.write(accept.finish());
  return socket;
}

/** Resolves to the next frame of this kind. */
export function frameOf(socket: Socket, wanted: number): Promise<Uint8Array> {
  return new Promise((resolve) => {
    const onFrame = (kind: number, frame: Uint8Array): boolean => {
      if (kind === wanted) resolve(frame);
      return true;
    };
    const reader = new FrameReader(crc32, { onFrame }, 1 << 20);
    socket.on("data", (chunk: Buffer) => reader.push(chunk));
  });
}

/** A server that passes on its connections and does nothing else with them. */
export async function rawServer(
  onSocket: (socket: Socket) => void,
): Promise<{ server: Server; address: string; sockets: Socket[] }> {
  const sockets: Socket[] = [];
  const server = createServer((socket) => {
    socket.on("error", () => {});
    sockets.push(socket);
    onSocket(socket);
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const bound = server.address();
  assert.ok(bound !== null && typeof bound === "object");
  return { server, address: `127.0.0.1:${bound.port}`, sockets };
}

export async function closeRaw(raw: { server: Server; sockets: Socket[] }): Promise<void> {
  for (const socket of raw.sockets) socket.destroy();
  raw.server.close();
  await once(raw.server, "close");
}

/** A real Env whose clock and timers advance only when the test says so. Only `soon` uses real time. */
export function manualTime(): { env: Env; advance(ms: number): void } {
  const real = createRealEnv();
  const clock = new ManualClock();
  // A real clock never shows 0.
  clock.advance(1000);
  const timers = { ...clock.env.timers, soon: real.timers.soon };
  return { env: { ...real, now: clock.env.now, timers }, advance: (ms) => clock.stall(ms) };
}

export async function withCluster(env: Env, body: (c: TransportTestCluster) => Promise<void>): Promise<void> {
  const c = new TransportTestCluster(new TcpHarness(env));
  try {
    await body(c);
  } finally {
    await c.close();
  }
}
