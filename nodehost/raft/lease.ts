/**
 * Lease reads, off by default: while a quorum of the voters has promised not to vote, no other member can be elected.
 * Only this leader can commit entries then, so its commit index is a valid read index without a heartbeat round.
 *
 * This is safe only if all of the following hold (R24 in test/sim/raft/invariants):
 * - A promise survives a restart: a starting replica assumes that it has made one (state.ts).
 * - The leader counts a promise from when it sent the request, not from the response.
 * - A voter keeps its promise even when it no longer knows the leader.
 * - A leader that sent TimeoutNow has no lease for the rest of its term, because that message can arrive at any time.
 * - The clock rates of any two members differ by no more than the configured ratio. Suspending a machine, or restarting
 *   a process with a shorter election timeout, violates this.
 */
import { defined } from "../../shared/assert.js";
import { type LeaseAskMessage, type LeaseGrantMessage, MessageType } from "../../shared/raft/message.js";
import type { ReplicaId, TimeMs } from "../../shared/types/ids.js";
import { highestValueReachedByQuorum } from "../../shared/types/quorum.js";
import { send } from "./send.js";
import type { RaftState } from "./state.js";

/**
 * Safety margin that the leader subtracts from each lease. The leader's clock and the voter's clock may each be
 * truncated to whole milliseconds, which makes up to 1 ms of error per clock.
 */
const CLOCK_GRAIN_MS = 2;
const NEVER = Number.NEGATIVE_INFINITY;

function usesLease(s: RaftState): boolean {
  return s.config.leaseRead !== undefined && s.config.checkQuorum;
}

/**
 * Asks the voters to promise not to vote for the duration of one election timeout. The only exception is a vote for the
 * target of a leadership transfer. Called with every heartbeat of a leader.
 */
export function askForLease(s: RaftState): void {
  if (!usesLease(s) || s.leaseBarred) return;
  s.leaseRound += 1;
  s.leaseAsked.set(s.leaseRound, s.nowMs);
  // Forget lease requests older than an election timeout: a lease granted in response would already have expired.
  for (const [round, askedMs] of s.leaseAsked) {
    if (s.nowMs - askedMs <= s.config.electionTimeoutMs) break;
    s.leaseAsked.delete(round);
  }
  const { shardId, id: from, term, lineage, leaseRound: round } = s;
  for (const to of s.voterIds) {
    if (to !== from) send(s, { type: MessageType.LeaseAsk, shardId, from, to, term, lineage, round });
  }
}

/**
 * Grants the leader a lease: this replica promises not to vote during one election timeout. A heartbeat precedes this
 * message, so this replica already knows that the sender is its leader. A member with lease reads disabled does not
 * answer.
 */
export function handleLeaseAsk(s: RaftState, m: LeaseAskMessage): void {
  if (m.from !== s.leaderId || !usesLease(s)) return;
  const { electionTimeoutMs: promiseMs } = s.config;
  s.promisedUntilMs = Math.max(s.promisedUntilMs, s.nowMs + promiseMs);
  const { shardId, id: from, term, lineage } = s;
  const { round } = m;
  send(s, { type: MessageType.LeaseGrant, shardId, from, to: m.from, term, lineage, round, promiseMs });
}

/** Extends the lease that the leader has from this peer. The promised time is counted from when the leader asked. */
export function handleLeaseGrant(s: RaftState, m: LeaseGrantMessage): void {
  const peer = s.peers.get(m.from);
  const askedMs = s.leaseAsked.get(m.round);
  if (peer === undefined || askedMs === undefined) return;
  const { clockDriftRatio: ratio } = defined(s.config.leaseRead, "only who uses leases asked");
  // Worst case: the peer's clock is fast and the leader's is slow.
  const untilMs = askedMs + (m.promiseMs * (1 - ratio)) / (1 + ratio) - CLOCK_GRAIN_MS;
  if (untilMs > peer.leaseUntilMs) peer.leaseUntilMs = untilMs;
}

/**
 * Returns when the leader's lease expires, which is when the voters that are still bound by their promise not to vote
 * no longer form a quorum. The time is in the past if there is no lease, and infinite for the only voter of a shard.
 */
export function leaseUntilMs(s: RaftState): TimeMs {
  if (s.role !== "leader" || s.leaseBarred || !usesLease(s)) return NEVER;
  const promiseOf = (id: ReplicaId): TimeMs => (id === s.id ? Number.POSITIVE_INFINITY : s.peer(id).leaseUntilMs);
  return highestValueReachedByQuorum(s.membership, promiseOf);
}

/** True if this leader can answer reads without a heartbeat round. */
export function holdsLease(s: RaftState): boolean {
  return s.nowMs < leaseUntilMs(s) && s.log.commit >= s.termStart;
}

/** True while this replica must not vote, because a read lease that it granted to a leader may still be valid. */
export function isVotingBarredByLease(s: RaftState): boolean {
  return s.nowMs < s.promisedUntilMs;
}
