/**
 * Leader rules for shards with witnesses. A witness counts towards quorums but holds no data, so a quorum does not
 * guarantee that any voter can become the next leader. Without these rules a shard could be blocked forever.
 */
import type { Index } from "../../shared/types/ids.js";
import { pendingSelfRemovalIndex } from "./leaving.js";
import type { Progress } from "./progress.js";
import type { RaftState } from "./state.js";

/**
 * Last index that the leader may send to this peer. A witness gets only entries that are durable on the leader, so each
 * of its entries is also on a voter's disk. Without this rule, two things could go wrong:
 * - A crash of the leader could leave the witness ahead of all voters, and the witness would refuse its vote to each of
 *   them.
 * - Witnesses could form the quorum that commits an entry, although no voter has stored that entry.
 */
export function lastSendableIndex(s: RaftState, peer: Progress): Index {
  return peer.witness ? s.log.durable : s.log.last;
}

/**
 * Highest index that this leader may commit in a shard with witnesses. There is a limit only while the leader is
 * removing itself: it commits its own removal only when another voter has its whole log. Otherwise an entry that only
 * the leader and a witness have stored would be lost when the leader leaves, because the witness does not have the
 * entry's data. The log does not grow while the leader waits for that voter (leaving.ts).
 */
export function commitLimitDuringSelfRemoval(s: RaftState): Index {
  const removalAt = s.membership.witnesses.size === 0 ? 0 : pendingSelfRemovalIndex(s);
  if (removalAt === 0) return Number.POSITIVE_INFINITY;
  for (const peer of s.peers.values()) {
    if (s.membership.voters.has(peer.id) && peer.match === s.log.last) return Number.POSITIVE_INFINITY;
  }
  return removalAt - 1;
}
