/**
 * The check behind `strictReconfig`: the members in contact with the leader must be a quorum of the membership that a
 * change produces. Otherwise the change could be committed and then block the shard forever, because reverting it needs
 * that quorum as well. etcd checks removals and additions in the same way.
 */
import {
  type ConfigChange,
  type Membership,
  membersOf,
  normalizedTarget,
  roleOf,
} from "../../shared/types/membership.js";
import { isQuorum, totalVotes, votingAfter } from "../../shared/types/quorum.js";
import type { RaftState } from "./state.js";

/**
 * Returns the change to append, or undefined if the leader must refuse it.
 *
 * The leader has no contact with a new voter until that voter is a member, and so cannot count on it. Therefore, if the
 * quorum would depend on the new voter, the voter first joins as a non-voting member, and is promoted when it has
 * caught up (`NEW_VOTER_PROMOTION_POLICY` in promotion.ts).
 *
 * A witness cannot join this way, so a witness on which the quorum would depend is refused. The one exception is the
 * first witness of a sole voter, which could never be added otherwise. The proposer first probes that witness's host,
 * and sets `bootstrap` on the change if the host answers. That flag is cleared before the change is appended, because a
 * flag that reached the log would disable the checks when the change is applied.
 */
export function toSafeConfigChange(s: RaftState, change: ConfigChange): ConfigChange | undefined {
  if (change.kind === "addWitness" && change.bootstrap) {
    const unmarked = { ...change, bootstrap: false };
    return s.voterIds.length === 1 ? unmarked : toSafeConfigChange(s, unmarked);
  }
  if (!wouldLoseQuorum(s, change)) return change;
  if (change.kind !== "addVoter" || s.membership.nonVotings.has(change.replicaId)) return undefined;
  return { ...change, kind: "addNonVoting", bootstrap: true };
}

/**
 * True if the host of a new witness must answer a probe before the witness is added. There are two such cases:
 * - The shard has only one voter. The quorum is then two of two, so the shard cannot commit without the witness.
 * - The witness replaces another one by joint consensus. The old witness's vote then counts only with the new one's.
 */
export function needsWitnessProbe(membership: Membership, change: ConfigChange): boolean {
  const isNeeded = totalVotes(membership) === 1 || change.replaces !== undefined;
  return change.kind === "addWitness" && isNeeded && isAddition(membership, change);
}

/** True if `change` would leave the shard without a reachable quorum. */
export function wouldLoseQuorum(s: RaftState, change: ConfigChange): boolean {
  const { kind, replicaId } = change;
  if (!s.config.strictReconfig) return false;
  const isMember = s.voterIds.includes(replicaId);
  if (kind === "remove" ? !isMember : !isAddition(s.membership, change)) return false;
  const after = votingAfter(s.membership, change);
  // No vote is left only after the removal of the last voter, which is refused when the change is applied.
  return totalVotes(after) > 0 && !isQuorum(after, (id) => id === s.id || isPeerReachable(s, id));
}

/**
 * True if `change` is a valid addition of a voter or witness, or a valid promotion of a non-voting member. The actual
 * check happens when the change is applied, and refuses an invalid change. This function can predict that check because
 * no other change is pending, so `change` will be applied to the current membership.
 */
function isAddition(membership: Membership, change: ConfigChange): boolean {
  const { kind, replicaId, expectedConfigChangeIndex: expected } = change;
  if (kind !== "addVoter" && kind !== "addWitness") return false;
  if (expected !== 0 && expected !== membership.configChangeIndex) return false;
  const role = roleOf(membership, replicaId);
  if (role !== undefined) return role === "nonVoting" && kind === "addVoter";
  const target = normalizedTarget(change.target);
  if (replicaId < 1 || target === "" || membership.removed.has(replicaId)) return false;
  for (const [, used] of membersOf(membership)) if (normalizedTarget(used) === target) return false;
  return true;
}

/**
 * True if a member is reachable: it has acknowledged entries of this leader, and was in contact within an election
 * timeout.
 */
export function isPeerReachable(s: RaftState, id: number): boolean {
  const peer = s.peers.get(id);
  return peer !== undefined && peer.match > 0 && s.nowMs - peer.contactMs <= s.config.electionTimeoutMs;
}
