/** The definition of a quorum, for checks that must not share the product's way of counting (shared/types/quorum.ts). */
import type { ReplicaId } from "../../shared/types/ids.js";
import type { Voting } from "../../shared/types/quorum.js";

/** True if `has` holds for more than half of the voters and witnesses. */
export function isTextbookQuorum({ voters, witnesses }: Voting, has: (id: ReplicaId) => boolean): boolean {
  const ids = [...voters.keys(), ...witnesses.keys()];
  return 2 * ids.filter(has).length > ids.length;
}
