/**
 * Records why this replica cannot lead or follow, as reported by other members. The reason is for diagnosis only: no
 * rule depends on it. nodehost/engine/diagnostics/leaderless-shards.ts adds what the host knows about the members' hosts.
 */

import { isWitnessSnapshot, type LogAheadMessage, type Message, MessageType } from "../../shared/raft/message.js";
import type { ReplicaId } from "../../shared/types/ids.js";
import { send } from "./send.js";
import type { RaftState } from "./state.js";
import type { LeaderlessStatus, RaftStatus } from "./types.js";

/**
 * Tells a candidate that this replica's log is more up to date than the candidate's. Sent together with the refusal of
 * a vote or pre-vote, because the refusal cannot carry a reason.
 */
export function sendLogAheadOfCandidate(s: RaftState, to: ReplicaId): void {
  const { shardId, id: from, term, lineage } = s;
  const { last: lastIndex, lastTerm } = s.log;
  send(s, { type: MessageType.LogAhead, shardId, from, to, term, lineage, lastIndex, lastTerm });
}

/** Remembers the most up-to-date log that another voter or a witness has reported, until a leader is known. */
export function handleLogAheadOfCandidate(s: RaftState, m: LogAheadMessage): void {
  const { lastIndex, lastTerm } = m;
  if (s.leaderId !== 0 || !s.voterIds.includes(m.from)) return;
  const known =
    s.blockedReason?.kind === "logAhead" ? s.blockedReason : { lastIndex: s.log.last, lastTerm: s.log.lastTerm };
  const isFurther = lastTerm > known.lastTerm || (lastTerm === known.lastTerm && lastIndex > known.lastIndex);
  if (isFurther) s.blockedReason = { kind: "logAhead", by: m.from, lastIndex, lastTerm };
}

/**
 * Records that a member answered a vote or pre-vote request, whether it granted or refused. This is only for diagnosis:
 * a member that has answered is reachable, so the election is not waiting for that member.
 */
export function recordTimeOfVoteResponse(s: RaftState, { type, from }: Message): void {
  if (type !== MessageType.PreVoteResp && type !== MessageType.VoteResp) return;
  if (s.voterIds.includes(from)) s.answeredMs.set(from, s.nowMs);
}

/**
 * Returns the time since which this replica has known no leader, and the time of each voter's last answer. Undefined
 * while a leader is known.
 */
export function leaderlessStatusOf({
  leaderId,
  leaderlessSinceMs: sinceMs,
  answeredMs,
}: RaftState): LeaderlessStatus | undefined {
  return leaderId === 0 ? { sinceMs, answeredMs: new Map(answeredMs) } : undefined;
}

/**
 * Sets `blockedReason` if the leader treats this replica as a witness although the replica has data, or treats it as a
 * member with data although it is a witness. In both cases this replica rejects the leader's entries and snapshots as
 * malformed.
 */
export function recordWitnessMismatch(s: RaftState, m: Message): void {
  if (m.to !== s.id || m.shardId !== s.shardId || m.from === s.id) return;
  const { witness } = s.config;
  const isWrong =
    (m.type === MessageType.Replicate && m.blocks.some((block) => block.isMetadata !== witness)) ||
    (m.type === MessageType.InstallSnapshot && isWitnessSnapshot(m.snapshot) !== witness);
  if (isWrong) s.blockedReason = { kind: "wrongKind", by: m.from };
}

/** Explains in one sentence why this replica cannot lead or follow. Returns an empty string if no reason is known. */
export function explainWhyCannotLeadOrFollow(status: Pick<RaftStatus, "blockedReason" | "last" | "lastTerm">): string {
  const { blockedReason, last, lastTerm } = status;
  if (blockedReason === undefined) return "";
  const { by } = blockedReason;
  if (blockedReason.kind === "wrongKind")
    return `leader ${by} and this replica disagree on whether this replica is a witness`;
  const there = `its log ends at index ${blockedReason.lastIndex} of term ${blockedReason.lastTerm}`;
  const here = `this one at ${last} of term ${lastTerm}`;
  return `replica ${by} refuses its vote, ${there}, ${here}: if no leader is elected, a voter that holds those entries must return`;
}
