/** A drain does not transfer leadership to a host that has just restarted. Real engine, virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../shared/limits.js";
import { SimCluster } from "./sim-cluster.js";

const SHARDS = [1, 2, 3, 4, 5, 6];

/** Restarts host 1, and drains host 0, which leads all shards, after `waitMs`. Returns how many host 1 then leads. */
async function givenToRestarted(waitMs: number): Promise<number> {
  const sim = await SimCluster.open({ hosts: 3 });
  const { world } = sim;
  for (const shardId of SHARDS) {
    await sim.startKv(3, {}, shardId);
    const leader = await sim.leader(shardId);
    await sim.put(leader, "a", "1", shardId);
    if (leader !== 0) await world.until(sim.host(leader).requestLeaderTransfer(shardId, 1).completed);
  }
  sim.crash(1);
  const host = await world.until(sim.openHost(1));
  for (const shardId of SHARDS) {
    await world.until(host.startApp(new Map(), false, sim.appOf(1), { shardId, replicaId: 2 }));
  }
  await world.run(waitMs);
  assert.deepEqual(await world.until(sim.host(0).drain()), { moved: SHARDS.length, steppedDown: 0 });
  const given = SHARDS.filter((shardId) => sim.leaderNow(shardId) === 1).length;
  await sim.close();
  return given;
}

test("a host that has just restarted gets no leaderships in a drain; later it gets its share", async () => {
  assert.equal(await givenToRestarted(2_000), 0);
  assert.equal(await givenToRestarted(LIMITS.coldProcessMs + 2_000), SHARDS.length / 2);
});
