/** A removal is decided for a surplus voter, and the surplus is gone before it is carried out. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { TIMING, World } from "../../../test/planner/planner-world.js";

test("a voter on a dead host is not removed without a successor, as the host may return", () => {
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
