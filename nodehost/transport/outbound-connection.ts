/**
 * The outgoing message connection to one target. Messages are batched per flush and written together. The
 * connection is opened when there is something to send, or to find out whether the peer has ended (end-detector.ts).
 *
 * - Nothing here waits or throws: messages that cannot be sent are dropped and counted.
 * - While the connection is being opened, messages are kept up to a limit. During backoff they are dropped.
 * - `unreachable` is reported once per failed or broken connection.
 * - The connection is broken off if the receiver does not acknowledge bytes in time. Without this timeout, the
 *   connection would stay open for many minutes on a path that silently drops packets.
 */
import { isIP } from "node:net";
import { TLSSocket } from "node:tls";
import { OpError } from "../../shared/errors.js";
import type { WireMessage } from "../../shared/raft/message.js";
import type { HostPulse } from "../../shared/raft/pulse.js";
import type { HostId, Target, TimeMs } from "../../shared/types/ids.js";
import { parseAddress } from "./address.js";
import { type ConnectionCloseReason, type ConnectionOwner, TransportConnection } from "./connection.js";
import type { TransportCore } from "./core.js";
import { EndDetector } from "./end-detector.js";
import { FrameKind } from "./frame.js";
import { checkExpectedHost, encodeEmptyFrame, Lane, toErrorForPeer } from "./hello.js";
import { reconnectDelayMs } from "./limits.js";
import { MessageBatch } from "./message-batch.js";
import type { Hello } from "./port.js";
import { openPeerSocket } from "./tls-link.js";

/** Opens a connection to `host:port`; the name is resolved again each time. Throws DL_ERR_INVALID_ADDRESS. */
export function dial(core: TransportCore, address: string, lane: Lane, owner: ConnectionOwner): TransportConnection {
  const { host, port } = parseAddress(address);
  if (port === 0) throw new OpError("DL_ERR_INVALID_ADDRESS", `${address} has no port`);
  const socket = openPeerSocket({ host, port }, core.tls);
  if (socket instanceof TLSSocket) socket.once("secureConnect", () => core.tlsPeers?.add(socket));
  return new TransportConnection({ core, socket, owner, lane, needsLookup: isIP(host) === 0 });
}

/**
 * The outgoing connection for messages to one other host, with its batch of unsent messages and its reconnect backoff.
 */
export class OutboundConnection implements ConnectionOwner {
  readonly target: Target;
  /** True while this peer is in the transport's list of peers to flush. The transport sets this flag. */
  unflushed = false;
  /**
   * True while a delayed flush is scheduled for this peer. The transport schedules one, and sets this flag, when a
   * message is sent with the option `mayWait`. Another message may cause a flush sooner; the flag still stays set until
   * the delay ends.
   */
  held = false;
  readonly endDetector: EndDetector;
  readonly #core: TransportCore;
  readonly #batch: MessageBatch;
  #connection: TransportConnection | undefined;
  #address = "";
  /** Bytes that the socket had not sent after the last flush. */
  #backlogBytes = 0;
  #beatDue = false;
  #failures = 0;
  #nextAttemptAt: TimeMs = 0;
  #openedAt: TimeMs = 0;
  /** Time at which the oldest unacknowledged bytes were written, 0 if there are none. */
  #unackedSince: TimeMs = 0;
  /** Time at which an empty frame was sent to measure the round trip; 0 if none is on its way. */
  #probedMs: TimeMs = 0;
  #roundTripMs: TimeMs | undefined;

  constructor(core: TransportCore, target: Target, hearsFrom: (hostId: HostId) => boolean) {
    this.#core = core;
    this.endDetector = new EndDetector(core, target, hearsFrom);
    this.target = target;
    this.#batch = new MessageBatch(core.encoder, core.env.crc32);
  }

  /**
   * Adds a message to the batch. Returns true if the batch needs a flush, and false if the message was dropped because
   * there is no connection or its buffer is full.
   */
  send(message: WireMessage): boolean {
    const connection = this.#connection ?? this.#reconnect();
    if (connection === undefined || !this.#hasCapacity(connection)) {
      this.#core.counters.messagesDropped += 1;
      return false;
    }
    try {
      this.#batch.add(message);
    } catch (error) {
      // Encoding fails only if the message contains a name above 64 KiB. Drop the message, as an unreliable network
      // would, and continue.
      this.#core.counters.messagesDropped += 1;
      this.#core.env.logger.error(
        { target: this.target, error: toErrorForPeer(error).message },
        "message not encodable",
      );
    }
    return true;
  }

  /**
   * Adds a pulse (a host-level message, see shared/raft/pulse.ts) to the batch. Returns true if the batch needs a
   * flush. Opens a connection if there is none.
   */
  pulse(pulse: HostPulse): boolean {
    const connection = this.#connection ?? this.#reconnect();
    if (connection?.open !== true || !this.#hasCapacity(connection)) return false;
    this.#batch.addPulse(pulse);
    return true;
  }

  /** Hello of the peer, while the connection is open. */
  get hello(): Hello | undefined {
    return this.#connection?.open === true ? this.#connection.peer : undefined;
  }

  #hasCapacity(connection: TransportConnection): boolean {
    const { limits } = this.#core;
    const waiting = this.#batch.byteLength;
    if (!connection.open) return waiting < limits.connectBufferBytesMax;
    if (waiting + this.#backlogBytes < limits.sendBufferBytesMax) return true;
    this.#backlogBytes = connection.backlogBytes;
    if (waiting + this.#backlogBytes < limits.sendBufferBytesMax) return true;
    // Normally `flush` detects a dead peer. But a full buffer accepts no message, so no flush happens: check here.
    this.#isDead(connection, this.#core.env.now());
    return false;
  }

  /**
   * Makes the next flush send at least an empty frame (see Transport.beat). Returns true if there is something to
   * flush.
   */
  beat(): boolean {
    this.#beatDue = (this.#connection ?? this.#reconnect()) !== undefined;
    return this.#beatDue;
  }

  /**
   * Returns the last measured round trip, and starts the next measurement (see Transport.roundTripMs). A measurement
   * sends an empty frame. The receiver acknowledges empty frames immediately, but other frames only after a delay.
   */
  measure(): TimeMs | undefined {
    const connection = this.#connection;
    if (connection?.open !== true) return undefined;
    if (this.#probedMs === 0 && this.#hasCapacity(connection)) {
      const { env, durableSequence } = this.#core;
      this.#probedMs = env.now();
      if (this.#unackedSince === 0) this.#unackedSince = this.#probedMs;
      connection.write(encodeEmptyFrame(FrameKind.Messages, durableSequence(), env.crc32));
    }
    return this.#roundTripMs;
  }

  /** Sends the batch. The transport reads `now` and `durableSequence` once for all peers. */
  flush(now: TimeMs, durableSequence: number): void {
    const connection = this.#connection;
    if (connection === undefined || (this.#batch.count === 0 && !this.#beatDue)) return;
    if (this.#moved(connection)) {
      // Not a failure, so there is no backoff: the next send connects to the new address.
      this.#drop();
      return;
    }
    if (!connection.open || this.#isDead(connection, now)) return;
    this.#write(connection, now, durableSequence);
  }

  /** If the receiver has not acknowledged bytes in time, breaks the connection and returns true. */
  #isDead(connection: TransportConnection, now: TimeMs): boolean {
    if (this.#unackedSince === 0 || now - this.#unackedSince <= this.#core.limits.ackTimeoutMs) return false;
    connection.fail(new OpError("DL_ERR_UNREACHABLE", "bytes were not acknowledged in time"));
    return true;
  }

  #write(connection: TransportConnection, now: TimeMs, durableSequence: number): void {
    this.#core.counters.messagesSent += this.#batch.count;
    if (this.#unackedSince === 0) this.#unackedSince = now;
    this.#beatDue = false;
    const { crc32 } = this.#core.env;
    if (this.#batch.count === 0) connection.write(encodeEmptyFrame(FrameKind.Messages, durableSequence, crc32));
    else connection.writeParts(this.#batch.takeParts(durableSequence));
    this.#backlogBytes = connection.backlogBytes;
  }

  #moved(connection: TransportConnection): boolean {
    const address = this.#core.resolve(this.target);
    if (address === undefined || address === this.#address) return false;
    connection.abandon();
    this.#connection = undefined;
    return true;
  }

  #reconnect(): TransportConnection | undefined {
    const core = this.#core;
    if (!core.started || core.env.now() < this.#nextAttemptAt) return undefined;
    const address = core.resolve(this.target);
    if (address === undefined) {
      this.#failed(new OpError("DL_ERR_UNREACHABLE", `no address is known for ${this.target}`));
      return undefined;
    }
    this.#address = address;
    this.#backlogBytes = 0;
    this.#unackedSince = 0;
    this.#probedMs = 0;
    this.#roundTripMs = undefined;
    try {
      this.#connection = dial(core, address, Lane.Messages, this);
    } catch (error) {
      this.#failed(toErrorForPeer(error));
    }
    return this.#connection;
  }

  #drop(): void {
    this.#beatDue = false;
    this.#core.counters.messagesDropped += this.#batch.count;
    this.#batch.clear();
  }

  #failed(error: OpError): void {
    const { env, limits } = this.#core;
    const now = env.now();
    if (this.#openedAt !== 0 && now - this.#openedAt >= limits.reconnectMaxMs) this.#failures = 0;
    this.#openedAt = 0;
    this.#nextAttemptAt = now + reconnectDelayMs(limits, this.#failures, env.random.next());
    this.#failures += 1;
    this.#connection = undefined;
    this.#drop();
    env.logger.debug({ target: this.target, address: this.#address, error: error.message }, "peer unreachable");
    this.#core.unreachable(this.target, error);
  }

  /**
   * Called when a host has connected to this host. If that host is the target, it is evidently alive, so the reconnect
   * backoff ends. If the target has restarted, the connection to its earlier incarnation is obsolete, and is closed.
   */
  seen(hello: Hello): void {
    if (this.target !== hello.hostId && this.target !== hello.raftAddress) return;
    this.endDetector.seen(hello.hostId);
    const known = this.#connection?.peer;
    if (this.#connection === undefined) this.#nextAttemptAt = 0;
    else if (known !== undefined && known.hostId === hello.hostId) {
      if (known.incarnation.counter >= hello.incarnation.counter) return;
      this.#connection.fail(new OpError("DL_ERR_UNREACHABLE", "the peer was started again"));
      this.#nextAttemptAt = 0;
    }
  }

  admit(peer: Hello): void {
    checkExpectedHost(this.target, peer);
  }

  opened(peer: Hello): void {
    this.#openedAt = this.#core.env.now();
    this.endDetector.opened(peer.hostId);
    this.#core.connected(this.target, peer);
    const connection = this.#connection;
    if (connection === undefined || (this.#batch.count === 0 && !this.#beatDue)) return;
    this.#write(connection, this.#openedAt, this.#core.durableSequence());
  }

  frame(kind: number): void {
    // Ignore other kinds: later versions of the protocol may send them.
    if (kind !== FrameKind.Ack) return;
    this.#unackedSince = 0;
    if (this.#probedMs > 0) this.#roundTripMs = this.#core.env.now() - this.#probedMs;
    this.#probedMs = 0;
  }

  drained(): void {
    this.#backlogBytes = 0;
  }

  gone(): void {}

  closed(ending: ConnectionCloseReason): void {
    const { error, refusedBy } = ending;
    if (refusedBy !== undefined) {
      // A quick retry would be refused again, so use the longest backoff.
      this.#failures = Math.max(this.#failures, 16);
      this.#core.refused(this.target, error, refusedBy === "peer");
    }
    this.#failed(error);
    const pauseMs = this.endDetector.closed(ending);
    if (pauseMs === undefined) return;
    // These dials must not lengthen the backoff.
    this.#failures -= 1;
    if (pauseMs === 0) this.#dialNow();
    else this.#core.env.timers.after(pauseMs, () => this.#dialNow());
  }

  #dialNow(): void {
    if (this.#connection !== undefined) return;
    this.#nextAttemptAt = 0;
    this.#reconnect();
  }
}
