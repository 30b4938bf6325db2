/**
 * The transport on TCP. A host opens one connection per target for messages, and one per snapshot that it sends. Data
 * flows only from the host that connects, so two hosts that connect to each other at the same time never have to agree
 * on which connection to keep.
 */
import { createServer, type Server, type Socket } from "node:net";
import { assert } from "../../shared/assert.js";
import type { Env } from "../../shared/env/env.js";
import { beforeProcessEnds } from "../../shared/env/process-end.js";
import { OpError } from "../../shared/errors.js";
import type { HostPort } from "../../shared/input/host-port.js";
import type { WireMessage } from "../../shared/raft/message.js";
import type { HostPulse } from "../../shared/raft/pulse.js";
import type { HostId, Target, TimeMs } from "../../shared/types/ids.js";
import { formatAddress, isWildcardHost, parseAddress } from "./address.js";
import { type DetailedStats, TransportCore } from "./core.js";
import { checkExpectedHost, Lane, type LocalHello } from "./hello.js";
import { InboundConnection, type InboundConnectionContext } from "./inbound-connection.js";
import { DEFAULT_TRANSPORT_LIMITS, type TransportLimits } from "./limits.js";
import { dial, OutboundConnection } from "./outbound-connection.js";
import type { AddressBook, Hello, SnapshotHeader, SnapshotRange, Transport, TransportHandler } from "./port.js";
import { SnapshotSender } from "./snapshot-sender.js";
import { TlsAcceptor } from "./tls-acceptor.js";
import type { TransportTls } from "./tls-link.js";

/**
 * The longest time that a message with `mayWait` is held back, so that it can share a write with the next message to
 * the same peer. Followers may learn of a commit this much later, which delays their watches and stale reads.
 */
export const MESSAGE_BATCH_DELAY_MAX_MS = 5;

/** The options of the TCP transport between hosts. */
export interface TcpTransportOptions {
  readonly env: Env;
  /** Address to listen on, `host:port`. Port 0 chooses a free one. */
  readonly listenAddress: string;
  /** Address announced to other hosts, if it differs from `listenAddress`. Port 0 stands for the bound port. */
  readonly advertiseAddress?: string;
  /** Returns this host's hello. Called for each connection, because the hello may change while the host runs. */
  readonly hello: () => LocalHello;
  readonly addressBook: AddressBook;
  /** Returns the highest durable sequence number of this host's write-ahead log (WAL). It is sent in every frame. */
  readonly durableSequence: () => number;
  readonly limits?: Partial<TransportLimits>;
  /** Encrypts all connections, and verifies both sides. Default: no encryption and no verification. */
  readonly tls?: TransportTls | undefined;
}

export function createTcpTransport(options: TcpTransportOptions): TcpTransport {
  return new TcpTransport(options);
}

/** Carries Raft messages and snapshots between this host and other hosts over TCP, optionally with mutual TLS. */
export class TcpTransport implements Transport, InboundConnectionContext {
  readonly core: TransportCore;
  readonly #listenAddress: string;
  readonly #advertiseAddress: string | undefined;
  readonly #peers = new Map<Target, OutboundConnection>();
  readonly #inbounds = new Set<InboundConnection>();
  readonly #senders = new Set<SnapshotSender>();
  readonly #acceptor: TlsAcceptor | undefined;
  #unflushed: OutboundConnection[] = [];
  /** The peers that have a delayed message, which was sent with `mayWait`. */
  readonly #held: OutboundConnection[] = [];
  #server: Server | undefined;
  #cancelExitHook: (() => void) | undefined;
  #snapshotsIn = 0;
  #closing: Promise<void> | undefined;

  constructor(options: TcpTransportOptions) {
    const { env, hello, addressBook, durableSequence, tls } = options;
    const limits = { ...DEFAULT_TRANSPORT_LIMITS, ...options.limits };
    this.core = new TransportCore({ env, limits, hello, addressBook, durableSequence, tls });
    if (tls !== undefined)
      this.#acceptor = new TlsAcceptor(this.core, tls, (socket, refusal) => this.#enter(socket, refusal));
    this.#listenAddress = options.listenAddress;
    this.#advertiseAddress = options.advertiseAddress;
  }

  async start(handler: TransportHandler): Promise<{ readonly raftAddress: string }> {
    assert(this.#server === undefined, "a transport starts once");
    if (this.core.closed) throw new OpError("DL_ERR_CLOSED", "the transport is closed");
    const wanted = parseAddress(this.#listenAddress);
    const advertised = parseAddress(this.#advertiseAddress ?? this.#listenAddress);
    if (isWildcardHost(advertised.host)) {
      throw new OpError(
        "DL_ERR_INVALID_ADDRESS",
        `peers cannot connect to the wildcard address ${advertised.host}: give an address to advertise`,
      );
    }
    this.core.setHandler(handler);
    const server = createServer({ noDelay: true, keepAlive: true, keepAliveInitialDelay: 10_000 });
    server.maxConnections = this.core.limits.connectionsInMax;
    const acceptor = this.#acceptor;
    server.on("connection", (socket) => (acceptor === undefined ? this.#enter(socket) : acceptor.accept(socket)));
    this.#server = server;
    try {
      const port = await listen(server, wanted, (error) => {
        this.core.env.logger.warn({ error: error.message }, "accepting a connection failed");
      });
      const raftAddress = formatAddress({
        host: advertised.host,
        port: advertised.port === 0 ? port : advertised.port,
      });
      this.core.listening(raftAddress);
      this.#cancelExitHook = beforeProcessEnds(() => void this.close());
      return { raftAddress };
    } catch (error) {
      this.#server = undefined;
      server.close();
      throw error;
    }
  }

  #enter(socket: Socket, refusal?: OpError): void {
    if (!this.core.started) {
      socket.destroy();
      return;
    }
    this.#inbounds.add(new InboundConnection(this, socket, refusal));
  }

  send(target: Target, message: WireMessage, mayWait = false): void {
    const peer = this.#peer(target);
    if (!peer.send(message)) return;
    if (mayWait) this.#hold(peer);
    else this.#flushLater(peer);
  }

  #hold(peer: OutboundConnection): void {
    if (peer.held) return;
    peer.held = true;
    if (this.#held.push(peer) === 1) this.core.env.timers.after(MESSAGE_BATCH_DELAY_MAX_MS, () => this.#flushHeld());
  }

  /**
   * Flushes the messages that were held back because they were sent with `mayWait`. Most of their peers have been
   * flushed for another message meanwhile, and have nothing left to send.
   */
  #flushHeld(): void {
    for (const peer of this.#held.splice(0)) {
      peer.held = false;
      this.#flushLater(peer);
    }
    this.flush();
  }

  beat(target: Target): void {
    const peer = this.#peer(target);
    if (peer.beat()) this.#flushLater(peer);
  }

  pulse(target: Target, pulse: HostPulse): void {
    const peer = this.#peer(target);
    if (peer.pulse(pulse)) this.#flushLater(peer);
  }

  hostAt(target: Target): HostId | undefined {
    return this.peerAt(target)?.hostId;
  }

  peerAt(target: Target): Hello | undefined {
    return this.#peers.get(target)?.hello;
  }

  roundTripMs(target: Target): TimeMs | undefined {
    return this.#peers.get(target)?.measure();
  }

  #peer(target: Target): OutboundConnection {
    const known = this.#peers.get(target);
    if (known !== undefined) return known;
    const peer = new OutboundConnection(this.core, target, (hostId) => this.#hearsFrom(hostId));
    this.#peers.set(target, peer);
    return peer;
  }

  #hearsFrom(hostId: HostId): boolean {
    return [...this.#inbounds].some((inbound) => inbound.carriesMessages && inbound.peer?.hostId === hostId);
  }

  #flushLater(peer: OutboundConnection): void {
    if (peer.unflushed) return;
    peer.unflushed = true;
    this.#unflushed.push(peer);
  }

  flush(): void {
    const peers = this.#unflushed;
    if (peers.length === 0) return;
    this.#unflushed = [];
    const now = this.core.env.now();
    const durable = this.core.durableSequence();
    for (const peer of peers) {
      peer.unflushed = false;
      peer.flush(now, durable);
    }
  }

  async sendSnapshot(
    target: Target,
    header: SnapshotHeader,
    chunks: AsyncIterable<Uint8Array> | SnapshotRange,
    signal?: AbortSignal,
  ): Promise<void> {
    const { core } = this;
    const address = core.snapshotAddress(target, this.#senders.size);
    const sender = new SnapshotSender({ env: core.env, limits: core.limits, header, chunks, signal });
    const connection = dial(core, address, Lane.Snapshot, {
      admit: (peer) => checkExpectedHost(target, peer),
      opened: () => sender.opened(connection),
      frame: (kind, frame) => sender.frame(kind, frame),
      drained: () => sender.drained(),
      closed: (ending) => sender.fail(ending.error),
      gone: () => {},
    });
    this.#senders.add(sender);
    try {
      await sender.run();
      core.counters.snapshotsSent += 1;
    } finally {
      connection.abandon();
      this.#senders.delete(sender);
    }
  }

  /** Number of accepted sockets that are not closed yet. */
  get inboundCount(): number {
    return this.#inbounds.size;
  }

  stats(): DetailedStats {
    return this.core.counters.snapshot();
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    this.#cancelExitHook?.();
    // Stop listening first, so that a peer that sees its connection close is refused when it dials again.
    const server = this.#server;
    const stopped = server?.listening === true && new Promise((resolve) => server.close(resolve));
    if (this.#held.length > 0) this.#flushHeld();
    this.core.close();
    this.#acceptor?.close();
    for (const inbound of this.#inbounds) inbound.shutdown();
    this.#inbounds.clear();
    for (const sender of [...this.#senders]) sender.fail(new OpError("DL_ERR_CLOSED", "the transport is closed"));
    await stopped;
  }

  takeSnapshotSlot(): boolean {
    if (this.#snapshotsIn >= this.core.limits.snapshotStreamsInMax) return false;
    this.#snapshotsIn += 1;
    return true;
  }

  freeSnapshotSlot(): void {
    this.#snapshotsIn -= 1;
  }

  greeted(inbound: InboundConnection, peer: Hello): void {
    for (const known of this.#peers.values()) known.seen(peer);
    for (const other of [...this.#inbounds]) {
      const older = other.peer;
      if (other === inbound || older?.hostId !== peer.hostId) continue;
      if (older.incarnation.counter < peer.incarnation.counter) other.replace();
    }
  }

  ended(inbound: InboundConnection): void {
    this.#inbounds.delete(inbound);
    if (inbound.peer !== undefined) for (const peer of this.#peers.values()) peer.endDetector.check();
  }
}

/** Resolves to the bound port. Throws DL_ERR_ADDRESS_IN_USE or DL_ERR_INVALID_ADDRESS. */
function listen(server: Server, address: HostPort, onLaterError: (error: Error) => void): Promise<number> {
  return new Promise((resolve, reject) => {
    server.once("error", (error: NodeJS.ErrnoException) => {
      const code = error.code === "EADDRINUSE" ? "DL_ERR_ADDRESS_IN_USE" : "DL_ERR_INVALID_ADDRESS";
      reject(new OpError(code, `${formatAddress(address)} (${error.code ?? error.message})`, { cause: error }));
    });
    server.listen({ host: address.host, port: address.port }, () => {
      // Errors while accepting, such as a lack of file descriptors, must not crash the process.
      server.on("error", onLaterError);
      const bound = server.address();
      resolve(bound !== null && typeof bound === "object" ? bound.port : address.port);
    });
  });
}

/** A function that creates the transport with which a host talks to other hosts. */
export type TransportFactory = (setup: TransportSetup) => Transport;

/** Information about the host for its transport. */
export interface TransportSetup extends Omit<TcpTransportOptions, "limits"> {
  readonly hostId: HostId;
}
