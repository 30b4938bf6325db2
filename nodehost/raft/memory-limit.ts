/**
 * Limits the size of the entries in memory that are not yet both applied and durable, so that a slow state machine or
 * disk slows down its clients instead of filling the memory of all hosts. Invariant (R23 in test/sim/raft/invariants):
 * the leader appends no client entry while its own memory use or a voter's memory use is above the limit. Membership
 * changes are always accepted, because a repair must not wait for the load to decrease.
 */
import { type MemoryReportMessage, MessageType } from "../../shared/raft/message.js";
import { send } from "./send.js";
import type { RaftState } from "./state.js";

/**
 * Hysteresis: the leader accepts proposals again once memory use falls below this fraction of the limit. Above this
 * fraction, members report their memory use to the leader.
 */
const RELEASE_RATIO = 0.7;

/**
 * True if the leader must refuse client proposals, because its own memory use, or the use that a voter has reported, is
 * above the limit.
 *
 * The caller must store the result in `memoryLimited`, which the next call reads: once a leader refuses proposals, it
 * continues until memory use has fallen to a lower threshold (`RELEASE_RATIO`).
 *
 * A voter's report expires after an election timeout, so that a member that fell silent cannot block the shard.
 * Non-voting members do not count, because they can catch up from disk or with a snapshot.
 */
export function isOverLogMemoryLimit(s: RaftState): boolean {
  const { maxInMemLogBytes: max } = s.config;
  if (max === 0) return false;
  let bytes = s.log.busyBytes;
  for (const peer of s.peers.values()) {
    if (peer.memoryBytes <= bytes || !s.voterIds.includes(peer.id)) continue;
    if (s.nowMs - peer.memoryReportedMs <= s.config.electionTimeoutMs) bytes = peer.memoryBytes;
  }
  return bytes > (s.memoryLimited ? max * RELEASE_RATIO : max);
}

/**
 * Reports to the leader the size of this replica's entries that are not yet both applied and durable. It does so while
 * that size is close to the limit or above it, and once more when the size has fallen again.
 */
export function reportLogMemoryToLeader(s: RaftState): void {
  const { maxInMemLogBytes: max } = s.config;
  if (max === 0) return;
  const bytes = s.log.busyBytes;
  const matters = bytes > max * RELEASE_RATIO;
  if (!matters && !s.memoryReported) return;
  s.memoryReported = matters;
  const { shardId, id: from, leaderId: to, term, lineage } = s;
  send(s, { type: MessageType.MemoryReport, shardId, from, to, term, lineage, bytes });
}

export function handleMemoryReport(s: RaftState, m: MemoryReportMessage): void {
  const peer = s.peers.get(m.from);
  if (peer === undefined) return;
  peer.memoryBytes = m.bytes;
  peer.memoryReportedMs = s.nowMs;
}
