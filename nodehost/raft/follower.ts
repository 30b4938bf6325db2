/**
 * Handles the leader's messages on a follower. A message that no correct leader can send, such as one that conflicts
 * with a committed entry, is counted as contradictory and ignored.
 *
 * Invariants (P numbers refer to docs/internals/pitfalls.md, and R numbers to test/sim/raft/invariants):
 * - The commit index never passes `verified`, the last index known to match this leader's log (P02, R8).
 * - An acknowledgement covers only entries that are verified and durable (P08, R9).
 * - Committed entries are never removed (P28).
 */
import { defined } from "../../shared/assert.js";
import {
  type HeartbeatMessage,
  type InstallSnapshotMessage,
  MessageType,
  type ReplicateMessage,
} from "../../shared/raft/message.js";
import type { Index, ReplicaId } from "../../shared/types/ids.js";
import { reportLogMemoryToLeader } from "./memory-limit.js";
import { findConflictByTerm } from "./replication.js";
import { becomeFollower, resetElectionTimer } from "./roles.js";
import { send, sendHeartbeatResp } from "./send.js";
import type { RaftState } from "./state.js";
import { canDecodeConfigChanges } from "./validate.js";

/**
 * Accepts the sender as the leader of the current term. Returns false if another replica is already known as the leader
 * of this term.
 */
export function acceptLeader(s: RaftState, leaderId: ReplicaId): boolean {
  if (s.leaderId !== 0 && s.leaderId !== leaderId) {
    s.counters.contradictory += 1;
    return false;
  }
  if (s.role !== "follower" || s.leaderId !== leaderId) becomeFollower(s, s.term, leaderId);
  s.leaderContactMs = s.nowMs;
  resetElectionTimer(s);
  // A leader has all committed entries, so the log matches up to the commit index.
  if (s.verified < s.log.commit) s.verified = s.log.commit;
  return true;
}

export function handleHeartbeat(s: RaftState, m: HeartbeatMessage): void {
  if (!acceptLeader(s, m.from)) return;
  s.log.commitTo(Math.min(m.commit, s.verified));
  sendHeartbeatResp(s, m.from, m.round);
  reportLogMemoryToLeader(s);
  // `verified` is the last index known to match this leader's log. After a restart, it can be lower than the match
  // index that the leader has recorded for this replica. Acknowledging the lower index makes the leader send a
  // Replicate, whose consistency check raises `verified` again.
  if (m.commit > s.verified) sendAck(s, Math.min(s.log.durable, s.verified));
}

export function handleReplicate(s: RaftState, m: ReplicateMessage): void {
  if (!acceptLeader(s, m.from)) return;
  const { log } = s;
  if (m.prevIndex > log.last || (m.prevIndex >= log.commit && s.termAt(m.prevIndex) !== m.prevTerm)) {
    if (m.prevIndex <= log.commit) s.counters.contradictory += 1;
    else reject(s, m);
    return;
  }
  if (m.blocks.length > 0 && isBusy(s)) return;
  if (!canDecodeConfigChanges(m.blocks)) {
    s.counters.malformed += 1;
    return;
  }
  const lastNew = m.blocks.at(-1)?.last ?? m.prevIndex;
  if (log.appendFrom(m.blocks, s.verified) === "contradiction") {
    s.counters.contradictory += 1;
    return;
  }
  if (s.verified < lastNew) s.verified = lastNew;
  if (m.blocks.length > 0) s.blockedReason = undefined;
  log.commitEarlierConfigs();
  const committed = log.commitTo(Math.min(m.commit, s.verified));
  // A message that only advances the commit index needs no reply if everything verified is already acknowledged.
  if (!committed || m.blocks.length > 0 || s.ackedIndex < s.verified) s.ackOwed = true;
}

/**
 * True if the follower must drop new entries, because too many entries are in memory and applying the committed entries
 * will free some.
 *
 * If only uncommitted entries fill the memory, the follower must accept new entries. Only further entries from a leader
 * can commit or replace the uncommitted entries, so a follower that dropped new entries would drop them forever (R30).
 */
function isBusy({ log, busyBytesMax }: RaftState): boolean {
  return log.busyBytes > busyBytesMax && log.applied < log.commit;
}

function reject(s: RaftState, m: ReplicateMessage): void {
  s.counters.replicationsRejected += 1;
  const { log } = s;
  const hintIndex = Math.max(log.commit, findConflictByTerm(s, Math.min(m.prevIndex, log.last), m.prevTerm));
  const { shardId, id: from, term, lineage } = s;
  send(s, {
    type: MessageType.ReplicateResp,
    shardId,
    from,
    to: m.from,
    term,
    lineage,
    index: m.prevIndex,
    rejected: true,
    hintIndex,
    hintTerm: defined(s.termAt(hintIndex), "the log is known from commit on"),
  });
}

/** Index to acknowledge; undefined if there is nothing new for the leader. */
export function pendingAckIndex(s: RaftState): Index | undefined {
  if (!s.ackOwed || s.leaderId === 0 || s.durableTerm !== s.term) return undefined;
  const index = Math.min(s.log.durable, s.verified);
  return index >= s.verified || index > s.ackedIndex ? index : undefined;
}

/** Acknowledges all durable entries with one message. */
export function sendPendingAck(s: RaftState): void {
  const index = pendingAckIndex(s);
  if (index === undefined) return;
  s.ackOwed = index < s.verified;
  s.ackedIndex = index;
  sendAck(s, index);
}

function sendAck(s: RaftState, index: Index): void {
  const { shardId, id: from, term, lineage, leaderId: to } = s;
  send(s, {
    type: MessageType.ReplicateResp,
    shardId,
    from,
    to,
    term,
    lineage,
    index,
    rejected: false,
    hintIndex: s.config.witness ? 0 : (s.restoring?.index ?? 0),
    hintTerm: 0,
  });
}

/**
 * Handles a snapshot from the leader. The snapshot's files are already durable on this host. Resets the log to the
 * snapshot, unless the snapshot is not newer than the commit index (P32) or the log already contains its last entry.
 */
export function handleInstallSnapshot(s: RaftState, m: InstallSnapshotMessage): void {
  const { snapshot: meta } = m;
  const { log } = s;
  if (!acceptLeader(s, m.from)) return;
  s.ackOwed = true;
  if (meta.index <= log.commit || meta.membership.lineage < s.membership.lineage) {
    s.counters.snapshotsRejected += 1;
    return;
  }
  if (meta.membership.removed.has(s.id)) {
    s.removed ??= "removed";
    return;
  }
  if (log.term(meta.index) === meta.term) {
    log.commitTo(meta.index);
    if (s.verified < meta.index) s.verified = meta.index;
    return;
  }
  log.reset(meta.index, meta.term);
  s.verified = meta.index;
  s.restoring = meta;
  s.unsavedSnapshot = meta;
}
