/**
 * Compares the state hashes of a shard's replicas at one log index.
 *
 * Invariant: a replica is called diverged only if its hash differs from a hash that has two majorities: a majority of
 * the shard's voters, and a majority of all replicas that answered.
 *
 * If no hash has both majorities, either the state machine is not deterministic, or a log entry is bad ("poisoned").
 * Replacing a replica would then only copy the damage.
 */

import type { ReplicaId } from "../../../shared/types/ids.js";
import { majorityOf } from "../../../shared/types/quorum.js";

/** The state hash that one member with data has returned in a scrub. */
export interface ReplicaStateHash {
  readonly replicaId: ReplicaId;
  readonly votes: boolean;
  /** Undefined if the member has no hash to compare. `why` then gives the reason. */
  readonly hash: string | undefined;
  readonly why: string;
}

/**
 * The result of comparing the state hashes of a shard's replicas. The kind "diverged" means that a majority agrees on a
 * hash, and some replicas differ from it. The kind "poisoned" means that the hashes differ, and no majority agrees on a
 * hash.
 */
export interface StateHashVerdict {
  readonly kind: "equal" | "unchecked" | "diverged" | "poisoned";
  /** The replicas that differ from the majority. Empty unless `kind` is "diverged". */
  readonly replicaIds: readonly ReplicaId[];
  readonly text: string;
}

/** Compares the hashes that a scrub has collected, and decides whether any replicas have diverged. */
export function compareStateHashes(answers: readonly ReplicaStateHash[]): StateHashVerdict {
  const hashed = answers.filter((a) => a.hash !== undefined);
  const absent = answers.filter((a) => a.hash === undefined).map((a) => `replica ${a.replicaId}: ${a.why}`);
  if (hashed.length < 2) {
    const why =
      absent.length === 0 ? "the shard has a single replica, so only its checksums can be verified" : absent.join("; ");
    return { kind: "unchecked", replicaIds: [], text: `nothing to compare: ${why}` };
  }
  const groups = groupsOf(hashed);
  const [largest = [], ...others] = groups;
  if (others.length === 0) return { kind: "equal", replicaIds: [], text: absent.join("; ") };
  const text = groups.map((group) => `${group[0]?.hash}: ${idsOf(group).join(", ")}`).join("; ");
  const voters = answers.filter((a) => a.votes).length;
  const agree = largest.filter((a) => a.votes).length;
  if (agree >= majorityOf(voters) && largest.length >= majorityOf(hashed.length)) {
    return { kind: "diverged", replicaIds: others.flatMap(idsOf).sort((a, b) => a - b), text };
  }
  return { kind: "poisoned", replicaIds: [], text: `no majority agrees: ${text}` };
}

/** Groups the answers by hash. The group with the most voters comes first. */
function groupsOf(answers: readonly ReplicaStateHash[]): ReplicaStateHash[][] {
  const groups = Map.groupBy(answers, (answer) => answer.hash ?? "");
  const votes = (group: readonly ReplicaStateHash[]): number => group.filter((a) => a.votes).length;
  return [...groups.values()].sort((a, b) => votes(b) - votes(a) || b.length - a.length);
}

function idsOf(group: readonly ReplicaStateHash[]): ReplicaId[] {
  return group.map((a) => a.replicaId);
}
