/** Converts memberships, members and roles between plain types and generated messages. */
import { drumline, type Received } from "#gen/drumline.js";
import { MalformedError } from "../codec/bytes.js";
import { LIMITS } from "../limits.js";
import { withJointPair } from "../raft/membership-codec.js";
import type { ReplicaId, Target } from "../types/ids.js";
import { type Membership, NO_MEMBERS, NO_REMOVED_REPLICAS, type Role } from "../types/membership.js";
import { checkListField, checkNameField, checkPositiveField } from "./check.js";

const v1 = drumline.v1;

export function roleToWire(role: Role): number {
  switch (role) {
    case "voter":
      return v1.Role.ROLE_VOTER;
    case "nonVoting":
      return v1.Role.ROLE_NON_VOTING;
    case "witness":
      return v1.Role.ROLE_WITNESS;
  }
}

export function roleFromWire(role: number): Role {
  switch (role) {
    case v1.Role.ROLE_VOTER:
      return "voter";
    case v1.Role.ROLE_NON_VOTING:
      return "nonVoting";
    case v1.Role.ROLE_WITNESS:
      return "witness";
    default:
      throw new MalformedError(`role is ${role}, expected 1 to 3`);
  }
}

export function membersToWire(members: ReadonlyMap<ReplicaId, Target>): Received.Member[] {
  return [...members].map(([replicaId, target]) => ({ replicaId, target }));
}

/**
 * Decodes a list of members, and throws if a replica id occurs twice. `known` holds the replica ids from the
 * membership's other lists. This function adds the ids of `members` to `known`.
 */
export function membersFromWire(
  members: readonly Received.Member[],
  known: Set<ReplicaId> = new Set(),
): ReadonlyMap<ReplicaId, Target> {
  if (members.length === 0) return NO_MEMBERS;
  const result = new Map<ReplicaId, Target>();
  for (const member of checkListField(members, LIMITS.wireMembersMax, "members")) {
    const replicaId = checkPositiveField(member.replicaId, "replicaId");
    if (known.has(replicaId)) throw new MalformedError(`replica ${replicaId} is a member twice`);
    known.add(replicaId);
    result.set(replicaId, checkNameField(member.target, "target"));
  }
  return result;
}

export function membershipToWire(m: Membership): Received.Membership {
  return {
    lineage: m.lineage,
    configChangeIndex: m.configChangeIndex,
    voters: membersToWire(m.voters),
    nonVotings: membersToWire(m.nonVotings),
    witnesses: membersToWire(m.witnesses),
    removed: [...m.removed],
    joint: m.joint ?? null,
  };
}

export function membershipFromWire(m: Received.Membership): Membership {
  const known = new Set<ReplicaId>();
  const voters = membersFromWire(m.voters, known);
  const nonVotings = membersFromWire(m.nonVotings, known);
  const witnesses = membersFromWire(m.witnesses, known);
  const removed = new Set<ReplicaId>();
  for (const id of checkListField(m.removed, LIMITS.reportShardsMax, "removed replicas")) {
    if (known.has(id)) throw new MalformedError(`replica ${id} is a member and removed`);
    removed.add(checkPositiveField(id, "removed replica"));
  }
  const joint = m.joint && {
    outgoing: checkPositiveField(m.joint.outgoing, "joint.outgoing"),
    incoming: checkPositiveField(m.joint.incoming, "joint.incoming"),
  };
  const members = {
    lineage: m.lineage,
    configChangeIndex: m.configChangeIndex,
    voters,
    nonVotings,
    witnesses,
    removed: removed.size === 0 ? NO_REMOVED_REPLICAS : removed,
  };
  return withJointPair(members, joint ?? undefined);
}
