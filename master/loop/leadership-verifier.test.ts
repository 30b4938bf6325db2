/** Tests that after a stall a master does not act as the leader until its leadership is confirmed again. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../shared/env/env.js";
import { OpError } from "../../shared/errors.js";
import { VirtualWorld } from "../../test/kit/virtual-world.js";
import { LeadershipVerifier } from "./leadership-verifier.js";

function rig() {
  const world = new VirtualWorld(1);
  const { env } = world.hostEnv(silentLogger);
  const state = { term: 3, leading: true, gaps: 0, reachable: true, proofs: 0 };
  const leadershipProof = new LeadershipVerifier({
    env,
    detector: { gapsUntil: () => state.gaps },
    store: {
      leadership: () => ({ leading: state.leading, leaderId: 1, term: state.term }),
      lineage: () => 2,
      catchUp: async () => {
        state.proofs += 1;
        if (!state.reachable) throw new OpError("DL_ERR_TIMEOUT");
      },
    },
  });
  leadershipProof.start();
  return { world, state, leadershipProof };
}

test("after a stall it replies as soon as it has proved its leadership, whatever the loop does", async () => {
  const { world, state, leadershipProof } = rig();
  assert.equal(leadershipProof.fence, undefined);
  await leadershipProof.takeOver(3);
  assert.deepEqual(leadershipProof.fence, { term: 3, lineage: 2 });
  await world.run(1_000);
  assert.equal(state.proofs, 1, "nothing is asked while nothing happens");
  state.gaps += 1;
  state.reachable = false;
  assert.equal(leadershipProof.fence, undefined);
  await world.run(1_000);
  assert.equal(leadershipProof.fence, undefined, "no proof, no answer");
  state.reachable = true;
  await world.run(250);
  assert.deepEqual(leadershipProof.fence, { term: 3, lineage: 2 });
});

test("another term, or another leader, does not prove its leadership", async () => {
  const { world, state, leadershipProof } = rig();
  await leadershipProof.takeOver(3);
  state.gaps += 1;
  state.term = 4;
  await world.run(1_000);
  assert.deepEqual([leadershipProof.fence, state.proofs], [undefined, 1], "it must take over again");
  state.term = 3;
  state.leading = false;
  await world.run(1_000);
  assert.deepEqual([leadershipProof.fence, state.proofs], [undefined, 1]);
  leadershipProof.giveUp();
  assert.equal(leadershipProof.taken, undefined);
});
