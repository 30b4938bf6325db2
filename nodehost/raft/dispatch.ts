/**
 * Handles every incoming message in a fixed order: range check, removal notices, removed senders, lineage, term, and
 * then the handler in `MESSAGE_HANDLERS_BY_ROLE`. The table has a cell for every role and message type; the compiler
 * reports a missing one.
 */
import {
  type CommitNewsMessage,
  type HeartbeatMessage,
  type HeartbeatRespMessage,
  type InstallSnapshotMessage,
  type LeaseAskMessage,
  type LeaseGrantMessage,
  type LogAheadMessage,
  type MemoryReportMessage,
  type Message,
  MessageType,
  type PreVoteMessage,
  type PreVoteRespMessage,
  type ProposeMessage,
  type ProposeRefusedMessage,
  type QuiesceMessage,
  type ReadIndexMessage,
  type ReadIndexRespMessage,
  type RemovedNoticeMessage,
  type ReplicateMessage,
  type ReplicateRespMessage,
  type SupersededMessage,
  type TimeoutNowMessage,
  type VoteMessage,
  type VoteRespMessage,
} from "../../shared/raft/message.js";
import { handleLogAheadOfCandidate, recordTimeOfVoteResponse, recordWitnessMismatch } from "./blocked-reason.js";
import { handleCommitIndexExchange } from "./commit-exchange.js";
import {
  handlePreVote,
  handlePreVoteResp,
  handleTimeoutNow,
  handleVote,
  handleVoteResp,
  isLeaderSticky,
  refusePreVote,
  refuseVote,
} from "./election.js";
import { handleHeartbeat, handleInstallSnapshot, handleReplicate } from "./follower.js";
import { handleLeaseAsk, handleLeaseGrant, isVotingBarredByLease } from "./lease.js";
import { handleRemovalNotice, rejectIfLineageOutdated, rejectIfSenderRemoved } from "./membership.js";
import { handleMemoryReport } from "./memory-limit.js";
import { handlePropose, handleProposeAfterStepDown, handleProposeRefused } from "./proposals.js";
import { endsQuiescence, handleQuiesce, wake } from "./quiesce.js";
import { handleReadIndex, handleReadIndexResp } from "./readindex.js";
import { handleHeartbeatResp, handleReplicateResp } from "./replication.js";
import { becomeFollower, scheduleCampaignRetry } from "./roles.js";
import { sendHeartbeatResp } from "./send.js";
import type { RaftState } from "./state.js";
import { keepIgnoredPreVote } from "./succession.js";
import { expectNewLeaderAfterTransfer } from "./transfer.js";
import type { RaftRole } from "./types.js";
import { isWellFormedMessage } from "./validate.js";

interface MessageByType {
  [MessageType.PreVote]: PreVoteMessage;
  [MessageType.PreVoteResp]: PreVoteRespMessage;
  [MessageType.Vote]: VoteMessage;
  [MessageType.VoteResp]: VoteRespMessage;
  [MessageType.Replicate]: ReplicateMessage;
  [MessageType.ReplicateResp]: ReplicateRespMessage;
  [MessageType.Heartbeat]: HeartbeatMessage;
  [MessageType.HeartbeatResp]: HeartbeatRespMessage;
  [MessageType.InstallSnapshot]: InstallSnapshotMessage;
  [MessageType.ReadIndex]: ReadIndexMessage;
  [MessageType.ReadIndexResp]: ReadIndexRespMessage;
  [MessageType.Propose]: ProposeMessage;
  [MessageType.ProposeRefused]: ProposeRefusedMessage;
  [MessageType.MemoryReport]: MemoryReportMessage;
  [MessageType.LeaseAsk]: LeaseAskMessage;
  [MessageType.LeaseGrant]: LeaseGrantMessage;
  [MessageType.LogAhead]: LogAheadMessage;
  [MessageType.Quiesce]: QuiesceMessage;
  [MessageType.TimeoutNow]: TimeoutNowMessage;
  [MessageType.RemovedNotice]: RemovedNoticeMessage;
  [MessageType.Superseded]: SupersededMessage;
  [MessageType.CommitNews]: CommitNewsMessage;
}

type Handler<M> = (s: RaftState, m: M) => void;
type Cell<M> = Handler<M> | "ignore" | "impossible";
type Row = { readonly [T in MessageType]: Cell<MessageByType[T]> };

/** Message types that every role handles alike. */
const ALL: Pick<Row, 1 | 3 | 15 | 16 | 18 | 26 | 27> = {
  [MessageType.PreVote]: handlePreVote,
  [MessageType.Vote]: handleVote,
  [MessageType.ProposeRefused]: handleProposeRefused,
  [MessageType.RemovedNotice]: handleRemovalNotice,
  [MessageType.Superseded]: handleRemovalNotice,
  [MessageType.LogAhead]: handleLogAheadOfCandidate,
  [MessageType.CommitNews]: handleCommitIndexExchange,
};

const FOLLOWER: Row = {
  ...ALL,
  [MessageType.PreVoteResp]: "ignore",
  [MessageType.VoteResp]: "ignore",
  [MessageType.Replicate]: handleReplicate,
  [MessageType.ReplicateResp]: "ignore",
  [MessageType.Heartbeat]: handleHeartbeat,
  [MessageType.HeartbeatResp]: "ignore",
  [MessageType.InstallSnapshot]: handleInstallSnapshot,
  [MessageType.ReadIndex]: "ignore",
  [MessageType.ReadIndexResp]: handleReadIndexResp,
  [MessageType.Propose]: handleProposeAfterStepDown,
  [MessageType.TimeoutNow]: handleTimeoutNow,
  [MessageType.MemoryReport]: "ignore",
  [MessageType.LeaseAsk]: handleLeaseAsk,
  [MessageType.LeaseGrant]: "ignore",
  [MessageType.Quiesce]: handleQuiesce,
};

/** Handler per role and message type. Exported for the test that checks every cell. */
export const MESSAGE_HANDLERS_BY_ROLE: Readonly<Record<RaftRole, Row>> = {
  follower: FOLLOWER,
  preCandidate: {
    ...FOLLOWER,
    [MessageType.PreVoteResp]: handlePreVoteResp,
    [MessageType.TimeoutNow]: "ignore",
  },
  candidate: {
    ...FOLLOWER,
    [MessageType.VoteResp]: handleVoteResp,
    [MessageType.ReplicateResp]: "impossible",
    [MessageType.HeartbeatResp]: "impossible",
    [MessageType.ReadIndex]: "impossible",
    [MessageType.Propose]: "impossible",
    [MessageType.TimeoutNow]: "ignore",
    [MessageType.MemoryReport]: "impossible",
    [MessageType.LeaseGrant]: "impossible",
  },
  leader: {
    ...ALL,
    [MessageType.PreVoteResp]: "ignore",
    [MessageType.VoteResp]: "ignore",
    [MessageType.Replicate]: "impossible",
    [MessageType.ReplicateResp]: handleReplicateResp,
    [MessageType.Heartbeat]: "impossible",
    [MessageType.HeartbeatResp]: handleHeartbeatResp,
    [MessageType.InstallSnapshot]: "impossible",
    [MessageType.ReadIndex]: handleReadIndex,
    [MessageType.ReadIndexResp]: "ignore",
    [MessageType.Propose]: handlePropose,
    [MessageType.TimeoutNow]: "ignore",
    [MessageType.MemoryReport]: handleMemoryReport,
    [MessageType.LeaseAsk]: "impossible",
    [MessageType.LeaseGrant]: handleLeaseGrant,
    [MessageType.Quiesce]: "impossible",
  },
};

/** Validates a message from another replica, and passes it to the handler for this replica's role. */
export function receive(s: RaftState, m: Message): void {
  if (!isWellFormedMessage(s, m)) {
    s.counters.malformed += 1;
    recordWitnessMismatch(s, m);
    return;
  }
  if (m.type === MessageType.RemovedNotice || m.type === MessageType.Superseded) {
    if (!s.membership.removed.has(m.from)) handleRemovalNotice(s, m);
    return;
  }
  if (rejectIfSenderRemoved(s, m) || rejectIfLineageOutdated(s, m)) return;
  if (m.type === MessageType.CommitNews) {
    handleCommitIndexExchange(s, m);
    return;
  }
  if (s.leaderId === 0) recordTimeOfVoteResponse(s, m);
  if (s.quiesced && endsQuiescence(s, m)) wake(s);
  if (!passesTermRule(s, m)) return;
  call(s, MESSAGE_HANDLERS_BY_ROLE[s.role], m.type, m);
}

function call<T extends MessageType>(
  s: RaftState,
  row: { readonly [K in T]: Cell<MessageByType[K]> },
  type: T,
  m: MessageByType[T],
): void {
  const cell: Cell<MessageByType[T]> = row[type];
  if (cell === "ignore") return;
  if (cell === "impossible") s.counters.impossible += 1;
  else cell(s, m);
}

/**
 * Applies Raft's term rule: adopts a higher term, and answers or ignores a message that has a lower term. Returns true
 * if the message must still be handled in its term.
 */
function passesTermRule(s: RaftState, m: Message): boolean {
  if ((m.type === MessageType.Vote && !m.transfer) || m.type === MessageType.PreVote) {
    if (m.term >= s.term && (isVotingBarredByLease(s) || isLeaderSticky(s, m.from))) {
      if (m.type === MessageType.PreVote) keepIgnoredPreVote(s, m);
      return false;
    }
  }
  if (m.term === s.term) return true;
  if (m.term < s.term) {
    s.counters.lowerTerm += 1;
    answerLowerTerm(s, m);
    return false;
  }
  if (m.type === MessageType.PreVote) return true;
  if (m.type === MessageType.PreVoteResp && m.granted) return true;
  const isLate = isCampaign(s) && (m.type === MessageType.PreVoteResp || m.type === MessageType.VoteResp);
  becomeFollower(s, m.term, 0);
  // ProposeRefused with a higher term comes from a former leader, so expect a new leader soon. This replica cannot rely
  // on the successor's vote request to announce the change of leader: that request can arrive after the refusal, and a
  // non-voting member gets no vote request at all.
  if (m.type === MessageType.ProposeRefused) expectNewLeaderAfterTransfer(s);
  // This replica's campaign was answered with a newer term, so retry it soon. Do this only with pre-vote: a pre-vote
  // leaves the term unchanged, whereas without pre-vote every quick retry would raise the term again.
  if (isLate && s.config.preVote) scheduleCampaignRetry(s);
  return true;
}

function isCampaign(s: RaftState): boolean {
  return s.role === "preCandidate" || s.role === "candidate";
}

/**
 * Tells an outdated leader or candidate the current term, so that it rejoins (P16 in docs/internals/pitfalls.md). Also
 * tells the sender of a forwarded proposal whether it can retry.
 */
function answerLowerTerm(s: RaftState, m: Message): void {
  if (m.type === MessageType.PreVote) refusePreVote(s, m.from);
  else if (m.type === MessageType.Vote) refuseVote(s, m.from);
  else if (m.type === MessageType.Propose) handleProposeAfterStepDown(s, m);
  // The refusal of a forwarded proposal stays valid in any later term, because a proposal is forwarded only once. Such
  // a late refusal is normal during a leadership transfer: the leader refuses proposals and also sends TimeoutNow, so
  // the transfer's target may already be a candidate in the next term when the refusal arrives.
  else if (m.type === MessageType.ProposeRefused) handleProposeRefused(s, m);
  else if (m.type === MessageType.Replicate || m.type === MessageType.Heartbeat || m.type === MessageType.Quiesce) {
    sendHeartbeatResp(s, m.from, 0);
  }
}
