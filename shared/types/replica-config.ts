/** The settings with which a replica is started, in a host's own process or through its API. */

/** Compression of a shard's snapshots or entries. */
export type Compression = "none" | "snappy";

/**
 * Settings of a replica. They are stored with the replica, so a restart that only names the replica uses the values of
 * its first start. Only the ids are required. An invalid value fails with DL_ERR_INVALID_CONFIG, which names the field
 * and the valid values.
 */
export interface ReplicaConfig {
  /** Id of the shard (the Raft group), from 1. */
  readonly shardId: number;
  /** Id of this member in the shard, from 1. It is never used again for another member. */
  readonly replicaId: number;
  /**
   * Election timeout T, in ticks of the host's rttMs: a follower campaigns after T … 2T without a leader. Default 10.
   */
  readonly electionTicks?: number;
  /** Ticks between heartbeats. Members that are receiving entries get fewer heartbeats. Default 1. */
  readonly heartbeatTicks?: number;
  /**
   * Before a campaign, asks the voters whether it could succeed (pre-vote). Members may use different values. Default
   * true.
   */
  readonly preVote?: boolean;
  /**
   * A leader without contact to a quorum steps down after an election timeout. If false, it stays leader and only sends
   * rare heartbeats. Members may use different values. Default true.
   */
  readonly checkQuorum?: boolean;
  /**
   * Lets an idle shard quiesce. A quiesced shard needs no heartbeats and no timers until the next request, or until one
   * of its hosts may have failed. A shard quiesces only while all members have this setting on, so use the same value
   * for all. Default true.
   */
  readonly quiesce?: boolean;
  /**
   * Ticks without a request after which a shard quiesces. The default is a third of `electionTicks`, minus
   * `heartbeatTicks`. After a write, the leader normally skips heartbeats for a third of an election timeout, so with
   * this default an idle shard quiesces before its heartbeats would resume.
   *
   * With `leaseRead`, the default is longer, half of `electionTicks`, because the first read after quiescing needs a
   * round trip to the followers. Use a higher value if reads are rare.
   */
  readonly quiesceTicks?: number;
  /** Number of applied entries between automatic snapshots; 0 = off. Default 10,000. */
  readonly snapshotEntries?: number;
  /**
   * Number of entries that stay in the log for slow followers, although a snapshot covers them. By default the newest
   * entries stay, up to the size of the state.
   */
  readonly compactionOverhead?: number;
  /**
   * Compression of the snapshots that this replica creates, when it stores, sends and exports them. It saves disk space
   * and network traffic, and costs CPU time. Default "none".
   */
  readonly snapshotCompression?: Compression;
  /**
   * If true, snapshots do not shorten the log; only `requestCompaction` does. As an exception, the replica still
   * compacts its log when the log that all replicas of the host share has too many segment files
   * (LIMITS.logSegmentsMax). Default false.
   */
  readonly disableAutoCompaction?: boolean;
  /**
   * A membership change can name the config change index on which it is based, or pass 0 to skip that check. If this
   * setting is true, a change that is requested through this replica must name the index, and 0 is refused.
   * Default false.
   */
  readonly orderedConfigChange?: boolean;
  /**
   * Compression of the entries that are proposed through this replica. They stay compressed in memory, on the network
   * and in every log until they are applied. Members may use different values. Default "none".
   */
  readonly entryCompression?: Compression;
  /**
   * Declares that the replica starts as a non-voting member. The setting is only informative: the replica's actual role
   * comes from the shard's membership. Default false.
   */
  readonly isNonVoting?: boolean;
  /**
   * Makes this replica a witness: it votes and acknowledges entries, but holds no data, has no state machine and never
   * leads. This can never change. It joins after `requestAddWitness`. Default false.
   */
  readonly isWitness?: boolean;
  /**
   * Serves linearizable reads under a leader lease, without a round trip to the followers (nodehost/raft/lease.ts).
   * Default false.
   *
   * A lease requires `checkQuorum`, the same `electionTicks` on all members, clocks whose drift stays within
   * `clockDriftRatio`, and servers that are never suspended. Members without `leaseRead` do not count towards a lease.
   *
   * To turn `leaseRead` off, or to lower `electionTicks`, keep each replica stopped for an election timeout before you
   * restart it with the new setting. Any lease that the replica has granted expires during that time.
   */
  readonly leaseRead?: boolean;
  /** Maximum relative error of a member's clock rate: 0.01 = 1 %. At most 0.3. Default 0.01. */
  readonly clockDriftRatio?: number;
  /**
   * Limit in bytes for the entries in memory that are not yet both applied and durable. If the leader or a voter
   * exceeds it, proposals fail with DL_ERR_SYSTEM_BUSY until the size has dropped to 70 % of the limit. 0 = only the
   * general limit of 128 MiB per replica. Default 0.
   */
  readonly maxInMemLogBytes?: number;
  /**
   * A leader refuses to promote a non-voting member that is silent or lags by more entries than this. Default 1,000.
   */
  readonly promotionMaxLagEntries?: number;
  /**
   * A leader refuses a membership change if the reachable members would not be a quorum afterwards (DL_ERR_UNSAFE). A
   * new voter on which the quorum would depend joins as a non-voting member and is promoted when it has caught up.
   * Default true.
   */
  readonly strictReconfig?: boolean;
  /**
   * While this replica leads, promotes every non-voting member that has caught up. Default: off. Not for shards that
   * the masters manage.
   */
  readonly autoPromote?: AutoPromote;
  /**
   * True if the masters manage the members of the shard. The host sets this for replicas that a master starts. Default
   * false.
   */
  readonly managed?: boolean;
  /**
   * At its first start, an initial member normally asks the other members whether it has run before. This setting skips
   * that check. Use it only for a replica that has certainly never run: a replica that has run before and lost its disk
   * could vote twice in one term. Default false.
   */
  readonly assumeNew?: boolean;
}

/** Conditions for the automatic promotion of a non-voting member. */
export interface AutoPromote {
  /**
   * Highest lag behind the leader, in entries, that the member may have at the end of a catch-up round. In one round,
   * the member replicates everything that the leader's log contained when the round began. Default 100.
   */
  readonly maxLagEntries?: number;
  /**
   * Number of consecutive catch-up rounds that the member must pass. To pass a round, the member must finish it within
   * an election timeout, and then lag by at most `maxLagEntries`. Default 3.
   */
  readonly rounds?: number;
  /** Time after which the leader gives up. The next leader tries again. Default 600,000. */
  readonly timeoutMs?: number;
}
