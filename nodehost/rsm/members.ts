/**
 * Computes the effect of a config change entry on the membership. Every replica must compute the same result from the
 * same log, so a refusal is decided here, when the entry is applied, not when it is proposed.
 *
 * Invariants:
 * - An accepted change sets `configChangeIndex` to its index. A "shrink", which makes one member the only voter, leaves
 *   `configChangeIndex` unchanged and raises the lineage instead. A refused change changes nothing.
 * - A replica id is in at most one of `voters`, `nonVotings` and `witnesses`. An id that is in one of them is not in
 *   `removed`.
 * - A witness stays a witness until it is removed.
 * - A shard that has voters keeps at least one.
 * - A joint configuration pairs two voters or two witnesses. While it lasts, the voters and witnesses change only by
 *   the removal of one of the two, or by a shrink. Both end the joint configuration.
 * - No two members have the same target. The initial members are checked when the shard is started.
 */

import { assert, assertNever, defined } from "../../shared/assert.js";
import { errorText } from "../../shared/errors.js";
import type { Entry } from "../../shared/raft/block.js";
import { decodeConfigChange } from "../../shared/raft/membership-codec.js";
import type { Index, ReplicaId, Target } from "../../shared/types/ids.js";
import {
  type ConfigChange,
  hasValidJointPair,
  isInJointPair,
  jointPairAfter,
  type Membership,
  memberAddressOf,
  membersOf,
  NO_MEMBERS,
  normalizedTarget,
  type Role,
  roleOf,
} from "../../shared/types/membership.js";

/** The result of applying a membership change: the new membership, or the reason for a refusal. */
export interface ConfigChangeOutcome {
  /** The membership after the entry. If the change was refused, this is the same object that was passed in. */
  readonly membership: Membership;
  /** Why the change was refused; undefined if it was accepted. */
  readonly refusal: string | undefined;
}

/** Applies the change at log index `index`. */
export function applyConfigChange(membership: Membership, change: ConfigChange, index: Index): ConfigChangeOutcome {
  const refusal =
    (change.bootstrap ? bootstrapRefusal(membership, change) : refusalOf(membership, change)) ??
    duringJointRefusal(membership, change) ??
    replacementRefusal(membership, change);
  if (refusal !== undefined) return { membership, refusal };
  const next = changed(membership, change, index);
  assert(hasValidJointPair(next), "a joint configuration pairs two voters or two witnesses");
  // A replica that returned under a removed id would have forgotten its votes.
  const isRemovedMember = next.removed.has(change.replicaId) && roleOf(next, change.replicaId) !== undefined;
  assert(!isRemovedMember, "a removed replica is no member");
  return { membership: next, refusal: undefined };
}

/**
 * A placeholder for a config change entry that cannot be decoded. Every replica refuses such an entry in the same way.
 */
const UNREADABLE_CHANGE: ConfigChange = {
  kind: "remove",
  replicaId: 0,
  target: "",
  expectedConfigChangeIndex: 0,
  bootstrap: false,
};

/** Decodes and applies a config change entry. */
export function applyConfigEntry(
  membership: Membership,
  { cmd, index }: Pick<Entry, "cmd" | "index">,
): ConfigChangeOutcome & { readonly change: ConfigChange } {
  let change: ConfigChange;
  try {
    change = decodeConfigChange(cmd);
  } catch (error) {
    return { change: UNREADABLE_CHANGE, membership, refusal: `the change cannot be read: ${errorText(error)}` };
  }
  return { change, ...applyConfigChange(membership, change, index) };
}

/**
 * Returns the reason for a refusal if the change would turn a witness into another kind of member, or another member
 * into a witness. Such a change can never be accepted, whatever entries are applied before it. So the proposer can
 * refuse it right away, without waiting until it is applied.
 */
export function witnessRoleChangeRefusal(
  m: Membership,
  { kind, replicaId }: Pick<ConfigChange, "kind" | "replicaId">,
): string | undefined {
  const role = roleOf(m, replicaId);
  if (role === undefined || kind === "remove") return undefined;
  return (role === "witness") === (kind === "addWitness") ? undefined : alreadyText(replicaId, role);
}

function alreadyText(replicaId: ReplicaId, role: Role): string {
  return `replica ${replicaId} is a ${role} member already`;
}

/**
 * Checks a change that has the `bootstrap` flag. Such a change skips the usual checks: it is refused only if it removes
 * members or reuses a removed id. It adds one of the following:
 * - An initial member of the shard.
 * - A future voter, which joins as a non-voting member and is promoted later. Either the leader has already checked
 *   this change (raft/reconfig.ts), or the offline tool in tools/reconfigure.ts has written it.
 */
function bootstrapRefusal(m: Membership, change: ConfigChange): string | undefined {
  if (change.kind === "remove" || change.kind === "shrink") return "a bootstrap entry cannot remove members";
  return m.removed.has(change.replicaId) ? `replica ${change.replicaId} was removed` : undefined;
}

function refusalOf(m: Membership, change: ConfigChange): string | undefined {
  const { replicaId, expectedConfigChangeIndex: expected } = change;
  if (expected !== 0 && expected !== m.configChangeIndex) {
    return `config change index is ${m.configChangeIndex}, expected ${expected}`;
  }
  if (replicaId < 1) return `replica id ${replicaId} is not valid, expected at least 1`;
  if (change.kind === "remove") return removeRefusal(m, replicaId);
  if (change.kind === "shrink") return shrinkRefusal(m, replicaId);
  return addRefusal(m, change);
}

/**
 * Refuses a third change of the votes during a joint configuration. The proof of joint consensus
 * (docs/internals/consensus.md) holds only if the next membership is either the old one or the new one.
 */
function duringJointRefusal(m: Membership, { kind, replicaId }: ConfigChange): string | undefined {
  if (m.joint === undefined || kind === "shrink") return undefined;
  if (kind === "remove" && isInJointPair(m, replicaId)) return undefined;
  const hasVote = m.voters.has(replicaId) || m.witnesses.has(replicaId);
  if (!hasVote && kind !== "addVoter" && kind !== "addWitness") return undefined;
  const { outgoing, incoming } = m.joint;
  return `replica ${incoming} is replacing replica ${outgoing}: one of the two must be removed first`;
}

/** Checks a change that begins a joint configuration. */
function replacementRefusal(m: Membership, { kind, replicaId, replaces, bootstrap }: ConfigChange): string | undefined {
  if (replaces === undefined) return undefined;
  const isPromotion = kind === "addVoter" && m.nonVotings.has(replicaId);
  if (bootstrap || (!isPromotion && kind !== "addWitness"))
    return "only a promoted member or a new witness can replace a member";
  const role: Role = isPromotion ? "voter" : "witness";
  return roleOf(m, replaces) === role
    ? undefined
    : `replica ${replaces} is not a ${role}, so it cannot be replaced by one`;
}

function removeRefusal(m: Membership, replicaId: ReplicaId): string | undefined {
  if (m.removed.has(replicaId)) return `replica ${replicaId} is removed already`;
  if (roleOf(m, replicaId) === undefined) return `replica ${replicaId} is not a member`;
  // Witnesses and non-voting members cannot lead: without a voter the shard could never elect a leader again (P26 in
  // docs/internals/pitfalls.md).
  if (m.voters.has(replicaId) && m.voters.size === 1) return `replica ${replicaId} is the only voter`;
  return undefined;
}

function shrinkRefusal(m: Membership, replicaId: ReplicaId): string | undefined {
  const role = roleOf(m, replicaId);
  if (role === "voter" || role === "nonVoting") return undefined;
  // A witness has no data to continue with.
  return `replica ${replicaId} is ${role === undefined ? "not a member" : `a ${role}`}`;
}

function addRefusal(m: Membership, change: ConfigChange): string | undefined {
  const { kind, replicaId, target } = change;
  if (m.removed.has(replicaId)) return `replica ${replicaId} was removed; its id cannot be used again`;
  const role = roleOf(m, replicaId);
  // A promotion keeps the member's target (its address), and ignores the target in the change. The target in the change
  // therefore needs no checks.
  if (role === "nonVoting" && kind === "addVoter") return undefined;
  if (role !== undefined) return alreadyText(replicaId, role);
  const wanted = normalizedTarget(target);
  if (wanted === "") return `replica ${replicaId} has no target`;
  for (const [id, used] of membersOf(m)) {
    if (normalizedTarget(used) === wanted) return `target ${wanted} is used by replica ${id}`;
  }
  return undefined;
}

function changed(m: Membership, change: ConfigChange, index: Index): Membership {
  const { replicaId } = change;
  const promotedTarget = change.bootstrap ? undefined : m.nonVotings.get(replicaId);
  let role: Role | undefined;
  switch (change.kind) {
    case "addVoter":
      role = "voter";
      break;
    case "addNonVoting":
      role = "nonVoting";
      break;
    case "addWitness":
      role = "witness";
      break;
    case "remove":
      break;
    case "shrink":
      return shrunk(m, replicaId, change.target);
    /* c8 ignore next 2 -- a kind that the decoder knows and this switch does not would not compile */
    default:
      assertNever(change.kind);
  }
  const target = promotedTarget ?? change.target;
  const joint = jointPairAfter(m, change);
  return {
    lineage: m.lineage,
    configChangeIndex: index,
    voters: withMember(m.voters, replicaId, role === "voter" ? target : undefined),
    nonVotings: withMember(m.nonVotings, replicaId, role === "nonVoting" ? target : undefined),
    witnesses: withMember(m.witnesses, replicaId, role === "witness" ? target : undefined),
    removed: role === undefined ? new Set([...m.removed, replicaId]) : m.removed,
    ...(joint && { joint }),
  };
}

/**
 * Returns `group` with the member's address set to `target`, or without the member if `target` is undefined. Returns
 * `group` itself if nothing changes.
 */
function withMember(
  group: ReadonlyMap<ReplicaId, Target>,
  replicaId: ReplicaId,
  target: Target | undefined,
): ReadonlyMap<ReplicaId, Target> {
  if (group.get(replicaId) === target) return group;
  const changed = new Map(group);
  changed.delete(replicaId);
  if (target !== undefined) changed.set(replicaId, target);
  return changed;
}

/** The membership after a shrink: `replicaId` is the only voter, and all other members are removed. */
function shrunk(m: Membership, replicaId: ReplicaId, target: Target): Membership {
  const removed = new Set(m.removed);
  for (const [id] of membersOf(m)) if (id !== replicaId) removed.add(id);
  const place = target === "" ? defined(memberAddressOf(m, replicaId), "only a member is left over") : target;
  return {
    lineage: m.lineage + 1,
    configChangeIndex: m.configChangeIndex,
    voters: new Map([[replicaId, place]]),
    nonVotings: NO_MEMBERS,
    witnesses: NO_MEMBERS,
    removed,
  };
}
