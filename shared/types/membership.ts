/**
 * Membership of a shard, and the config changes that modify it.
 *
 * `configChangeIndex` (CCI) is the log index of the last applied change. It serves as a compare-and-set token: a change
 * can require that the CCI still has a given value.
 */
import type { Index, ReplicaId, Target, Term } from "./ids.js";

/** Voters vote and can lead. Non-voting members only follow and serve reads. Witnesses vote, but store no data. */
export type Role = "voter" | "nonVoting" | "witness";

/**
 * The members of a shard: replica ids and the targets at which they are reached. The membership with the highest
 * (`lineage`, `configChangeIndex`) is the newest.
 */
export interface Membership {
  /** Incremented each time the membership is rewritten without a quorum, by a shrink or by importing a snapshot. */
  readonly lineage: number;
  /**
   * Log index of the last membership change. A change request may specify it, and then fails if another change came
   * first.
   */
  readonly configChangeIndex: Index;
  /** Members that vote and can lead, with their addresses. */
  readonly voters: ReadonlyMap<ReplicaId, Target>;
  /** Members that follow the log without voting (learners). */
  readonly nonVotings: ReadonlyMap<ReplicaId, Target>;
  /** Members that vote but store no data. */
  readonly witnesses: ReadonlyMap<ReplicaId, Target>;
  /** Ids of former members. They can never be added again. */
  readonly removed: ReadonlySet<ReplicaId>;
  /** Set while the masters replace one voter or witness by joint consensus. */
  readonly joint?: JointPair | undefined;
}

/**
 * The two members of a joint configuration: either both are in `voters`, or both are in `witnesses`. They share one
 * vote, which counts only if both agree. The removal of either member ends the joint configuration. Until then, no
 * other voter or witness can be added or removed.
 */
export interface JointPair {
  /** The member that is being replaced. */
  readonly outgoing: ReplicaId;
  /** The member that replaces it. */
  readonly incoming: ReplicaId;
}

/**
 * The kinds of membership change. Three cases are special:
 * - `addVoter` for an existing non-voting member promotes that member, and keeps its target (address).
 * - `addNonVoting` with `bootstrap` adds a future voter, which the leader promotes when it has caught up.
 * - `shrink` makes `replicaId` the only member and raises the lineage. A `shrink` is never proposed. It is written
 *   offline after a loss of quorum (nodehost/tools/shrink.ts).
 */
export type ConfigChangeKind = "addVoter" | "addNonVoting" | "addWitness" | "remove" | "shrink";

/** One change of a shard's membership, as it is proposed and stored in a log entry. */
export interface ConfigChange {
  readonly kind: ConfigChangeKind;
  readonly replicaId: ReplicaId;
  /** The member's address. It is empty for `remove`. For `shrink`, an empty target keeps the current address. */
  readonly target: Target;
  /**
   * The config change index that the shard must have when this change is applied. If the shard has another index, the
   * change is refused. 0 turns the check off.
   */
  readonly expectedConfigChangeIndex: Index;
  /**
   * This flag has three separate uses:
   * - It marks the initial members in a new log.
   * - With `addNonVoting`, it marks a member that the leader will promote to a voter.
   * - With `addWitness`, it tells the leader that the witness's host has answered a probe, which allows a sole voter to
   *   add its first witness. In this use only the proposal has the flag: it is cleared before the change is appended to
   *   the log (nodehost/raft/reconfig.ts).
   */
  readonly bootstrap: boolean;
  /**
   * Only for a promotion or `addWitness`: the voter or witness that the new member replaces. The change then begins a
   * joint configuration (`Membership.joint`). Only the masters use it.
   */
  readonly replaces?: ReplicaId | undefined;
}

/**
 * An empty member list, shared by all memberships that have no members of some kind. This saves memory on a host with
 * tens of thousands of memberships.
 */
export const NO_MEMBERS: ReadonlyMap<ReplicaId, Target> = new Map();
/** An empty set of removed replica ids that all memberships share, like `NO_MEMBERS`. */
export const NO_REMOVED_REPLICAS: ReadonlySet<ReplicaId> = new Set();

export function emptyMembership(): Membership {
  return {
    lineage: 0,
    configChangeIndex: 0,
    voters: NO_MEMBERS,
    nonVotings: NO_MEMBERS,
    witnesses: NO_MEMBERS,
    removed: NO_REMOVED_REPLICAS,
  };
}

/** Returns the form in which targets are compared: trimmed and in lower case, so that "Host:1 " equals "host:1". */
export function normalizedTarget(target: Target): Target {
  return target.trim().toLowerCase();
}

export function roleOf(m: Membership, id: ReplicaId): Role | undefined {
  if (m.voters.has(id)) return "voter";
  if (m.nonVotings.has(id)) return "nonVoting";
  if (m.witnesses.has(id)) return "witness";
  return undefined;
}

/** Returns the address of a member, or undefined if the replica is not a member. */
export function memberAddressOf(m: Membership, id: ReplicaId): Target | undefined {
  return m.voters.get(id) ?? m.nonVotings.get(id) ?? m.witnesses.get(id);
}

/** All members with their targets: voters, then non-voting members, then witnesses. */
export function* membersOf({ voters, nonVotings, witnesses }: Membership): Generator<readonly [ReplicaId, Target]> {
  yield* voters;
  yield* nonVotings;
  yield* witnesses;
}

/** True if the replica is one of the two members of the joint configuration. */
export function isInJointPair({ joint }: Pick<Membership, "joint">, id: ReplicaId): boolean {
  return joint !== undefined && (id === joint.outgoing || id === joint.incoming);
}

/** Returns the pair of the joint configuration after a change that the state machine accepts, if there is one. */
export function jointPairAfter(
  m: Pick<Membership, "joint">,
  { kind, replicaId, replaces }: Pick<ConfigChange, "kind" | "replicaId" | "replaces">,
): JointPair | undefined {
  if (replaces !== undefined) return { outgoing: replaces, incoming: replicaId };
  return kind === "remove" && isInJointPair(m, replicaId) ? undefined : m.joint;
}

/** True if there is no joint configuration, or if its pair is two different voters or two different witnesses. */
export function hasValidJointPair({ joint, voters, witnesses }: Membership): boolean {
  if (joint === undefined) return true;
  const { outgoing, incoming } = joint;
  return outgoing !== incoming && [voters, witnesses].some((group) => group.has(outgoing) && group.has(incoming));
}

export function isSameMembership(a: Membership, b: Membership): boolean {
  if (a === b) return true;
  return (
    a.lineage === b.lineage &&
    a.configChangeIndex === b.configChangeIndex &&
    isSameGroup(a.voters, b.voters) &&
    isSameGroup(a.nonVotings, b.nonVotings) &&
    isSameGroup(a.witnesses, b.witnesses) &&
    isSameSet(a.removed, b.removed) &&
    a.joint?.outgoing === b.joint?.outgoing &&
    a.joint?.incoming === b.joint?.incoming
  );
}

function isSameSet(a: ReadonlySet<ReplicaId>, b: ReadonlySet<ReplicaId>): boolean {
  if (a.size !== b.size) return false;
  for (const id of a) if (!b.has(id)) return false;
  return true;
}

function isSameGroup(a: ReadonlyMap<ReplicaId, Target>, b: ReadonlyMap<ReplicaId, Target>): boolean {
  if (a.size !== b.size) return false;
  for (const [id, target] of a) if (b.get(id) !== target) return false;
  return true;
}

/** The number of terms that are reserved for each lineage. A thousand lineages stay within 31 bits. */
const TERMS_PER_LINEAGE = 2 ** 21;
/** An import may name any lineage, but peers accept only terms up to 2^52. */
const FIRST_TERM_MAX = 2 ** 51;

/**
 * Returns the term with which a replica begins a new lineage. `knownTerm` is the highest term that the replica knows.
 * Lost members may have led in later terms, and programs fence side effects with the term of `whileLeader`. So the new
 * term must also be above those unknown terms.
 */
export function firstTermOfLineage(lineage: number, knownTerm: Term): Term {
  return Math.max(knownTerm + 1, Math.min(lineage * TERMS_PER_LINEAGE, FIRST_TERM_MAX));
}
