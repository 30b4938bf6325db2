/**
 * Remembers the data directory of each replica on other hosts. A replica stores its votes and acknowledgements in that
 * directory. On any other directory it would have forgotten them, so they count only as long as the replica keeps its
 * directory.
 *
 * All messages pass through here: if the sender is known, this costs one look-up and no allocation.
 */
import { errorText, OpError } from "../../../shared/errors.js";
import { LIMITS } from "../../../shared/limits.js";
import {
  HostMessageType,
  type IdentityQueryMessage,
  type IdentityVerdict,
  type Message,
  type WireMessage,
} from "../../../shared/raft/message.js";
import type { ReplicaId, ShardId, Target, TimeMs } from "../../../shared/types/ids.js";
import type { Membership } from "../../../shared/types/membership.js";
import type { LogDb, RecoveredReplica } from "../../logdb/port.js";
import type { Hello, SnapshotHeader } from "../../transport/port.js";
import type { ReplicaDeps } from "../ports/ports.js";

/**
 * When a replica's messages are dropped because it is known on another data directory, the replica gets a notice that
 * says so. This is the minimum time between two notices to the same replica.
 */
const NOTICE_INTERVAL_MS = 1_000;
const NOTICES_MAX = 4_096;

/** The part of a replica on this host that `PeerDataDirs` needs. */
export interface LocalReplicaView {
  readonly replicaId: ReplicaId;
  readonly raft: { readonly membership: Pick<Membership, "lineage" | "removed"> };
}

export interface PeerDataDirsOptions {
  readonly deps: Pick<ReplicaDeps, "env" | "logger" | "logDb" | "peers" | "send">;
  readonly replica: (shardId: ShardId) => LocalReplicaView | undefined;
  /** Delivers a message that was buffered until its sender's data directory was recorded. */
  readonly deliver: (from: Hello, message: Message) => void;
  /** Flushes the messages that were passed to `ports.send`, without waiting for the engine's next turn. */
  readonly flush: () => void;
}

/**
 * Checks that each replica on another host keeps sending from the same data directory. The rules:
 * - A replica's first message is delivered only after this host has durably recorded the replica's directory.
 * - If a recorded replica sends from a different directory, its messages are dropped, and it is told why (P49 and P58
 *   in docs/internals/pitfalls.md).
 * - An IdentityQuery also causes its sender's directory to be recorded. Otherwise only the leader would know a
 *   follower's directory, because followers do not normally send to each other.
 */
export class PeerDataDirs {
  readonly #options: PeerDataDirsOptions;
  /** Messages of replicas whose directory is being recorded. */
  readonly #held = new Map<string, Message[]>();
  readonly #noticedAtMs = new Map<string, TimeMs>();
  /** Shards that have, or ever had, data on this host. */
  readonly #shardsSeen: Set<ShardId>;
  readonly #refused: { add(value?: number): void };

  constructor(options: PeerDataDirsOptions) {
    this.#options = options;
    const { logDb, env } = options.deps;
    this.#shardsSeen = shardsOf(logDb);
    this.#refused = env.metrics.counter(
      "drumline_messages_of_lost_replicas_total",
      "Messages dropped because their replica is known on another data directory",
    );
  }

  /** A replica of the shard starts on this host. */
  started(shardId: ShardId): void {
    this.#shardsSeen.add(shardId);
  }

  /**
   * Returns true if the message may be delivered now. Otherwise the message was dropped, or is passed to `deliver`
   * later.
   */
  admits(from: Hello, message: Message): boolean {
    const { shardId, from: replicaId } = message;
    const { peers } = this.#options.deps;
    const origin = peers.originOf(shardId, replicaId);
    if (origin !== undefined && origin.dataSetId === from.dataSetId && origin.saved) return true;
    if (origin !== undefined && origin.dataSetId !== from.dataSetId && message.lineage <= origin.lineage) {
      this.#refuse(from, message);
      return false;
    }
    this.#hold(from, message);
    return false;
  }

  /**
   * Resolves once the data directory of the replica that sends a snapshot is recorded. Rejects with DL_ERR_DATA_LOST if
   * that replica is known to run on another data directory.
   */
  async admitStream(from: Hello, { shardId, from: replicaId, lineage }: SnapshotHeader): Promise<void> {
    const { peers } = this.#options.deps;
    const origin = peers.originOf(shardId, replicaId);
    const isOther = origin !== undefined && origin.dataSetId !== from.dataSetId;
    if (isOther && lineage <= origin.lineage) {
      throw new OpError("DL_ERR_DATA_LOST", `shard ${shardId} replica ${replicaId} is known on another directory`);
    }
    if (origin?.saved !== true || isOther) await peers.setOrigin(shardId, replicaId, from.dataSetId, lineage);
  }

  /** Answers an IdentityQuery when its sender is durably recorded. */
  answer(from: Hello, identityQuery: IdentityQueryMessage): void {
    const { shardId, from: replicaId, to, nonce, lineage } = identityQuery;
    const { peers, logger } = this.#options.deps;
    const reply = (verdict: IdentityVerdict): void => this.#reply(from, identityQuery, nonce, verdict);
    const origin = peers.originOf(shardId, replicaId);
    const isOther = origin !== undefined && origin.dataSetId !== from.dataSetId;
    if (isOther && lineage <= origin.lineage) {
      this.#note(from, identityQuery);
      reply("known");
      return;
    }
    if (this.#options.replica(shardId)?.raft.membership.removed.has(replicaId) === true) {
      reply("removed");
      return;
    }
    const active = this.#isActive(shardId, to);
    const verdict = active ? "unknownButActive" : "unknown";
    if (origin?.saved === true && !isOther && lineage <= origin.lineage) reply(verdict);
    else {
      peers.setOrigin(shardId, replicaId, from.dataSetId, lineage).then(
        () => reply(verdict),
        (error: unknown) =>
          logger.warn({ shardId, replicaId, error: errorText(error) }, "an identity query is not answered"),
      );
    }
  }

  /**
   * True if replica `replicaId`, or any other replica of the shard on this host, may ever have voted or acknowledged
   * entries.
   */
  #isActive(shardId: ShardId, replicaId: ReplicaId): boolean {
    if (!this.#shardsSeen.has(shardId)) return false;
    const running = this.#options.replica(shardId);
    const found = this.#options.deps.logDb.state({ shardId, replicaId: running?.replicaId ?? replicaId });
    return found === undefined || !isPristine(found);
  }

  #hold(from: Hello, message: Message): void {
    const { shardId, from: replicaId, lineage } = message;
    const { peers, logger } = this.#options.deps;
    const key = `${shardId}.${replicaId}`;
    const waiting = this.#held.get(key);
    if (waiting !== undefined) {
      if (waiting.length < LIMITS.heldMessagesMax) waiting.push(message);
      return;
    }
    const held = [message];
    this.#held.set(key, held);
    peers.setOrigin(shardId, replicaId, from.dataSetId, lineage).then(
      () => {
        this.#held.delete(key);
        for (const each of held) this.#options.deliver(from, each);
      },
      (error: unknown) => {
        // Treat them as lost messages: Raft tolerates message loss.
        this.#held.delete(key);
        logger.warn({ shardId, replicaId, error: errorText(error) }, "messages of a new peer dropped");
      },
    );
  }

  #refuse(from: Hello, message: Message): void {
    this.#refused.add();
    const key = `${message.shardId}.${message.from}`;
    const { env } = this.#options.deps;
    const nowMs = env.now();
    if (nowMs - (this.#noticedAtMs.get(key) ?? Number.NEGATIVE_INFINITY) < NOTICE_INTERVAL_MS) return;
    if (this.#noticedAtMs.size >= NOTICES_MAX) this.#noticedAtMs.clear();
    this.#noticedAtMs.set(key, nowMs);
    this.#note(from, message);
    this.#reply(from, message, 0, "known");
  }

  #note(from: Hello, { shardId, from: replicaId }: WireMessage): void {
    const what = { shardId, replicaId, hostId: from.hostId, raftAddress: from.raftAddress, dataSetId: from.dataSetId };
    this.#options.deps.logger.warn(what, "a replica that lost its data directory is refused");
  }

  #reply(from: Hello, { shardId, from: to, to: own }: WireMessage, nonce: number, verdict: IdentityVerdict): void {
    const target: Target = from.hostId;
    const lineage = this.#options.replica(shardId)?.raft.membership.lineage ?? 0;
    this.#options.deps.send(target, {
      type: HostMessageType.RecallResp,
      shardId,
      from: own,
      to,
      term: 0,
      lineage,
      nonce,
      verdict,
    });
    this.#options.flush();
  }
}

function shardsOf(logDb: LogDb): Set<ShardId> {
  const { present, removed } = logDb.list();
  return new Set([...present, ...removed].map((key) => key.shardId));
}

/**
 * True if nothing has happened since the replica's first start as an initial member. It has not voted, its term is at
 * most 1, and its log has only the entries that add the initial members, one per voter.
 */
function isPristine({ bootstrap, hardState, snapshot, last }: RecoveredReplica): boolean {
  const { term, vote } = hardState;
  return !bootstrap.join && term <= 1 && vote === 0 && snapshot === undefined && last <= bootstrap.initial.voters.size;
}
