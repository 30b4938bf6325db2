/**
 * Elections: pre-vote, vote, and their responses. A replica votes at most once per term, only for a candidate whose log
 * is at least as complete as its own, and the vote counts only when it is durable (P07, R3, R10). Campaigns do not
 * disturb a live leader, unless that leader asked for a campaign with TimeoutNow (P15, P18). P numbers refer to
 * docs/internals/pitfalls.md, and R numbers to test/sim/raft/invariants.
 */

import {
  MessageType,
  type PreVoteMessage,
  type PreVoteRespMessage,
  type TimeoutNowMessage,
  type VoteMessage,
  type VoteRespMessage,
} from "../../shared/raft/message.js";
import type { ReplicaId } from "../../shared/types/ids.js";
import { isQuorum } from "../../shared/types/quorum.js";
import { sendLogAheadOfCandidate } from "./blocked-reason.js";
import { exchangeCommitIndex } from "./commit-exchange.js";
import { isVotingBarredByLease } from "./lease.js";
import {
  becomeCandidate,
  becomeFollower,
  becomeLeader,
  becomePreCandidate,
  canCampaign,
  giveVote,
  resetElectionTimer,
} from "./roles.js";
import { send } from "./send.js";
import type { RaftState } from "./state.js";
import { isSucceeding, reorderSuccessors, schedulePreVoteRepeat } from "./succession.js";
import { expectNewLeaderAfterTransfer } from "./transfer.js";

/**
 * Starts a campaign, with a pre-vote first if configured. Requires `canCampaign`. This replica may have granted a read
 * lease to a leader (lease.ts). While that lease may still be valid, the replica must not vote even for itself, and
 * waits another election timeout instead.
 */
export function startElection(s: RaftState): void {
  if (isVotingBarredByLease(s)) {
    resetElectionTimer(s);
    return;
  }
  const isRepeat = s.role === "preCandidate" && isSucceeding(s);
  if (!isRepeat) s.counters.campaignsLaunched += 1;
  exchangeCommitIndex(s);
  if (!s.config.preVote) {
    runForLeader(s, false);
    return;
  }
  becomePreCandidate(s);
  schedulePreVoteRepeat(s);
  s.votes.set(s.id, true);
  const { shardId, id: from, lineage } = s;
  const { last: lastIndex, lastTerm } = s.log;
  const term = s.term + 1;
  for (const to of s.voterIds) {
    if (to !== from) send(s, { type: MessageType.PreVote, shardId, from, to, term, lineage, lastIndex, lastTerm });
  }
  tallyVotes(s);
}

function runForLeader(s: RaftState, transfer: boolean): void {
  becomeCandidate(s);
  if (transfer) expectNewLeaderAfterTransfer(s);
  const { shardId, id: from, term, lineage } = s;
  const { last: lastIndex, lastTerm } = s.log;
  for (const to of s.voterIds) {
    if (to === from) continue;
    send(s, { type: MessageType.Vote, shardId, from, to, term, lineage, lastIndex, lastTerm, transfer });
  }
}

/**
 * Counts the votes of the current campaign. Also called when the membership changed or this replica's vote became
 * durable.
 */
export function tallyVotes(s: RaftState): void {
  if (s.role !== "candidate" && s.role !== "preCandidate") return;
  const hasWon = isQuorum(s.membership, (id) => s.votes.get(id) === true);
  const canWin = isQuorum(s.membership, (id) => s.votes.get(id) !== false);
  if (!canWin) becomeFollower(s, s.term, 0);
  else if (hasWon && s.role === "preCandidate") runForLeader(s, false);
  else if (hasWon && isVoteDurable(s)) becomeLeader(s);
}

/**
 * Leader stickiness: true if this replica must ignore the candidate. A follower ignores it if the follower was in
 * contact with a leader within an election timeout. A leader ignores it if check-quorum is on, because a leader that
 * had lost its quorum would have stepped down.
 */
export function isLeaderSticky(s: RaftState, candidate: ReplicaId): boolean {
  if (s.role === "leader") return s.config.checkQuorum;
  if (s.leaderId === 0 || s.leaderId === candidate) return false;
  return s.nowMs - s.leaderContactMs < s.config.electionTimeoutMs;
}

function countVote(s: RaftState, from: ReplicaId, granted: boolean): void {
  if (!s.voterIds.includes(from)) return;
  s.votes.set(from, granted);
  tallyVotes(s);
}

function canVoteFor(s: RaftState, candidate: ReplicaId): boolean {
  return s.vote === candidate || (s.vote === 0 && s.leaderId === 0);
}

/**
 * Grants or refuses a vote. dispatch.ts has already checked the term and leader stickiness (`isLeaderSticky`), so the
 * message has the current term.
 */
export function handleVote(s: RaftState, m: VoteMessage): void {
  if (m.transfer) expectNewLeaderAfterTransfer(s);
  if (canVoteFor(s, m.from) && s.log.isUpToDate(m.lastIndex, m.lastTerm)) {
    giveVote(s, m.from);
    return;
  }
  refuseVote(s, m.from);
  if (!s.log.isUpToDate(m.lastIndex, m.lastTerm)) handleOutdatedCandidate(s, m.from);
}

/**
 * Called after a vote or pre-vote was refused because this replica's log is more up to date than the candidate's.
 *
 * A candidate asks only the members that vote. So if this replica takes itself for a non-voting member, the candidate
 * has applied a promotion that this replica does not know to be committed. The candidate may be unable to win without
 * this replica, which in turn never campaigns until it learns of the commit.
 */
function handleOutdatedCandidate(s: RaftState, candidate: ReplicaId): void {
  sendLogAheadOfCandidate(s, candidate);
  if (!s.isVoter && !s.config.witness) exchangeCommitIndex(s);
}

/** Refuses a vote. Also used for a candidate of a lower term, which learns the current term from the response. */
export function refuseVote(s: RaftState, to: ReplicaId): void {
  const { shardId, id: from, term, lineage } = s;
  send(s, { type: MessageType.VoteResp, shardId, from, to, term, lineage, granted: false });
}

/** Sends the vote that this replica has granted, but has held back until it was durable. Requires `isVoteDurable`. */
export function sendPendingVote(s: RaftState): void {
  const { shardId, id: from, term, lineage, owedVote: to } = s;
  s.owedVote = 0;
  send(s, { type: MessageType.VoteResp, shardId, from, to, term, lineage, granted: true });
}

export function isVoteDurable(s: RaftState): boolean {
  return s.durableTerm === s.term && s.durableVote === s.vote;
}

export function handleVoteResp(s: RaftState, m: VoteRespMessage): void {
  countVote(s, m.from, m.granted);
}

/**
 * Answers a pre-vote request without changing the term or the vote. `m.term` is at least the current term, because
 * dispatch.ts has already refused requests of lower terms.
 */
export function handlePreVote(s: RaftState, m: PreVoteMessage): void {
  const isUpToDate = s.log.isUpToDate(m.lastIndex, m.lastTerm);
  const granted = (m.term > s.term || canVoteFor(s, m.from)) && isUpToDate;
  reorderSuccessors(s, m);
  if (!granted) {
    refusePreVote(s, m.from);
    if (!isUpToDate) handleOutdatedCandidate(s, m.from);
    return;
  }
  const { shardId, id: from, lineage } = s;
  send(s, { type: MessageType.PreVoteResp, shardId, from, to: m.from, term: m.term, lineage, granted });
}

export function refusePreVote(s: RaftState, to: ReplicaId): void {
  const { shardId, id: from, term, lineage } = s;
  send(s, { type: MessageType.PreVoteResp, shardId, from, to, term, lineage, granted: false });
}

export function handlePreVoteResp(s: RaftState, m: PreVoteRespMessage): void {
  if (m.granted && m.term !== s.term + 1) return;
  countVote(s, m.from, m.granted);
}

/**
 * Handles TimeoutNow, with which the leader asks this replica to take over immediately. This replica skips the
 * pre-vote, and voters may vote for it even if they have just heard from the leader.
 */
export function handleTimeoutNow(s: RaftState, m: TimeoutNowMessage): void {
  if (m.from !== s.leaderId || s.avoidsLeadership) return;
  if (canCampaign(s)) runForLeader(s, true);
  else if (s.isVoter) s.askedTerm = s.term;
}

/**
 * Starts the campaign that an earlier TimeoutNow asked for, if this replica may campaign now. A removed leader sends
 * TimeoutNow as soon as it has applied its own removal, but this replica must not campaign until it has applied that
 * removal too.
 */
export function campaignIfTimeoutNowPending(s: RaftState): void {
  if (s.askedTerm !== s.term || s.role !== "follower" || !canCampaign(s)) return;
  s.askedTerm = 0;
  runForLeader(s, true);
}
