/** The definition of a quorum, for checks that must not share the product's way of counting (shared/types/quorum.ts). */
import type { ReplicaId } from "../../shared/types/ids.js";
import type { Voting } from "../../shared/types/quorum.js";

/**
 * True if `has` holds for more than half of the voters and witnesses. In a joint configuration, it must hold for more
 * than half of the old members, and for more than half of the new members.
 */
export function isTextbookQuorum({ voters, witnesses, joint }: Voting, has: (id: ReplicaId) => boolean): boolean {
  const all = [...voters.keys(), ...witnesses.keys()];
  const sets =
    joint === undefined ? [all] : [joint.incoming, joint.outgoing].map((not) => all.filter((id) => id !== not));
  return sets.every((ids) => 2 * ids.filter(has).length > ids.length);
}

/** True if some quorum of `a` has no member in common with some quorum of `b`. Tries every division of the members. */
export function haveDisjointQuorums(a: Voting, b: Voting): boolean {
  const ids = [...new Set([a, b].flatMap((m) => [...m.voters.keys(), ...m.witnesses.keys()]))];
  for (let bits = 0; bits < 2 ** ids.length; bits++) {
    const isLeft = (id: ReplicaId): boolean => ((bits >> ids.indexOf(id)) & 1) === 1;
    if (isTextbookQuorum(a, isLeft) && isTextbookQuorum(b, (id) => !isLeft(id))) return true;
  }
  return false;
}
