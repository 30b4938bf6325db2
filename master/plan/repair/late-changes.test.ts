/** The members change between the decision for an operation and its first step, as a late request takes effect. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { TIMING, World } from "../../../test/sim/planner/planner-world.js";

test("a voter on a dead host is not removed without a replacement, as the host may return", () => {
  const world = World.ready(3, [{}]);
  const { confirmed, dataSets } = world.state.shards.get(1) ?? assert.fail();
  const { voters, lineage, configChangeIndex: cci } = confirmed ?? assert.fail();
  const [replicaId, hostId] = [...voters].find(([id]) => id !== world.shards.get(1)?.leader) ?? assert.fail();
  world.kill(Number(hostId.slice(1)));
  world.run(2 * TIMING.downMs);
  const targets = [{ replicaId, hostId, dataSetId: dataSets.get(replicaId) ?? "" }];
  const steps = [{ kind: "remove", targets, expectedLineage: 0, expectedCci: 0 }] as const;
  world.commit({
    kind: "openOperation",
    operation: "remove",
    shardId: 1,
    reason: "4 voters",
    steps,
    lineage,
    cci,
    atMs: 0,
  });
  world.run(3_000);
  assert.equal(world.state.history.at(-1)?.state, "canceled");
  assert.equal(world.shards.get(1)?.membership.voters.size, 3);
});

test("an addition is given up immediately if its host has a member by now", () => {
  const world = World.ready(3, [{}]);
  const { confirmed, dataSets } = world.state.shards.get(1) ?? assert.fail();
  const { voters, lineage, configChangeIndex: cci } = confirmed ?? assert.fail();
  const [[replicaId, hostId] = assert.fail()] = voters;
  const targets = [{ replicaId: 0, hostId, dataSetId: dataSets.get(replicaId) ?? "" }];
  const kinds = ["addNonVoting", "join", "catchUp"] as const;
  const steps = kinds.map((kind) => ({ kind, targets, expectedLineage: 0, expectedCci: 0 }));
  const about = { shardId: 1, reason: "a reader", lineage, cci, atMs: 0 };
  world.commit({ kind: "openOperation", operation: "addNonVoting", steps, ...about });
  world.run(3_000);
  assert.equal(world.state.history.at(-1)?.note, `the new host has replica ${replicaId} already`);
});
