/**
 * Decides what must be written, and what can be sent once it is durable. A vote or acknowledgement is never built in
 * advance and held back as a message. It is built from the durable state, after the log store has confirmed the write
 * through `RaftCore.persisted` (P07–P10 in docs/internals/pitfalls.md; R9 and R10 in test/sim/raft/invariants).
 */
import type { EntryBlock } from "../../shared/raft/block.js";
import { isVoteDurable, sendPendingVote, tallyVotes } from "./election.js";
import { pendingAckIndex, sendPendingAck } from "./follower.js";
import { maybeCommit } from "./replication.js";
import { sendDeferredMessages } from "./send.js";
import type { RaftState } from "./state.js";
import type { RaftUpdate } from "./types.js";

/**
 * True if the log store must write an update. A new commit index alone is usually not a reason: a restarted replica
 * learns it from its leader, and every update includes it. The exception is the commit index of an applied membership
 * change, which is written immediately. Otherwise replicas that restart without a leader would use the old membership.
 * They would ask removed members for their votes, and a removed replica would campaign because it does not know of its
 * removal.
 */
export function hasUpdateToPersist(s: RaftState): boolean {
  if (s.term !== s.handedTerm || s.vote !== s.handedVote) return true;
  if (s.membership.configChangeIndex > s.handedCommit && s.log.commit > s.handedCommit) return true;
  return s.log.hasUnsaved || s.unsavedSnapshot !== undefined;
}

/** Returns what the log store must write next, and records it as handed over. Undefined if nothing is due. */
export function takeUpdateToPersist(s: RaftState): RaftUpdate | undefined {
  if (!hasUpdateToPersist(s)) return undefined;
  const { term, vote, unsavedSnapshot: meta } = s;
  s.sequence += 1;
  s.handedTerm = term;
  s.handedVote = vote;
  s.handedCommit = s.log.commit;
  s.unsavedSnapshot = undefined;
  const sequence = s.sequence;
  const blocks: readonly EntryBlock[] = s.log.takeUnsaved({ sequence, term, vote, snapshotIndex: meta?.index ?? 0 });
  const hardState = { term, vote, commit: s.log.commit };
  if (meta === undefined) return { hardState, blocks, sequence };
  return { hardState, snapshot: { meta, reset: true }, blocks, sequence };
}

/** Handles the confirmation of the log store that all updates up to `sequence` are durable. */
export function handleUpdatesPersisted(s: RaftState, sequence: number): void {
  const write = s.log.persisted(sequence);
  if (write === undefined) return;
  s.durableTerm = write.term;
  s.durableVote = write.vote;
  const { restoring } = s;
  if (restoring !== undefined && restoring.index === write.snapshotIndex) s.out.restore = restoring;
  if (s.durableTerm === s.term) sendDeferredMessages(s);
  if (s.role === "leader") {
    maybeCommit(s);
    // A witness gets only entries that are durable on the leader (witness.ts). More entries are durable now, so they
    // can be sent to the witnesses.
    if (s.membership.witnesses.size > 0) s.replicateDue = true;
  } else if (s.role === "candidate" && isVoteDurable(s)) {
    s.votes.set(s.id, true);
    tallyVotes(s);
  }
}

/** True if a pending vote or acknowledgement can be sent, because the state that it confirms is now durable. */
export function isDurableResponseDue(s: RaftState): boolean {
  return (s.owedVote !== 0 && isVoteDurable(s)) || pendingAckIndex(s) !== undefined;
}

/** Sends the pending vote and acknowledgement, provided that the state that they confirm is durable. */
export function sendDurableResponses(s: RaftState): void {
  if (s.owedVote !== 0 && isVoteDurable(s)) sendPendingVote(s);
  if (s.ackOwed) sendPendingAck(s);
}
