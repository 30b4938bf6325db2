/** Which hosts get the leaders of a draining host. Real engine, virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { KV, SimCluster } from "../../../test/sim/hosts/sim-cluster.js";

/** Three hosts. Shard i + 1 is led by host `leaders[i]`, and never quiesces if it is in `active`. */
async function openLedBy(leaders: readonly number[], active: readonly number[] = []): Promise<SimCluster> {
  const sim = await SimCluster.open({ hostOptions: () => ({ apps: [KV] }) });
  for (const [at, wanted] of leaders.entries()) {
    const shardId = at + 1;
    await sim.startKv(3, { quiesce: !active.includes(shardId) }, shardId);
    const leader = await sim.leader(shardId);
    await sim.put(leader, "a", "1", shardId);
    if (leader !== wanted) await sim.world.until(sim.host(leader).requestLeaderTransfer(shardId, wanted + 1).completed);
  }
  return sim;
}

async function restart(sim: SimCluster, number: number): Promise<void> {
  sim.crash(number);
  await sim.world.until(sim.openHost(number));
}

/** Drains host 0 and closes the cluster. Returns how many shards each host led after the drain. */
async function drain(sim: SimCluster): Promise<number[]> {
  await sim.world.run(5_000);
  assert.equal((await sim.world.until(sim.host(0).drain())).steppedDown, 0);
  const counts = [0, 1, 2].map(
    (at) =>
      sim
        .host(at)
        .getNodeHostInfo()
        .clusterInfo.filter((one) => one.isLeader).length,
  );
  await sim.close();
  return counts;
}

test("the host that leads the fewest shards gets the most", async () => {
  assert.deepEqual(await drain(await openLedBy([0, 0, 0, 0, 1, 1, 1, 2])), [0, 4, 4]);
});

test("a host that has just restarted gets its share, but loses a tie", async () => {
  const sim = await openLedBy([0, 0, 0, 0, 2, 2, 2]);
  await restart(sim, 1);
  assert.deepEqual(await drain(sim), [0, 3, 4]);
});

test("a host that leads nothing without having restarted gets only an equal part", async () => {
  assert.deepEqual(await drain(await openLedBy([0, 0, 0, 0, 2, 2, 2, 2])), [0, 2, 6]);
});

test("idle shards do not count against a host when active shards are spread", async () => {
  assert.deepEqual(await drain(await openLedBy([0, 0, 1, 1, 2, 2, 2, 2], [1, 2, 3, 4])), [0, 2, 6]);
});

test("a drain skips the least loaded host if that host is draining too", async () => {
  const sim = await openLedBy([0, 0, 2, 2]);
  await restart(sim, 1);
  await sim.world.until(sim.host(1).drain());
  assert.deepEqual(await drain(sim), [0, 0, 4]);
});
