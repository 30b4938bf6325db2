/** Quorum calculations, compared with brute force. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { members } from "../../test/kit/raft/raft-disk.js";
import { voteRespOf } from "../../test/kit/raft/raft-logs.js";
import { membershipOf, Net } from "../../test/kit/raft/raft-net.js";
import { highestValueReachedByQuorum, quorumSizeOf, voteResult } from "./quorum.js";

/** All sequences of `length` values 0 … base − 1. */
function* sequences(length: number, base: number): Generator<number[]> {
  for (let n = 0; n < base ** length; n++) {
    const values: number[] = [];
    for (let i = 0, rest = n; i < length; i++, rest = Math.floor(rest / base)) values.push(rest % base);
    yield values;
  }
}

test("any two quorums intersect, and a quorum is no larger than needed", () => {
  for (let n = 1; n <= 9; n++) {
    assert.ok(2 * quorumSizeOf(n) > n);
    assert.ok(2 * (quorumSizeOf(n) - 1) <= n);
  }
});

test("P22: the quorum value is the largest that a quorum reached (all cases up to 5 members × 4 values)", () => {
  for (let n = 1; n <= 5; n++) {
    for (const values of sequences(n, 4)) {
      let expected = -1;
      for (let v = 0; v < 4; v++) if (values.filter((x) => x >= v).length >= quorumSizeOf(n)) expected = v;
      assert.equal(highestValueReachedByQuorum([...values]), expected, values.join());
    }
  }
  assert.equal(highestValueReachedByQuorum([]), -1);
});

test("P22: elections: every pattern of replies of up to 5 voters, and 2 non-voters that must not count", () => {
  for (let n = 1; n <= 5; n++) {
    const voters = Array.from({ length: n }, (_, i) => i + 1);
    for (const answers of sequences(n + 2, 3)) {
      const votes = new Map<number, boolean>();
      for (const [i, answer] of answers.entries()) if (answer > 0) votes.set(i + 1, answer === 1);
      const own = answers.slice(0, n);
      const granted = own.filter((a) => a === 1).length;
      const open = own.filter((a) => a === 0).length;
      const expected = granted >= quorumSizeOf(n) ? "won" : granted + open < quorumSizeOf(n) ? "lost" : "open";
      assert.equal(voteResult(voters, votes), expected, answers.join());
    }
  }
});

/**
 * Replica 1 without any other running member, in a shard with this number of members of each kind. Ids are assigned
 * from 1 in the order of the parameters.
 */
function alone(voters: number, witnesses: number, nonVotings: number): Net {
  const ids = (from: number, count: number) => Array.from({ length: count }, (_, i) => from + i);
  const membership = membershipOf(ids(1, voters), {
    witnesses: members(ids(voters + 1, witnesses)),
    nonVotings: members(ids(voters + witnesses + 1, nonVotings)),
  });
  const net = new Net({ voters: [], config: { preVote: false } });
  net.add(1, membership);
  return net;
}

test("P22: elections of up to 5 voters, 2 witnesses and 2 non-voting members, every set of granted votes", () => {
  let cases = 0;
  for (let v = 1; v <= 5; v++) {
    for (let w = 0; w <= 2; w++) {
      for (let l = 0; l <= 2; l++) {
        const everybody = Array.from({ length: v + w + l - 1 }, (_, i) => i + 2);
        for (let bits = 0; bits < 2 ** everybody.length; bits++) {
          const granting = everybody.filter((_id, i) => (bits >> i) & 1);
          const net = alone(v, w, l);
          net.node(1).raft.campaign(0);
          net.run();
          for (const from of granting) net.deliver(voteRespOf([from, 1, 1], true));
          const quorum = 1 + granting.filter((id) => id <= v + w).length > (v + w) / 2;
          const what = `${v} voters, ${w} witnesses, ${l} non-voting, votes of ${granting}`;
          assert.equal(net.node(1).raft.role === "leader", quorum, what);
          cases += 1;
        }
      }
    }
  }
  assert.ok(cases > 1000, `${cases}`);
});
