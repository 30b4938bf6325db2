/**
 * Requests that a host cannot serve soon are refused immediately, so that clients try another host. Real engine,
 * virtual time.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeKvCommand, encodeKvText } from "../../../nodehost/apps/index.js";
import { noOpSession } from "../../../nodehost/index.js";
import { KV, SHARD, SimCluster } from "./sim-cluster.js";

const RTT_MS = 20;
const ELECTION_MS = 10 * RTT_MS;

test("remote proposals that a dead leader never received are refused by its successor, and can be repeated", async () => {
  const cluster = await SimCluster.open({ seed: 9, rttMs: RTT_MS }, 3);
  const { world, env } = cluster;
  const leader = await cluster.leader();
  await cluster.put(leader, "a", "1");
  cluster.crash(leader);
  const follower = (leader + 1) % 3;
  const command = encodeKvCommand({ op: "put", key: encodeKvText("a"), value: encodeKvText("2") });
  const startMs = env.now();
  const request = cluster
    .host(follower)
    .propose(noOpSession(SHARD), command, { timeoutMs: 100 * ELECTION_MS, isRemote: true });
  const { code, error } = await world.until(request.completed);
  assert.deepEqual(
    [code, error?.code, error?.outcome, error?.retryable],
    ["dropped", "DL_ERR_SHARD_NOT_READY", "rejected", true],
  );
  assert.ok(env.now() - startMs < 5 * ELECTION_MS, `refused after ${env.now() - startMs} ms`);
  assert.equal(await cluster.get(follower, "a"), "1", "never applied");
  await cluster.put(follower, "a", "3");
  await cluster.close();
});

test("a new member refuses reads and writes until it has the shard's data", async () => {
  const cluster = await SimCluster.open({ seed: 10, rttMs: RTT_MS, hosts: 4 }, 3);
  const { world } = cluster;
  const leader = cluster.host(await cluster.leader());
  await cluster.put(0, "a", "0");
  await world.until(leader.syncRequestAddNonVoting(SHARD, 4, cluster.machine(3).address, 0));
  const host = cluster.host(3);
  await world.until(host.startApp(new Map(), true, KV, { shardId: SHARD, replicaId: 4 }));
  await world.when("it hears its leader", () => host.getShardInfo(SHARD).leaderId !== 0);
  assert.equal(host.getShardInfo(SHARD).applied, 0, "and has no data yet");
  const session = noOpSession(SHARD);
  const requests = [host.propose(session, new Uint8Array(1)), host.readIndex(SHARD)];
  for (const { outcome } of requests) {
    const { code, outcome: known, retryable } = outcome?.error ?? {};
    assert.deepEqual([code, known, retryable], ["DL_ERR_SHARD_NOT_READY", "rejected", true]);
  }
  await cluster.put(3, "a", "1");
  assert.equal(await cluster.get(3, "a"), "1");
  await cluster.close();
});
