/**
 * All messages between replicas. The Raft core gets no other input from peers.
 *
 * `term` is the sender's term when the message was created, except in PreVote, where it is the term in which the sender
 * would campaign. Forwarded requests (Propose, ReadIndex) have the term of the leader that they are sent to. A leader
 * drops forwarded requests whose term differs from its own, so that a late duplicate is never appended twice.
 */

import type { Index, ReplicaId, RequestKey, ShardId, Term } from "../types/ids.js";
import type { Membership } from "../types/membership.js";
import type { BlockBody, EntryBlock } from "./block.js";

/** The numbers that identify the kinds of Raft messages between replicas. */
export const MessageType = {
  PreVote: 1,
  PreVoteResp: 2,
  Vote: 3,
  VoteResp: 4,
  Replicate: 5,
  ReplicateResp: 6,
  Heartbeat: 7,
  HeartbeatResp: 8,
  InstallSnapshot: 9,
  ReadIndex: 10,
  ReadIndexResp: 11,
  Propose: 12,
  // 13 is retired.
  TimeoutNow: 14,
  RemovedNotice: 15,
  Superseded: 16,
  Quiesce: 17,
  ProposeRefused: 18,
  MemoryReport: 19,
  LeaseAsk: 20,
  LeaseGrant: 21,
  LogAhead: 26,
  CommitNews: 27,
} as const;
export type MessageType = (typeof MessageType)[keyof typeof MessageType];

/**
 * The numbers that identify the kinds of messages between hosts about their replicas. These messages never reach a Raft
 * core. No number may also occur in `MessageType`.
 */
export const HostMessageType = {
  IdentityQuery: 24,
  RecallResp: 25,
  ApplyQuery: 28,
  ApplyResp: 29,
} as const;
export type HostMessageType = (typeof HostMessageType)[keyof typeof HostMessageType];

interface Header<T extends MessageType | HostMessageType> {
  readonly type: T;
  readonly shardId: ShardId;
  readonly from: ReplicaId;
  readonly to: ReplicaId;
  readonly term: Term;
  /**
   * Lineage of the sender's membership. If it is lower than the receiver's lineage, the receiver answers with a
   * Superseded message.
   */
  readonly lineage: number;
}

/** Asks whether the receiver would vote for the sender in `term`. Does not change the receiver's state. */
export interface PreVoteMessage extends Header<typeof MessageType.PreVote> {
  readonly lastIndex: Index;
  readonly lastTerm: Term;
}
/** The answer to PreVote. If granted, `term` is the term of the request. If refused, it is the responder's own term. */
export interface PreVoteRespMessage extends Header<typeof MessageType.PreVoteResp> {
  readonly granted: boolean;
}
export interface VoteMessage extends Header<typeof MessageType.Vote> {
  readonly lastIndex: Index;
  readonly lastTerm: Term;
  /**
   * True if the leader requested this election (TimeoutNow). Voters then consider the request even though they have a
   * current leader.
   */
  readonly transfer: boolean;
}
export interface VoteRespMessage extends Header<typeof MessageType.VoteResp> {
  readonly granted: boolean;
}
/**
 * AppendEntries: carries the entries after (prevIndex, prevTerm). The blocks are contiguous, and begin exactly at
 * prevIndex + 1. The bytes of the first block, and only of that block, may contain earlier entries. The block is then
 * clipped, which means that those entries do not count (see block.ts).
 */
export interface ReplicateMessage extends Header<typeof MessageType.Replicate> {
  readonly prevIndex: Index;
  readonly prevTerm: Term;
  readonly commit: Index;
  readonly blocks: readonly EntryBlock[];
}
export interface ReplicateRespMessage extends Header<typeof MessageType.ReplicateResp> {
  /** If accepted: the highest durable index verified to match the leader's log. If rejected: the rejected prevIndex. */
  readonly index: Index;
  readonly rejected: boolean;
  /**
   * The meaning depends on `rejected`:
   * - If rejected: the highest index at which the two logs might agree. `hintTerm` is the term of the responder's entry
   *   at that index.
   * - If accepted: normally 0. If the responder is still restoring a snapshot, it is the index of that snapshot.
   */
  readonly hintIndex: Index;
  readonly hintTerm: Term;
}
/**
 * The leader's heartbeat. `commit` never exceeds the receiver's match index. A `round` above 0 numbers a batch of
 * ReadIndex requests, and is unique within the term. The response to the heartbeat then confirms the leadership for
 * that batch.
 */
export interface HeartbeatMessage extends Header<typeof MessageType.Heartbeat> {
  readonly commit: Index;
  readonly round: number;
}
export interface HeartbeatRespMessage extends Header<typeof MessageType.HeartbeatResp> {
  readonly round: number;
}
/**
 * Installs a snapshot. It travels over the snapshot connection, separately from other messages, and reaches the
 * receiver's Raft core only after all snapshot files are synced and renamed.
 */
export interface InstallSnapshotMessage extends Header<typeof MessageType.InstallSnapshot> {
  readonly snapshot: SnapshotMeta;
}
export interface ReadIndexMessage extends Header<typeof MessageType.ReadIndex> {
  readonly key: RequestKey;
}
/**
 * The answer to ReadIndex. An `index` of 0 means that the request was refused and must be retried, because the leader's
 * queue of reads is full.
 */
export interface ReadIndexRespMessage extends Header<typeof MessageType.ReadIndexResp> {
  readonly key: RequestKey;
  readonly index: Index;
}
/** Proposals that a follower forwards to its leader. */
export interface ProposeMessage extends Header<typeof MessageType.Propose> {
  readonly body: BlockBody;
}
/**
 * Why a leader did not append a forwarded proposal. A reason is encoded as its position in this list, so new reasons
 * must be added at the end.
 */
export const PROPOSAL_REFUSAL_REASONS = [
  "busy",
  "configChangePending",
  "transferring",
  "leaderChanged",
  "notCaughtUp",
  "unsafe",
] as const;
export type RefusalReason = (typeof PROPOSAL_REFUSAL_REASONS)[number];
/**
 * Tells a follower that the leader has not appended proposals that the follower forwarded. These proposals come from
 * the given `incarnation`, and have the sequence numbers [firstSequence, firstSequence + count).
 */
export interface ProposeRefusedMessage extends Header<typeof MessageType.ProposeRefused> {
  readonly incarnation: number;
  readonly firstSequence: number;
  readonly count: number;
  readonly reason: RefusalReason;
}
/** Reports the size of the sender's entries in memory that are not yet both applied and durable. */
export interface MemoryReportMessage extends Header<typeof MessageType.MemoryReport> {
  readonly bytes: number;
}
/**
 * Asks the receiver for a leader lease: a promise not to vote for another candidate for one election timeout. `round`
 * numbers the request, and is unique within the term.
 */
export interface LeaseAskMessage extends Header<typeof MessageType.LeaseAsk> {
  readonly round: number;
}
/**
 * Grants a lease. The sender will not vote for another candidate for `promiseMs`, measured on its own clock from when
 * it received the request.
 */
export interface LeaseGrantMessage extends Header<typeof MessageType.LeaseGrant> {
  readonly round: number;
  readonly promiseMs: number;
}
/** Tells the target of a leadership transfer to start an election immediately. */
export interface TimeoutNowMessage extends Header<typeof MessageType.TimeoutNow> {}
/**
 * Tells the receiver that it was removed from this shard. The sender knows this because the membership that it has
 * applied lists the receiver's id as removed.
 */
export interface RemovedNoticeMessage extends Header<typeof MessageType.RemovedNotice> {}
/** Tells the receiver to fence itself, because its membership has a lower lineage than the sender's (`lineage`). */
export interface SupersededMessage extends Header<typeof MessageType.Superseded> {}

/**
 * The leader quiesces the idle shard, and stops sending heartbeats. Its whole log, which ends at `index`, is committed.
 */
export interface QuiesceMessage extends Header<typeof MessageType.Quiesce> {
  readonly index: Index;
}

/**
 * Sent along with a refused vote if the sender's log is ahead of the candidate's. It gives the end of the sender's log,
 * and is used only for diagnosis.
 */
export interface LogAheadMessage extends Header<typeof MessageType.LogAhead> {
  readonly lastIndex: Index;
  readonly lastTerm: Term;
}

/**
 * Announces that the entry at `index` is committed and has the term `entryTerm`. This fact stays true in later terms,
 * so it is valid regardless of the message's own `term`. A receiver that knows a higher commit index answers with that
 * index.
 */
export interface CommitNewsMessage extends Header<typeof MessageType.CommitNews> {
  readonly index: Index;
  readonly entryTerm: Term;
}

/** Any Raft message between two replicas. */
export type Message =
  | PreVoteMessage
  | PreVoteRespMessage
  | VoteMessage
  | VoteRespMessage
  | ReplicateMessage
  | ReplicateRespMessage
  | HeartbeatMessage
  | HeartbeatRespMessage
  | InstallSnapshotMessage
  | ReadIndexMessage
  | ReadIndexRespMessage
  | ProposeMessage
  | ProposeRefusedMessage
  | MemoryReportMessage
  | LeaseAskMessage
  | LeaseGrantMessage
  | TimeoutNowMessage
  | RemovedNoticeMessage
  | SupersededMessage
  | QuiesceMessage
  | LogAheadMessage
  | CommitNewsMessage;

/**
 * Asks another member: "have you seen my replica with a different data directory?" If the member has, the votes and
 * acknowledgements that the sender stored in that directory are lost. At each start, a replica sends this query to all
 * other members until they answer.
 */
export interface IdentityQueryMessage extends Header<typeof HostMessageType.IdentityQuery> {
  /** Identifies this start of the replica, so that answers to an earlier start are ignored. Below 2^48. */
  readonly nonce: number;
}
/**
 * The possible answers to an IdentityQuery. An answer is encoded as its position in this list, so new answers must be
 * added at the end.
 */
export const IDENTITY_VERDICTS = [
  /**
   * The responder has not seen the replica with another data directory, and has itself neither voted nor acknowledged
   * anything.
   */
  "unknown",
  /**
   * The responder has not seen the replica with another data directory, but has itself already taken part in the shard.
   */
  "unknownButActive",
  /** The responder has seen the replica with another data directory, whose votes and acknowledgements are lost. */
  "known",
  /** The replica was removed from the shard. */
  "removed",
] as const;
export type IdentityVerdict = (typeof IDENTITY_VERDICTS)[number];
/** The answer to an IdentityQuery: whether the responder has seen the asking replica with another data directory. */
export interface IdentityRespMessage extends Header<typeof HostMessageType.RecallResp> {
  /**
   * The nonce of the IdentityQuery. It is 0 if this answer is sent without a query. That happens when the responder
   * refuses a message, because it has seen that message's sender with another data directory.
   */
  readonly nonce: number;
  readonly verdict: IdentityVerdict;
}

/**
 * Asks a voter how well its state machine keeps up. A replica sends this query if its own state machine lags or is
 * damaged, or if the replica is not ready to lead.
 */
export interface ApplyQueryMessage extends Header<typeof HostMessageType.ApplyQuery> {}
/** The answer to an ApplyQuery: how well the sender's state machine keeps up. */
export interface ApplyRespMessage extends Header<typeof HostMessageType.ApplyResp> {
  readonly applied: Index;
  /** How long committed entries have recently waited until they were applied. */
  readonly delayMs: number;
  /**
   * False if the sender would be a bad leader, for example because it lacks free space or is still starting, or if it
   * avoids leadership.
   */
  readonly mayLead: boolean;
}

/** Any message that hosts exchange about their replicas without passing it to a Raft core. */
export type HostMessage = IdentityQueryMessage | IdentityRespMessage | ApplyQueryMessage | ApplyRespMessage;
/**
 * All messages that hosts send about replicas on the connection for Raft messages, as opposed to snapshot transfers.
 */
export type WireMessage = Message | HostMessage;

/** Position, membership and file of a snapshot. */
export interface SnapshotMeta {
  readonly shardId: ShardId;
  /** The replica that created the snapshot. */
  readonly replicaId: ReplicaId;
  readonly index: Index;
  readonly term: Term;
  /** Membership at `index`. */
  readonly membership: Membership;
  /** Size of the snapshot file. 0 for the snapshot of a witness, which has no file. */
  readonly sizeBytes: number;
  /** Name of the snapshot's directory within the replica's snapshot directory; "" if there is no file. */
  readonly directory: string;
}

/** True for a snapshot taken by or sent to a witness: position and membership, but no state, sessions or file. */
export function isWitnessSnapshot(meta: SnapshotMeta): boolean {
  return meta.sizeBytes === 0;
}

/** Returns the form of a snapshot that is sent to a witness: position and membership, but no file. */
export function toWitnessSnapshotMeta(meta: SnapshotMeta): SnapshotMeta {
  return { ...meta, sizeBytes: 0, directory: "" };
}

/** The durable Raft state of a replica. Every write-ahead log record that appends entries includes this state. */
export interface HardState {
  readonly term: Term;
  /** The replica that got this replica's vote in this term, or 0 if it has not voted. */
  readonly vote: ReplicaId;
  readonly commit: Index;
}
