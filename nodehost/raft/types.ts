/**
 * Interface of the Raft core: `RaftCore` has its inputs, `RaftOutput` is its single output. R1, R2, … in comments are
 * invariants (test/sim/raft/invariants/), and P01, P02, … are known pitfalls (docs/internals/pitfalls.md).
 */

import type { Crc32 } from "../../shared/codec/crc32.js";
import type { BlockBody, EntryBlock } from "../../shared/raft/block.js";
import type { HardState, Message, RefusalReason, SnapshotMeta } from "../../shared/raft/message.js";
import type { Index, ReplicaId, RequestKey, ShardId, Term, TimeMs } from "../../shared/types/ids.js";
import type { ConfigChange, Membership } from "../../shared/types/membership.js";

export type RaftRole = "follower" | "preCandidate" | "candidate" | "leader";

/** The conditions under which a leader automatically promotes a non-voting member to voter. */
export interface PromotionPolicy {
  /**
   * The member counts as caught up if it lags by at most this many entries at the end of a catch-up round. In one
   * round, the member replicates everything that the leader's log contained when the round began.
   */
  readonly maxLagEntries: number;
  /**
   * Number of consecutive good catch-up rounds after which the member is promoted. A round is good if the member
   * finishes it within an election timeout, then lags by at most `maxLagEntries`, and is not restoring a snapshot.
   */
  readonly rounds: number;
  /** The leader abandons the promotion after this time. */
  readonly timeoutMs: number;
}

/** The settings of lease reads, which let a leader serve reads without a heartbeat round (lease.ts). */
export interface LeaseConfig {
  /** Maximum relative error of any member's clock rate. It is at least 0 and less than 1. */
  readonly clockDriftRatio: number;
}

export interface RaftConfig {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  /**
   * The election timeout T. A follower campaigns after a random time between T and 2T without contact with a leader.
   * That time is drawn in milliseconds, not in ticks, so that two members rarely campaign together.
   */
  readonly electionTimeoutMs: number;
  readonly heartbeatIntervalMs: number;
  /**
   * True for a witness. A witness votes and acknowledges, but never leads. It accepts entries and snapshots only
   * without their data, and all other members accept them only with their data. A replica never changes from one kind
   * to the other.
   */
  readonly witness: boolean;
  readonly preVote: boolean;
  readonly checkQuorum: boolean;
  /** A leader may quiesce its shard after this idle time; 0 = never. */
  readonly quiesceAfterMs: number;
  readonly inflightBytesMax: number;
  readonly inflightMessagesMax: number;
  readonly replicateBytesMax: number;
  /** Size of the cache of durable, applied entries for slow followers. */
  readonly cacheBytesMax: number;
  /** Enables lease reads (lease.ts); undefined = off. Requires `checkQuorum`, and the same setting on all members. */
  readonly leaseRead: LeaseConfig | undefined;
  /**
   * A leader refuses proposals while its own unapplied entries in memory, or those of a voter, exceed this size. 0 = no
   * limit.
   */
  readonly maxInMemLogBytes: number;
  /**
   * Limit for entries in memory that are not yet both applied and durable. Above it a leader refuses every proposal,
   * and a follower drops new entries as long as it has committed entries left to apply. Default:
   * `DEFAULT_BUSY_LOG_BYTES_MAX`.
   */
  readonly busyBytesMax?: number;
  /** A leader refuses to promote a non-voting member that lags by more entries than this. */
  readonly promotionLagEntriesMax: number;
  /**
   * A leader refuses a membership change if the members in contact with it would not be a quorum afterwards
   * (reconfig.ts).
   */
  readonly strictReconfig: boolean;
  /** If set, every leader promotes all non-voting members by this policy. */
  readonly autoPromote: PromotionPolicy | undefined;
}

/** Settings that can change while a replica runs. All others are fixed until its next start. */
export type TunableRaftConfig = Pick<
  RaftConfig,
  | "electionTimeoutMs"
  | "heartbeatIntervalMs"
  | "preVote"
  | "checkQuorum"
  | "quiesceAfterMs"
  | "maxInMemLogBytes"
  | "promotionLagEntriesMax"
  | "strictReconfig"
>;

/** Reads entries that the core no longer keeps in memory. */
export interface LogReader {
  /**
   * Returns about `maxBytes` bytes of blocks, from index `first` up to index `last` at most.
   * - "pending": the blocks are being read from disk. The caller of the core calls `Raft.entriesFetched` when they are
   *   available.
   * - "compacted": the blocks are deleted, and the core sends a snapshot instead.
   */
  slice(first: Index, last: Index, maxBytes: number): readonly EntryBlock[] | "pending" | "compacted";
  /** Term at `index`; undefined if that entry is compacted. */
  term(index: Index): Term | undefined;
}

/** Recovered state with which a replica starts. */
export interface RaftStartState {
  readonly hardState: HardState;
  /** Membership as of `applied`. */
  readonly membership: Membership;
  /**
   * Last applied index: the snapshot's index or, if there is no snapshot, the index just before the log's first entry.
   */
  readonly applied: Index;
  /**
   * Last index that an on-disk state machine already contains; 0 if the state machine is not of that kind.
   *
   * The core treats this index as committed, even if the saved commit index is lower. A leader that used the lower
   * commit index could not stream the state machine's state to a follower, because that state would be ahead of the
   * leader's commit index. And without that follower, the leader might be unable to commit anything.
   */
  readonly held: Index;
  /** First index in the log. `precedingTerm` is the term of the entry before that index. */
  readonly first: Index;
  readonly precedingTerm: Term;
  /**
   * The entries from index max(first, applied + 1) to the end of the log, because the core keeps all unapplied entries
   * in memory.
   */
  readonly blocks: readonly EntryBlock[];
  readonly last: Index;
  /** Newest snapshot, if any. Followers that need compacted entries get it. */
  readonly snapshot: SnapshotMeta | undefined;
}

/** Everything that is needed to create the Raft core of one replica. */
export interface RaftDeps {
  readonly config: RaftConfig;
  readonly start: RaftStartState;
  readonly reader: LogReader;
  /** Uniform in [0, 1). */
  readonly random: () => number;
  readonly crc32: Crc32;
  readonly nowMs: TimeMs;
  /**
   * Returns the total time during which this process was stalled and could not read its messages. The value never
   * decreases. The core extends its timeouts by that time (`extendTimeoutsAfterStall` in timers.ts). Default: 0.
   */
  readonly lostMs?: () => number;
}

/**
 * State that must become durable, in this order: `hardState`, `snapshot`, `blocks`. The engine merges the updates of
 * many replicas into one append.
 */
export interface RaftUpdate {
  readonly hardState: HardState;
  /** A snapshot received from the leader: the log starts again after it. */
  readonly snapshot?: { readonly meta: SnapshotMeta; readonly reset: boolean };
  /** Writing a block that starts at index i removes all previously written entries with indexes ≥ i. */
  readonly blocks: readonly EntryBlock[];
  /** The number to pass to `persisted` once this update is durable. Increases by one per update. */
  readonly sequence: number;
}

/** The answer to a ReadIndex request of this replica. */
export interface ReadState {
  readonly key: RequestKey;
  /** The read can be answered from local state once this index is applied. */
  readonly index: Index;
}

export type RequestDropReason = "noLeader" | "notMember" | "witness" | RefusalReason;

/**
 * A report that this replica has dropped `count` requests, from `firstKey` on. It certainly did not append them, so the
 * client may retry them.
 */
export interface DroppedRequests {
  readonly kind: "propose" | "readIndex";
  readonly firstKey: RequestKey;
  readonly count: number;
  readonly reason: RequestDropReason;
}

/** A follower needs compacted entries: stream the newest snapshot to it, then call `snapshotSent`. */
export interface SnapshotSendRequest {
  readonly to: ReplicaId;
  readonly term: Term;
  /**
   * True if the follower is a witness. It must get no data, only the newest snapshot's metadata, converted with
   * `toWitnessSnapshotMeta`.
   */
  readonly witness: boolean;
}

/** Why a leadership transfer was refused. The refusal changes nothing. */
export type LeaderTransferRefusal = "notLeader" | "busy" | "invalidTarget";

/** Result of a leadership transfer that this replica began. */
export interface LeaderTransferResult {
  readonly target: ReplicaId;
  /**
   * "done" means that another replica leads. That is usually the target, but another member may have won the election.
   * "aborted" means that this replica is still or again the leader, and accepts proposals.
   */
  readonly outcome: "done" | "aborted";
  /** Only set if the transfer was aborted. */
  readonly reason: "timeout" | "targetRemoved" | "targetFailed" | "leadsAgain" | undefined;
  /** The leader sent TimeoutNow to the target, which may therefore still campaign and win after an abort. */
  readonly asked: boolean;
  /** The current leader. `term` is that leader's term. */
  readonly leaderId: ReplicaId;
  readonly term: Term;
}

/** Why a promotion was refused. The refusal changes nothing. */
export type PromotionRefusal = "notLeader" | "notNonVoting" | "busy";

/** Result of a promotion that this leader began. */
export interface PromotionResult {
  readonly replicaId: ReplicaId;
  /**
   * Why the promotion has failed; undefined if the member is now a voter. "memberChanged" means that the member was
   * removed. "refused" means that the state machine refused the membership change. "leaderChanged" means that this
   * replica lost its leadership; the change can still take effect if it was appended.
   */
  readonly reason: "timeout" | "leaderChanged" | "memberChanged" | "refused" | undefined;
  /** Log index of the membership change; 0 if it was not appended. */
  readonly index: Index;
}

export interface PromotionStatus {
  readonly replicaId: ReplicaId;
  readonly state: "catchingUp" | "appended" | "gaveUp";
  /** The number of consecutive catch-up rounds that the member has finished in time and with a small lag so far. */
  readonly goodRounds: number;
  readonly lagEntries: number;
  readonly deadlineMs: TimeMs;
  readonly policy: PromotionPolicy;
}

/** Everything that the caller must do after the inputs since the last `takeOutput`; see `RaftCore` for the order. */
export interface RaftOutput {
  readonly update: RaftUpdate | undefined;
  readonly messages: readonly Message[];
  /** Entries to apply: committed and durable on this replica, in log order, each entry once. */
  readonly committed: readonly EntryBlock[];
  readonly readStates: readonly ReadState[];
  readonly dropped: readonly DroppedRequests[];
  readonly snapshotRequests: readonly SnapshotSendRequest[];
  /** Set if leader or term changed since the last output. leaderId 0 = no known leader. */
  readonly leader: { readonly leaderId: ReplicaId; readonly term: Term } | undefined;
  /**
   * Set when a received snapshot has been durably recorded in the log. The state machine must restore it before it
   * applies anything else.
   */
  readonly restore: SnapshotMeta | undefined;
  /** Result of a leadership transfer, reported exactly once unless this replica stops earlier. */
  readonly transfer: LeaderTransferResult | undefined;
  /** Results of promotions, each reported once. */
  readonly promotions: readonly PromotionResult[];
  /**
   * This replica was removed from the membership, or its membership was superseded by a forced membership, for example
   * by a recovery from a lost quorum or by the import of a snapshot. The caller must stop the replica.
   */
  readonly removed: "removed" | "superseded" | undefined;
}

/**
 * The liveness of another member's host:
 * - `watching`: it was heard from during the last election timeout, and monitors this host for the quiesced shards.
 * - `heard`: it was heard from during that time, but does not monitor this host.
 * - `silent`: it was not heard from during that time, or the member's host is not known.
 *
 * This process can receive nothing while it is stalled. So when a stall ends, every known host counts as just heard
 * from.
 */
export type MemberHostLiveness = "watching" | "heard" | "silent";

/** A leader's view of the replication to one other member. */
export interface PeerStatus {
  readonly replicaId: ReplicaId;
  readonly match: Index;
  readonly next: Index;
  readonly state: "probe" | "replicate" | "snapshot";
  /** True if the peer has acknowledged a snapshot that its state machine has not restored yet. */
  readonly restoring: boolean;
  /** True while the peer's next entries are being read from disk. */
  readonly fetching?: boolean;
  /** Set while the peer gets entries that are read from disk: since when, and how many bytes it has been sent. */
  readonly fromDisk?: { readonly sinceMs: TimeMs; readonly sentBytes: number } | undefined;
  /** True if the peer answered within the last election timeout, or if the shard is quiesced. */
  readonly active: boolean;
  /**
   * Time of the last contact with the peer or, while the shard is quiesced, with its host. Before the first contact,
   * this is the time at which the member became a peer.
   */
  readonly lastContactMs: TimeMs;
}

/** State of a replica without a leader: since when it has none, and which voting members it can reach. */
export interface LeaderlessStatus {
  readonly sinceMs: TimeMs;
  /**
   * Voters and witnesses that answered a campaign of this replica since `sinceMs`, with the time of their last answer.
   */
  readonly answeredMs: ReadonlyMap<ReplicaId, TimeMs>;
}

/** Why a replica cannot lead or follow, as another member reported. */
export type CannotLeadOrFollowReason =
  /**
   * The member `by` refused its vote because its log is more complete: that log ends at `lastIndex` and `lastTerm`. The
   * entries that this replica lacks may be committed.
   */
  | { readonly kind: "logAhead"; readonly by: ReplicaId; readonly lastIndex: Index; readonly lastTerm: Term }
  /** The leader treats this replica as a witness although it is not one, or the other way round. */
  | { readonly kind: "wrongKind"; readonly by: ReplicaId };

export interface RaftStatus {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  readonly role: RaftRole;
  readonly quiesced: boolean;
  readonly term: Term;
  readonly vote: ReplicaId;
  readonly leaderId: ReplicaId;
  readonly commit: Index;
  readonly applied: Index;
  readonly first: Index;
  readonly last: Index;
  readonly lastTerm: Term;
  /** Highest index that is durable on this replica. */
  readonly durable: Index;
  readonly membership: Membership;
  /** Why this replica cannot lead or follow, if another member reported a reason. */
  readonly blockedReason: CannotLeadOrFollowReason | undefined;
  /** Since when this replica has had no leader, and which members answer it. Undefined while a leader is known. */
  readonly leaderless: LeaderlessStatus | undefined;
  /** Target of the current leadership transfer, 0 = none. A leader refuses proposals until the transfer ends. */
  readonly transferTarget: ReplicaId;
  /** Size of the entries in memory that are not yet both applied and durable on this replica. */
  readonly memoryBytes: number;
  /** End of the read lease of this leader, on the clock of `nowMs`. −Infinity without a lease. */
  readonly leaseUntilMs: TimeMs;
  /** This leader refuses proposals because its memory limit, or that of a voter, is exceeded. */
  readonly memoryLimited: boolean;
  /** Empty unless this replica is the leader. */
  readonly peers: readonly PeerStatus[];
  /** Members being promoted to voters. Empty unless this replica is the leader. */
  readonly promotions: readonly PromotionStatus[];
}

/** Counts of elections, and of ignored messages by reason. Metrics, diagnosis and tests read them. */
export interface Counters {
  campaignsLaunched: number;
  /** An election timeout expired, but this replica must not campaign (`canCampaign`). */
  campaignsSkipped: number;
  /** On a follower: Replicate messages that failed the log consistency check. */
  replicationsRejected: number;
  /** On a follower: snapshots that are not newer than its commit index. */
  snapshotsRejected: number;
  /** Messages with fields out of range, or addressed to another replica. */
  malformed: number;
  /** Messages that no correct member can send, such as a second leader in one term. */
  contradictory: number;
  /** Messages that a replica in this role can never receive (`MESSAGE_HANDLERS_BY_ROLE` in dispatch.ts). */
  impossible: number;
  lowerTerm: number;
  removedSender: number;
  lowerLineage: number;
  duplicateProposal: number;
}

/**
 * The Raft core of one replica. It is a synchronous reducer: it does nothing outside of these methods. After any number
 * of inputs the caller takes one output with `takeOutput()` and processes it in this order:
 * 1. Append `update` (if any) to the log store, together with the updates of other replicas, and call
 *    `persisted(sequence)` when it is durable.
 * 2. Send `messages` immediately, without waiting for that write.
 * 3. Apply `committed`.
 * 4. Answer the `readStates` whose index is applied, and report `dropped`.
 *
 * A message that depends on a write (a vote, an acknowledgement) is created only after `persisted` has confirmed the
 * write. No message ever has to wait outside the core.
 */
export interface RaftCore {
  /** Time at which `tick` next has something to do. */
  readonly deadlineMs: TimeMs;
  readonly role: RaftRole;
  readonly term: Term;
  readonly leaderId: ReplicaId;
  /** On members that do not lead: time of the last contact with a leader, −Infinity before the first one. */
  readonly leaderContactMs: TimeMs;
  /** The target of this leader's leadership transfer; 0 = none. */
  readonly transferTarget: ReplicaId;
  /** Until this time, calls should wait for the successor of a failed leader. −Infinity while a leader is known. */
  readonly successorExpectedMs: TimeMs;
  readonly commit: Index;
  readonly applied: Index;
  readonly last: Index;
  /** Size of the entries in memory that are not yet both applied and durable on this replica. */
  readonly memoryBytes: number;
  readonly leaseUntilMs: TimeMs;
  /**
   * This replica grants no vote before this time, because a leader may hold a read lease from it (lease.ts). With lease
   * reads enabled, a starting replica assumes that it has just granted a lease.
   */
  readonly promisedUntilMs: TimeMs;
  readonly membership: Membership;
  /** The counters start when this core is created. */
  readonly counters: Readonly<Counters>;
  /**
   * The shard is quiesced: no heartbeats, no election timer. The engine monitors the hosts of the members instead, and
   * calls `wake` when it suspects that one has failed.
   */
  readonly quiesced: boolean;
  /** True while the state is packed into its compact form; see `pack`. */
  readonly packed: boolean;
  /** True if `takeOutput` has something to return. Occasionally true although the output is then empty. */
  readonly hasOutput: boolean;
  tick(nowMs: TimeMs): void;
  /**
   * True while this replica hands its leadership over, or knows that the shard is electing the target of a transfer
   * or the successor of a failed leader. A proposal would be dropped now, but a leader will accept it soon.
   */
  isChangingLeader(nowMs: TimeMs): boolean;
  /** True once this replica knows that an entry of its current term is committed. */
  hasCommitInTerm(): boolean;
  /**
   * True if receiving `message` now would have no immediate effect. The caller may then queue the message, and pass it
   * to `receive` together with the next input.
   */
  mayWait(message: Message): boolean;
  /** Handles a message from a peer that the decoder has accepted. Never throws, whatever the message contains. */
  receive(message: Message, nowMs: TimeMs): void;
  /**
   * Proposes the entries in `body`. A leader appends them, and a follower forwards them to its leader. If neither
   * happens, `RaftOutput.dropped` reports them. The caller must not use `body` afterwards.
   */
  propose(body: BlockBody, nowMs: TimeMs): void;
  /**
   * Requests a linearizable read index. The answer comes in `readStates` or `dropped`. The answer can also be lost, so
   * the caller needs a timeout.
   */
  readIndex(key: RequestKey, nowMs: TimeMs): void;
  persisted(sequence: number): void;
  /** The state machine has applied all entries up to `index`. */
  appliedTo(index: Index): void;
  /**
   * Call this when the state machine has processed the membership change at `index`, whether it has accepted or refused
   * it. `membership` is the resulting membership.
   *
   * `change` tells the core whether a new non-voting member is meant to become a voter. This replica can then promote
   * that member, even if it becomes the leader only later. If `change` is omitted, such members stay non-voting.
   */
  configChangeApplied(index: Index, membership: Membership, change?: ConfigChange): void;
  /** The state machine has restored the snapshot of `RaftOutput.restore`. */
  restored(meta: SnapshotMeta): void;
  /** A snapshot of this replica is durable. The log may delete entries up to `compactTo`. */
  snapshotCreated(meta: SnapshotMeta, compactTo: Index): void;
  /** The snapshot stream to `to` ended; `ok` if the receiver has the whole snapshot. */
  snapshotSent(to: ReplicaId, index: Index, ok: boolean): void;
  /** Entries for which `LogReader` returned "pending" are available. */
  entriesFetched(): void;
  unreachable(replica: ReplicaId): void;
  /** Starts an election immediately. Does nothing on members that cannot campaign. */
  campaign(nowMs: TimeMs): void;
  /**
   * Transfers leadership to another voter. Returns the reason if the transfer is refused. Otherwise the leader drops
   * proposals, with the reason "transferring", until the transfer ends. It ends within one election timeout, and
   * `RaftOutput.transfer` reports the result.
   */
  transferLeadership(target: ReplicaId, nowMs: TimeMs): LeaderTransferRefusal | undefined;
  /**
   * Restarts the election timeout. Call this after the process has stalled and could not read the leader's heartbeats.
   */
  yieldElection(nowMs: TimeMs): void;
  /**
   * Promotes a non-voting member to voter once it has caught up. Returns the reason if it is refused. Otherwise
   * `RaftOutput.promotions` reports the result.
   */
  promote(replicaId: ReplicaId, policy: PromotionPolicy, nowMs: TimeMs): PromotionRefusal | undefined;
  /**
   * Quiesces the shard, which stops its heartbeats and election timers. This requires a leader that has been idle for
   * long enough, and whose state allows it. Returns true on success. See quiesce.ts for `hostOf`.
   */
  quiesce(nowMs: TimeMs, hostOf: (member: ReplicaId) => MemberHostLiveness): boolean;
  /** Ends quiescence, even if other members may still be quiesced. Does nothing to a replica that is not quiesced. */
  wake(nowMs: TimeMs): void;
  /** Call this when the leader's host is silent or has restarted. A quiesced replica then starts or awaits an election. */
  leaderGone(nowMs: TimeMs): void;
  /**
   * Call this when this host has evidence that the host of `member` has failed, after passing in that member's last
   * messages. A follower of `member` begins a succession, and a leader aborts its transfer to `member`. False evidence
   * is safe.
   */
  memberFailed(member: ReplicaId, nowMs: TimeMs): void;
  /**
   * Records that the host of `member` was in contact at `atMs`. For a quiesced replica this counts as contact with the
   * member. If the member is the leader, the contact keeps this replica from voting for other candidates. Call this
   * before any input that wakes the replica. Does nothing to a replica that is not quiesced.
   */
  heardAtRest(member: ReplicaId, atMs: TimeMs): void;
  /**
   * Packs the state of a quiesced replica into one flat object, to save memory. Returns false while the replica has
   * anything left to do. The next input unpacks the state, but getters and `status` do not.
   */
  pack(): boolean;
  /** Gives up leadership or candidacy: the replica becomes a follower without a leader. */
  stepDown(nowMs: TimeMs): void;
  /**
   * While `on` is true, this replica campaigns only if no other member wins an election (`setAvoidsLeadership` in
   * timers.ts).
   */
  avoidLeadership(on: boolean, nowMs: TimeMs): void;
  /**
   * Changes settings at run time. Not allowed with `leaseRead`, because the leases already granted depend on the old
   * values.
   */
  reconfigure(config: TunableRaftConfig, nowMs: TimeMs): void;
  takeOutput(): RaftOutput;
  /**
   * Returns the messages that are ready, without the rest of the output. They can be sent before the rest is processed,
   * because no message depends on a pending write.
   */
  takeMessages(): readonly Message[];
  status(): RaftStatus;
}
