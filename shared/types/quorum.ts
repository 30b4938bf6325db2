/**
 * Answers every question about a quorum, for the Raft core, the engine and the masters. No other code counts votes.
 *
 * Each voter and each witness has one vote. No other member counts (invariant R13 in test/sim/raft/invariants/).
 *
 * In a joint configuration, a quorum needs a majority of the old members and a majority of the new members. The two
 * sets differ only in one pair of members. So the same rule can be put more simply: the pair shares one vote, which
 * counts only as far as both members have come. docs/internals/consensus.md explains why this is safe.
 */
import { defined } from "../assert.js";
import type { ReplicaId } from "./ids.js";
import { type ConfigChange, isInJointPair, jointPairAfter, type Membership } from "./membership.js";

/** The part of a membership that decides what a quorum is. */
export type Voting = Pick<Membership, "voters" | "witnesses" | "joint">;

/** The size of a majority of `votes`: the smallest size at which any two sets of votes overlap. */
export function majorityOf(votes: number): number {
  return Math.floor(votes / 2) + 1;
}

/** How many of `votes` may be lost while the others are still a majority. For example, 1 of 3, and also 1 of 4. */
export function toleratedLosses(votes: number): number {
  return votes - majorityOf(votes);
}

/** True if one more vote makes the majority larger. For example, a fourth vote raises it from 2 to 3. */
export function wouldRaiseQuorum(votes: number): boolean {
  return majorityOf(votes + 1) > majorityOf(votes);
}

/** The number of all votes. */
export function totalVotes({ voters, witnesses, joint }: Voting): number {
  return voters.size + witnesses.size - (joint === undefined ? 0 : 1);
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

function valuePerVote(m: Voting, valueOfMember: (id: ReplicaId) => number): number[] {
  const values: number[] = [];
  for (const id of m.voters.keys()) if (!isInJointPair(m, id)) values.push(valueOfMember(id));
  for (const id of m.witnesses.keys()) if (!isInJointPair(m, id)) values.push(valueOfMember(id));
  if (m.joint !== undefined) values.push(Math.min(valueOfMember(m.joint.outgoing), valueOfMember(m.joint.incoming)));
  return values;
}

/** Returns who votes after `change`, provided that the state machine accepts it. Addresses are not kept up to date. */
export function votingAfter(m: Voting, change: Pick<ConfigChange, "kind" | "replicaId" | "replaces">): Voting {
  const { kind, replicaId } = change;
  const [voters, witnesses] = [new Map(m.voters), new Map(m.witnesses)];
  if (kind === "addVoter") voters.set(replicaId, "");
  if (kind === "addWitness") witnesses.set(replicaId, "");
  if (kind === "remove") {
    voters.delete(replicaId);
    witnesses.delete(replicaId);
  }
  return { voters, witnesses, joint: jointPairAfter(m, change) };
}
