/**
 * Idle shards with missing members: started late, returning, or never started. Also what a waking leader knows of its
 * members: the time when each was last heard, not the time when it woke. For quiescence in general see quiesce.long.test.ts.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ReplicaConfig } from "../../../nodehost/index.js";
import { KV, SHARD, SimCluster } from "./sim-cluster.js";

const RTT_MS = 20;
const ELECTION_MS = 10 * RTT_MS;
const LEARNER = { shardId: SHARD, replicaId: 3, isNonVoting: true };

/** Two quiescent voters, and a non-voting member on the third host that was never started. */
async function withAbsentLearner(prepare?: (cluster: SimCluster) => Promise<void>): Promise<SimCluster> {
  const cluster = await SimCluster.open({ rttMs: RTT_MS });
  await prepare?.(cluster);
  await cluster.startKv(2);
  const at = await cluster.leader();
  await cluster.put(at, "a", "1");
  await cluster.world.when("the voters quiesce", () => [0, 1].every((host) => isQuiesced(cluster, host)));
  const added = cluster.host(at).syncRequestAddNonVoting(SHARD, 3, cluster.machine(2).address, 0);
  await cluster.world.until(added);
  return cluster;
}

function isQuiesced(cluster: SimCluster, host: number): boolean {
  return cluster.host(host).stats(SHARD).resting;
}

async function startLearner(cluster: SimCluster, config: Partial<ReplicaConfig> = {}): Promise<void> {
  const { world } = cluster;
  const host = cluster.host(2);
  await world.until(host.startApp(new Map(), true, KV, { ...LEARNER, ...config }));
  const { commitIndex } = cluster.host(cluster.leaderNow()).stats(SHARD);
  await world.when("it has all", () => host.stats(SHARD).appliedIndex >= commitIndex, 20 * ELECTION_MS);
}

test("a member on a host that shares no other shard catches up at any start, without a write", async () => {
  for (const afterMs of [0, ELECTION_MS, 5 * ELECTION_MS, 100 * ELECTION_MS]) {
    const cluster = await withAbsentLearner();
    await cluster.world.run(afterMs);
    await startLearner(cluster);
    await cluster.world.when(
      "all quiesce",
      () => [0, 1, 2].every((host) => isQuiesced(cluster, host)),
      20 * ELECTION_MS,
    );
    await cluster.close();
  }
});

test("a member on a host that shares other shards also catches up, with quiesce on or off", async () => {
  for (const quiesce of [true, false]) {
    const cluster = await withAbsentLearner((it) => it.startKv(3, { quiesce }, 2));
    await cluster.world.run(50 * ELECTION_MS);
    await startLearner(cluster, { quiesce });
    await cluster.close();
  }
});

test("a host counts as missing when it is gone, not because a member there is not started", async () => {
  const cluster = await withAbsentLearner();
  const leader = cluster.host(cluster.leaderNow());
  await cluster.world.run(50 * ELECTION_MS);
  assert.deepEqual(leader.silentPeers(2 * ELECTION_MS), []);
  cluster.crash(2);
  await cluster.world.run(5 * ELECTION_MS);
  assert.deepEqual(
    leader.silentPeers(2 * ELECTION_MS).map(({ target }) => target),
    [cluster.machine(2).address],
  );
  await cluster.close();
});

test("while a member on a live host is not started, its leader does not become quiescent", async () => {
  const cluster = await withAbsentLearner();
  const { world } = cluster;
  await world.run(5 * ELECTION_MS);
  const at = cluster.leaderNow();
  const { term } = cluster.host(at).stats(SHARD);
  // The next pulse would wake a leader that wrongly became quiescent within a millisecond or two, so check in small
  // steps.
  for (let step = 0; step < 1_000; step++) {
    await world.run(0.5);
    assert.ok(!isQuiesced(cluster, at), `it quiesces after ${step} steps`);
  }
  assert.equal(cluster.host(at).stats(SHARD).term, term);
  cluster.crash(2);
  await world.when("the voters quiesce", () => [0, 1].every((host) => isQuiesced(cluster, host)), 5 * ELECTION_MS);
  await cluster.close();
});

test("a leader that wakes knows how long a member has been silent, and removes no other", async () => {
  const cluster = await SimCluster.open({ rttMs: RTT_MS });
  const { world, network, machines } = cluster;
  await cluster.startKv(3);
  await cluster.put(0, "a", "1");
  await world.when("all quiesce", () => [0, 1, 2].every((host) => isQuiesced(cluster, host)));
  await world.run(100 * ELECTION_MS);
  const at = cluster.leaderNow();
  const leader = cluster.host(at);
  const [lost = 0, live = 0] = [0, 1, 2].filter((host) => host !== at);
  const silentMs = (host: number): number =>
    leader.stats(SHARD).peers.find((peer) => peer.replicaId === host + 1)?.silentMs ?? Number.NaN;
  const addressOf = (host: number): string => machines[host]?.address ?? "";
  network.partition([addressOf(lost)], [addressOf(at), addressOf(live)]);
  const sinceMs = world.nowMs;
  const check = (): void => {
    const forMs = world.nowMs - sinceMs;
    assert.ok(silentMs(lost) >= forMs - RTT_MS, `cut off for ${forMs} ms, silent for ${silentMs(lost)}`);
    assert.ok(silentMs(live) <= ELECTION_MS, `the other one is silent for ${silentMs(live)}`);
  };
  let woke = 0;
  for (let tick = 0; tick < 300; tick++) {
    await world.run(RTT_MS / 2);
    if (!isQuiesced(cluster, at)) woke += 1;
    check();
  }
  assert.ok(woke > 0, "it noticed");
  assert.ok(isQuiesced(cluster, at), "and quiesces without it");
  const { configChangeIndex } = leader.stats(SHARD);
  const removal = leader.syncRequestDeleteReplica(SHARD, live + 1, configChangeIndex, { timeoutMs: 1_000 });
  await assert.rejects(world.until(removal), { code: "DL_ERR_UNSAFE" });
  check();
  await cluster.close();
});
