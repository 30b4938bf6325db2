/**
 * Quiescence of idle shards: the leader stops its heartbeats and the other members stop their election timers, while
 * their hosts monitor each other instead of every shard (nodehost/engine).
 *
 * Invariants (R21 in test/sim/raft/invariants):
 * - The log of a quiesced replica is completely committed and durable, and nothing is in progress.
 * - A member quiesces only under the leader of its own term, at exactly the index in the message.
 * - A leader that wakes contacts its members within a heartbeat interval; any other member that wakes restarts its
 *   election timer with a full timeout, unless it has evidence that its leader has failed (succession.ts).
 */

import { type Message, MessageType, type QuiesceMessage } from "../../shared/raft/message.js";
import type { ReplicaId, TimeMs } from "../../shared/types/ids.js";
import { isQuorum } from "../../shared/types/quorum.js";
import { acceptLeader } from "./follower.js";
import type { Progress } from "./progress.js";
import { isPromoting } from "./promotion.js";
import { sendHeartbeats } from "./replication.js";
import { resetElectionTimer } from "./roles.js";
import { send } from "./send.js";
import type { RaftState } from "./state.js";
import type { MemberHostLiveness } from "./types.js";

/** True if a leader has been idle for long enough and nothing is in progress. */
export function isQuiesceDue(s: RaftState): boolean {
  const { quiesceAfterMs } = s.config;
  if (s.role !== "leader" || s.quiesced || quiesceAfterMs === 0) return false;
  return s.nowMs - s.activeMs >= quiesceAfterMs && isIdle(s) && s.log.commit >= s.termStart;
}

/** True if all entries are committed and durable, and nothing is in progress. */
function isIdle(s: RaftState): boolean {
  const { log } = s;
  if (log.commit !== log.last || log.durable !== log.last || s.durableTerm !== s.term) return false;
  if (log.pendingConfigs.length > 0 || s.restoring !== undefined || s.removed !== undefined) return false;
  return s.transfer === undefined && s.out.transfer === undefined && s.reads.size === 0 && !isPromoting(s);
}

/**
 * Quiesces an idle shard if possible, which stops its heartbeats and election timers. Returns whether it did. `hostOf`
 * returns the liveness of a member's host.
 *
 * Each of the other members must be in one of two states:
 * - It is in contact, has the whole log, and runs on a host that monitors this host.
 * - Both the member and its host are silent.
 *
 * So a silent member on a live host, such as a replica that has not started yet, prevents quiescence. The member would
 * miss the Quiesce message, and nobody would notice when it starts later.
 */
export function quiesceIfPossible(s: RaftState, hostOf: (member: ReplicaId) => MemberHostLiveness): boolean {
  if (!isQuiesceDue(s)) return false;
  const idleIds = new Set<ReplicaId>();
  const silentSinceMs = s.nowMs - s.config.electionTimeoutMs;
  for (const peer of s.peers.values()) {
    const talks = peer.lastContactMs >= silentSinceMs;
    const host = hostOf(peer.id);
    if (host === "watching" && talks && isAtEnd(s, peer)) idleIds.add(peer.id);
    else if (host !== "silent" || talks) return false;
  }
  if (!isQuorum(s.membership, (id) => id === s.id || idleIds.has(id))) return false;
  const { shardId, id: from, term, lineage } = s;
  for (const to of idleIds) send(s, { type: MessageType.Quiesce, shardId, from, to, term, lineage, index: s.log.last });
  s.quiesced = true;
  releaseMemory(s);
  return true;
}

/** Frees the memory that a quiesced replica does not need, because most replicas of a host may be quiesced. */
function releaseMemory(s: RaftState): void {
  s.log.dropCache();
  s.ignoredPreVote = undefined;
}

function isAtEnd(s: RaftState, peer: Progress): boolean {
  return peer.state === "replicate" && peer.match === s.log.last && !peer.fetching && !peer.emptyDue;
}

/**
 * Handles the leader's message that the shard has quiesced. This replica quiesces too if its log ends at the same
 * index. Otherwise the message only counts as a heartbeat.
 */
export function handleQuiesce(s: RaftState, m: QuiesceMessage): void {
  if (!acceptLeader(s, m.from)) return;
  s.log.commitTo(Math.min(m.index, s.verified));
  s.quiesced = m.index === s.log.last && s.verified >= m.index && isIdle(s);
  if (s.quiesced) releaseMemory(s);
}

/** True if the message ends quiescence. Late responses to a leader's last heartbeat do not. */
export function endsQuiescence(s: RaftState, m: Message): boolean {
  if (m.type === MessageType.Quiesce) return false;
  if (s.role !== "leader" || m.term !== s.term) return true;
  if (m.type === MessageType.HeartbeatResp || m.type === MessageType.MemoryReport) return false;
  if (m.type === MessageType.LeaseGrant) return false;
  return m.type !== MessageType.ReplicateResp || m.rejected || m.index !== s.log.last;
}

/**
 * Ends quiescence. A leader sends heartbeats immediately and gives its peers time to answer; any other member restarts
 * its election timer with a full timeout.
 *
 * Called when the engine suspects that a member's host has failed, and on any input except a late response to a message
 * from before the quiescence (see `endsQuiescence`). A read needs no special rule: it wakes the leader, which then
 * confirms its leadership with a heartbeat round in its term, as for any other read that no lease covers.
 */
export function wake(s: RaftState): void {
  if (!s.quiesced) return;
  wakeWithoutHeartbeats(s);
  if (s.role === "leader") sendHeartbeats(s);
}

/**
 * Like `wake`, but sends no heartbeats: the entries of a proposal, or the heartbeat round of a read, wake the other
 * members. If the request causes no message, the heartbeats of the next tick wake them.
 */
export function wakeWithoutHeartbeats(s: RaftState): void {
  if (!s.quiesced) return;
  s.quiesced = false;
  if (s.role !== "leader") {
    resetElectionTimer(s);
    return;
  }
  s.activeMs = s.nowMs;
  s.contactSinceMs = s.nowMs;
  // During quiescence, periodic messages between hosts (pulses) replaced this shard's heartbeats. That ends now. Reset
  // `lastSentMs`, so that the next heartbeat is not skipped on account of messages sent earlier.
  for (const peer of s.peers.values()) peer.lastSentMs = Number.NEGATIVE_INFINITY;
  s.heartbeatDueMs = s.nowMs + s.config.heartbeatIntervalMs;
}

/**
 * Records that the host of `member` was in contact at `atMs`. While the shard is quiesced, contact with a peer's host
 * counts as contact with the peer, and contact with the leader's host as contact with the leader. For the leader's
 * host, `atMs` must be a time at which that host still reported this shard as quiesced.
 */
export function recordHostContactWhileQuiesced(s: RaftState, member: ReplicaId, atMs: TimeMs): void {
  if (!s.quiesced) return;
  const peer = s.peers.get(member);
  if (peer !== undefined) peer.hostHeardMs = Math.max(peer.hostHeardMs, atMs);
  else if (member === s.leaderId && member !== s.id) s.leaderContactMs = Math.max(s.leaderContactMs, atMs);
}
