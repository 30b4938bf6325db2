/** Packing of quiescent replicas into compact rows. Real engine, virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeKvQuery, encodeKvText } from "../../../nodehost/apps/index.js";
import { SHARD, SimCluster } from "./sim-cluster.js";

const HOSTS = [0, 1, 2];

function packed(sim: SimCluster, hosts = HOSTS): number[] {
  return hosts.map((host) => sim.host(host).engineStats().packed);
}

async function untilPacked(sim: SimCluster, hosts = HOSTS): Promise<void> {
  await sim.world.when("all are packed", () => !packed(sim, hosts).includes(0), 20_000);
}

test("packed replicas serve writes and reads at every member, under the same leader", async () => {
  const sim = await SimCluster.open({ hosts: 3 }, 3);
  const leader = await sim.leader();
  await sim.put(leader, "a", "0");
  const { term } = sim.host(leader).stats(SHARD);
  for (const [round, host] of [...HOSTS, ...HOSTS].entries()) {
    await untilPacked(sim);
    const beganMs = sim.world.nowMs;
    await sim.put(host, "a", `${round}`);
    assert.ok(sim.world.nowMs - beganMs < 100, "at the first attempt");
    await untilPacked(sim);
    assert.equal(await sim.get((host + 1) % 3, "a"), `${round}`);
  }
  assert.equal(sim.host(leader).stats(SHARD).term, term);
  await sim.close();
});

test("reports, statistics, metrics and stale reads leave a replica packed", async () => {
  const sim = await SimCluster.open({ hosts: 3 }, 3);
  await sim.put(await sim.leader(), "a", "1");
  for (const host of HOSTS) await sim.get(host, "a");
  await sim.world.run(500);
  const rows = () => HOSTS.map((host) => ({ ...sim.host(host).getShardInfo(SHARD), progress: [] }));
  const before = rows();
  await untilPacked(sim);
  assert.deepEqual(rows(), before);
  const get = encodeKvQuery({ op: "get", key: encodeKvText("a") });
  for (const host of HOSTS.map((number) => sim.host(number))) {
    assert.equal(host.stats(SHARD).resting, true);
    assert.match(host.writeHealthMetrics(), /drumline_open_proposals 0/);
    await sim.world.until(host.syncRead(SHARD, get, { maxAgeMs: 60_000 }));
    await host.staleRead(SHARD, get);
  }
  assert.deepEqual(packed(sim), [1, 1, 1]);
  await sim.close();
});

test("a shard that is used every second is not packed", async () => {
  const sim = await SimCluster.open({ hosts: 3, rttMs: 50 }, 3);
  for (let second = 0; second < 15; second++) {
    await sim.put(await sim.leader(), "a", "1");
    await sim.world.run(1_000);
    assert.deepEqual(packed(sim), [0, 0, 0]);
  }
  await sim.close();
});

test("packed followers replace a dead leader, and a packed leader serves a member that returns", async () => {
  const sim = await SimCluster.open({ hosts: 3 }, 3);
  const first = await sim.leader();
  const others = HOSTS.filter((host) => host !== first);
  await sim.put(first, "a", "1");
  await untilPacked(sim);
  sim.crash(first);
  await sim.put(await sim.leader(), "a", "2");
  await untilPacked(sim, others);
  const host = await sim.world.until(sim.openHost(first));
  await sim.world.until(host.startApp(new Map(), false, sim.appOf(first), { shardId: SHARD, replicaId: first + 1 }));
  assert.equal(await sim.get(first, "a"), "2");
  await sim.close();
});
