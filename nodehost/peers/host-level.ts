/**
 * Tracks the feature level of a host. With masters, the host uses the deployment's current level (the *level in
 * force*), and refuses peers that do not support that level. The host learns the level from the masters' replies.
 * Without masters, each shard uses the lowest level of its members' hosts, and no peer is refused.
 *
 * Invariants: a level never falls, and is at least the floor (`PEER_FEATURE_LEVEL_MIN`). A level above the floor is
 * durable before `of` returns it, so that neither a restart nor an older version can fall below the level at which data
 * was written. The floor is stored only when it is learned or used, so that a host that was upgraded too early can
 * return to its previous version.
 *
 * A host with masters proposes or stores a joint configuration only once the level of joint consensus is durable on that
 * host. From then on it neither starts with an older version nor talks to one. So no joint configuration reaches a
 * version that would count a wrong quorum, even if some hosts have not heard from the masters since the level rose.
 */
import type { Env } from "../../shared/env/env.js";
import { createOncePerMinuteLogLimiter } from "../../shared/env/log-rate-limiter.js";
import { errorText, OpError } from "../../shared/errors.js";
import { MessageType, type WireMessage } from "../../shared/raft/message.js";
import {
  FEATURE_LEVEL_MAX,
  newerVersionNeededMessage,
  PEER_FEATURE_LEVEL_MIN,
  REQUIRED_FEATURE_LEVELS,
  versionOfLevel,
} from "../../shared/types/features.js";
import type { ReplicaId } from "../../shared/types/ids.js";
import { type Membership, membersOf } from "../../shared/types/membership.js";
import { FIRST_STORED_LEVEL, type StoredLevels } from "../datadir/host-dir.js";
import { decodeBlockConfigChanges } from "../raft/index.js";
import { PeerFeatureLevels } from "./peer-rules.js";

export interface HostLevelOptions {
  readonly env: Pick<Env, "now" | "logger">;
  readonly hasMasters: boolean;
  readonly stored: StoredLevels;
  /** Makes the levels durable. Calls never overlap. */
  readonly store: (levels: StoredLevels) => Promise<void>;
}

/** Tracks the feature level that this host and its shards may use, and records it durably in the data directory. */
export class HostLevel {
  /** The feature levels that peers have reported in their handshakes. */
  readonly peers: PeerFeatureLevels;
  readonly #options: HostLevelOptions;
  readonly #mayLog: (kind: string) => boolean;
  #stored: StoredLevels;
  #wanted: StoredLevels;
  #storing: Promise<void> = Promise.resolve();
  #isClosed = false;

  constructor(options: HostLevelOptions) {
    this.#options = options;
    this.#mayLog = createOncePerMinuteLogLimiter(options.env.now);
    this.#stored = options.stored;
    this.#wanted = options.stored;
    const requiredLevel = (): number => (options.hasMasters ? this.#wanted.levelInForce : 0);
    this.peers = new PeerFeatureLevels({ requiredLevel, onPeer: () => {} }, options.hasMasters ? this : undefined);
  }

  /** Returns the feature level that all replicas of a shard are known to support. `replica` is this host's replica. */
  of(replica: { readonly replicaId: ReplicaId; readonly membership: Membership } | undefined): number {
    if (this.#options.hasMasters) return Math.max(this.#stored.levelInForce, PEER_FEATURE_LEVEL_MIN);
    // A joining replica does not know the members yet.
    if (replica === undefined || replica.membership.voters.size === 0) return PEER_FEATURE_LEVEL_MIN;
    let level = FEATURE_LEVEL_MAX;
    for (const [replicaId, target] of membersOf(replica.membership)) {
      if (replicaId !== replica.replicaId) level = Math.min(level, this.peers.of(target) ?? 0);
    }
    return Math.max(level, PEER_FEATURE_LEVEL_MIN);
  }

  /**
   * Adopts the deployment's feature level from a master's reply. Resolves when it is durable, or storing it has failed.
   */
  learn(level: number): Promise<void> {
    if (level > FEATURE_LEVEL_MAX && this.#mayLog("newer")) {
      this.#options.env.logger.error({ error: newerVersionNeededMessage(level) }, "other hosts refuse this host");
    }
    const supported = Math.min(level, FEATURE_LEVEL_MAX);
    return this.#raise(supported, supported);
  }

  /**
   * Makes the level of joint consensus durable, and rejects if that fails. Call this only for a joint change from the
   * masters or from a peer: either proves that the deployment has reached that level.
   */
  async requireJointConsensus(): Promise<void> {
    if (!this.#hasJointConsensus()) await this.learn(REQUIRED_FEATURE_LEVELS.jointConsensus);
    if (this.#hasJointConsensus()) return;
    throw new OpError("DL_ERR_SHARD_NOT_READY", "this host has not stored the feature level of joint consensus yet");
  }

  /** Drops the messages that would put a joint change into the log too early. The leader sends their entries again. */
  admitMessages(messages: readonly WireMessage[]): readonly WireMessage[] {
    if (this.#hasJointConsensus() || !messages.some(hasJointChange)) return messages;
    void this.learn(REQUIRED_FEATURE_LEVELS.jointConsensus);
    return messages.filter((message) => !hasJointChange(message));
  }

  /** Returns what a snapshot with this membership must wait for, if anything. */
  admitSnapshot({ joint }: Membership): Promise<void> | undefined {
    return joint && this.requireJointConsensus();
  }

  #hasJointConsensus(): boolean {
    return this.#stored.levelInForce >= REQUIRED_FEATURE_LEVELS.jointConsensus;
  }

  /** Records that a replica has stored data of this feature level, so that older versions do not open the directory. */
  keep(level: number): Promise<void> {
    return this.#raise(level, 0);
  }

  /** Resolves when nothing writes to the directory any more. */
  close(): Promise<void> {
    this.#isClosed = true;
    return this.#storing;
  }

  #raise(featureLevel: number, levelInForce: number): Promise<void> {
    const stored = this.#stored;
    const isNew = featureLevel > stored.featureLevel || levelInForce > stored.levelInForce;
    if (!isNew || featureLevel < FIRST_STORED_LEVEL || this.#isClosed) return Promise.resolve();
    this.#wanted = {
      featureLevel: Math.max(this.#wanted.featureLevel, featureLevel),
      levelInForce: Math.max(this.#wanted.levelInForce, levelInForce),
    };
    this.#storing = this.#storing.then(() => this.#store());
    return this.#storing;
  }

  /** Writes the `#wanted` levels to disk. After a failure, the next `learn` or `keep` tries again. */
  async #store(): Promise<void> {
    const { env, store } = this.#options;
    const wanted = this.#wanted;
    if (wanted.featureLevel === this.#stored.featureLevel && wanted.levelInForce === this.#stored.levelInForce) return;
    try {
      await store(wanted);
      this.#stored = wanted;
      const version = versionOfLevel(wanted.featureLevel);
      env.logger.info({ ...wanted }, `this data directory needs version ${version} or later from now on`);
    } catch (error) {
      if (this.#mayLog("store")) env.logger.warn({ error: errorText(error) }, "feature level not stored");
    }
  }
}

function hasJointChange(message: WireMessage): boolean {
  if (message.type !== MessageType.Replicate) return false;
  return message.blocks.some(
    (block) => block.hasConfigChange && decodeBlockConfigChanges(block)?.some(({ replaces }) => replaces !== undefined),
  );
}
