/**
 * One TCP connection, incoming or outgoing: handshake, incoming frames, outgoing bytes.
 *
 * The connection goes through these states in order:
 * - connecting: an outgoing socket is not connected yet.
 * - hello: it waits for the peer's Hello frame.
 * - answer: it waits for the peer's Accept or Refuse frame.
 * - open: both sides have accepted each other. Frames are delivered to the owner only in this state.
 * - over: the connection has ended.
 *
 * Invariant: the owner's `closed` is called at most once, and never after `abandon`.
 */
import type { Socket } from "node:net";
import { TLSSocket } from "node:tls";
import { ByteReader, ByteWriter, MalformedError } from "../../shared/codec/bytes.js";
import type { TimerHandle } from "../../shared/env/env.js";
import { OpError } from "../../shared/errors.js";
import type { Closable, TransportCore } from "./core.js";
import { FRAME_HEADER_BYTES, FrameKind, FrameReader, type FrameSink } from "./frame.js";
import {
  HANDSHAKE_FRAME_BYTES_MAX,
  Lane,
  readErrorFromPeer,
  readHello,
  toErrorForPeer,
  writeAcceptFrame,
  writeHello,
  writeRefuseFrame,
} from "./hello.js";
import type { Hello } from "./port.js";
import { isTlsHandshakeStart, ONLY_PEER_USES_TLS_MESSAGE, TLS_PROTOCOL_VERSION_ALERT, tlsErrorOf } from "./tls-link.js";

/** Why a connection ended. */
export interface ConnectionCloseReason {
  readonly error: OpError;
  /** Which side refused the other: this host ("us") or the peer. Undefined if neither side refused. */
  readonly refusedBy: "us" | "peer" | undefined;
  /** True if the other end closed or reset the connection without giving a reason. */
  readonly hasHungUp?: boolean;
}

/**
 * The object that uses a `TransportConnection`. It decides whether to admit the peer, and receives the connection's
 * events.
 */
export interface ConnectionOwner {
  /** Throws an OpError to refuse the peer. */
  admit(peer: Hello, lane: Lane): void;
  opened(peer: Hello, lane: Lane): void;
  /** May throw a MalformedError, which breaks the connection. */
  frame(kind: number, frame: Uint8Array, durableSequence: number): void;
  drained(): void;
  closed(ending: ConnectionCloseReason): void;
  /** Called when the socket has closed, for whatever reason. Always the last call. */
  gone(): void;
}

/** The socket of a new `TransportConnection`, the transport that it belongs to, and the owner that gets its events. */
export interface TransportConnectionOptions {
  /** True if the socket connects to a host name, which needs a DNS lookup, and not to an IP address. */
  readonly needsLookup?: boolean;
  readonly core: TransportCore;
  readonly socket: Socket;
  readonly owner: ConnectionOwner;
  /**
   * Whether the connection carries messages or a snapshot. Set only by the side that connects; the accepting side
   * learns it from the hello.
   */
  readonly lane?: Lane;
  /** Set if the peer must be refused. The peer gets this error after it has sent its hello. */
  readonly refusal?: OpError | undefined;
}

/** One TCP connection between two hosts. It runs the handshake, and then passes incoming frames to its owner. */
export class TransportConnection implements FrameSink, Closable {
  readonly #core: TransportCore;
  readonly #socket: Socket;
  readonly #owner: ConnectionOwner;
  readonly #dialing: boolean;
  readonly #refusal: OpError | undefined;
  readonly #reader: FrameReader;
  #lane: Lane;
  #state: "connecting" | "hello" | "answer" | "open" | "over";
  #counted = false;
  #peer: Hello | undefined;
  #deadline: TimerHandle;

  constructor(options: TransportConnectionOptions) {
    const { core, socket } = options;
    this.#core = core;
    this.#socket = socket;
    this.#owner = options.owner;
    this.#dialing = options.lane !== undefined;
    this.#refusal = options.refusal;
    this.#lane = options.lane ?? Lane.Messages;
    this.#state = this.#dialing ? "connecting" : "hello";
    this.#reader = new FrameReader(core.env.crc32, this, HANDSHAKE_FRAME_BYTES_MAX);
    core.track(this);
    let isResolving = options.needsLookup === true;
    socket.once("lookup", () => {
      isResolving = false;
    });
    const late = () =>
      this.fail(isResolving ? lookupTimeout() : new OpError("DL_ERR_UNREACHABLE", "no handshake in time"));
    this.#deadline = core.env.timers.after(core.limits.connectTimeoutMs, late);
    socket.on(socket instanceof TLSSocket ? "secureConnect" : "connect", () => this.#connected());
    socket.on("data", (chunk: Buffer) => this.#data(chunk));
    socket.on("drain", () => {
      if (this.#state === "open") this.#owner.drained();
    });
    socket.on("error", (error: NodeJS.ErrnoException) => {
      const tlsError = tlsErrorOf(error);
      if (tlsError !== undefined) this.#fail({ error: tlsError, refusedBy: "us" });
      // If connecting fails for all addresses of a host name, the error has a code but no message.
      const failure = new OpError("DL_ERR_UNREACHABLE", error.message || error.code, { cause: error });
      if (error.code === "ECONNRESET" || error.code === "EPIPE") this.#hungUp(failure);
      else this.fail(failure);
    });
    socket.on("end", () => this.#hungUp(new OpError("DL_ERR_UNREACHABLE", "the peer closed the connection")));
    socket.on("close", () => {
      this.fail(new OpError("DL_ERR_UNREACHABLE", "the connection is closed"));
      this.#deadline.cancel();
      core.untrack(this);
      this.#owner.gone();
    });
  }

  /** Hello of the peer, after it has arrived. */
  get peer(): Hello | undefined {
    return this.#peer;
  }

  get open(): boolean {
    return this.#state === "open";
  }

  /** Number of bytes that were written to the socket, but that the kernel has not taken yet. */
  get backlogBytes(): number {
    return this.#socket.writableLength;
  }

  /** Sends bytes. Returns false if the caller should wait for `drained` before sending much more. */
  write(bytes: Uint8Array): boolean {
    this.#core.counters.bytesSent += bytes.length;
    return this.#socket.write(bytes);
  }

  /** Sends the parts with one system call. */
  writeParts(parts: readonly Uint8Array[]): void {
    if (parts.length > 1) this.#socket.cork();
    for (const part of parts) this.write(part);
    if (parts.length > 1) this.#socket.uncork();
  }

  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    this.#socket.resume();
  }

  /** Sends `bytes` as the final output, then discards input until the peer closes or `lingerMs` have passed. */
  finish(bytes: Uint8Array): void {
    if (this.#state === "over") return;
    this.#core.counters.bytesSent += bytes.length;
    this.#over();
    // Keep reading instead of closing. Closing a socket with unread input would reset the connection, and the peer
    // could lose the last bytes.
    this.#socket.end(bytes);
    this.#socket.resume();
    this.#deadline = this.#core.env.timers.after(this.#core.limits.lingerMs, () => this.#socket.destroy());
  }

  /** Closes immediately, without calling `closed`. */
  abandon(): void {
    this.#over();
    this.#socket.destroy();
  }

  /** Closes immediately, and calls `closed`. */
  fail(error: OpError): void {
    this.#fail({ error, refusedBy: undefined });
  }

  onFrame(kind: number, frame: Uint8Array, durableSequence: number): boolean {
    if (kind === FrameKind.Refuse && this.#state !== "over") {
      this.#fail({ error: readErrorFromPeer(new ByteReader(frame, FRAME_HEADER_BYTES)), refusedBy: "peer" });
    } else if (this.#state === "open") {
      this.#owner.frame(kind, frame, durableSequence);
    } else if (this.#state === "hello" && kind === FrameKind.Hello) {
      this.#greeted(frame);
    } else if (this.#state === "answer" && kind === FrameKind.Accept) {
      this.#accepted();
    } else if (this.#state !== "over") {
      throw new MalformedError(`frame of kind ${kind} during the handshake`);
    }
    return !this.#isOver();
  }

  #isOver(): boolean {
    return this.#state === "over";
  }

  #connected(): void {
    if (this.#state !== "connecting") return;
    this.#state = "hello";
    const w = new ByteWriter();
    writeHello(w, { hello: this.#core.hello(), lane: this.#lane }, this.#core.env.crc32);
    this.write(w.finish());
  }

  #data(chunk: Buffer): void {
    if (this.#state === "over") return;
    try {
      this.#reader.push(new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.length));
    } catch (error) {
      if (!(error instanceof MalformedError)) throw error;
      if (this.#state === "hello" && !this.#dialing && isTlsHandshakeStart(chunk)) this.#rejectTlsClient();
      else this.#malformed(error);
    }
  }

  #malformed(cause: MalformedError): void {
    const error = toErrorForPeer(cause);
    this.#core.malformed(this.#peer?.raftAddress ?? this.#socket.remoteAddress ?? "unknown", error);
    // A peer that has not sent a hello gets no answer.
    if (this.#peer === undefined) this.fail(error);
    else this.#refuse(new ByteWriter(), error);
  }

  /** Answers a TLS client with a TLS alert, so that the client can report the cause. */
  #rejectTlsClient(): void {
    const error = new OpError("DL_ERR_TLS", ONLY_PEER_USES_TLS_MESSAGE);
    this.#core.malformed(this.#socket.remoteAddress ?? "unknown", error);
    this.finish(TLS_PROTOCOL_VERSION_ALERT);
    this.#owner.closed({ error, refusedBy: undefined });
  }

  #greeted(frame: Uint8Array): void {
    const { hello, lane } = readHello(new ByteReader(frame, FRAME_HEADER_BYTES));
    if (this.#dialing && lane !== this.#lane) throw new MalformedError("the peer answered for another lane");
    this.#lane = lane;
    this.#peer = hello;
    const w = new ByteWriter();
    if (this.#refusal !== undefined) {
      this.#refuse(w, this.#refusal);
      return;
    }
    if (!this.#dialing) writeHello(w, { hello: this.#core.hello(), lane }, this.#core.env.crc32);
    try {
      this.#core.admit(hello);
      this.#owner.admit(hello, lane);
    } catch (cause) {
      this.#refuse(w, toErrorForPeer(cause));
      return;
    }
    this.#state = "answer";
    if (this.#dialing) return;
    writeAcceptFrame(w, this.#core.env.crc32);
    this.write(w.finish());
  }

  #accepted(): void {
    const core = this.#core;
    if (this.#peer === undefined) throw new MalformedError("accept before hello");
    if (this.#dialing) {
      const w = new ByteWriter(32);
      writeAcceptFrame(w, core.env.crc32);
      this.write(w.finish());
    }
    this.#state = "open";
    this.#deadline.cancel();
    this.#reader.setMaxBytes(core.limits.frameBytesMax);
    // Only a connection for messages may use the shared buffer for joining split frames. Messages are copied out of
    // their frame immediately, whereas snapshot chunks remain views into their frame.
    if (this.#lane === Lane.Messages) this.#reader.joinIn(core.joinBuffer);
    core.counters.connections += 1;
    this.#counted = true;
    core.learn(this.#peer);
    this.#owner.opened(this.#peer, this.#lane);
  }

  #refuse(w: ByteWriter, error: OpError): void {
    this.#core.counters.refusedConnections += 1;
    writeRefuseFrame(w, error, this.#core.env.crc32);
    this.finish(w.finish());
    this.#owner.closed({ error, refusedBy: "us" });
  }

  #hungUp(error: OpError): void {
    this.#fail({ error, refusedBy: undefined, hasHungUp: true });
  }

  #fail(ending: ConnectionCloseReason): void {
    if (this.#state === "over") return;
    this.#over();
    this.#socket.destroy();
    this.#owner.closed(ending);
  }

  #over(): void {
    this.#state = "over";
    this.#deadline.cancel();
    if (this.#counted) this.#core.counters.connections -= 1;
    this.#counted = false;
  }
}

/**
 * Returns the error for a DNS lookup that outlasts the connect timeout. The error's `cause` imitates a failed lookup,
 * with the code EAI_AGAIN. If the DNS server is unreachable, the lookup itself would end with that code, but only after
 * the connect timeout.
 */
function lookupTimeout(): OpError {
  const cause = Object.assign(new Error("getaddrinfo timed out"), { code: "EAI_AGAIN", syscall: "getaddrinfo" });
  return new OpError("DL_ERR_UNREACHABLE", "the name was not resolved in time", { cause });
}
