/** What a follower does when its host has evidence that the leader's host has failed. succession.ts has the invariants. */
import type { ReplicaId } from "../../shared/types/ids.js";
import { receive } from "./dispatch.js";
import { startElection } from "./election.js";
import { wake } from "./quiesce.js";
import { canCampaign, setLeader } from "./roles.js";
import type { RaftState } from "./state.js";
import { successionRank, successionStepMs } from "./succession.js";
import { tick } from "./timers.js";

/** Begins a succession if this replica follows `member`, whose host seems to have failed. Returns whether it did. */
export function beginSuccession(s: RaftState, member: ReplicaId): boolean {
  if (s.role !== "follower" || s.leaderId === 0 || s.leaderId !== member) return false;
  if (!s.config.preVote || !s.config.checkQuorum) return false;
  const rank = successionRank(s);
  wake(s);
  setLeader(s, 0);
  // The leader may be alive and answer reads from its lease, so the succession waits for the end of the promise.
  s.successionStartMs = Math.max(s.nowMs, s.promisedUntilMs);
  if (rank !== undefined && !s.avoidsLeadership)
    s.electionDeadlineMs = Math.min(s.electionDeadlineMs, s.successionStartMs + rank * successionStepMs(s));
  // A candidate whose host had its evidence earlier goes first, whatever its rank.
  const ignored = s.ignoredPreVote;
  s.ignoredPreVote = undefined;
  if (ignored !== undefined && s.nowMs - ignored.atMs <= successionStepMs(s)) receive(s, ignored.message);
  tick(s);
  return true;
}

/**
 * Wakes a quiesced replica because its leader's host is silent or has restarted. If the shard's settings allow no
 * succession, the first successor still campaigns immediately, and the other members wait for an election timeout.
 */
export function handleLeaderHostFailure(s: RaftState): void {
  if (!s.quiesced || s.role === "leader" || beginSuccession(s, s.leaderId)) return;
  const isFirst = successionRank(s) === 0;
  wake(s);
  setLeader(s, 0);
  if (isFirst && canCampaign(s) && !s.avoidsLeadership) startElection(s);
}
