/**
 * Quorum calculations: pure functions over one value per voter and witness. No other member counts (invariant R13 in
 * test/sim/raft/invariants/).
 */
import { defined } from "../../shared/assert.js";

/** The size of a majority of `members`: the smallest size at which any two sets of members overlap. */
export function quorumSizeOf(members: number): number {
  return Math.floor(members / 2) + 1;
}

/**
 * Returns the largest value that a quorum of the members has reached: for example, 5 for [7, 5, 3]. Returns −1 if there
 * are no members. Sorts `values` in place.
 */
export function highestValueReachedByQuorum(values: number[]): number {
  for (let i = 1; i < values.length; i++) {
    const value = at(values, i);
    let place = i - 1;
    while (place >= 0 && at(values, place) < value) {
      values[place + 1] = at(values, place);
      place -= 1;
    }
    values[place + 1] = value;
  }
  return values[quorumSizeOf(values.length) - 1] ?? -1;
}

function at(values: readonly number[], index: number): number {
  return defined(values[index], "an index within the values");
}

/** The state of an election: "open" while the missing votes can still decide it. */
export type VoteResult = "won" | "lost" | "open";

/** Outcome of an election among `members`. Responses from replicas that are not in `members` do not count. */
export function voteResult(members: readonly number[], votes: { get(id: number): boolean | undefined }): VoteResult {
  let granted = 0;
  let refused = 0;
  for (const id of members) {
    const vote = votes.get(id);
    if (vote === true) granted += 1;
    else if (vote === false) refused += 1;
  }
  const quorum = quorumSizeOf(members.length);
  if (members.length > 0 && granted >= quorum) return "won";
  return members.length - refused < quorum ? "lost" : "open";
}
