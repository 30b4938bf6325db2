/** Which members count in the elections and commits of the core. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { members } from "../../test/kit/raft/raft-disk.js";
import { voteRespOf } from "../../test/kit/raft/raft-logs.js";
import { membershipOf, Net } from "../../test/kit/raft/raft-net.js";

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
