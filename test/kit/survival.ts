/**
 * Compares two memberships by the failures that they survive. It tries every set of failures, so it shares no logic with
 * the planner.
 */
import type { ReplicaId } from "../../shared/types/ids.js";
import { type Membership, membersOf } from "../../shared/types/membership.js";
import { isTextbookQuorum } from "./majority.js";

/**
 * A set of further failures that `before` survives and `after` does not; undefined = there is none. The members in
 * `lost` never return.
 */
export function newlyFatal(before: Membership, after: Membership, lost: readonly ReplicaId[]): ReplicaId[] | undefined {
  const members = new Set([...membersOf(before), ...membersOf(after)].map(([id]) => id));
  const others = [...members].filter((id) => !lost.includes(id));
  for (let set = 0; set < 2 ** others.length; set++) {
    const failed = others.filter((_, i) => (set & (1 << i)) !== 0);
    const gone = [...lost, ...failed];
    if (survives(before, gone) && !survives(after, gone)) return failed;
  }
  return undefined;
}

/** True if the members outside `gone` are a quorum, and one of them has the data. */
export function survives(m: Membership, gone: readonly ReplicaId[]): boolean {
  const isLeft = (id: ReplicaId): boolean => !gone.includes(id);
  return [...m.voters.keys()].some(isLeft) && isTextbookQuorum(m, isLeft);
}
