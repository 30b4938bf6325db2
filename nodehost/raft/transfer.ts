/**
 * Leadership transfer on the leader (thesis 3.10): the leader refuses proposals, sends the target the rest of the log,
 * and then TimeoutNow, which makes the target campaign immediately.
 *
 * Invariants (R19 in test/sim/raft/invariants/):
 * - TimeoutNow goes only to another voter that has stored the whole log durably, and never while a membership change is
 *   still unapplied on the leader.
 * - The leader's log does not grow during a transfer.
 * - Every transfer is reported exactly once.
 */

import { MessageType } from "../../shared/raft/message.js";
import type { ReplicaId } from "../../shared/types/ids.js";
import { send } from "./send.js";
import type { PendingLeaderTransfer, RaftState } from "./state.js";
import type { LeaderTransferRefusal, LeaderTransferResult } from "./types.js";

/**
 * After a leadership transfer has left a replica without a leader, the replica expects a new leader for this many
 * election timeouts. That allows for a second election if the target fails.
 */
const SUCCESSOR_TIMEOUTS = 3;

/**
 * Begins a leadership transfer, or returns the reason for refusing it. The transfer ends when the next leader is known.
 * If none is known after one election timeout, the transfer also ends, and this leader accepts proposals again (P19 in
 * docs/internals/pitfalls.md). Reads continue during the transfer, because a heartbeat round confirms them as usual.
 */
export function beginLeaderTransfer(s: RaftState, target: ReplicaId): LeaderTransferRefusal | undefined {
  if (s.role !== "leader") return "notLeader";
  if (s.transfer !== undefined || s.out.transfer !== undefined) return "busy";
  if (target === s.id || !s.membership.voters.has(target)) return "invalidTarget";
  s.activeMs = s.nowMs;
  s.transfer = { target, deadlineMs: s.nowMs + s.config.electionTimeoutMs, asked: false };
  return undefined;
}

/** True while this leader transfers its leadership. */
export function isTransferringLeadership(s: RaftState): boolean {
  return s.transfer !== undefined && s.role === "leader";
}

/** True if TimeoutNow can be sent to the target. */
export function isTimeoutNowDue(s: RaftState): boolean {
  const { transfer } = s;
  if (transfer === undefined || transfer.asked || s.role !== "leader") return false;
  return s.log.pendingConfigs.length === 0 && s.peers.get(transfer.target)?.match === s.log.last;
}

/**
 * Sends TimeoutNow to the target of the transfer once `isTimeoutNowDue`. The leader must then use no read lease for the
 * rest of its term, because the message can arrive at any time and get the target elected before the lease expires.
 */
export function sendTimeoutNowIfDue(s: RaftState): void {
  if (s.transfer === undefined || !isTimeoutNowDue(s)) return;
  s.transfer.asked = true;
  s.leaseBarred = true;
  sendTimeoutNow(s, s.transfer.target);
}

/**
 * Repeats TimeoutNow with every heartbeat, because the message may be lost or the target not ready. A target that
 * already campaigns ignores it.
 */
export function resendTimeoutNow(s: RaftState): void {
  if (s.transfer?.asked === true && s.role === "leader") sendTimeoutNow(s, s.transfer.target);
}

export function sendTimeoutNow(s: RaftState, to: ReplicaId): void {
  const { shardId, id: from, term, lineage } = s;
  send(s, { type: MessageType.TimeoutNow, shardId, from, to, term, lineage });
}

/** Aborts a transfer that exceeds its deadline, so that the leader accepts proposals again. */
export function expireLeaderTransfer(s: RaftState): void {
  if (s.transfer !== undefined && s.nowMs >= s.transfer.deadlineMs) abort(s, s.transfer, "timeout");
}

/** Aborts the transfer if the target is no longer a voter. */
export function abortTransferIfTargetRemoved(s: RaftState): void {
  if (s.transfer !== undefined && !s.membership.voters.has(s.transfer.target)) abort(s, s.transfer, "targetRemoved");
}

/** Aborts a transfer to a member whose host seems to have failed, so that the leader accepts proposals again. */
export function abortTransferToFailedMember(s: RaftState, member: ReplicaId): void {
  if (s.role === "leader" && s.transfer?.target === member) abort(s, s.transfer, "targetFailed");
}

/**
 * Records that this replica has no leader because of a leadership transfer, and should soon learn of the new leader.
 */
export function expectNewLeaderAfterTransfer(s: RaftState): void {
  if (s.leaderId === 0) s.successorDueMs = s.nowMs + SUCCESSOR_TIMEOUTS * s.config.electionTimeoutMs;
}

/** Ends the transfer, because a leader is known: this replica again, or another one. */
export function endTransferOnNewLeader(s: RaftState): void {
  s.successorDueMs = Number.NEGATIVE_INFINITY;
  if (s.transfer === undefined) return;
  if (s.leaderId === s.id) abort(s, s.transfer, "leadsAgain");
  else end(s, s.transfer, { outcome: "done", reason: undefined });
}

function abort(s: RaftState, transfer: PendingLeaderTransfer, reason: LeaderTransferResult["reason"]): void {
  withdraw(s);
  end(s, transfer, { outcome: "aborted", reason });
}

/**
 * Discards the unsent TimeoutNow messages of an aborted transfer. The leader's log can now grow again, so if these
 * messages were still sent, the target might campaign without the newest entries.
 */
function withdraw(s: RaftState): void {
  const { out } = s;
  out.messages = out.messages.filter((m) => m.type !== MessageType.TimeoutNow);
  out.waiting = out.waiting.filter((m) => m.type !== MessageType.TimeoutNow);
}

function end(
  s: RaftState,
  { target, asked }: PendingLeaderTransfer,
  how: Pick<LeaderTransferResult, "outcome" | "reason">,
): void {
  s.out.transfer = { target, asked, leaderId: s.leaderId, term: s.term, ...how };
  s.transfer = undefined;
}
