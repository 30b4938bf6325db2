/**
 * Automatic promotion of non-voting members that have caught up (Raft thesis, 4.2.1), on the leader.
 *
 * Invariant (R22 of the simulator): a leader promotes no member that is silent, lags by more than the limit, or is
 * still restoring its snapshot. Such a voter raises the quorum, but can neither lead nor serve. The rule applies both
 * to automatic promotions and to requested ones (`isPrematurePromotion`, P21 in docs/internals/pitfalls.md).
 */

import { defined } from "../../shared/assert.js";
import { pushOrCreate } from "../../shared/collections/lazy-list.js";
import { buildSingleEntryBlockBody, EntryType } from "../../shared/raft/block.js";
import { encodeConfigChange } from "../../shared/raft/membership-codec.js";
import type { ReplicaId, TimeMs } from "../../shared/types/ids.js";
import type { ConfigChange } from "../../shared/types/membership.js";
import { appendLeaderEntry } from "./append.js";
import type { Progress } from "./progress.js";
import { isPeerReachable, wouldLoseQuorum } from "./reconfig.js";
import type { PromotionProgress, RaftState } from "./state.js";
import { isTransferringLeadership } from "./transfer.js";
import type { PromotionPolicy, PromotionRefusal, PromotionResult, PromotionStatus } from "./types.js";

/**
 * Promotion policy for members that were requested as voters, but were added as non-voting members so that they catch
 * up first (reconfig.ts). Its timeout practically never expires.
 */
export const NEW_VOTER_PROMOTION_POLICY: PromotionPolicy = { maxLagEntries: 100, rounds: 3, timeoutMs: 2 ** 52 };

/**
 * Starts promoting a non-voting member: the leader makes it a voter once it has caught up as `policy` requires. Returns
 * the reason if the promotion is refused.
 */
export function beginPromotion(s: RaftState, id: ReplicaId, policy: PromotionPolicy): PromotionRefusal | undefined {
  if (s.role !== "leader") return "notLeader";
  if (!s.membership.nonVotings.has(id)) return "notNonVoting";
  if (s.promotions.get(id)?.gaveUp === false) return "busy";
  s.promotions.set(id, {
    policy,
    deadlineMs: s.nowMs + policy.timeoutMs,
    roundEnd: s.log.last,
    roundSinceMs: s.nowMs,
    goodRounds: 0,
    appendedAt: 0,
    gaveUp: false,
  });
  return undefined;
}

/**
 * Ends each promotion if a membership change has decided its result, and starts the automatic promotions that are due.
 * Call this on a leader after an election and after each membership change.
 */
export function recheckPromotions(s: RaftState): void {
  const { voters, nonVotings } = s.membership;
  for (const [id, promotion] of s.promotions) {
    const { appendedAt, gaveUp } = promotion;
    if (!nonVotings.has(id)) {
      s.promotions.delete(id);
      if (!gaveUp) end(s, id, promotion, voters.has(id) ? undefined : "memberChanged");
    } else if (appendedAt !== 0 && !gaveUp && !s.log.pendingConfigs.includes(appendedAt)) {
      // The change was applied, and the state machine refused it.
      giveUp(s, id, promotion, "refused");
    }
  }
  for (const id of nonVotings.keys()) {
    const policy = s.config.autoPromote ?? (s.joining.has(id) ? NEW_VOTER_PROMOTION_POLICY : undefined);
    if (policy !== undefined && !s.promotions.has(id)) beginPromotion(s, id, policy);
  }
}

/**
 * Advances the promotion of `peer`, which has just answered. A catch-up round is the time the member needs to replicate
 * everything that was in the leader's log when the round began. It is successful if it took at most an election timeout
 * and ended with a small lag. After enough consecutive successful rounds the leader appends the promotion.
 */
export function advancePromotion(s: RaftState, peer: Progress): void {
  const promotion = s.promotions.get(peer.id);
  if (promotion === undefined || promotion.gaveUp || promotion.appendedAt !== 0) return;
  if (s.nowMs >= promotion.deadlineMs) {
    giveUp(s, peer.id, promotion, "timeout");
    return;
  }
  if (peer.match < promotion.roundEnd) return;
  const { maxLagEntries, rounds } = promotion.policy;
  const tookMs = s.nowMs - promotion.roundSinceMs;
  const good = !peer.restoring && tookMs <= s.config.electionTimeoutMs && s.log.last - peer.match <= maxLagEntries;
  promotion.goodRounds = good ? promotion.goodRounds + 1 : 0;
  promotion.roundEnd = s.log.last;
  promotion.roundSinceMs = s.nowMs;
  if (promotion.goodRounds >= rounds) append(s, peer.id, promotion);
}

/**
 * Appends the promotion, unless another change is pending or the promotion is unsafe. In those cases, the next
 * successful catch-up round tries again.
 */
function append(s: RaftState, replicaId: ReplicaId, promotion: PromotionProgress): void {
  if (isTransferringLeadership(s) || s.log.pendingConfigs.length > 0 || s.log.commit < s.termStart) return;
  // The state machine would refuse the promotion, and a refused promotion is not tried again.
  if (s.membership.joint !== undefined) return;
  const change: ConfigChange = {
    kind: "addVoter",
    replicaId,
    target: defined(s.membership.nonVotings.get(replicaId), "promotions are of non-voting members"),
    expectedConfigChangeIndex: s.membership.configChangeIndex,
    bootstrap: false,
  };
  // Skip a promotion that could be committed and then leave the shard without a reachable quorum.
  if (wouldLoseQuorum(s, change)) return;
  const nobody = { replicaId: 0, incarnation: 0, sequence: 0 };
  appendLeaderEntry(s, buildSingleEntryBlockBody(EntryType.ConfigChange, nobody, encodeConfigChange(change)));
  promotion.appendedAt = s.log.last;
}

/** True if `change` would promote a member that is silent, is restoring a snapshot, or lags by more than the limit. */
export function isPrematurePromotion(s: RaftState, change: ConfigChange): boolean {
  if (change.kind !== "addVoter" || !s.membership.nonVotings.has(change.replicaId)) return false;
  if (!isPeerReachable(s, change.replicaId) || s.peer(change.replicaId).restoring) return true;
  return s.log.last - s.peer(change.replicaId).match > s.config.promotionLagEntriesMax;
}

/** Earliest deadline of all promotions. */
export function earliestPromotionDeadlineMs(s: RaftState): TimeMs {
  let endMs = Number.POSITIVE_INFINITY;
  if (s.promotions.size === 0) return endMs;
  for (const { gaveUp, appendedAt, deadlineMs } of s.promotions.values()) {
    if (!gaveUp && appendedAt === 0) endMs = Math.min(endMs, deadlineMs);
  }
  return endMs;
}

/**
 * Ends promotions that exceed their deadline. A change that is already appended cannot be withdrawn; that promotion
 * ends when the change is applied.
 */
export function expirePromotions(s: RaftState): void {
  for (const [id, promotion] of s.promotions) {
    if (promotion.gaveUp || promotion.appendedAt !== 0 || s.nowMs < promotion.deadlineMs) continue;
    giveUp(s, id, promotion, "timeout");
  }
}

/** True while any promotion is in progress. */
export function isPromoting(s: RaftState): boolean {
  for (const { gaveUp } of s.promotions.values()) if (!gaveUp) return true;
  return false;
}

/** Ends all promotions after a loss of leadership. */
export function abandonPromotions(s: RaftState): void {
  for (const [id, promotion] of s.promotions) if (!promotion.gaveUp) end(s, id, promotion, "leaderChanged");
  s.promotions.clear();
}

function giveUp(s: RaftState, id: ReplicaId, promotion: PromotionProgress, reason: PromotionResult["reason"]): void {
  promotion.gaveUp = true;
  end(s, id, promotion, reason);
}

function end(
  s: RaftState,
  replicaId: ReplicaId,
  promotion: PromotionProgress,
  reason: PromotionResult["reason"],
): void {
  s.out.promotions = pushOrCreate(s.out.promotions, { replicaId, reason, index: promotion.appendedAt });
}

/** Returns the progress of each promotion (from non-voting member to voter) that this leader tracks. */
export function listPromotionStatuses(s: RaftState): PromotionStatus[] {
  const all: PromotionStatus[] = [];
  for (const [replicaId, { goodRounds, appendedAt, gaveUp, deadlineMs, policy }] of s.promotions) {
    const state = gaveUp ? "gaveUp" : appendedAt === 0 ? "catchingUp" : "appended";
    const lagEntries = s.log.last - s.peer(replicaId).match;
    all.push({ replicaId, state, goodRounds, lagEntries, deadlineMs, policy });
  }
  return all;
}
