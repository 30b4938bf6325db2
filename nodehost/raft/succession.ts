/**
 * Succession: elects a leader without waiting for the election timeout, when this replica's host has evidence that the
 * leader's host has failed. The evidence may be false, so it only changes when this replica campaigns or answers.
 * leader-failure.ts begins a succession.
 *
 * Invariants (R24 and R36 in test/sim/raft/invariants):
 * - Evidence changes no term, no vote and no lease promise.
 * - Evidence is never passed on. Every other voter stays sticky until it has evidence of its own, so a pre-vote
 *   succeeds only if a quorum has lost the leader.
 * - Evidence starts nothing without pre-vote and check-quorum. One follower could otherwise depose a working leader.
 */
import type { PreVoteMessage } from "../../shared/raft/message.js";
import type { TimeMs } from "../../shared/types/ids.js";
import { becomeFollower } from "./roles.js";
import type { RaftState } from "./state.js";

/** A step is the time between the campaigns of two successors, and between two pre-votes of one successor. */
const STEP_HEARTBEATS = 2;
/** A voter that has granted a pre-vote leaves this many steps to the candidate. */
const STAND_BACK_STEPS = 3;
/**
 * The length of a succession, in election timeouts. A voter without evidence stays sticky for one timeout, and the
 * successor must still be asking when that time ends.
 */
const SUCCESSION_TIMEOUTS = 2;

export function successionStepMs(s: RaftState): number {
  return STEP_HEARTBEATS * s.config.heartbeatIntervalMs;
}

/** True from the evidence until a leader is known, or until the ordinary election timer takes over again. */
export function isSucceeding(s: RaftState): boolean {
  return s.nowMs < s.successionStartMs + SUCCESSION_TIMEOUTS * s.config.electionTimeoutMs;
}

/** Until this time, calls should wait for the successor. −Infinity if no succession has begun since the last leader. */
export function successorExpectedMs(s: RaftState): TimeMs {
  return s.successionStartMs + s.config.electionTimeoutMs;
}

/**
 * Returns how many voters campaign before this replica when the leader fails, or undefined if it is no voter. All
 * members compute the same order. It differs between shards, to spread the leaderships of a failed host.
 */
export function successionRank(s: RaftState): number | undefined {
  const others = [...s.membership.voters.keys()].filter((id) => id !== s.leaderId).sort((a, b) => a - b);
  const position = others.indexOf(s.id);
  if (position < 0) return undefined;
  return (position + others.length - ((s.shardId + s.term) % others.length)) % others.length;
}

/** Keeps a pre-vote request that a follower ignores for its leader's sake, because its own evidence may follow. */
export function keepIgnoredPreVote(s: RaftState, message: PreVoteMessage): void {
  if (s.role === "follower") s.ignoredPreVote = { message, atMs: s.nowMs };
}

/** Repeats a successor's pre-vote early, which raises no term. A voter may still be sticky, or bound by a promise. */
export function schedulePreVoteRepeat(s: RaftState): void {
  if (isSucceeding(s) && !s.avoidsLeadership) s.electionDeadlineMs = s.nowMs + successionStepMs(s);
}

/**
 * Called when this replica has answered a pre-vote. During a succession, it stands back for a candidate that can win,
 * which avoids a split vote, and campaigns immediately in place of a candidate whose log is too short.
 */
export function reorderSuccessors(s: RaftState, m: PreVoteMessage): void {
  // After a vote in the candidate's term, or its own campaign, this replica waits for the result of that election.
  if (!isSucceeding(s) || s.role === "candidate" || m.term <= s.term) return;
  if (!s.log.isUpToDate(m.lastIndex, m.lastTerm)) {
    if (s.role === "follower" && !s.avoidsLeadership) s.electionDeadlineMs = s.nowMs;
    return;
  }
  // Of two pre-candidates with equal logs, the one with the lower id continues.
  const isEqual = m.lastTerm === s.log.lastTerm && m.lastIndex === s.log.last;
  if (s.role === "preCandidate" && isEqual && s.id < m.from) return;
  const deadlineMs = Math.max(s.electionDeadlineMs, s.nowMs + STAND_BACK_STEPS * successionStepMs(s));
  becomeFollower(s, s.term, 0);
  s.electionDeadlineMs = deadlineMs;
}
