/**
 * Routes proposals: a leader appends them, a follower forwards them to the leader, and without a leader they are
 * dropped. A proposal is reported as dropped only if it was not appended and never will be. A leader appends a
 * forwarded proposal at most once. While it transfers its leadership, it appends no proposal, local or forwarded
 * (P19 in docs/internals/pitfalls.md).
 */
import { type BlockBody, buildSingleEntryBlockBody, EntryType } from "../../shared/raft/block.js";
import { encodeConfigChange } from "../../shared/raft/membership-codec.js";
import {
  MessageType,
  type ProposeMessage,
  type ProposeRefusedMessage,
  type RefusalReason,
} from "../../shared/raft/message.js";
import { roleOf } from "../../shared/types/membership.js";
import { appendEntryBlock, appendLeaderEntry, buildNextEntryBlock } from "./append.js";
import { isRemovingSelf } from "./leaving.js";
import { isOverLogMemoryLimit } from "./memory-limit.js";
import { isPrematurePromotion } from "./promotion.js";
import { toSafeConfigChange } from "./reconfig.js";
import { dropProposal, send } from "./send.js";
import type { RaftState, SeenProposalSequences } from "./state.js";
import { isTransferringLeadership } from "./transfer.js";
import { decodeBlockConfigChanges } from "./validate.js";

/**
 * Proposes commands. A leader appends them, and any other replica forwards them to its leader. They are reported as
 * dropped if the leader refuses to append them, or if no leader is known.
 */
export function propose(s: RaftState, body: BlockBody): void {
  if (s.role === "leader") {
    const refusal = appendOrRefuse(s, body);
    if (refusal !== undefined) dropProposal(s, body.firstKey, body.count, refusal);
    return;
  }
  if (s.leaderId === 0) {
    dropProposal(s, body.firstKey, body.count, "noLeader");
    return;
  }
  const { shardId, id: from, term, lineage, leaderId: to } = s;
  send(s, { type: MessageType.Propose, shardId, from, to, term, lineage, body });
}

/**
 * Appends `body`, or returns the reason for a refusal. A membership change is refused while another one is not applied,
 * and before this leader has committed an entry of its own term (P11, P12). A membership change must be the only entry
 * in its block. A lagging member is not promoted (P21).
 */
function appendOrRefuse(s: RaftState, body: BlockBody): RefusalReason | undefined {
  if (isTransferringLeadership(s)) return "transferring";
  if (isRemovingSelf(s)) return body.hasConfigChange ? "configChangePending" : "transferring";
  if (!body.hasConfigChange) {
    if (s.log.busyBytes > s.busyBytesMax) return "busy";
    s.memoryLimited = isOverLogMemoryLimit(s);
    if (s.memoryLimited) return "busy";
  } else {
    const free = s.log.pendingConfigs.length === 0 && s.log.commit >= s.termStart && body.count === 1;
    if (!free) return "configChangePending";
  }
  const block = buildNextEntryBlock(s, body);
  if (block.hasConfigChange) {
    const change = decodeBlockConfigChanges(block)?.[0];
    if (change === undefined) return "configChangePending";
    if (isPrematurePromotion(s, change)) return "notCaughtUp";
    const safe = toSafeConfigChange(s, change);
    if (safe === undefined) return "unsafe";
    if (safe !== change) {
      appendLeaderEntry(s, buildSingleEntryBlockBody(EntryType.ConfigChange, body.firstKey, encodeConfigChange(safe)));
      return undefined;
    }
  }
  appendEntryBlock(s, block);
  return undefined;
}

/**
 * Handles a proposal that another member has forwarded to this leader: appends or refuses it, unless it is a duplicate.
 */
export function handlePropose(s: RaftState, m: ProposeMessage): void {
  if (!isNew(s, s.forwardedSeen, m)) return;
  const refusal = appendOrRefuse(s, m.body);
  if (refusal !== undefined) refuse(s, m, refusal);
}

/**
 * Handles a forwarded proposal that arrives after this replica has stepped down. The proposal was sent in a term in
 * which this replica was the leader. A proposal that this replica has not seen before was not appended and never will
 * be. So it is refused, and the client can retry immediately. If the same proposal already arrived during that term,
 * its outcome is unknown, and it is not answered.
 */
export function handleProposeAfterStepDown(s: RaftState, m: ProposeMessage): void {
  if (s.ledBefore?.term === m.term && isNew(s, s.ledBefore.seen, m)) refuse(s, m, "leaderChanged");
}

/**
 * True if the forwarded proposal is newer than all earlier proposals of the sender. Remembers its sequence number, so
 * that a late duplicate is not appended again.
 */
function isNew(s: RaftState, allSeen: SeenProposalSequences, m: ProposeMessage): boolean {
  const { incarnation, sequence } = m.body.firstKey;
  if (roleOf(s.membership, m.from) === undefined) {
    s.counters.contradictory += 1;
    return false;
  }
  const seen = allSeen.get(m.from);
  if (seen !== undefined) {
    const repeated = incarnation === seen.incarnation ? sequence <= seen.sequence : incarnation < seen.incarnation;
    if (repeated) {
      s.counters.duplicateProposal += 1;
      return false;
    }
  }
  allSeen.set(m.from, { incarnation, sequence: sequence + m.body.count - 1 });
  return true;
}

function refuse(s: RaftState, m: ProposeMessage, reason: RefusalReason): void {
  const { shardId, id: from, term, lineage } = s;
  const { incarnation, sequence } = m.body.firstKey;
  send(s, {
    type: MessageType.ProposeRefused,
    shardId,
    from,
    to: m.from,
    term,
    lineage,
    incarnation,
    firstSequence: sequence,
    count: m.body.count,
    reason,
  });
}

export function handleProposeRefused(s: RaftState, m: ProposeRefusedMessage): void {
  const firstKey = { replicaId: s.id, incarnation: m.incarnation, sequence: m.firstSequence };
  dropProposal(s, firstKey, m.count, m.reason);
}
