/**
 * All messages between replicas. The Raft core gets no other input from peers.
 *
 * `term` is the sender's term when the message was created, except in PreVote, where it is the term of the possible
 * campaign. Forwarded requests (Propose, ReadIndex) have the term of the leader that they are sent to. A leader of
 * another term drops them, so that a late duplicate is never appended twice.
 */

import type { Index, ReplicaId, RequestKey, ShardId, Term } from "../types/ids.js";
import type { Membership } from "../types/membership.js";
import type { BlockBody, EntryBlock } from "./block.js";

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
  ProposeDropped: 13,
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
 * Messages between hosts about their replicas. They never reach a Raft core. Their numbers must differ from
 * MessageType.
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
  /** Lineage of the sender's membership. If it is lower than the receiver's, the answer is Superseded. */
  readonly lineage: number;
}

/** Asks whether the receiver would vote for the sender in `term`. Does not change the receiver's state. */
export interface PreVoteMessage extends Header<typeof MessageType.PreVote> {
  readonly lastIndex: Index;
  readonly lastTerm: Term;
}
/** If granted, `term` is the term of the request; if refused, the receiver's own. */
export interface PreVoteRespMessage extends Header<typeof MessageType.PreVoteResp> {
  readonly granted: boolean;
}
export interface VoteMessage extends Header<typeof MessageType.Vote> {
  readonly lastIndex: Index;
  readonly lastTerm: Term;
  /** The leader has requested this campaign (TimeoutNow), so voters ignore that they have a leader. */
  readonly transfer: boolean;
}
export interface VoteRespMessage extends Header<typeof MessageType.VoteResp> {
  readonly granted: boolean;
}
/**
 * Entries after (prevIndex, prevTerm). Blocks are contiguous, and their clipped ranges begin exactly at prevIndex + 1.
 * Only the unclipped bytes of the first block may begin earlier.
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
   * If rejected: the highest index at which the logs might agree, and this replica's term there. If accepted: the index
   * of the snapshot that a non-voting member is still restoring, otherwise 0. Versions before 0.3 send 0 and ignore it.
   */
  readonly hintIndex: Index;
  readonly hintTerm: Term;
}
/**
 * `commit` never exceeds the receiver's match index. With `round` > 0 the response confirms a ReadIndex round, whose
 * number is unique in the term.
 */
export interface HeartbeatMessage extends Header<typeof MessageType.Heartbeat> {
  readonly commit: Index;
  readonly round: number;
}
export interface HeartbeatRespMessage extends Header<typeof MessageType.HeartbeatResp> {
  readonly round: number;
}
/** Sent on the snapshot lane. It reaches the receiver's core only after all files are synced and renamed. */
export interface InstallSnapshotMessage extends Header<typeof MessageType.InstallSnapshot> {
  readonly snapshot: SnapshotMeta;
}
export interface ReadIndexMessage extends Header<typeof MessageType.ReadIndex> {
  readonly key: RequestKey;
}
/** `index` 0 means refused, because there is no leader here or it has committed nothing in its term yet: retry. */
export interface ReadIndexRespMessage extends Header<typeof MessageType.ReadIndexResp> {
  readonly key: RequestKey;
  readonly index: Index;
}
export interface ProposeMessage extends Header<typeof MessageType.Propose> {
  readonly body: BlockBody;
}
/**
 * The leader has not appended the proposals [firstSequence, firstSequence + count) of (to, incarnation). Version
 * 0.1.0 sends it while it opens a connection. Later versions only read it, and send ProposeRefused.
 */
export interface ProposeDroppedMessage extends Header<typeof MessageType.ProposeDropped> {
  readonly incarnation: number;
  readonly firstSequence: number;
  readonly count: number;
}
/** Why a leader did not append a forwarded proposal. Sent as the position in this list, so only append to it. */
export const REFUSAL_REASONS = [
  "busy",
  "configChangePending",
  "transferring",
  "leaderChanged",
  "notCaughtUp",
  "unsafe",
] as const;
export type RefusalReason = (typeof REFUSAL_REASONS)[number];
/** Refuses proposals like ProposeDropped, with the reason. */
export interface ProposeRefusedMessage extends Header<typeof MessageType.ProposeRefused> {
  readonly incarnation: number;
  readonly firstSequence: number;
  readonly count: number;
  readonly reason: RefusalReason;
}
/** Size of the sender's entries in memory that are not yet both applied and durable. */
export interface MemoryReportMessage extends Header<typeof MessageType.MemoryReport> {
  readonly bytes: number;
}
/**
 * Asks the receiver to promise not to vote for another candidate for one election timeout. `round` is unique in the
 * term.
 */
export interface LeaseAskMessage extends Header<typeof MessageType.LeaseAsk> {
  readonly round: number;
}
/** The promise lasts `promiseMs` from receipt of the request, on the sender's clock. */
export interface LeaseGrantMessage extends Header<typeof MessageType.LeaseGrant> {
  readonly round: number;
  readonly promiseMs: number;
}
export interface TimeoutNowMessage extends Header<typeof MessageType.TimeoutNow> {}
/** The receiver was removed from this shard: its id is in the removed set that the sender has applied. */
export interface RemovedNoticeMessage extends Header<typeof MessageType.RemovedNotice> {}
/** The receiver's membership has a lower lineage than the sender's (`lineage`): it must fence itself. */
export interface SupersededMessage extends Header<typeof MessageType.Superseded> {}

/** The leader becomes quiescent. Its whole log, which ends at `index`, is committed. */
export interface QuiesceMessage extends Header<typeof MessageType.Quiesce> {
  readonly index: Index;
}

/**
 * Sent with a refused vote: the end of the sender's log, which is ahead of the candidate's. Only for diagnosis.
 */
export interface LogAheadMessage extends Header<typeof MessageType.LogAhead> {
  readonly lastIndex: Index;
  readonly lastTerm: Term;
}

/**
 * The entry at `index` is committed and has term `entryTerm`. Valid whatever the term of the message. A receiver that
 * knows a higher commit index answers with it.
 */
export interface CommitNewsMessage extends Header<typeof MessageType.CommitNews> {
  readonly index: Index;
  readonly entryTerm: Term;
}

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
  | ProposeDroppedMessage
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
 * Asks another member whether it knows this replica on a different data directory than that of this connection. A
 * replica sends it to all other members at each start, until they answer.
 */
export interface RecallMessage extends Header<typeof HostMessageType.IdentityQuery> {
  /** Identifies this start of the replica, so that answers to an earlier start are ignored. Below 2^48. */
  readonly nonce: number;
}
/** Sent as the position in this list, so only append to it. */
export const RECALL_VERDICTS = [
  /** Not known on another directory, and this member has neither voted nor acknowledged anything. */
  "unknown",
  /** Not known on another directory, but this member has already taken part in the shard. */
  "unknownButActive",
  /** Known on another directory: the votes and acknowledgements given there are lost. */
  "known",
  /** The replica was removed from the shard. */
  "removed",
] as const;
export type RecallVerdict = (typeof RECALL_VERDICTS)[number];
export interface RecallRespMessage extends Header<typeof HostMessageType.RecallResp> {
  /**
   * Nonce of the IdentityQuery. 0 without a request: a message was refused, because its sender is known on another
   * directory.
   */
  readonly nonce: number;
  readonly verdict: RecallVerdict;
}

/**
 * Asks a voter how well its state machine keeps up. Sent by a replica whose own state machine lags. Needs wire version
 * 3.
 */
export interface ApplyQueryMessage extends Header<typeof HostMessageType.ApplyQuery> {}
export interface ApplyRespMessage extends Header<typeof HostMessageType.ApplyResp> {
  readonly applied: Index;
  /** How long committed entries have recently waited until they were applied. */
  readonly delayMs: number;
  /** False if the sender would be a bad leader, or does not want to lead. */
  readonly mayLead: boolean;
}

export type HostMessage = RecallMessage | RecallRespMessage | ApplyQueryMessage | ApplyRespMessage;
/** All messages on the message lane of a connection. */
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

/** The form of a snapshot that is sent to a witness. */
export function witnessSnapshot(meta: SnapshotMeta): SnapshotMeta {
  return { ...meta, sizeBytes: 0, directory: "" };
}

/** The durable Raft state of a replica. Every WAL record that appends entries includes it. */
export interface HardState {
  readonly term: Term;
  /** 0 if the replica has not voted in this term. */
  readonly vote: ReplicaId;
  readonly commit: Index;
}
