/**
 * Changes of term, vote and role; no other file writes these fields. Terms never decrease (simulator invariant R6), a
 * replica votes at most once per term (R10), and a new term cancels the pending votes and acknowledgements of the old
 * one.
 */

import { LazyMap } from "../../shared/collections/lazy-map.js";
import { buildSingleEntryBlockBody, EntryType } from "../../shared/raft/block.js";
import type { ReplicaId, Term } from "../../shared/types/ids.js";
import { appendLeaderEntry } from "./append.js";
import { AVOID_LEADERSHIP_ELECTION_TIMEOUTS, TERM_LINEAGE_AND_INDEX_MAX } from "./constants.js";
import { Progress } from "./progress.js";
import { abandonPromotions, recheckPromotions } from "./promotion.js";
import { abandonForwardedReads, abandonLeaderReads } from "./readindex.js";
import { dropDeferredMessages } from "./send.js";
import type { RaftState } from "./state.js";
import { endTransferOnNewLeader, expectNewLeaderAfterTransfer, isTransferringLeadership } from "./transfer.js";

/**
 * Sets the election deadline to a random time between one and two election timeouts from now. The deadline is later for
 * a replica that avoids leadership (`avoidsLeadership`).
 */
export function resetElectionTimer(s: RaftState, extraMs = 0): void {
  const timeoutMs = s.config.electionTimeoutMs;
  const behindMs = s.avoidsLeadership ? AVOID_LEADERSHIP_ELECTION_TIMEOUTS * timeoutMs : 0;
  s.electionDeadlineMs = s.nowMs + extraMs + behindMs + timeoutMs + s.random() * timeoutMs;
}

/**
 * Schedules an early retry of a campaign that was rejected with a newer term. If that term has a leader, its heartbeat
 * arrives before the retry. A retry after a whole election timeout might never succeed: a member that cannot win, and
 * does not use pre-vote, may raise the term more often than once per election timeout (P17 in
 * docs/internals/pitfalls.md).
 */
export function scheduleCampaignRetry(s: RaftState): void {
  s.electionDeadlineMs = s.nowMs + s.config.heartbeatIntervalMs * (1 + s.random());
}

function setTerm(s: RaftState, term: Term, vote: ReplicaId): void {
  s.term = term;
  s.vote = vote;
  s.owedVote = 0;
  s.verified = 0;
  s.ackOwed = false;
  s.ackedIndex = 0;
  dropDeferredMessages(s);
  setLeader(s, 0);
}

export function setLeader(s: RaftState, leaderId: ReplicaId): void {
  if (s.leaderId === leaderId) return;
  s.leaderId = leaderId;
  s.memoryReported = false;
  abandonForwardedReads(s);
  if (leaderId === 0) s.leaderlessSinceMs = s.nowMs;
  else s.answeredMs.clear();
  if (leaderId !== 0) endTransferOnNewLeader(s);
  if (leaderId !== 0) s.successionStartMs = Number.NEGATIVE_INFINITY;
  if (leaderId !== 0 && s.blockedReason?.kind === "logAhead") s.blockedReason = undefined;
}

/**
 * Makes this replica a follower of `leaderId` (0 = unknown) in `term`.
 *
 * A replica that already is a follower keeps its election deadline. The term may have been raised by a candidate that
 * does not get this replica's vote. Such a candidate must not postpone this replica's own campaign.
 */
export function becomeFollower(s: RaftState, term: Term, leaderId: ReplicaId): void {
  const wasTransferring = isTransferringLeadership(s);
  if (s.role === "leader") leaveLeadership(s);
  if (s.role !== "follower") resetElectionTimer(s);
  s.quiesced = false;
  s.role = "follower";
  if (term > s.term) setTerm(s, term, 0);
  setLeader(s, leaderId);
  if (wasTransferring) expectNewLeaderAfterTransfer(s);
  s.votes.clear();
}

export function becomePreCandidate(s: RaftState): void {
  s.role = "preCandidate";
  setLeader(s, 0);
  s.votes.clear();
  resetElectionTimer(s);
}

export function becomeCandidate(s: RaftState): void {
  setTerm(s, s.term + 1, s.id);
  s.role = "candidate";
  s.votes.clear();
  resetElectionTimer(s);
}

/**
 * Makes this replica the leader, and appends an empty entry, because entries of earlier terms can only be committed
 * together with an entry of the current term (P01 in docs/internals/pitfalls.md).
 */
export function becomeLeader(s: RaftState): void {
  s.role = "leader";
  s.votes.clear();
  s.memoryLimited = false;
  s.cutOff = false;
  s.leaseBarred = false;
  s.leaseAsked.clear();
  setLeader(s, s.id);
  s.peers = new LazyMap();
  trackNewPeers(s);
  s.heartbeatDueMs = s.nowMs + s.config.heartbeatIntervalMs;
  s.contactSinceMs = s.nowMs;
  s.termStart = s.log.last + 1;
  appendLeaderEntry(
    s,
    buildSingleEntryBlockBody(EntryType.Noop, { replicaId: 0, incarnation: 0, sequence: 0 }, new Uint8Array(0)),
  );
  recheckPromotions(s);
}

/** Adds a `Progress` for every member that has none. */
export function trackNewPeers(s: RaftState): void {
  const { voters, nonVotings, witnesses } = s.membership;
  for (const group of [voters, nonVotings, witnesses]) {
    for (const id of group.keys()) {
      if (id === s.id || s.peers.has(id)) continue;
      s.peers.set(id, new Progress(id, group === witnesses, s.log.last + 1, s.nowMs));
    }
  }
  s.replicateDue = true;
}

function leaveLeadership(s: RaftState): void {
  abandonLeaderReads(s);
  abandonPromotions(s);
  s.peers = new LazyMap();
  s.ledBefore = { term: s.term, seen: s.forwardedSeen };
  s.forwardedSeen = new LazyMap();
  s.replicateDue = false;
}

/** Grants this replica's vote in the current term. The response is sent when the vote is durable. */
export function giveVote(s: RaftState, candidate: ReplicaId): void {
  if (s.role !== "follower") becomeFollower(s, s.term, 0);
  s.vote = candidate;
  s.owedVote = candidate;
  resetElectionTimer(s);
}

/**
 * True if this replica may start an election: it is a voter, has restored its state, and has applied every membership
 * change that it knows to be committed. Otherwise it might count votes by an outdated quorum (P13 in
 * docs/internals/pitfalls.md).
 */
export function canCampaign(s: RaftState): boolean {
  if (
    !s.isVoter ||
    s.config.witness ||
    s.removed !== undefined ||
    s.restoring !== undefined ||
    s.term >= TERM_LINEAGE_AND_INDEX_MAX
  )
    return false;
  const config = s.log.pendingConfigs[0];
  return config === undefined || config > s.log.commit;
}
