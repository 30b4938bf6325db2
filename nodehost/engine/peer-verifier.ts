/**
 * Combines the checks that detect lost or copied data directories. `PeerDataDirs` decides whose messages are
 * accepted. `IdentityCheck` decides whether the replicas of this host may take part in Raft. `DurabilityHeartbeat`
 * tells other hosts how far this host's log is durable.
 */
import { MalformedError } from "../../shared/codec/bytes.js";
import { LIMITS } from "../../shared/limits.js";
import { isCompressedBlock, uncompressBlockBytes } from "../../shared/raft/compressed-block.js";
import { HostMessageType, type Message, MessageType, type WireMessage } from "../../shared/raft/message.js";
import type { ReplicaId, ShardId, Target, TimeMs } from "../../shared/types/ids.js";
import { membersOf } from "../../shared/types/membership.js";
import type { LogDb, RecoveredReplica } from "../logdb/port.js";
import { uncompress } from "../rsm/index.js";
import type { Hello, SnapshotHeader, Transport } from "../transport/port.js";
import { HostProbes } from "./identity/host-probes.js";
import { IdentityCheck } from "./identity/identity-check.js";
import { PeerDataDirs } from "./identity/peer-data-dirs.js";
import type { ApplyMonitor } from "./leadership/apply-monitor.js";
import type { ReplicaDeps } from "./ports/ports.js";
import type { Replica } from "./replica/replica.js";

export interface PeerVerifierOptions {
  readonly deps: ReplicaDeps;
  readonly replicas: ReadonlyMap<ShardId, Replica>;
  readonly applying: Pick<ApplyMonitor, "onQuery" | "onAnswer">;
}

/** Runs the identity checks between this host and its peers, which detect lost or copied data directories. */
export class PeerVerifier {
  readonly #options: PeerVerifierOptions;
  readonly #peerDataDirs: PeerDataDirs;
  readonly #identityCheck: IdentityCheck;
  readonly #beat: DurabilityHeartbeat;
  readonly probes: HostProbes;
  #isInFrame = false;
  #isFlushDue = false;

  constructor(options: PeerVerifierOptions) {
    this.#options = options;
    const { deps, replicas } = options;
    const flush = (): void => this.#flush();
    const replica = (shardId: ShardId): Replica | undefined => replicas.get(shardId);
    const deliver = (from: Hello, message: Message): void =>
      this.#addressee(message)?.deliver(message, from.hostId, deps.env.now());
    this.#peerDataDirs = new PeerDataDirs({ deps, replica, deliver, flush });
    this.#identityCheck = new IdentityCheck({ deps, replica, flush });
    this.#beat = new DurabilityHeartbeat(deps.logDb, deps.transport);
    this.probes = new HostProbes(deps);
  }

  /**
   * Starts the identity check of a replica that is already in `replicas` and is about to run. `isFirst` is true if this
   * host had no data for the replica.
   */
  started(replica: Replica, found: RecoveredReplica, isFirst: boolean): void {
    const { shardId, replicaId, raft } = replica;
    this.#peerDataDirs.started(shardId);
    this.#beat.changed();
    if (this.#options.deps.peers.isUnproven(shardId, replicaId)) {
      this.#identityCheck.begin(replica, found.bootstrap.initial.voters, "unproven");
    } else {
      this.#identityCheck.begin(replica, new Map(membersOf(raft.membership)), isFirst ? "free" : "again");
    }
  }

  /** Called when the replica has stopped or failed. */
  ended(replica: Replica): void {
    this.#identityCheck.end(replica);
    this.#beat.changed();
  }

  /**
   * After a membership change, tells the member `added` on which data directory the replica runs, because that member
   * may not know it yet.
   *
   * Despite its name, `added` is the member that any kind of change refers to. If the change removed that member,
   * nothing is sent. If a snapshot replaced the whole membership, `added` is undefined and all members are told.
   */
  membersChanged(replica: Replica, added: ReplicaId | undefined): void {
    this.#beat.changed();
    for (const [replicaId, target] of membersOf(replica.raft.membership)) {
      if (added === undefined || added === replicaId) this.#identityCheck.introduce(replica, replicaId, target);
    }
  }

  onMessages(from: Hello, messages: readonly WireMessage[], nowMs: TimeMs): void {
    this.#isInFrame = true;
    try {
      this.#dispatch(from, messages, nowMs);
    } finally {
      this.#isInFrame = false;
    }
    if (this.#isFlushDue) this.#flush();
  }

  /**
   * Flushes the transport. While an incoming frame is being handled, the flush is deferred until the end of that frame,
   * so that all answers to the frame share one write to the socket. This matters when a starting peer sends identity
   * queries for thousands of shards.
   */
  #flush(): void {
    this.#isFlushDue = this.#isInFrame;
    if (!this.#isInFrame) this.#options.deps.transport.flush();
  }

  #dispatch(from: Hello, messages: readonly WireMessage[], nowMs: TimeMs): void {
    for (const message of messages) {
      if (message.type === HostMessageType.IdentityQuery) this.#peerDataDirs.answer(from, message);
      else if (message.type === HostMessageType.RecallResp) {
        this.#identityCheck.onAnswer(from, message);
        this.probes.onAnswer(message);
      } else {
        const replica = this.#addressee(message);
        if (replica === undefined) continue;
        if (message.type === HostMessageType.ApplyQuery) {
          this.#options.applying.onQuery(replica, from, message);
          this.#flush();
        } else if (message.type === HostMessageType.ApplyResp) this.#options.applying.onAnswer(replica, message);
        else if (!this.#peerDataDirs.admits(from, message)) continue;
        else if (canDecompressProposal(message)) replica.deliver(message, from.hostId, nowMs);
        else this.#options.deps.logger.warn({ from: from.hostId }, "dropped a proposal that cannot be decompressed");
      }
    }
  }

  /** Checks the data directory of a snapshot's sender; see `PeerDataDirs.admitStream`. */
  admitStream(from: Hello, header: SnapshotHeader): Promise<void> {
    return this.#peerDataDirs.admitStream(from, header);
  }

  onConnected(target: Target): void {
    this.#identityCheck.onConnected(target);
  }

  onUnreachable(target: Target): void {
    this.#identityCheck.onUnreachable(target);
  }

  /** Resolves when no restarted replica is waiting for the answers to its identity check any more. */
  whenAsked(): Promise<void> {
    return this.#identityCheck.whenAsked();
  }

  tick(nowMs: TimeMs): void {
    this.#identityCheck.tick(nowMs);
    this.probes.tick(nowMs);
    this.#beat.tick(nowMs, this.#options.replicas.values());
  }

  #addressee(message: WireMessage): Replica | undefined {
    const replica = this.#options.replicas.get(message.shardId);
    return replica?.replicaId === message.to ? replica : undefined;
  }
}

/**
 * False if the message contains a compressed proposal that cannot be expanded. Once in a log, such a proposal would
 * stop every replica that applies it.
 */
export function canDecompressProposal(message: Message): boolean {
  if (message.type !== MessageType.Propose || !isCompressedBlock(message.body.bytes)) return true;
  try {
    uncompressBlockBytes(message.body.bytes, uncompress);
    return true;
  } catch (error) {
    if (error instanceof MalformedError) return false;
    throw error;
  }
}

/**
 * Tells the hosts of all other members how far this host's log is durable, once a second while the host writes.
 *
 * Acknowledgements reach only the leader of a shard, so followers would otherwise not learn how far each other's logs
 * are durable. With these heartbeats, the host of every member knows the current incarnation of the other hosts, and
 * roughly what they have acknowledged. So any of them can detect a host that returns with an old copy of its data
 * directory.
 */
class DurabilityHeartbeat {
  readonly #logDb: LogDb;
  readonly #transport: Transport;
  readonly #targets = new Set<Target>();
  #stale = true;
  #sentSequence = -1;
  #nextMs: TimeMs = 0;

  constructor(logDb: LogDb, transport: Transport) {
    this.#logDb = logDb;
    this.#transport = transport;
  }

  /** A replica started or stopped, or a membership changed. */
  changed(): void {
    this.#stale = true;
  }

  tick(nowMs: TimeMs, replicas: Iterable<Replica>): void {
    if (nowMs < this.#nextMs) return;
    const sequence = this.#logDb.durableSequence();
    if (sequence <= this.#sentSequence && !this.#stale) return;
    if (this.#stale) this.#collect(replicas);
    this.#stale = false;
    this.#sentSequence = sequence;
    this.#nextMs = nowMs + LIMITS.peerBeatMs;
    for (const target of this.#targets) this.#transport.beat(target);
    this.#transport.flush();
  }

  #collect(replicas: Iterable<Replica>): void {
    this.#targets.clear();
    for (const { replicaId, raft, working } of replicas) {
      if (!working) continue;
      for (const [id, target] of membersOf(raft.membership)) if (id !== replicaId) this.#targets.add(target);
    }
  }
}
