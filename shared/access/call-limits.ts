/**
 * Applies the memory limits of CallMemoryBudget to the calls of a gRPC server, and disconnects clients that do not read
 * their answers or have vanished.
 *
 * The public API of grpc-js is not enough for these limits. It limits the size of each message, but not their total,
 * and it decompresses a request before an interceptor can count it. So this file uses some members of the innermost
 * call object, which is the object that grpc-js itself creates and that interceptors wrap. These members have no public
 * type. `package.json` pins the version of grpc-js, and `call-limits.test.ts` fails if these members change.
 */
import type { Http2Server, Http2Session, ServerHttp2Stream } from "node:http2";
import { createGunzip, createInflate } from "node:zlib";
import type { Metadata, Server, ServerInterceptingCall, ServerInterceptor, ServerOptions } from "@grpc/grpc-js";
import { MalformedError } from "../codec/bytes.js";
import type { Env, TimerHandle } from "../env/env.js";
import { closeBeforeProcessEnds } from "../env/process-end.js";
import { errorText, OpError } from "../errors.js";
import { LIMITS } from "../limits.js";
import { type CallMemoryAccount, CallMemoryBudget } from "../wire/call-memory.js";
import { errorToGrpcStatus } from "../wire/grpc-status.js";
import { keepPingsWorkingWhileClosing } from "./closing-session.js";

/** A client with large unread answers is disconnected if it reads less than `TAKEN_BYTES_MIN` in this time. */
const STALL_TIMEOUT_MS = 30_000;
const TAKEN_BYTES_MIN = 64 * 1024;
/** Connections without a call are closed after this time. Clients reconnect automatically. */
const IDLE_MS = 300_000;
/**
 * Maximum number of connections without a call. Above this number, the connection that has been idle longest is closed.
 */
const IDLE_MAX = 4_096;
/**
 * Keepalive settings of the server. Without keepalives, the watches of a client whose machine has vanished would count
 * against the limits forever. The timeout is long, because a ping waits behind large answers on a slow link.
 */
const KEEPALIVE = { "grpc.keepalive_time_ms": 60_000, "grpc.keepalive_timeout_ms": 120_000 } as const;

interface InnermostCall {
  readonly stream: ServerHttp2Stream;
  readonly metadata: Metadata;
  /** Takes a message with its frame header. Resolves to its content, or rejects with the status of the call. */
  decompressMessage(message: Buffer, encoding: string): Buffer | Promise<Buffer>;
}

/** State of a connection at the previous check. */
interface Seen {
  readonly isLarge: boolean;
  readonly takenBytes: number;
}

/** Limits the memory that the calls of one gRPC server use, and closes its connections that are stuck or dead. */
export class CallLimits {
  readonly #env: Pick<Env, "timers" | "logger">;
  readonly #memory: CallMemoryBudget;
  readonly #calls = new WeakMap<Metadata, CallMemoryAccount>();
  readonly #connections = new Map<Http2Session, Seen>();
  /** Number of open calls by connection. */
  readonly #openCalls = new Map<Http2Session, number>();
  /** Connections without an open call. The one that has been idle longest is the first. */
  readonly #idle = new Set<Http2Session>();
  readonly #idleMax: number;
  /** Only set while there are connections. */
  #timer: TimerHandle | undefined;

  constructor(
    env: Pick<Env, "timers" | "logger">,
    memory = new CallMemoryBudget((call) => env.timers.soon(call)),
    idleMax = IDLE_MAX,
  ) {
    this.#env = env;
    this.#idleMax = idleMax;
    this.#memory = memory;
  }

  /**
   * Returns the options for the server. If the server has access control (`Guard`), pass the options from that access
   * control as `guarded`.
   */
  serverOptions(guarded: ServerOptions = {}): ServerOptions {
    // Our interceptor must come first: only the first one gets grpc-js's own call object instead of a wrapper.
    const interceptors = [this.#interceptor, ...(guarded.interceptors ?? [])];
    return { ...guarded, ...KEEPALIVE, "grpc.max_connection_idle_ms": IDLE_MS, interceptors };
  }

  /**
   * Sets the HTTP/2 flow-control window of each connection, and limits the number of idle connections. If the process
   * crashes, the connections close first. The server must already be bound to its port.
   */
  limitConnections(server: Server): void {
    const { http2Servers } = server as unknown as { readonly http2Servers: ReadonlyMap<Http2Server, unknown> };
    for (const http2Server of http2Servers.keys()) {
      closeBeforeProcessEnds(http2Server);
      http2Server.on("session", (session) => {
        keepPingsWorkingWhileClosing(session);
        session.settings({ initialWindowSize: LIMITS.flowWindowBytes });
        session.setLocalWindowSize(LIMITS.flowWindowBytes);
        session.once("close", () => {
          this.#idle.delete(session);
          this.#openCalls.delete(session);
        });
        this.#addIdle(session);
      });
    }
  }

  #addIdle(session: Http2Session): void {
    this.#idle.add(session);
    const [longest] = this.#idle;
    if (this.#idle.size > this.#idleMax) longest?.destroy();
  }

  #countCall(session: Http2Session, stream: ServerHttp2Stream): void {
    this.#idle.delete(session);
    this.#openCalls.set(session, (this.#openCalls.get(session) ?? 0) + 1);
    stream.once("close", () => {
      const left = (this.#openCalls.get(session) ?? 0) - 1;
      this.#openCalls.set(session, left);
      if (session.destroyed) this.#openCalls.delete(session);
      else if (left === 0) this.#addIdle(session);
    });
  }

  /** Returns the memory accounting of a call. The call is identified by the metadata object that its handler gets. */
  of(metadata: Metadata): CallMemoryAccount | undefined {
    return this.#calls.get(metadata);
  }

  /** Starts memory accounting for a call that comes from this process, as if the call had a separate connection. */
  addLocal(metadata: Metadata): void {
    this.#calls.set(metadata, this.#memory.begin(metadata));
  }

  readonly #interceptor: ServerInterceptor = ({ requestStream }, call) => {
    const innermost = call as unknown as InnermostCall;
    const { stream, metadata } = innermost;
    const { session } = stream;
    // The client has disconnected.
    if (session === undefined) return call as ServerInterceptingCall;
    if (!this.#connections.has(session)) this.#watch(session);
    this.#countCall(session, stream);
    const bytes = this.#memory.begin(session);
    this.#calls.set(metadata, bytes);
    stream.once("close", () => bytes.end());
    // Count incoming data here only for a method with a single request. A stream of requests carries many separate
    // calls, and the stream's handler counts the memory of each call itself.
    if (!requestStream)
      stream.on("data", ({ length }: Buffer) => {
        // grpc-js drops data that arrives after the answer.
        if (bytes.isEnded || stream.headersSent) return;
        try {
          bytes.takeRequest(length);
        } catch (error) {
          call.sendStatus(errorToGrpcStatus(error));
          bytes.end();
        }
      });
    const decompress = innermost.decompressMessage;
    innermost.decompressMessage = (message, encoding) =>
      encoding === "gzip" || encoding === "deflate"
        ? unpack(message.subarray(FRAME_HEAD_BYTES), encoding, requestStream ? bytes.sibling() : bytes)
        : decompress.call(innermost, message, encoding);
    // The call is returned unwrapped, because a wrapper would slow down every call.
    return call as ServerInterceptingCall;
  };

  #watch(session: Http2Session): void {
    this.#connections.set(session, { isLarge: false, takenBytes: 0 });
    this.#timer ??= this.#env.timers.every(STALL_TIMEOUT_MS, () => this.#disconnectStalled());
    session.once("close", () => {
      this.#connections.delete(session);
      if (this.#connections.size > 0) return;
      this.#timer?.cancel();
      this.#timer = undefined;
    });
  }

  #disconnectStalled(): void {
    for (const [session, before] of this.#connections) {
      // The session has no socket any more; its "close" event follows.
      if (session.destroyed) continue;
      const bytes = this.#memory.answersOf(session);
      const takenBytes = session.socket.bytesWritten;
      const isLarge = bytes > LIMITS.connectionCallBytesMin;
      this.#connections.set(session, { isLarge, takenBytes });
      if (!isLarge || !before.isLarge || takenBytes - before.takenBytes >= TAKEN_BYTES_MIN) continue;
      const peer = `${session.socket.remoteAddress}:${session.socket.remotePort}`;
      this.#env.logger.warn({ peer, bytes }, "disconnected a client that does not read its responses");
      session.destroy();
    }
  }
}

/** Compression flag (1 byte) and length (4 bytes). */
const FRAME_HEAD_BYTES = 5;

/**
 * Decompresses a request. The output is counted against the memory limit while it is produced, because a small
 * compressed request may become very large.
 */
async function unpack(packed: Buffer, encoding: "gzip" | "deflate", bytes: CallMemoryAccount): Promise<Buffer> {
  const unpacker = encoding === "gzip" ? createGunzip() : createInflate();
  unpacker.end(packed);
  const parts: Buffer[] = [];
  let length = 0;
  try {
    for await (const part of unpacker as AsyncIterable<Buffer>) {
      length += part.length;
      if (length > LIMITS.frameBytesMax) {
        throw new OpError("DL_ERR_PAYLOAD_TOO_BIG", `the request unpacks to more than ${LIMITS.frameBytesMax} bytes`);
      }
      bytes.takeRequest(part.length);
      parts.push(part);
    }
    return Buffer.concat(parts, length);
  } catch (error) {
    bytes.end();
    const reason = error instanceof OpError ? error : new MalformedError(`compressed request: ${errorText(error)}`);
    return Promise.reject(errorToGrpcStatus(reason));
  }
}
