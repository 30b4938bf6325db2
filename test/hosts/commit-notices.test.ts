/** A leader holds back commit indexes for which nobody waits. Real engines, virtual time, random pauses and shards. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { HOLD_MS } from "../../nodehost/engine/common/commit-notices.js";
import { SHARD, SimCluster } from "./sim-cluster.js";

const HOSTS = [0, 1, 2];
const SHARDS = 4;
const STEP_MS = 0.1;
/** Less than HOLD_MS, and enough for all hops of a call. */
const PROMPT_MS = 20 * STEP_MS;

/** Heartbeats are too rare to tell a commit index in time. */
async function clusterOf(seed: number): Promise<SimCluster> {
  const knobs = { delayMinMs: STEP_MS, delayMaxMs: STEP_MS };
  const cluster = await SimCluster.open({ seed, knobs, rttMs: 200, diskLatencyMs: () => STEP_MS });
  for (let shardId = 1; shardId <= SHARDS; shardId++) {
    await cluster.startKv(3, {}, shardId);
    await cluster.put(await cluster.leader(shardId), "a", "", shardId);
  }
  await cluster.world.run(100);
  return cluster;
}

for (const seed of [1, 2, 3, 4, 5]) {
  test(`every follower applies an acknowledged write within HOLD_MS and a few hops, seed ${seed}`, async () => {
    const cluster = await clusterOf(seed);
    const { world, env } = cluster;
    const late: string[] = [];
    for (let write = 0; write < 200; write++) {
      const shardId = 1 + world.random.int(SHARDS);
      const leader = cluster.leaderNow(shardId);
      await cluster.put(leader, "a", `${write}`, shardId);
      const { applied } = cluster.host(leader).getShardInfo(shardId, { skipStateHash: true });
      env.timers.after(HOLD_MS + PROMPT_MS, () => {
        const behind = HOSTS.filter(
          (host) => cluster.host(host).getShardInfo(shardId, { skipStateHash: true }).applied < applied,
        );
        if (behind.length > 0) late.push(`write ${write} on host ${behind}`);
      });
      await world.run(world.random.next() ** 3 * 4 * HOLD_MS);
    }
    await world.run(2 * HOLD_MS);
    assert.deepEqual(late, []);
    await cluster.close();
  });
}

test("a lone write costs two appends and two acknowledgements, and its commit index travels with the next", async () => {
  const cluster = await clusterOf(6);
  let sent = 0;
  cluster.onBytes = () => {
    sent += 1;
  };
  for (let write = 0; write < 50; write++) {
    await cluster.put(cluster.leaderNow(), "a", `${write}`);
    await cluster.world.run(1);
  }
  assert.ok(sent >= 4 * 50 && sent < 5 * 50, `${sent} buffers`);
  await cluster.close();
});

test("a follower that forwards a write or a read is told the commit index at once", async () => {
  for (const isRead of [false, true]) {
    const cluster = await clusterOf(7);
    const leader = cluster.leaderNow();
    const follower = (leader + 1) % 3;
    if (isRead) await cluster.put(leader, "a", "new");
    const startMs = cluster.env.now();
    if (isRead) assert.equal(await cluster.get(follower, "a", SHARD), "new");
    else await cluster.put(follower, "a", "new");
    assert.ok(cluster.env.now() - startMs < PROMPT_MS, `${cluster.env.now() - startMs} ms`);
    await cluster.close();
  }
});
