/**
 * Tracks the shard's membership. A membership change takes effect when it is applied.
 *
 * Also rejects messages from removed replicas (P15 and P58 in docs/internals/pitfalls.md) and from outdated lineages,
 * before their term is examined. Their sender gets a RemovedNotice or a Superseded message, which says that the sender
 * is no longer a member.
 */

import { assert } from "../../shared/assert.js";
import {
  type Message,
  MessageType,
  type RemovedNoticeMessage,
  type SnapshotMeta,
  type SupersededMessage,
} from "../../shared/raft/message.js";
import type { Index, ReplicaId } from "../../shared/types/ids.js";
import {
  type ConfigChange,
  hasValidJointPair,
  isInJointPair,
  type Membership,
  roleOf,
} from "../../shared/types/membership.js";
import { REMOVAL_NOTICE_RECIPIENTS_MAX } from "./constants.js";
import { campaignIfTimeoutNowPending, tallyVotes } from "./election.js";
import { transferLeadershipAfterOwnRemoval } from "./leaving.js";
import { recheckPromotions } from "./promotion.js";
import { confirmReadRounds } from "./readindex.js";
import { maybeCommit } from "./replication.js";
import { becomeFollower, resetElectionTimer, trackNewPeers } from "./roles.js";
import { send } from "./send.js";
import type { RaftState } from "./state.js";
import { abortTransferIfTargetRemoved } from "./transfer.js";

/** Adopts a membership unless it is older than the current one. */
export function setMembership(s: RaftState, membership: Membership): void {
  const old = s.membership;
  if (membership.lineage < old.lineage) return;
  if (membership.lineage === old.lineage && membership.configChangeIndex < old.configChangeIndex) return;
  const wasVoter = s.isVoter;
  s.membership = membership;
  updateMembershipDependentState(s);
  if (!wasVoter && s.isVoter) resetElectionTimer(s);
}

/** Recomputes `isVoter` and `voterIds` from the current membership. */
export function updateVoterFields(s: RaftState): void {
  const { membership } = s;
  assert(hasValidJointPair(membership), "a joint configuration pairs two voters or two witnesses");
  s.isVoter = membership.voters.has(s.id);
  s.voterIds = [...membership.voters.keys(), ...membership.witnesses.keys()];
}

/** Updates all state that depends on the membership. */
export function updateMembershipDependentState(s: RaftState): void {
  const { membership } = s;
  updateVoterFields(s);
  s.lineage = Math.max(s.lineage, membership.lineage);
  for (const id of s.joining) if (!membership.nonVotings.has(id)) s.joining.delete(id);
  if (membership.removed.has(s.id)) s.removed ??= "removed";
  if (!s.isVoter) transferLeadershipAfterOwnRemoval(s);
  if (!s.isVoter && s.role !== "follower") becomeFollower(s, s.term, 0);
  if (s.role === "leader") {
    for (const id of s.peers.keys()) if (roleOf(membership, id) === undefined) s.peers.delete(id);
    for (const id of s.forwardedSeen.keys()) if (roleOf(membership, id) === undefined) s.forwardedSeen.delete(id);
    trackNewPeers(s);
    s.activeMs = s.nowMs;
    abortTransferIfTargetRemoved(s);
    recheckPromotions(s);
    maybeCommit(s);
    confirmReadRounds(s);
  } else {
    tallyVotes(s);
  }
}

/** Called when the state machine has processed a membership change, whether it has accepted or refused it (P41). */
export function handleConfigChangeApplied(
  s: RaftState,
  index: Index,
  membership: Membership,
  change?: ConfigChange,
): void {
  s.log.configsAppliedTo(index);
  if (change?.kind === "addNonVoting" && change.bootstrap) s.joining.add(change.replicaId);
  setMembership(s, membership);
  campaignIfTimeoutNowPending(s);
}

/** Called when the state machine has restored the snapshot `meta`. */
export function handleSnapshotRestored(s: RaftState, meta: SnapshotMeta): void {
  if (s.restoring !== undefined && meta.index >= s.restoring.index) {
    s.restoring = undefined;
    // Acknowledge now: the leader promotes this member only after it learns that the snapshot is restored.
    if (!s.isVoter && !s.config.witness) s.ackOwed = true;
  }
  if (s.restoring === undefined && meta.index <= s.log.commit) s.log.appliedTo(meta.index);
  s.log.configsAppliedTo(meta.index);
  if (s.snapshot === undefined || s.snapshot.index < meta.index) s.snapshot = meta;
  setMembership(s, meta.membership);
  if (s.role !== "leader") resetElectionTimer(s);
}

/**
 * True if the sender was removed. Its messages are ignored, and occasionally answered with RemovedNotice. The only
 * exception is a TimeoutNow of the current leader: a leader sends it right after it has applied its own removal.
 */
export function rejectIfSenderRemoved(s: RaftState, m: Message): boolean {
  if (!s.membership.removed.has(m.from)) return false;
  if (m.type === MessageType.TimeoutNow && m.term === s.term && m.from === s.leaderId) return false;
  s.counters.removedSender += 1;
  if (mayNotify(s, m.from)) notify(s, m.from, MessageType.RemovedNotice);
  return true;
}

/**
 * True if the message must be ignored, because its sender has a lower lineage than this replica.
 *
 * There is an exception while this replica is joining, and has not yet applied the entry that adds it. Its own lineage
 * may then be outdated, because it may be replaying entries from before the lineage rose. (The lineage rises when a
 * membership is forced on the shard, for example by a recovery from a lost quorum or by the import of a snapshot.) So a
 * joining replica rejects no sender, and adopts the sender's lineage if that is higher.
 */
export function rejectIfLineageOutdated(s: RaftState, m: Message): boolean {
  if (m.lineage === s.lineage) return false;
  if (roleOf(s.membership, s.id) === undefined) {
    if (m.lineage > s.lineage) s.lineage = m.lineage;
    return false;
  }
  if (m.lineage >= s.lineage) return false;
  s.counters.lowerLineage += 1;
  if (mayNotify(s, m.from)) notify(s, m.from, MessageType.Superseded);
  return true;
}

/**
 * Handles a notice that this replica was removed, or that its lineage is outdated. A notice counts only if it comes
 * from a member. The notice's term does not matter, and a notice is never answered.
 *
 * A member of a joint pair ignores its leader's notice of removal. The leader may be the only one that knows of the
 * commit. If it fails now, the others need this replica's half of the pair's vote. This replica stops when it has applied
 * its removal, or when its next campaign is answered with another notice. Otherwise the masters stop it.
 */
export function handleRemovalNotice(s: RaftState, m: RemovedNoticeMessage | SupersededMessage): void {
  if (m.lineage < s.lineage || roleOf(s.membership, m.from) === undefined) return;
  if (m.lineage > s.lineage) s.removed = "superseded";
  else if (m.from === s.leaderId && isInJointPair(s.membership, s.id)) return;
  else if (m.type === MessageType.RemovedNotice) s.removed ??= "removed";
  if (s.removed !== undefined && s.role !== "follower") becomeFollower(s, s.term, 0);
}

/**
 * Rate limit for RemovedNotice and Superseded messages: returns true at most once per recipient and election timeout.
 */
function mayNotify(s: RaftState, to: ReplicaId): boolean {
  const sentMs = s.noticesSentMs.get(to);
  if (sentMs !== undefined && s.nowMs - sentMs < s.config.electionTimeoutMs) return false;
  if (s.noticesSentMs.size >= REMOVAL_NOTICE_RECIPIENTS_MAX) s.noticesSentMs.clear();
  s.noticesSentMs.set(to, s.nowMs);
  return true;
}

function notify(s: RaftState, to: ReplicaId, type: 15 | 16): void {
  const { shardId, id: from, durableTerm: term, lineage } = s;
  send(s, { type, shardId, from, to, term, lineage });
}
