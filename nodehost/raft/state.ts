/**
 * All mutable state of one Raft core. It holds data and simple queries only; the rules are functions in the other files
 * of this folder.
 */

import { assert, defined } from "../../shared/assert.js";
import type { Crc32 } from "../../shared/codec/crc32.js";
import { EMPTY_LIST } from "../../shared/collections/lazy-list.js";
import { LazyMap } from "../../shared/collections/lazy-map.js";
import type { Message, PreVoteMessage, SnapshotMeta } from "../../shared/raft/message.js";
import type { Index, ReplicaId, ShardId, Term, TimeMs } from "../../shared/types/ids.js";
import type { Membership } from "../../shared/types/membership.js";
import { DEFAULT_BUSY_LOG_BYTES_MAX } from "./constants.js";
import { RaftLog } from "./log/index.js";
import type { Progress } from "./progress.js";
import { ReadQueue } from "./read-queue.js";
import type {
  CannotLeadOrFollowReason,
  Counters,
  DroppedRequests,
  LeaderTransferResult,
  LogReader,
  PromotionPolicy,
  PromotionResult,
  RaftConfig,
  RaftDeps,
  RaftRole,
  RaftStartState,
  ReadState,
  SnapshotSendRequest,
} from "./types.js";
import { WitnessBlockCache } from "./witness-block-cache.js";

/** Collects the messages and events that the next `takeOutput` returns. */
export interface OutputBuffer {
  messages: readonly Message[];
  /** Messages that carry the current term and wait until it is durable (send.ts). */
  waiting: readonly Message[];
  readStates: readonly ReadState[];
  dropped: readonly DroppedRequests[];
  snapshotRequests: readonly SnapshotSendRequest[];
  restore: SnapshotMeta | undefined;
  transfer: LeaderTransferResult | undefined;
  promotions: readonly PromotionResult[];
}

/**
 * For each member, the highest sequence number of the proposals that it has forwarded, and the process incarnation that
 * the number belongs to. The leader uses it to detect duplicates.
 */
export type SeenProposalSequences = LazyMap<ReplicaId, { incarnation: number; sequence: number }>;

/**
 * A leadership transfer in progress. The record is kept after this replica steps down, until the next leader is known.
 */
export interface PendingLeaderTransfer {
  readonly target: ReplicaId;
  readonly deadlineMs: TimeMs;
  /** TimeoutNow was sent to the target. */
  asked: boolean;
}

/**
 * State of one promotion. Kept until the leadership ends, so that the leader does not restart a promotion that failed.
 */
export interface PromotionProgress {
  readonly policy: PromotionPolicy;
  readonly deadlineMs: TimeMs;
  roundEnd: Index;
  roundSinceMs: TimeMs;
  /**
   * The number of consecutive catch-up rounds that the member finished in time and with a small lag (see
   * `advancePromotion` in promotion.ts).
   */
  goodRounds: number;
  /** Log index of the membership change that promotes the member; 0 until it is appended. */
  appendedAt: Index;
  /** The promotion failed. The leader does not retry it. */
  gaveUp: boolean;
}

/** `RaftDeps` without the log fields of `start`, because the constructor gets the log as an argument. */
type StateDeps = Omit<RaftDeps, "start"> & {
  readonly start: Pick<RaftStartState, "hardState" | "membership" | "snapshot">;
};

/** All mutable state of one replica's Raft core. */
export class RaftState {
  /**
   * Distinguishes `RaftState` from `PackedRaftState`, the compact form that a quiesced replica keeps to save memory.
   * Packing (row.ts) must account for every field below.
   */
  readonly packed = false;
  /** Only `reconfigure` replaces the configuration. */
  config: RaftConfig;
  readonly shardId: ShardId;
  readonly id: ReplicaId;
  readonly reader: LogReader;
  readonly random: () => number;
  readonly lostMs: () => number;
  /**
   * The part of `lostMs` that has already been added to the election deadline and the contact times. `lostMs` is the
   * total time for which this process was stalled.
   */
  excusedMs: number;
  readonly crc32: Crc32;
  readonly log: RaftLog;
  counters: Counters = {
    campaignsLaunched: 0,
    campaignsSkipped: 0,
    replicationsRejected: 0,
    snapshotsRejected: 0,
    malformed: 0,
    contradictory: 0,
    impossible: 0,
    lowerTerm: 0,
    removedSender: 0,
    lowerLineage: 0,
    duplicateProposal: 0,
  };

  nowMs: TimeMs;
  role: RaftRole = "follower";
  term: Term;
  vote: ReplicaId;
  leaderId: ReplicaId = 0;
  /** The membership that this replica has applied. */
  membership: Membership;
  /** This replica is a voter of `membership`. */
  isVoter = false;
  /** Members that count towards quorums: voters and witnesses of `membership`. */
  voterIds: readonly ReplicaId[] = [];
  /**
   * The lineage that this replica sends with every message; it never decreases. Until a joining replica has applied the
   * entry that adds it, the replica adopts a higher lineage from the messages that it receives.
   */
  lineage: number;
  /** Newest local snapshot, for peers that need compacted entries. */
  snapshot: SnapshotMeta | undefined;

  /**
   * The `durable…` fields are the term and vote that are durable. The `handed…` fields are the values that were handed
   * to the log store with the last update, and may not be durable yet.
   */
  durableTerm: Term;
  durableVote: ReplicaId;
  handedTerm: Term;
  handedVote: ReplicaId;
  handedCommit: Index;
  sequence = 0;
  /** Candidate that gets this replica's vote as soon as the vote is durable; 0 = none. */
  owedVote: ReplicaId = 0;

  quiesced = false;

  /** This replica campaigns only if no other member wins (`setAvoidsLeadership` in timers.ts). */
  avoidsLeadership = false;
  /**
   * The term in which the leader sent TimeoutNow, if that message arrived before this replica had applied the pending
   * membership change. The campaign then starts when the change is applied. 0 = none.
   */
  askedTerm: Term = 0;
  electionDeadlineMs: TimeMs = 0;
  leaderContactMs: TimeMs = Number.NEGATIVE_INFINITY;
  /** Time since which this replica has known no leader. Only valid while `leaderId` is 0. */
  leaderlessSinceMs: TimeMs;
  /** Voters and witnesses that answered a campaign since `leaderlessSinceMs`, with the time of their last answer. */
  readonly answeredMs = new LazyMap<ReplicaId, TimeMs>();
  readonly votes = new LazyMap<ReplicaId, boolean>();

  /** Highest index at which this log is known to match the leader's log in this term. */
  verified: Index = 0;
  /** True while this replica still owes the leader an acknowledgement of the index `verified`. */
  ackOwed = false;
  ackedIndex: Index = 0;

  /** The replication progress of every other member. Empty unless this replica is the leader. */
  peers = new LazyMap<ReplicaId, Progress>();
  /** Index of the first entry of the leader's term. */
  termStart: Index = 0;
  heartbeatDueMs: TimeMs = 0;
  /**
   * True on a leader without check-quorum that has lost contact with its quorum. Such a leader sends heartbeats only
   * rarely (timers.ts).
   */
  cutOff = false;
  /**
   * Time of the leader's last activity, such as a write or a read. The shard quiesces `quiesceAfterMs` later at the
   * earliest.
   */
  activeMs: TimeMs = 0;
  /**
   * Time at which the leader was elected or woke up. That moment counts as contact with every member, so that
   * check-quorum gives the members an election timeout to answer.
   */
  contactSinceMs: TimeMs = Number.NEGATIVE_INFINITY;
  replicateDue = false;
  /**
   * True if the leader's last output (`takeOutput`) did not send the new commit index to every peer. The next output
   * must send it, in an empty message if there are no entries.
   */
  commitWaited = false;
  /** The highest sequence number that each member has forwarded to this leader in this term, to detect duplicates. */
  forwardedSeen: SeenProposalSequences = new LazyMap();
  readonly reads = new ReadQueue();
  readonly metadataBlocks = new WitnessBlockCache();

  transfer: PendingLeaderTransfer | undefined;
  /**
   * Until this time, a replica that knows no leader assumes that a leadership transfer is in progress, and that it will
   * soon learn of the new leader. Reset when a leader is known.
   */
  successorDueMs: TimeMs = Number.NEGATIVE_INFINITY;
  /** When the first successor of a failed leader may campaign (succession.ts). Reset when a leader is known. */
  successionStartMs: TimeMs = Number.NEGATIVE_INFINITY;
  /** The last pre-vote request that this follower has ignored for its leader's sake, and when it arrived. */
  ignoredPreVote: { readonly message: PreVoteMessage; readonly atMs: TimeMs } | undefined;
  /** The promotions of non-voting members to voters. Empty unless this replica is the leader. */
  readonly promotions = new LazyMap<ReplicaId, PromotionProgress>();
  /**
   * Members that were requested as voters but joined as non-voting members (reconfig.ts). The leader promotes them
   * automatically (promotion.ts). The set has only the additions that this replica has applied since its last start.
   */
  readonly joining = new Set<ReplicaId>();
  /**
   * On a leader: `leaseRound` is the number of the newest lease request, and `leaseAsked` has the send times of the
   * recent requests.
   */
  leaseRound = 0;
  leaseAsked = new LazyMap<number, TimeMs>();
  /**
   * On a leader: true if it must not use a read lease for the rest of this term, because it has sent TimeoutNow. The
   * target of that message may be elected before the lease expires.
   */
  leaseBarred = false;
  /** On a voter: when the read lease that it granted to a leader expires. It grants no vote before this time. */
  promisedUntilMs: TimeMs;

  /** On a leader: true while it refuses proposals because of its own or a voter's memory use (memory-limit.ts). */
  memoryLimited = false;
  /** On a follower: the last report to the leader said that this replica's memory is nearly full. */
  memoryReported = false;
  /** The last term in which this replica was leader, and the proposals forwarded to it in that term. */
  ledBefore: { readonly term: Term; readonly seen: SeenProposalSequences } | undefined;

  /** Snapshot to which the log was reset and which the state machine has not restored yet. */
  restoring: SnapshotMeta | undefined;
  /** Received snapshot that the next update must record. */
  unsavedSnapshot: SnapshotMeta | undefined;
  removed: "removed" | "superseded" | undefined;
  blockedReason: CannotLeadOrFollowReason | undefined;
  /** The `reported…` fields are the values of `leaderId`, `term` and `removed` as of the last output. */
  reportedLeaderId: ReplicaId = 0;
  reportedTerm: Term;
  reportedRemoved: "removed" | "superseded" | undefined;
  readonly noticesSentMs = new LazyMap<ReplicaId, TimeMs>();
  readonly out: OutputBuffer = {
    messages: EMPTY_LIST,
    waiting: EMPTY_LIST,
    readStates: EMPTY_LIST,
    dropped: EMPTY_LIST,
    snapshotRequests: EMPTY_LIST,
    restore: undefined,
    transfer: undefined,
    promotions: EMPTY_LIST,
  };

  constructor(deps: StateDeps, log: RaftLog) {
    const { config, start } = deps;
    this.config = config;
    this.shardId = config.shardId;
    this.id = config.replicaId;
    this.reader = deps.reader;
    this.random = deps.random;
    this.lostMs = deps.lostMs ?? (() => 0);
    this.excusedMs = this.lostMs();
    this.crc32 = deps.crc32;
    this.nowMs = deps.nowMs;
    this.leaderlessSinceMs = deps.nowMs;
    // Granted read leases are not stored on disk. After a restart with lease reads enabled, assume that this replica
    // granted a lease just before, and do not vote for one election timeout.
    this.promisedUntilMs = this.nowMs + (config.leaseRead === undefined ? 0 : config.electionTimeoutMs);
    this.term = start.hardState.term;
    this.vote = start.hardState.vote;
    this.reportedTerm = this.term;
    this.durableTerm = this.handedTerm = this.term;
    this.durableVote = this.handedVote = this.vote;
    this.handedCommit = start.hardState.commit;
    this.membership = start.membership;
    this.lineage = start.membership.lineage;
    this.snapshot = start.snapshot;
    this.log = log;
  }

  get busyBytesMax(): number {
    return this.config.busyBytesMax ?? DEFAULT_BUSY_LOG_BYTES_MAX;
  }

  /** Returns the replication progress of another member. Must be called only on a leader. */
  peer(id: ReplicaId): Progress {
    return defined(this.peers.get(id), "a leader knows the progress of every member");
  }

  /**
   * Returns the term at `index`, from memory or disk, or undefined if that entry is compacted. `index` must not exceed
   * `log.last`.
   */
  termAt(index: Index): Term | undefined {
    assert(index <= this.log.last, "the disk may still hold what was removed from the log");
    return this.log.term(index) ?? this.reader.term(index);
  }
}

/** Creates the log of a starting replica from its recovered state. */
export function createInitialLog({ config, start }: RaftDeps): RaftLog {
  return new RaftLog({
    first: start.first,
    precedingTerm: start.precedingTerm,
    last: start.last,
    applied: start.applied,
    commit: Math.max(start.hardState.commit, start.held),
    blocks: start.blocks,
    blocksPrecedingTerm: appliedTerm(start),
    cacheBytesMax: config.cacheBytesMax,
  });
}

function appliedTerm({ applied, snapshot, first, precedingTerm }: RaftStartState): Term {
  if (applied === snapshot?.index) return snapshot.term;
  assert(applied === first - 1, "a state machine starts from a snapshot, or with the log");
  return precedingTerm;
}
