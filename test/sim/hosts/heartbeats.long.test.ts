/**
 * Heartbeats of whole hosts on virtual time, with shards that never become quiescent. Heartbeats are handled without
 * scheduling the replica for an engine turn, and the loss of a leader is still detected.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ReplicaConfig } from "../../../nodehost/index.js";
import { SHARD, SimCluster } from "./sim-cluster.js";

const RTT_MS = 20;
const ELECTION_MS = 10 * RTT_MS;
const SHARDS = 10;
const HOSTS = [0, 1, 2];
const AWAKE: Partial<ReplicaConfig> = { quiesce: false };

async function awakeCluster(): Promise<SimCluster> {
  const cluster = await SimCluster.open({ rttMs: RTT_MS });
  for (let shardId = 1; shardId <= SHARDS; shardId++) await cluster.startKv(3, AWAKE, shardId);
  await cluster.world.run(5 * ELECTION_MS);
  return cluster;
}

function terms(cluster: SimCluster): number[] {
  return Array.from({ length: SHARDS }, (_, i) => cluster.host(cluster.leaderNow(i + 1)).stats(i + 1).term);
}

function steps(cluster: SimCluster): number {
  return HOSTS.reduce((sum, host) => sum + cluster.host(host).engineStats().steps, 0);
}

test("heartbeats keep shards awake and led, and need no turn of any replica", async () => {
  const cluster = await awakeCluster();
  const before = { terms: terms(cluster), steps: steps(cluster) };
  await cluster.world.run(100 * ELECTION_MS);
  assert.deepEqual(terms(cluster), before.terms);
  assert.equal(steps(cluster), before.steps);
  for (const peer of cluster.host(cluster.leaderNow()).stats(SHARD).peers) {
    assert.ok(peer.active && peer.silentMs <= 2 * RTT_MS, `${peer.replicaId} silent for ${peer.silentMs} ms`);
  }
  await cluster.close();
});

test("followers that only got heartbeats elect another leader when the heartbeats stop", async () => {
  const cluster = await awakeCluster();
  const { world } = cluster;
  const dead = cluster.leaderNow();
  await world.run(20 * ELECTION_MS);
  cluster.crash(dead);
  const alive = HOSTS.filter((host) => host !== dead);
  const led = (): boolean =>
    alive.some((host) => {
      const leaderId = cluster.host(host).getLeaderId(SHARD)?.leaderId ?? 0;
      return leaderId !== 0 && leaderId !== dead + 1;
    });
  await world.when("another leader", led, 5 * ELECTION_MS);
  await cluster.close();
});

test("the effect of an answered heartbeat is immediate: a read is confirmed within a tick", async () => {
  const cluster = await awakeCluster();
  for (const host of HOSTS) {
    const state = cluster.host(host).readIndex(SHARD, { timeoutMs: RTT_MS });
    assert.equal((await cluster.world.until(state.completed)).code, "completed", `host ${host}`);
  }
  await cluster.close();
});
