/**
 * Collects everything that happened since the last output. All messages in an output can be sent immediately, without
 * waiting for the disk: votes and acknowledgements are created from durable state only, and send.ts has held back the
 * messages of a new term until that term was durable.
 */
import { EMPTY_LIST } from "../../shared/collections/lazy-list.js";
import type { Message } from "../../shared/raft/message.js";
import { OUTPUT_COMMITTED_BYTES_MAX } from "./constants.js";
import { hasUpdateToPersist, isDurableResponseDue, sendDurableResponses, takeUpdateToPersist } from "./durability.js";
import { isReadRoundDue, startReadRound } from "./readindex.js";
import { replicateToPeers } from "./replication.js";
import type { RaftState } from "./state.js";
import { isTimeoutNowDue, sendTimeoutNowIfDue } from "./transfer.js";
import type { RaftOutput } from "./types.js";

/**
 * True if `takeOutput` may have something to return. It can be true although the output is then empty, as when a peer's
 * window of unacknowledged messages is full. It is never false when there is something to return.
 */
export function hasOutput(s: RaftState): boolean {
  const { out } = s;
  if (out.messages.length > 0 || s.replicateDue || hasUpdateToPersist(s) || isDurableResponseDue(s) || committedDue(s))
    return true;
  if (out.transfer !== undefined || out.promotions.length > 0 || isTimeoutNowDue(s)) return true;
  if (out.readStates.length > 0 || out.dropped.length > 0 || out.snapshotRequests.length > 0) return true;
  return out.restore !== undefined || s.removed !== s.reportedRemoved || leaderChanged(s) || isReadRoundDue(s);
}

function committedDue(s: RaftState): boolean {
  return s.restoring === undefined && s.log.hasCommitted;
}

function leaderChanged(s: RaftState): boolean {
  return s.leaderId !== s.reportedLeaderId || s.term !== s.reportedTerm;
}

export function takeMessages(s: RaftState): readonly Message[] {
  const { messages } = s.out;
  s.out.messages = EMPTY_LIST;
  return messages;
}

/** Collects everything that happened since the last output, and returns it. */
export function takeOutput(s: RaftState): RaftOutput {
  sendDurableResponses(s);
  startReadRound(s);
  if (s.replicateDue) replicateToPeers(s);
  sendTimeoutNowIfDue(s);
  const { out } = s;
  const leader = leaderChanged(s) ? { leaderId: s.leaderId, term: s.term } : undefined;
  const output: RaftOutput = {
    update: takeUpdateToPersist(s),
    messages: out.messages,
    committed: committedDue(s) ? s.log.takeCommitted(OUTPUT_COMMITTED_BYTES_MAX) : EMPTY_LIST,
    readStates: out.readStates,
    dropped: out.dropped,
    snapshotRequests: out.snapshotRequests,
    leader,
    restore: out.restore,
    transfer: out.transfer,
    promotions: out.promotions,
    removed: s.removed,
  };
  s.reportedLeaderId = s.leaderId;
  s.reportedTerm = s.term;
  s.reportedRemoved = s.removed;
  out.messages = EMPTY_LIST;
  out.readStates = EMPTY_LIST;
  out.dropped = EMPTY_LIST;
  out.snapshotRequests = EMPTY_LIST;
  out.promotions = EMPTY_LIST;
  out.restore = undefined;
  out.transfer = undefined;
  return output;
}
