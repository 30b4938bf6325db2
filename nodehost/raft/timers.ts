/**
 * The timers of the core. A leader has heartbeats, check-quorum, and the deadlines of transfers and promotions. All
 * other members have the election timeout.
 */
import type { TimeMs } from "../../shared/types/ids.js";
import { CUT_OFF_HEARTBEAT_INTERVAL_IN_ELECTION_TIMEOUTS } from "./constants.js";
import { startElection } from "./election.js";
import { askForLease } from "./lease.js";
import { earliestPromotionDeadlineMs, expirePromotions } from "./promotion.js";
import { hasQuorumContact, sendDueHeartbeats } from "./replication.js";
import { becomeFollower, canCampaign, resetElectionTimer } from "./roles.js";
import type { RaftState } from "./state.js";
import { expireLeaderTransfer, resendTimeoutNow } from "./transfer.js";
import type { TunableRaftConfig } from "./types.js";

/** Time at which `tick` next has something to do. */
export function nextTickDueMs(s: RaftState): TimeMs {
  const never = Number.POSITIVE_INFINITY;
  if (s.quiesced) return never;
  if (s.role === "leader")
    return Math.min(s.heartbeatDueMs, s.transfer?.deadlineMs ?? never, earliestPromotionDeadlineMs(s));
  return s.isVoter && s.removed === undefined ? s.electionDeadlineMs : never;
}

export function tick(s: RaftState): void {
  if (s.nowMs < nextTickDueMs(s)) return;
  if (s.role === "leader") leaderTick(s);
  else if (canCampaign(s)) startElection(s);
  else {
    s.counters.campaignsSkipped += 1;
    resetElectionTimer(s);
  }
}

function leaderTick(s: RaftState): void {
  expireLeaderTransfer(s);
  expirePromotions(s);
  if (s.nowMs < s.heartbeatDueMs) return;
  s.cutOff = !hasQuorumContact(s);
  if (s.cutOff && s.config.checkQuorum) {
    becomeFollower(s, s.term, 0);
    return;
  }
  // Without check-quorum, a leader that has lost contact with its quorum (`cutOff`) does not step down. Instead it
  // sends heartbeats so rarely that the followers which still receive them can elect another leader between two
  // heartbeats (P17 in docs/internals/pitfalls.md).
  const intervalMs = s.cutOff
    ? CUT_OFF_HEARTBEAT_INTERVAL_IN_ELECTION_TIMEOUTS * s.config.electionTimeoutMs
    : s.config.heartbeatIntervalMs;
  // Add the interval to the due time, not to the current time. Ticks are handled slightly late. If the interval were
  // counted from now, the next heartbeat would be due just after the next tick, and so would wait for the tick after
  // that.
  s.heartbeatDueMs = Math.max(s.heartbeatDueMs + intervalMs, s.nowMs);
  sendDueHeartbeats(s);
  askForLease(s);
  resendTimeoutNow(s);
}

/** Gives up leadership, and delays this replica's next campaign so that another member can win. */
export function stepDown(s: RaftState): void {
  if (s.role === "follower") return;
  becomeFollower(s, s.term, 0);
  resetElectionTimer(s, 2 * s.config.electionTimeoutMs);
}

/**
 * Keeps this replica from leading while its host is drained of leaders. The replica ignores TimeoutNow, and waits some
 * extra election timeouts before it campaigns. If no other member wins in that time it campaigns anyway, because a
 * leader on this host is better than no leader. A current leader keeps leading until somebody transfers its leadership.
 */
export function setAvoidsLeadership(s: RaftState, on: boolean): void {
  s.avoidsLeadership = on;
  if (s.role !== "leader" && !s.quiesced) resetElectionTimer(s);
}

/** Applies new settings, also to the timers that are already running. */
export function applyTunableConfig(s: RaftState, config: TunableRaftConfig): void {
  s.config = { ...s.config, ...config };
  s.activeMs = s.nowMs;
  if (s.role === "leader") s.heartbeatDueMs = Math.min(s.heartbeatDueMs, s.nowMs + config.heartbeatIntervalMs);
  else if (!s.quiesced) resetElectionTimer(s);
}

/**
 * Extends election timeouts and contact times by the time during which this process could not read its messages. Leases
 * and heartbeats are not extended.
 *
 * On a host that is starved of CPU time, messages can wait unread for longer than an election timeout. Without the
 * extension, the host's followers would campaign and its leaders would step down, although their peers' messages have
 * already arrived.
 */
export function extendTimeoutsAfterStall(s: RaftState): void {
  const lostMs = s.lostMs();
  const byMs = lostMs - s.excusedMs;
  if (byMs === 0) return;
  s.excusedMs = lostMs;
  if (s.quiesced) return;
  if (s.role !== "leader") {
    s.electionDeadlineMs += byMs;
    s.successionStartMs += byMs;
    s.leaderContactMs = Math.min(s.nowMs, s.leaderContactMs + byMs);
    return;
  }
  s.contactSinceMs = Math.min(s.nowMs, s.contactSinceMs + byMs);
  for (const peer of s.peers.values()) peer.lastContactMs = Math.min(s.nowMs, peer.lastContactMs + byMs);
}
