/** Snapshot transfers are throttled while writes of another shard are slow. Real engine, virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SHARD, SimCluster } from "./sim-cluster.js";

const CLIENTS = SHARD + 1;
const VALUE = "x".repeat(64 * 1024);

/** Copies 2 MiB from host 0 to host 1. From then on, the writes of host 1 wait `delayMs` for the disk of host 2. */
async function copy(delayMs: number): Promise<{ receiveMs: number; restoreMs: number }> {
  let diskMs = 0.1;
  let receivedMs = 0;
  let restoredMs = 0;
  const listeners = {
    snapshotReceived: () => {
      receivedMs = sim.world.nowMs;
    },
    snapshotRecovered: () => {
      restoredMs = sim.world.nowMs;
    },
  };
  const sim: SimCluster = await SimCluster.open({
    hosts: 3,
    segmentSizes: { firstBytes: 4 * 1024 * 1024, maxBytes: 4 * 1024 * 1024 },
    diskLatencyMs: (host) => (host === 2 ? diskMs : 0.1),
    hostOptions: () => ({ listeners }),
  });
  const { world } = sim;
  await sim.startKv(1);
  for (let i = 0; i < 32; i++) await sim.put(0, `${i}`, VALUE);
  const members = new Map([1, 2].map((host) => [host, sim.machine(host).address]));
  for (const host of members.keys()) {
    await world.until(sim.host(host).startApp(members, false, sim.appOf(host), { shardId: CLIENTS, replicaId: host }));
  }
  await world.until(sim.host(0).syncRequestAddNonVoting(SHARD, 2, sim.machine(1).address, 0));
  await world.until(sim.host(0).syncRequestSnapshot(SHARD, { compactionOverhead: 0 }));
  for (let i = 0; i < 50; i++) await sim.put(1, "a", "1", CLIENTS);
  diskMs += delayMs;
  const beganMs = world.nowMs;
  await world.until(sim.host(1).startApp(new Map(), true, sim.appOf(1), { shardId: SHARD, replicaId: 2 }));
  while (restoredMs === 0) await sim.put(1, "a", "1", CLIENTS);
  await sim.close();
  return { receiveMs: receivedMs - beganMs, restoreMs: restoredMs - receivedMs };
}

test("receiving and restoring a snapshot slow down while the host's clients are delayed", async (t) => {
  const usual = await copy(0);
  const delayed = await copy(20);
  t.diagnostic(JSON.stringify({ usual, delayed }));
  assert.ok(delayed.receiveMs > usual.receiveMs + 100, `${delayed.receiveMs} ms, usually ${usual.receiveMs}`);
  assert.ok(delayed.restoreMs > usual.restoreMs + 100, `${delayed.restoreMs} ms, usually ${usual.restoreMs}`);
});
