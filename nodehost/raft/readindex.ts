/**
 * Linearizable reads with ReadIndex (thesis 6.4): a leader that has committed an entry of its own term (P03 in
 * docs/internals/pitfalls.md) confirms its leadership with one heartbeat round per batch of requests. Round numbers are
 * unique, and a response to round r confirms all rounds ≤ r, because heartbeat r was sent after those rounds had begun
 * (P04). Other members ask the leader for the read index and answer from their own state.
 */
import { EMPTY_LIST, pushOrCreate } from "../../shared/collections/lazy-list.js";
import { MessageType, type ReadIndexMessage, type ReadIndexRespMessage } from "../../shared/raft/message.js";
import type { Index, ReplicaId, RequestKey } from "../../shared/types/ids.js";
import { highestValueReachedByQuorum } from "../../shared/types/quorum.js";
import { READ_REQUESTS_MAX, READ_ROUNDS_MAX } from "./constants.js";
import { holdsLease } from "./lease.js";
import type { Progress } from "./progress.js";
import type { ReadRequest } from "./read-queue.js";
import { dropRead, send } from "./send.js";
import type { RaftState } from "./state.js";

/** Requests a read index for a client of this replica. A witness drops the request, because it has no state to read. */
export function requestReadIndex(s: RaftState, key: RequestKey): void {
  if (s.config.witness) {
    dropRead(s, key, "witness");
    return;
  }
  if (s.role === "leader") {
    addRequest(s, { from: s.id, key });
    return;
  }
  if (s.leaderId === 0) {
    dropRead(s, key, "noLeader");
    return;
  }
  const { forwarded } = s.reads;
  if (forwarded.size >= READ_REQUESTS_MAX) {
    const oldest = forwarded.keys().next();
    if (oldest.done !== true) forwarded.delete(oldest.value);
  }
  forwarded.set(key.sequence, key);
  const { shardId, id: from, term, lineage } = s;
  send(s, { type: MessageType.ReadIndex, shardId, from, to: s.leaderId, term, lineage, key });
}

export function handleReadIndex(s: RaftState, m: ReadIndexMessage): void {
  addRequest(s, { from: m.from, key: m.key });
}

export function handleReadIndexResp(s: RaftState, m: ReadIndexRespMessage): void {
  const key = s.reads.forwarded.get(m.key.sequence);
  if (key === undefined || key.incarnation !== m.key.incarnation || key.replicaId !== m.key.replicaId) return;
  s.reads.forwarded.delete(key.sequence);
  // The leader answers with index 0 if its queue of reads is full.
  if (m.index === 0) dropRead(s, key, "busy");
  else s.out.readStates = pushOrCreate(s.out.readStates, { key, index: m.index });
}

function addRequest(s: RaftState, request: ReadRequest): void {
  s.activeMs = s.nowMs;
  if (holdsLease(s)) answer(s, request, s.log.commit);
  else if (s.reads.size < READ_REQUESTS_MAX) s.reads.waiting = pushOrCreate(s.reads.waiting, request);
  else if (request.from === s.id) dropRead(s, request.key, "busy");
  else answer(s, request, 0);
}

/** True if reads are waiting, and the leader can start a heartbeat round to confirm them. */
export function isReadRoundDue(s: RaftState): boolean {
  return (
    s.role === "leader" &&
    s.reads.waiting.length > 0 &&
    !s.cutOff &&
    s.log.commit >= s.termStart &&
    s.reads.rounds.length < READ_ROUNDS_MAX
  );
}

/**
 * Starts one heartbeat round for all waiting reads. If this leader is the shard's only voter, it confirms the round
 * immediately.
 */
export function startReadRound(s: RaftState): void {
  if (!isReadRoundDue(s)) return;
  const { reads } = s;
  const requests = reads.waiting;
  reads.waiting = EMPTY_LIST;
  reads.lastRound += 1;
  reads.rounds.push({ round: reads.lastRound, index: s.log.commit, requests });
  reads.inRounds += requests.length;
  confirmReadRounds(s);
  if (reads.openRound === 0) return;
  for (const id of s.voterIds) if (id !== s.id) sendHeartbeat(s, s.peer(id));
}

/** Answers the reads of every heartbeat round that a quorum of the applied membership has confirmed. */
export function confirmReadRounds(s: RaftState): void {
  const { reads } = s;
  if (reads.rounds.length === 0) return;
  const roundOf = (id: ReplicaId): number => (id === s.id ? Number.MAX_SAFE_INTEGER : s.peer(id).confirmedRound);
  const confirmed = highestValueReachedByQuorum(s.membership, roundOf);
  for (let round = reads.rounds[0]; round !== undefined && round.round <= confirmed; round = reads.rounds[0]) {
    reads.rounds.shift();
    reads.inRounds -= round.requests.length;
    for (const request of round.requests) answer(s, request, round.index);
  }
}

function answer(s: RaftState, request: ReadRequest, index: Index): void {
  if (request.from === s.id) {
    s.out.readStates = pushOrCreate(s.out.readStates, { key: request.key, index });
    return;
  }
  const { shardId, id: from, term, lineage } = s;
  const { key } = request;
  send(s, { type: MessageType.ReadIndexResp, shardId, from, to: request.from, term, lineage, key, index });
}

/**
 * Drops this replica's own read requests when it loses its leadership. Requests that other members forwarded are
 * dropped by those members, when they learn of the new term.
 */
export function abandonLeaderReads(s: RaftState): void {
  for (const request of s.reads.takeAll()) if (request.from === s.id) dropRead(s, request.key, "leaderChanged");
}

/** Called when the leader has changed. Drops the read requests that were forwarded to the old leader. */
export function abandonForwardedReads(s: RaftState): void {
  for (const key of s.reads.forwarded.values()) dropRead(s, key, "leaderChanged");
  s.reads.forwarded.clear();
}

/**
 * Sends a heartbeat that carries the number of the newest unconfirmed ReadIndex round. The commit index in the
 * heartbeat never exceeds the peer's match index (P02 in docs/internals/pitfalls.md).
 */
export function sendHeartbeat(s: RaftState, peer: Progress): void {
  const { shardId, id: from, term, lineage } = s;
  const commit = Math.min(peer.match, s.log.commit);
  peer.lastSentMs = s.nowMs;
  send(s, { type: MessageType.Heartbeat, shardId, from, to: peer.id, term, lineage, commit, round: s.reads.openRound });
}
