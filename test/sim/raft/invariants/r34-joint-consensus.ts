/**
 * R34: a joint configuration begins exactly when a change that names a replaced member is accepted, and pairs that
 * member with a new one of the same role. Its old membership is the one before it. Until it ends, its votes do not
 * change. It is followed only by its old or its new membership. R12 checks that adjacent quorums intersect.
 */
import type { ReplicaId } from "../../../../shared/types/ids.js";
import type { ConfigChange, Membership } from "../../../../shared/types/membership.js";
import { membershipText } from "../machine.js";
import { type Invariant, Violation, type World } from "../model.js";

export function jointHasOnlyTwoNeighbours(world: World): Invariant {
  return {
    id: "R34",
    text: "a joint configuration lies between its old and its new membership",
    onApply(node, _index, { change }) {
      const [before, after] = [world.ledger.membership, node.membership];
      if (change === undefined || after.configChangeIndex <= before.configChangeIndex) return;
      if (mayFollow(before, change, after)) return;
      const what = `${change.kind} ${change.replicaId}`;
      throw new Violation("R34", `${what} turns membership ${membershipText(before)} into ${membershipText(after)}`);
    },
  };
}

function mayFollow(before: Membership, { replicaId, replaces }: ConfigChange, after: Membership): boolean {
  if (before.joint !== undefined) {
    const { outgoing, incoming } = before.joint;
    if (replaces !== undefined) return false;
    if (after.joint === undefined) return [outgoing, incoming].some((id) => votesText(before, id) === votesText(after));
    return hasPair(after, outgoing, incoming) && votesText(before) === votesText(after);
  }
  if (replaces === undefined) return after.joint === undefined;
  const group = before.voters.has(replaces) ? "voters" : "witnesses";
  const hasSameRole = before[group].has(replaces) && after[group].has(replicaId);
  return hasSameRole && hasPair(after, replaces, replicaId) && votesText(after, replicaId) === votesText(before);
}

function hasPair({ joint }: Membership, outgoing: ReplicaId, incoming: ReplicaId): boolean {
  return joint?.outgoing === outgoing && joint.incoming === incoming;
}

function votesText({ voters, witnesses }: Membership, without?: ReplicaId): string {
  return [voters, witnesses].map((group) => [...group.keys()].filter((id) => id !== without).sort()).join(" and ");
}
