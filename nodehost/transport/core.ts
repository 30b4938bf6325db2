/**
 * State shared by all connections of one transport: environment, limits, hello, handler, counters and open sockets.
 *
 * Invariant: after `close` the handler is not called. So every call to the handler either goes through `TransportCore`
 * or checks `closed` first.
 */

import { TlsPeers } from "../../shared/access/tls/index.js";
import type { Counter, Env } from "../../shared/env/env.js";
import { createOncePerMinuteLogLimiter } from "../../shared/env/log-rate-limiter.js";
import { OpError } from "../../shared/errors.js";
import type { Target } from "../../shared/types/ids.js";
import { isAddress } from "./address.js";
import { JoinBuffer } from "./frame.js";
import { buildFullHello, checkPeerCompatible, checkPeerNotTooOld, type LocalHello } from "./hello.js";
import type { TransportLimits } from "./limits.js";
import { MessageDecoder, MessageEncoder } from "./message-codec.js";
import type { AddressBook, Hello, TransportHandler, TransportStats } from "./port.js";
import type { TransportTls } from "./tls-link.js";

/** Counters since the transport was created. */
export interface DetailedStats extends TransportStats {
  /**
   * The number of frames that were refused for a wrong checksum, a wrong format, or an invalid block of log entries.
   * Each one broke its connection.
   */
  readonly malformedFrames: number;
  readonly refusedConnections: number;
}

/** The mutable statistics of one transport. */
export class Counters {
  connections = 0;
  messagesSent = 0;
  messagesDropped = 0;
  messagesReceived = 0;
  bytesSent = 0;
  snapshotsSent = 0;
  snapshotsReceived = 0;
  malformedFrames = 0;
  refusedConnections = 0;

  snapshot(): DetailedStats {
    return { ...this };
  }
}

/** An open socket or stream that `close` must end. */
export interface Closable {
  abandon(): void;
}

/** The options of a `TransportCore`, the state that all connections of one transport share. */
export interface CoreOptions {
  readonly env: Env;
  readonly limits: TransportLimits;
  readonly hello: () => LocalHello;
  readonly addressBook: AddressBook;
  readonly durableSequence: () => number;
  readonly tls?: TransportTls | undefined;
}

/** The state that all connections of one transport share. */
export class TransportCore {
  readonly env: Env;
  readonly tls: TransportTls | undefined;
  readonly tlsPeers: TlsPeers | undefined;
  readonly limits: TransportLimits;
  readonly counters = new Counters();
  readonly encoder = new MessageEncoder();
  readonly decoder: MessageDecoder;
  readonly joinBuffer = new JoinBuffer();
  readonly durableSequence: () => number;
  readonly #hello: () => LocalHello;
  readonly #addressBook: AddressBook;
  readonly #live = new Set<Closable>();
  readonly #malformedTotal: Counter;
  readonly #mayLog: (kind: string) => boolean;
  #handler: TransportHandler | undefined;
  #raftAddress = "";
  #closed = false;

  constructor(options: CoreOptions) {
    this.env = options.env;
    this.tls = options.tls;
    this.tlsPeers = options.tls === undefined ? undefined : new TlsPeers(options.env, options.tls.certificates);
    this.#mayLog = createOncePerMinuteLogLimiter(options.env.now);
    this.limits = options.limits;
    this.durableSequence = options.durableSequence;
    this.decoder = new MessageDecoder(options.env.crc32);
    this.#hello = options.hello;
    this.#addressBook = options.addressBook;
    this.#malformedTotal = options.env.metrics.counter(
      "drumline_transport_malformed_total",
      "Frames from peers refused as malformed",
    );
  }

  get closed(): boolean {
    return this.#closed;
  }

  get started(): boolean {
    return this.#raftAddress !== "" && !this.#closed;
  }

  get handler(): TransportHandler {
    if (this.#handler === undefined) throw new OpError("DL_ERR_CLOSED", "the transport is not started");
    return this.#handler;
  }

  /**
   * Sets the handler. Call it before `listening`. No hello or message can be sent until `listening` has set the
   * address.
   */
  setHandler(handler: TransportHandler | undefined): void {
    this.#handler = handler;
  }

  listening(raftAddress: string): void {
    buildFullHello(this.#hello(), raftAddress);
    this.#raftAddress = raftAddress;
  }

  hello(): Hello {
    return buildFullHello(this.#hello(), this.#raftAddress);
  }

  /** Throws an OpError if this peer must be refused. */
  admit(peer: Hello): void {
    const local = this.hello();
    checkPeerCompatible(local, peer);
    checkPeerNotTooOld(local, peer);
    this.handler.onHello(peer);
  }

  learn(peer: Hello): void {
    this.#addressBook.learn(peer.hostId, peer.raftAddress, peer.incarnation.counter);
  }

  resolve(target: Target): string | undefined {
    return isAddress(target) ? target : this.#addressBook.resolve(target);
  }

  /**
   * Address to which a snapshot for `target` is sent. `sending` is the number of snapshots that are already being sent.
   * Throws an OpError if the snapshot cannot be sent now.
   */
  snapshotAddress(target: Target, sending: number): string {
    if (!this.started) throw new OpError("DL_ERR_CLOSED", "the transport is not running");
    const { snapshotStreamsOutMax } = this.limits;
    if (sending >= snapshotStreamsOutMax) {
      throw new OpError("DL_ERR_SYSTEM_BUSY", `this host already sends ${snapshotStreamsOutMax} snapshots`);
    }
    const address = this.resolve(target);
    if (address === undefined) throw new OpError("DL_ERR_UNREACHABLE", `no address is known for ${target}`);
    return address;
  }

  /** Reports a failure asynchronously, so that the handler is never called within `send` or `flush`. */
  unreachable(target: Target, error: OpError): void {
    this.env.timers.soon(() => {
      if (!this.#closed) this.handler.onUnreachable(target, error);
    });
  }

  /** Reports a connection asynchronously, like `unreachable`. */
  connected(target: Target, peer: Hello): void {
    this.env.timers.soon(() => {
      if (!this.#closed) this.handler.onConnected?.(target, peer);
    });
  }

  /** Reports the end of a peer's process asynchronously, like `unreachable`. */
  ended(target: Target): void {
    this.env.timers.soon(() => {
      if (!this.#closed) this.handler.onEnded?.(target);
    });
  }

  refused(peer: Target, error: OpError, byPeer: boolean): void {
    this.env.timers.soon(() => {
      if (!this.#closed) this.handler.onRefused?.(peer, error, byPeer);
    });
  }

  malformed(peer: string, error: OpError): void {
    this.counters.malformedFrames += 1;
    this.#malformedTotal.add(1);
    this.logSeldom(error.message, { peer, error: error.message }, "malformed bytes from a peer; connection broken");
  }

  /**
   * Logs a warning about a peer. The cause usually repeats, so each combination of peer and `kind` is logged at most
   * once per minute.
   */
  logSeldom(kind: string, fields: { readonly peer: string | undefined; readonly error: string }, text: string): void {
    if (this.#mayLog(`${fields.peer} ${kind}`)) this.env.logger.warn(fields, text);
  }

  track(item: Closable): void {
    this.#live.add(item);
  }

  untrack(item: Closable): void {
    this.#live.delete(item);
  }

  close(): void {
    this.#closed = true;
    this.tlsPeers?.close();
    // Close the newest first. A TLS socket wraps an older raw socket, and never closes if the raw socket ends first.
    for (const item of [...this.#live].reverse()) item.abandon();
    this.#live.clear();
    this.counters.connections = 0;
  }
}
