/**
 * Replication on the leader: sends entries to peers and advances the commit index.
 *
 * A leader never removes or replaces entries of its own log (R11 in test/sim/raft/invariants/). It commits an entry of
 * its own term, and with it all earlier entries, once a quorum has stored that entry durably. The leader itself counts
 * towards that quorum only for the entries that are durable in its own log (R5; P01 and P09 in
 * docs/internals/pitfalls.md).
 */

import { defined } from "../../shared/assert.js";
import { pushOrCreate } from "../../shared/collections/lazy-list.js";
import type { EntryBlock } from "../../shared/raft/block.js";
import {
  type HeartbeatRespMessage,
  type Message,
  MessageType,
  type ReplicateRespMessage,
} from "../../shared/raft/message.js";
import type { Index, Term } from "../../shared/types/ids.js";
import { highestValueReachedByQuorum } from "../../shared/types/quorum.js";
import { PROBE_BYTES_PER_ELECTION_TIMEOUT, SNAPSHOT_SEND_ELECTION_TIMEOUTS_MAX } from "./constants.js";
import type { Progress } from "./progress.js";
import { advancePromotion, isPromoting } from "./promotion.js";
import { confirmReadRounds, sendHeartbeat } from "./readindex.js";
import { send } from "./send.js";
import type { RaftState } from "./state.js";
import { commitLimitDuringSelfRemoval, lastSendableIndex } from "./witness.js";

/**
 * Advances the commit index to the highest index that is durable on a quorum. Must be called when a match index, the
 * leader's durable index or the membership has changed.
 */
export function maybeCommit(s: RaftState): void {
  const stored = highestValueReachedByQuorum(s.membership, (id) => (id === s.id ? s.log.durable : s.peer(id).match));
  const index = Math.min(stored, commitLimitDuringSelfRemoval(s));
  if (index >= s.termStart && s.log.commitTo(index)) s.replicateDue = true;
}

/**
 * Sends every peer the entries that its in-flight window allows. Called once per `takeOutput`, so that all proposals
 * since the last output travel in one message.
 *
 * If the commit index has advanced but there are no entries to send, the leader delays sending the commit index until
 * the next output. Clients that were just answered usually propose again, and the message with their entries then
 * carries the commit index. There is no such delay during a membership change: a removed member would no longer be a
 * peer at the next output, and would not learn that its removal is committed.
 */
export function replicateToPeers(s: RaftState): void {
  const commitWaited = s.commitWaited || s.log.pendingConfigs.length > 0;
  s.replicateDue = false;
  if (s.cutOff) return;
  s.commitWaited = false;
  for (const peer of s.peers.values()) feed(s, peer, commitWaited);
}

function feed(s: RaftState, peer: Progress, commitWaited: boolean): void {
  if (peer.state === "snapshot" || peer.fetching) return;
  if (peer.state === "probe") {
    if (peer.paused) return;
    peer.paused = true;
    sendReplicate(s, peer);
    return;
  }
  const { inflightMessagesMax, inflightBytesMax } = s.config;
  const { inflight } = peer;
  const last = lastSendableIndex(s, peer);
  while (peer.next <= last && inflight.count < inflightMessagesMax && inflight.bytes < inflightBytesMax) {
    if (!sendReplicate(s, peer)) return;
  }
  const willKnowCommit = peer.next <= last || peer.commitSent >= s.log.commit;
  if (peer.emptyDue || (!willKnowCommit && commitWaited)) sendEmpty(s, peer);
  else if (!willKnowCommit) {
    s.commitWaited = true;
    s.replicateDue = true;
  }
}

/**
 * Sends one message with the entries from `peer.next` on, or an empty message. Returns false if the entries are not
 * available.
 */
function sendReplicate(s: RaftState, peer: Progress): boolean {
  const prevIndex = peer.next - 1;
  const prevTerm = s.termAt(prevIndex);
  if (prevTerm === undefined || peer.next < Math.min(s.log.first, s.log.memoryFirst)) {
    requestSnapshot(s, peer);
    return false;
  }
  const found = collect(s, peer);
  if (found === undefined) return false;
  const blocks = peer.witness ? found.map((block) => s.metadataBlocks.of(s, block)) : found;
  sendBlocks(s, peer, prevTerm, blocks);
  const last = blocks.at(-1);
  let bytes = 0;
  for (const block of blocks) bytes += block.bytes.length;
  if (peer.state === "probe") {
    peer.probeAgainMs = s.nowMs + Math.floor((s.config.electionTimeoutMs * bytes) / PROBE_BYTES_PER_ELECTION_TIMEOUT);
  } else if (last !== undefined) {
    peer.inflight.add(last.last, bytes);
    if (peer.next < s.log.memoryFirst) {
      peer.fromDisk ??= { sinceMs: s.nowMs, sentBytes: 0 };
      peer.fromDisk.sentBytes += bytes;
    }
    peer.next = last.last + 1;
  }
  return true;
}

function sendEmpty(s: RaftState, peer: Progress): void {
  const prevTerm = s.termAt(peer.next - 1);
  if (prevTerm === undefined) requestSnapshot(s, peer);
  else sendBlocks(s, peer, prevTerm, []);
}

/**
 * Sends a Replicate with `blocks`.
 *
 * If `emptyDue` is set and there are no blocks, the purpose of the message is to get an acknowledgement, for example
 * because an earlier acknowledgement was lost. Such a message must not advance the peer's commit index, because a peer
 * does not answer a message that only advances its commit index. So it carries `min(peer.match, commit)`, the same
 * commit index as the preceding heartbeat.
 */
function sendBlocks(s: RaftState, peer: Progress, prevTerm: Term, blocks: readonly EntryBlock[]): void {
  const { shardId, id: from, term, lineage } = s;
  const asks = peer.emptyDue && blocks.length === 0;
  const commit = asks ? Math.min(peer.match, s.log.commit) : s.log.commit;
  const prevIndex = peer.next - 1;
  peer.lastSentMs = s.nowMs;
  if (blocks.length > 0) peer.entriesSentMs = s.nowMs;
  peer.commitSent = commit;
  peer.emptyDue = false;
  send(s, {
    type: MessageType.Replicate,
    shardId,
    from,
    to: peer.id,
    term,
    lineage,
    prevIndex,
    prevTerm,
    commit,
    blocks,
  });
}

/**
 * Returns the blocks for the next message to `peer`. Returns undefined if the blocks are compacted or must be read from
 * disk first.
 */
function collect(s: RaftState, peer: Progress): EntryBlock[] | undefined {
  const blocks: EntryBlock[] = [];
  const { log, config } = s;
  const last = lastSendableIndex(s, peer);
  if (peer.next > last) return blocks;
  if (peer.next >= log.memoryFirst) {
    log.sliceInto(blocks, peer.next, last, config.replicateBytesMax);
    return blocks;
  }
  const found = s.reader.slice(peer.next, log.memoryFirst - 1, config.replicateBytesMax);
  if (found === "compacted") {
    requestSnapshot(s, peer);
    return undefined;
  }
  let next = peer.next;
  if (found !== "pending") {
    for (const block of found) {
      if (block.first > next || block.last < next) break;
      const part = block.clip(next, log.memoryFirst - 1);
      blocks.push(part);
      next = part.last + 1;
    }
  }
  if (blocks.length > 0) return blocks;
  peer.fetching = true;
  // The entries must be read from disk first, so no probe was sent, and there is no response to wait for. The probe is
  // sent when the read has finished.
  peer.paused = false;
  return undefined;
}

/**
 * Requests one snapshot stream for a peer that needs entries that were compacted away. The peer gets no entries until
 * the stream has ended.
 */
function requestSnapshot(s: RaftState, peer: Progress): void {
  const { snapshot } = s;
  if (snapshot === undefined || snapshot.index < s.log.first - 1 || s.nowMs < peer.snapshotNotBeforeMs) {
    if (peer.state === "replicate") peer.becomeProbe(peer.match + 1);
    peer.paused = true;
    return;
  }
  peer.becomeSnapshot(snapshot.index, s.nowMs);
  s.out.snapshotRequests = pushOrCreate(s.out.snapshotRequests, { to: peer.id, term: s.term, witness: peer.witness });
}

/**
 * Frees the applied entries in memory, except those that a peer of this leader still lacks. Freeing them early matters
 * because blocks that stay longer reach the old generation of the heap, where they are expensive to collect. If a
 * follower later becomes the leader, it reads freed entries from its disk.
 */
export function evictAppliedEntries(s: RaftState): void {
  let index = s.log.applied;
  if (s.role === "leader") for (const peer of s.peers.values()) index = Math.min(index, peer.match);
  s.log.dropCache(index);
}

/** Sends a heartbeat to every peer. The response also unblocks a peer whose probe was lost. */
export function sendHeartbeats(s: RaftState): void {
  for (const peer of s.peers.values()) sendHeartbeat(s, peer);
}

/** Sends a heartbeat to every peer that needs one at this tick. */
export function sendDueHeartbeats(s: RaftState): void {
  for (const peer of s.peers.values()) if (!isInTouch(s, peer)) sendHeartbeat(s, peer);
}

/**
 * True if the peer needs no heartbeat now. While the peer is receiving entries and acknowledging them, any message
 * serves as a heartbeat, and one message per third of an election timeout is enough. Heartbeats are never skipped while
 * a ReadIndex round, a promotion or a memory limit needs the heartbeat responses.
 */
function isInTouch(s: RaftState, peer: Progress): boolean {
  if (peer.state !== "replicate" || s.reads.openRound !== 0) return false;
  if (s.config.maxInMemLogBytes !== 0 || isPromoting(s) || seemsLost(s, peer)) return false;
  const { electionTimeoutMs: timeoutMs, heartbeatIntervalMs } = s.config;
  if (peer.entriesSentMs <= s.nowMs - timeoutMs || peer.lastContactMs <= s.nowMs - timeoutMs / 2) return false;
  // The peer must get a message within a third of an election timeout after the last one. Skip this heartbeat only if
  // the next opportunity to send one, the next tick, is early enough for that.
  return s.nowMs + heartbeatIntervalMs - peer.lastSentMs < timeoutMs / 3;
}

/**
 * True if the entries sent to the peer, or its response, may be lost. That is assumed once the entries have been
 * unacknowledged for twice as long as the last acknowledgement took. Before that the peer is probably only slow, and
 * asking again would add to its load.
 */
function seemsLost(s: RaftState, peer: Progress): boolean {
  return peer.match < lastSendableIndex(s, peer) && s.nowMs - peer.entriesSentMs >= 2 * peer.answerMs;
}

/**
 * True if the leader was in contact with a quorum, itself included, within an election timeout (P20 in
 * docs/internals/pitfalls.md).
 */
export function hasQuorumContact(s: RaftState): boolean {
  const contactMs = highestValueReachedByQuorum(s.membership, (id) => (id === s.id ? s.nowMs : s.peer(id).contactMs));
  return Math.max(contactMs, s.contactSinceMs) >= s.nowMs - s.config.electionTimeoutMs;
}

export function handleHeartbeatResp(s: RaftState, m: HeartbeatRespMessage): void {
  const peer = s.peers.get(m.from);
  if (peer === undefined) return;
  heard(s, peer);
  if (s.nowMs >= peer.probeAgainMs) peer.paused = false;
  peer.fetching = false;
  peer.verifyCredit = true;
  if (peer.state === "snapshot" && snapshotOverdue(s, peer)) peer.becomeProbe(peer.match + 1);
  // Only an acknowledgement tells the leader that the peer has restored its snapshot. The acknowledgement may be lost,
  // so keep requesting it with empty Replicate messages.
  if (seemsLost(s, peer) || peer.restoring) peer.emptyDue = true;
  if (peer.emptyDue || peer.state !== "replicate") s.replicateDue = true;
  if (m.round > peer.confirmedRound && m.round <= s.reads.lastRound) {
    peer.confirmedRound = m.round;
    confirmReadRounds(s);
  }
  advancePromotion(s, peer);
}

function heard(s: RaftState, peer: Progress): void {
  // The time in which a peer was away must not count for the speed of its catch-up.
  if (peer.fromDisk !== undefined && s.nowMs - peer.lastContactMs > s.config.electionTimeoutMs)
    peer.fromDisk = undefined;
  peer.lastContactMs = s.nowMs;
  if (!s.cutOff || !hasQuorumContact(s)) return;
  s.cutOff = false;
  s.heartbeatDueMs = s.nowMs;
  s.replicateDue = true;
}

function snapshotOverdue(s: RaftState, peer: Progress): boolean {
  return s.nowMs - peer.snapshotSinceMs > SNAPSHOT_SEND_ELECTION_TIMEOUTS_MAX * s.config.electionTimeoutMs;
}

/**
 * True for an acknowledgement that neither commits an entry nor allows the leader to send more, so that handling it can
 * be deferred until the next input. With three voters, this is usually true of the slower follower's acknowledgement. A
 * deferred acknowledgement must be handled before the next heartbeat is due, because it also counts as contact with the
 * peer.
 */
export function isDeferrableAck(s: RaftState, m: Message): boolean {
  if (m.type !== MessageType.ReplicateResp || m.rejected || m.index > s.log.commit || m.term !== s.term) return false;
  if (s.role !== "leader" || s.quiesced || s.transfer !== undefined) return false;
  const peer = s.peers.get(m.from);
  return peer?.state === "replicate" && peer.next > s.log.last;
}

export function handleReplicateResp(s: RaftState, m: ReplicateRespMessage): void {
  const peer = s.peers.get(m.from);
  if (peer === undefined) return;
  heard(s, peer);
  if (m.rejected) onRejected(s, peer, m);
  else if (m.index > s.log.last) s.counters.contradictory += 1;
  else onAccepted(s, peer, m);
  advancePromotion(s, peer);
}

function onAccepted(s: RaftState, peer: Progress, { index, hintIndex }: ReplicateRespMessage): void {
  if (index < peer.match) {
    // The acknowledged index is below the match index. Either the response is late, or the peer has restarted and must
    // check that its log matches before it can advance its commit index. An empty Replicate lets it run that check.
    if (
      peer.state === "replicate" &&
      peer.next > lastSendableIndex(s, peer) &&
      peer.inflight.count === 0 &&
      peer.verifyCredit
    ) {
      peer.verifyCredit = false;
      peer.emptyDue = true;
      s.replicateDue = true;
    }
    return;
  }
  peer.restoring = hintIndex > 0;
  const news = peer.acknowledge(index);
  if (peer.fromDisk !== undefined && index + 1 >= s.log.memoryFirst) peer.fromDisk = undefined;
  if (news && peer.inflight.count === 0) {
    peer.answerMs = Math.min(s.nowMs - peer.entriesSentMs, s.config.electionTimeoutMs / 4);
  }
  // The receiver of a snapshot may still acknowledge its old log. Continuing from there would send a second snapshot.
  if (peer.state === "probe" && index + 1 >= Math.min(peer.next, s.log.first)) peer.becomeReplicate();
  else if (peer.state === "snapshot" && news && continues(s, peer, index)) peer.becomeReplicate();
  if (peer.next <= s.log.last || peer.commitSent < s.log.commit) s.replicateDue = true;
  // A write in progress counts as activity. On a busy host it can take longer than `quiesceAfterMs`, and the shard
  // would otherwise quiesce just before the client's next write.
  if (index > s.log.commit) s.activeMs = s.nowMs;
  if (news && index > s.log.commit) maybeCommit(s);
}

/** True if the peer has the snapshot, or no longer needs it because the log still contains the peer's next entry. */
function continues(s: RaftState, peer: Progress, index: Index): boolean {
  return index >= peer.snapshotIndex || index + 1 >= s.log.first;
}

function onRejected(s: RaftState, peer: Progress, m: ReplicateRespMessage): void {
  if (peer.state === "snapshot" || m.index <= peer.match || m.index >= peer.next) return;
  if (peer.state === "probe" && m.index !== peer.next - 1) return;
  const hint = findConflictByTerm(s, Math.min(m.hintIndex, m.index - 1), m.hintTerm);
  peer.becomeProbe(hint + 1);
  s.replicateDue = true;
}

/**
 * Returns the largest index ≤ `index` whose term in this log is ≤ `term`. The arguments describe the other replica's
 * log, whose entries up to `index` have a term ≤ `term`. So between the result and `index` the two logs cannot match,
 * and each round trip skips at least one conflicting term.
 */
export function findConflictByTerm(s: RaftState, index: Index, term: Term): Index {
  const inMemory = s.log.findTermAtMost(index, term);
  if (inMemory !== undefined) return inMemory;
  let low = s.log.first - 1;
  let high = Math.min(index, s.log.memoryFirst - 1);
  if (high < low || defined(s.termAt(low), "the term before the log") > term)
    return Math.max(0, Math.min(index, low - 1));
  while (low < high) {
    const middle = Math.ceil((low + high) / 2);
    const found = s.termAt(middle);
    if (found !== undefined && found > term) high = middle - 1;
    else low = middle;
  }
  return low;
}
