/**
 * Answers every question about a quorum, for the Raft core, the engine and the masters. No other code counts votes.
 *
 * Each voter and each witness has one vote. No other member counts (invariant R13 in test/sim/raft/invariants/).
 */
import { defined } from "../assert.js";
import type { ReplicaId } from "./ids.js";
import type { ConfigChange, Membership } from "./membership.js";

/** The part of a membership that decides what a quorum is. */
export type Voting = Pick<Membership, "voters" | "witnesses">;

/** The size of a majority of `votes`: the smallest size at which any two sets of votes overlap. */
export function majorityOf(votes: number): number {
  return Math.floor(votes / 2) + 1;
}

/** The number of all votes. */
export function totalVotes({ voters, witnesses }: Voting): number {
  return voters.size + witnesses.size;
}

/** The number of votes that form a quorum. */
export function quorumSize(m: Voting): number {
  return majorityOf(totalVotes(m));
}

/** Counts the votes of the members for which `test` is true. */
export function countVotes(m: Voting, test: (id: ReplicaId) => boolean): number {
  let votes = 0;
  for (const value of valuePerVote(m, (id) => (test(id) ? 1 : 0))) votes += value;
  return votes;
}

/** True if the members for which `test` is true form a quorum. */
export function isQuorum(m: Voting, test: (id: ReplicaId) => boolean): boolean {
  return countVotes(m, test) >= quorumSize(m);
}

/** Returns a test for `countVotes` and `isQuorum` that is true for the listed members. */
export function isAmong(members: readonly { readonly replicaId: ReplicaId }[]): (id: ReplicaId) => boolean {
  return (id) => members.some(({ replicaId }) => replicaId === id);
}

/**
 * Returns the largest value that a quorum has reached: for example, 5 for three voters with the values 7, 5 and 3.
 * Returns −1 if there are no votes.
 */
export function highestValueReachedByQuorum(m: Voting, valueOfMember: (id: ReplicaId) => number): number {
  // An insertion sort, because this runs for every acknowledgement, on a handful of values.
  const values = valuePerVote(m, valueOfMember);
  for (let i = 1; i < values.length; i++) {
    const value = at(values, i);
    let place = i - 1;
    while (place >= 0 && at(values, place) < value) {
      values[place + 1] = at(values, place);
      place -= 1;
    }
    values[place + 1] = value;
  }
  return values[majorityOf(values.length) - 1] ?? -1;
}

function at(values: readonly number[], index: number): number {
  return defined(values[index], "an index within the values");
}

function valuePerVote({ voters, witnesses }: Voting, valueOfMember: (id: ReplicaId) => number): number[] {
  const values: number[] = [];
  for (const id of voters.keys()) values.push(valueOfMember(id));
  for (const id of witnesses.keys()) values.push(valueOfMember(id));
  return values;
}

/** Returns who votes after `change`, provided that the state machine accepts it. Addresses are not kept up to date. */
export function votingAfter(m: Voting, { kind, replicaId }: Pick<ConfigChange, "kind" | "replicaId">): Voting {
  const [voters, witnesses] = [new Map(m.voters), new Map(m.witnesses)];
  if (kind === "addVoter") voters.set(replicaId, "");
  if (kind === "addWitness") witnesses.set(replicaId, "");
  if (kind === "remove") {
    voters.delete(replicaId);
    witnesses.delete(replicaId);
  }
  return { voters, witnesses };
}
