/**
 * Compares two memberships by the failures that they survive. It tries every set of failures, so it shares no logic with
 * the planner.
 */
import type { ReplicaId } from "../../shared/types/ids.js";
import { type Membership, membersOf } from "../../shared/types/membership.js";
import { quorumSize } from "../../shared/types/quorum.js";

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

function survives(m: Membership, gone: readonly ReplicaId[]): boolean {
  const left = (group: Membership["voters"]): number => [...group.keys()].filter((id) => !gone.includes(id)).length;
  return left(m.voters) > 0 && left(m.voters) + left(m.witnesses) >= quorumSize(m);
}
