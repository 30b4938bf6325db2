/**
 * Traffic between hosts, on two "lanes" (kinds of connection): one for Raft messages, which may be lost, and one with
 * flow control for snapshots.
 *
 * Messages may be dropped, duplicated and reordered, but never corrupted: every frame and every block of log entries is
 * verified before it is delivered.
 *
 * Each connection begins with a handshake, in which each host sends its identity (`Hello`). If the hosts do not match,
 * for example because they belong to different deployments, both get an OpError whose code names the cause.
 *
 * A target names the destination host. It is either `host:port`, or a host id, which is looked up in the address book.
 *
 * Every implementation must pass the tests in `suite.ts`.
 */
import type { OpError } from "../../shared/errors.js";
import type { SnapshotMeta, WireMessage } from "../../shared/raft/message.js";
import type { HostPulse } from "../../shared/raft/pulse.js";
import type {
  DataSetId,
  HostId,
  Incarnation,
  ReplicaId,
  ShardId,
  Target,
  Term,
  TimeMs,
} from "../../shared/types/ids.js";

/** Identity of a host. The first frame on every connection. */
export interface Hello {
  readonly wireVersionMin: number;
  readonly wireVersionMax: number;
  readonly deploymentId: number;
  readonly hostId: HostId;
  readonly dataSetId: DataSetId;
  readonly incarnation: Incarnation;
  /** The highest sequence number that the sender found in its write-ahead log (WAL) when it last started. */
  readonly recoveredWalSequence: number;
  /** Address at which the sender accepts connections. The receiver adds it to its address book. */
  readonly raftAddress: string;
}

/** Describes a snapshot. The bytes of its files follow as a stream of chunks. */
export interface SnapshotHeader {
  readonly shardId: ShardId;
  readonly from: ReplicaId;
  readonly to: ReplicaId;
  readonly term: Term;
  readonly lineage: number;
  readonly snapshot: SnapshotMeta;
}

/** The chunks of an incoming snapshot. */
export interface SnapshotChunks extends AsyncIterable<Uint8Array> {
  /**
   * Resumes a broken transfer: the first chunk begins at `offset`, because the bytes before it are already stored here.
   * Call this method before reading the first chunk. The method is absent if the sender cannot resume.
   */
  goOnAt?(offset: number): void;
}

/** A snapshot source that can resume: returns the bytes from `offset` on, and may be called several times. */
export interface SnapshotRange {
  from(offset: number): AsyncIterable<Uint8Array>;
}

/** Receives events of a transport. */
export interface TransportHandler {
  /**
   * Delivers the messages of one frame, in order. The list is empty if the frame was a heartbeat. `durableSequence` is
   * the sequence number of the last durable write to the sender's write-ahead log (WAL), at the time it sent the frame.
   */
  onMessages(from: Hello, messages: readonly WireMessage[], durableSequence: number): void;
  /**
   * Delivers a pulse, a host-level message such as the sender's view of its quiesced shards (shared/raft/pulse.ts). It
   * is delivered after the messages that were sent before it on this connection.
   */
  onPulse(from: Hello, pulse: HostPulse): void;
  /** Decides whether to accept this peer. Throw an OpError to refuse it; its code is sent to the peer. */
  onHello(hello: Hello): void;
  /** The connection to this target failed or broke. Called once per failure. */
  onUnreachable(target: Target, error?: OpError): void;
  /**
   * Called once when the process at `target` seems to have ended, after its last message was delivered. Its shards then
   * elect new leaders immediately. A wrong report is safe, and without any report they wait for an election timeout.
   */
  onEnded?(target: Target): void;
  /** Called when a peer has accepted an outgoing connection. `peer` is the host that answers at `target`. */
  onConnected?(target: Target, peer: Hello): void;
  /**
   * Called, in addition to `onUnreachable`, when a connection is refused during the handshake or later. The cause is a
   * different deployment or version, an error from `onHello`, or malformed bytes.
   *
   * `byPeer` is true if the peer refused this host, and false if this host refused the peer. `peer` is the target if
   * the connection is outgoing, and the peer's host id if it is incoming.
   */
  onRefused?(peer: Target, error: OpError, byPeer: boolean): void;
  /**
   * Stores one snapshot. Chunks arrive only as fast as the handler reads `chunks`, which gives backpressure. Resolve
   * when the snapshot is durable; a rejection ends the stream and is sent to the sender.
   */
  onSnapshot(from: Hello, header: SnapshotHeader, chunks: SnapshotChunks): Promise<void>;
}

/** Resolves host ids to addresses. */
export interface AddressBook {
  /** Returns `host:port` for a target; undefined if unknown. */
  resolve(target: Target): string | undefined;
  /**
   * Adds an address from a handshake or from the masters' registry of hosts. If a host has announced several addresses,
   * the address from its highest incarnation wins.
   */
  learn(hostId: HostId, raftAddress: string, incarnation: number): void;
  /** Resolves when all learned addresses are durable. An address book that stores nothing needs no such method. */
  sync?(): Promise<void>;
}

/** The number of a transport's open connections, and its traffic since it was created. */
export interface TransportStats {
  readonly connections: number;
  readonly messagesSent: number;
  readonly messagesDropped: number;
  readonly messagesReceived: number;
  readonly bytesSent: number;
  readonly snapshotsSent: number;
  readonly snapshotsReceived: number;
}

/** Messages and snapshots between hosts. May lose, duplicate and reorder messages, but never changes them. */
export interface Transport {
  /**
   * Starts to accept connections. Resolves to the bound address. Rejects with DL_ERR_ADDRESS_IN_USE or
   * DL_ERR_INVALID_ADDRESS.
   */
  start(handler: TransportHandler): Promise<{ readonly raftAddress: string }>;
  /**
   * Buffers a message. Never blocks or throws; drops it if the peer is unreachable or its buffer is full. With
   * `mayWait`, the message may skip the next flush. It is then sent together with the next message to this peer, or
   * within a few milliseconds.
   */
  send(target: Target, message: WireMessage, mayWait?: boolean): void;
  /**
   * Makes the next flush send at least an empty frame. The frame is a heartbeat: it tells the peer that this host is
   * alive, which incarnation it is, and the sequence number of the last durable write to its write-ahead log (WAL).
   * Like `send`, this method opens a connection if there is none.
   */
  beat(target: Target): void;
  /**
   * Buffers a pulse, which is a host-level message (shared/raft/pulse.ts). The pulse goes after the buffered messages.
   * If there is no connection, the pulse is dropped, and a connection is opened.
   */
  pulse(target: Target, pulse: HostPulse): void;
  /** Id of the host that answers at `target`, while a connection to it is open. */
  hostAt(target: Target): HostId | undefined;
  /**
   * Hello of the host that answers at `target`, which also identifies its incarnation. When a known host id appears at
   * a new address, the hello distinguishes two cases that otherwise look the same: the host has moved, or a second host
   * runs on a copy of its data directory. If a transport lacks this method, this host cannot tell the two cases apart.
   */
  peerAt?(target: Target): Hello | undefined;
  /**
   * Last measured time from a message to its acknowledgement, while a connection is open. Each call starts the next
   * measurement. Undefined before the first result.
   */
  roundTripMs?(target: Target): TimeMs | undefined;
  /**
   * Sends the buffered messages, in one write per peer. The engine calls this method in each pass over the replicas
   * that have work to do: after those replicas have emitted their messages, and before they apply entries.
   */
  flush(): void;
  /**
   * Streams a snapshot. Resolves when the receiver has stored it. Rejects with an OpError: DL_ERR_UNREACHABLE,
   * DL_ERR_SYSTEM_BUSY if too many streams run, DL_ERR_CANCELED, DL_ERR_VERSION, or the receiver's error.
   */
  sendSnapshot(
    target: Target,
    header: SnapshotHeader,
    chunks: AsyncIterable<Uint8Array> | SnapshotRange,
    signal?: AbortSignal,
  ): Promise<void>;
  /** Counters since the transport was created. */
  stats(): TransportStats;
  /** Closes all sockets immediately. Nothing is delivered afterwards. Idempotent. */
  close(): Promise<void>;
}
