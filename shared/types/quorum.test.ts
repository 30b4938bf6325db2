/** Quorum calculations, compared with brute force. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isTextbookQuorum } from "../../test/kit/majority.js";
import {
  countVotes,
  highestValueReachedByQuorum,
  isQuorum,
  majorityOf,
  quorumSize,
  toleratedLosses,
  type Voting,
  wouldRaiseQuorum,
} from "./quorum.js";

/** All sequences of `length` values 0 … base − 1. */
function* sequences(length: number, base: number): Generator<number[]> {
  for (let n = 0; n < base ** length; n++) {
    const values: number[] = [];
    for (let i = 0, rest = n; i < length; i++, rest = Math.floor(rest / base)) values.push(rest % base);
    yield values;
  }
}

/** Every division of the ids 1 … n into voters and witnesses, also with a pair of voters and a pair of witnesses. */
function* votings(n: number): Generator<Voting> {
  const members = Array.from({ length: n }, (_, i) => [i + 1, `h${i + 1}`] as const);
  for (let v = 1; v <= n; v++) {
    const plain = { voters: new Map(members.slice(0, v)), witnesses: new Map(members.slice(v)) };
    yield plain;
    if (v >= 2) yield { ...plain, joint: { outgoing: 1, incoming: v } };
    if (n - v >= 2) yield { ...plain, joint: { outgoing: n, incoming: v + 1 } };
  }
}

test("any two majorities intersect, and a majority is no larger than needed", () => {
  for (let n = 1; n <= 9; n++) {
    assert.ok(2 * majorityOf(n) > n);
    assert.ok(2 * (majorityOf(n) - 1) <= n);
  }
  assert.deepEqual([1, 2, 3, 4, 5].map(toleratedLosses), [0, 0, 1, 1, 2]);
  assert.deepEqual([1, 2, 3, 4, 5].map(wouldRaiseQuorum), [true, false, true, false, true]);
});

test("P22: the quorum value is the largest that a quorum reached (all cases up to 5 members × 4 values)", () => {
  for (let n = 1; n <= 5; n++) {
    for (const m of votings(n)) {
      for (const values of sequences(n, 4)) {
        const valueOfMember = (id: number) => values[id - 1] ?? 9;
        const expected = [0, 1, 2, 3].findLast((v) => isTextbookQuorum(m, (id) => valueOfMember(id) >= v));
        assert.equal(highestValueReachedByQuorum(m, valueOfMember), expected, values.join());
      }
    }
  }
  assert.equal(
    highestValueReachedByQuorum({ voters: new Map(), witnesses: new Map() }, () => 1),
    -1,
  );
});

test("P22: every set of up to 6 voting members, and 2 others that must not count", () => {
  for (let n = 1; n <= 6; n++) {
    for (const m of votings(n)) {
      for (const answers of sequences(n + 2, 2)) {
        const has = (id: number) => answers[id - 1] === 1;
        assert.equal(isQuorum(m, has), isTextbookQuorum(m, has), answers.join());
        assert.equal(countVotes(m, has) >= quorumSize(m), isTextbookQuorum(m, has), answers.join());
      }
    }
  }
});
