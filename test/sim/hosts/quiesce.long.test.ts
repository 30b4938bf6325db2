/**
 * Idle shards of whole hosts on virtual time. They become quiescent, then cost nothing, and wake on requests. The hosts
 * watch over them: they notice when a host dies, freezes or restarts, or stops a replica. For large numbers of shards
 * see idle-shards.long.test.ts.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { noOpSession, type ReplicaConfig } from "../../../nodehost/index.js";
import { FRAME_HEADER_BYTES, FrameKind, FrameReader } from "../../../nodehost/transport/frame.js";
import { MessageDecoder } from "../../../nodehost/transport/message-codec.js";
import { MessageType } from "../../../shared/raft/message.js";
import { APPS, KV, kvPut, SHARD, SimCluster, type SimClusterOptions } from "./sim-cluster.js";

const RTT_MS = 20;
const ELECTION_MS = 10 * RTT_MS;
const CONFIG: Partial<ReplicaConfig> = { quiesceTicks: 20 };
const HOSTS = [0, 1, 2];

async function quiescedCluster(shards: number, options: SimClusterOptions = {}, config = CONFIG): Promise<SimCluster> {
  const cluster = await SimCluster.open({ rttMs: RTT_MS, ...options });
  for (let shardId = 1; shardId <= shards; shardId++) await cluster.startKv(3, config, shardId);
  await cluster.world.when("all quiesce", () => HOSTS.every((host) => countQuiesced(cluster, host) === shards));
  return cluster;
}

function countQuiesced(cluster: SimCluster, host: number): number {
  return cluster.machine(host).host?.engineStats().resting ?? 0;
}

function termOf(cluster: SimCluster, host: number, shardId: number): number {
  return cluster.host(host).stats(shardId).term;
}

function terms(cluster: SimCluster, shards: number): number[] {
  return Array.from({ length: shards }, (_, i) => termOf(cluster, cluster.leaderNow(i + 1), i + 1));
}

test("idle shards become quiescent: no Raft message, no step, no timer; their members still appear alive", async () => {
  const shards = 12;
  const cluster = await quiescedCluster(shards);
  const { world } = cluster;
  await world.run(ELECTION_MS);
  const before = HOSTS.map((host) => cluster.host(host).engineStats());
  const terms0 = terms(cluster, shards);
  const timers = world.pendingTimers;
  await world.run(60_000);
  const after = HOSTS.map((host) => cluster.host(host).engineStats());
  for (const host of HOSTS) {
    assert.equal(after[host]?.resting, shards);
    assert.equal(after[host]?.steps, before[host]?.steps, "no replica takes part in any turn");
  }
  assert.deepEqual(terms(cluster, shards), terms0);
  assert.ok(world.pendingTimers <= timers + 10, `${timers} timers, then ${world.pendingTimers}`);
  const leader = cluster.leaderNow();
  for (const peer of cluster.host(leader).stats(SHARD).peers) {
    assert.ok(peer.active && peer.silentMs < ELECTION_MS, `${peer.replicaId} silent for ${peer.silentMs} ms`);
  }
  assert.deepEqual(cluster.host(leader).silentPeers(ELECTION_MS), []);
  await cluster.close();
});

test("by default a shard that is written to needs no heartbeats, whatever the pauses between its writes", async () => {
  const cluster = await quiescedCluster(1, {}, {});
  const { world, env } = cluster;
  const before = terms(cluster, 1);
  const types = new Set<number>();
  const decoder = new MessageDecoder(env.crc32);
  const onFrame = (kind: number, frame: Uint8Array): boolean => {
    if (kind === FrameKind.Messages) for (const { type } of decoder.decode(frame, FRAME_HEADER_BYTES)) types.add(type);
    return true;
  };
  await world.run(ELECTION_MS);
  cluster.onBytes = (_from, bytes) => new FrameReader(env.crc32, { onFrame }, bytes.length).push(bytes);
  const leader = cluster.host(cluster.leaderNow());
  for (let pauseMs = 0; pauseMs < 2 * ELECTION_MS; pauseMs += 7) {
    await world.until(leader.syncPropose(noOpSession(SHARD), kvPut("a", String(pauseMs)), { timeoutMs: 5_000 }));
    await world.run(pauseMs);
  }
  assert.deepEqual(types, new Set([MessageType.Replicate, MessageType.ReplicateResp, MessageType.Quiesce]));
  assert.deepEqual(terms(cluster, 1), before);
  await cluster.close();
});

test("writes, reads, membership changes and transfers wake a shard, which then becomes quiescent again", async () => {
  const cluster = await quiescedCluster(2);
  const { world } = cluster;
  const before = terms(cluster, 2);
  await cluster.put(0, "a", "1");
  for (const host of HOSTS) assert.equal(await cluster.get(host, "a"), "1");
  assert.equal(countQuiesced(cluster, 0), 1, "the other shard sleeps on");
  await world.when("it quiesces again", () => HOSTS.every((host) => countQuiesced(cluster, host) === 2));
  assert.deepEqual(terms(cluster, 2), before, "without an election");
  const leader = cluster.leaderNow();
  const target = (leader + 1) % 3;
  const moved = cluster.host(leader).syncRequestLeaderTransfer(SHARD, target + 1, { timeoutMs: 5_000 });
  assert.equal((await world.until(moved)).leaderId, target + 1);
  await world.when("it quiesces again", () => HOSTS.every((host) => countQuiesced(cluster, host) === 2));
  assert.equal(cluster.leaderNow(), target);
  const { moved: count, steppedDown } = await world.until(cluster.host(target).drain({ timeoutMs: 5_000 }));
  assert.ok(count >= 1 && steppedDown === 0, `${count} moved, ${steppedDown} given up`);
  await cluster.close();
});

test("kill the leader of a quiescent group: the next proposal elects within 3 timeouts (P66)", async () => {
  for (let seed = 1; seed <= 8; seed++) {
    const cluster = await quiescedCluster(1, { seed });
    const { world } = cluster;
    await world.run(1_000 + seed * 37);
    const leader = cluster.leaderNow();
    cluster.crash(leader);
    const began = world.nowMs;
    const asked = cluster.host((leader + 1) % 3);
    // The follower forwards this to the dead leader, because nobody knows yet that it is dead; the outcome is unknown.
    asked.propose(noOpSession(SHARD), kvPut("a", "0"));
    await world.when("a leader", () => cluster.leaderNow() !== -1);
    await cluster.put((leader + 1) % 3, "a", "1");
    const tookMs = world.nowMs - began;
    assert.ok(tookMs <= 3 * ELECTION_MS, `seed ${seed}: ${tookMs} ms`);
    await cluster.close();
  }
});

test("a dead host's shards elect new leaders without a request, and the host rejoins when it returns", async () => {
  const shards = 9;
  const cluster = await quiescedCluster(shards);
  const { world } = cluster;
  const led = shardsLedBy(cluster, 0, shards);
  const kept = Array.from({ length: shards }, (_, i) => i + 1).filter((shardId) => !led.includes(shardId));
  assert.ok(led.length > 0 && kept.length > 0);
  const before = new Map(kept.map((shardId) => [shardId, cluster.leaderNow(shardId)]));
  cluster.crash(0);
  await world.when("new leaders", () => led.every((shardId) => cluster.leaderNow(shardId) > 0), 5 * ELECTION_MS);
  await world.when("the two quiesce", () => [1, 2].every((host) => countQuiesced(cluster, host) === shards));
  for (const [shardId, leader] of before) assert.equal(cluster.leaderNow(shardId), leader, "the others keep theirs");
  const silent = cluster
    .host(cluster.leaderNow())
    .stats(SHARD)
    .peers.find((peer) => peer.replicaId === 1);
  assert.ok(silent !== undefined && !silent.active, "the dead member is not taken for alive");
  const terms0 = terms(cluster, shards);
  const back = await world.until(cluster.openHost(0));
  for (let shardId = 1; shardId <= shards; shardId++) await world.until(back.restartReplica(shardId, 1, APPS));
  await world.when("all three quiesce", () => HOSTS.every((host) => countQuiesced(cluster, host) === shards));
  assert.deepEqual(terms(cluster, shards), terms0, "its return disturbs nobody");
  for (let shardId = 1; shardId <= shards; shardId++) {
    assert.equal(back.stats(shardId).commitIndex, cluster.host(1).stats(shardId).commitIndex);
  }
  await cluster.close();
});

function shardsLedBy(cluster: SimCluster, host: number, shards: number): number[] {
  const all = Array.from({ length: shards }, (_, i) => i + 1);
  return all.filter((shardId) => cluster.leaderNow(shardId) === host);
}

test("a digest mismatch wakes only the affected shards: a leader is stopped, a follower is stopped", async () => {
  const shards = 30;
  const cluster = await quiescedCluster(shards);
  const { world } = cluster;
  const before = terms(cluster, shards);
  const [stopped = 0] = shardsLedBy(cluster, 0, shards);
  const [followed = 0] = shardsLedBy(cluster, 1, shards);
  assert.ok(stopped > 0 && followed > 0);
  await world.until(cluster.host(0).stopReplica(stopped, 1));
  await world.when("another leader", () => cluster.leaderNow(stopped) > 0, 4 * ELECTION_MS);
  await world.until(cluster.host(2).stopReplica(followed, 3));
  await world.when("its leader is awake", () => !cluster.host(1).stats(followed).resting, 2 * ELECTION_MS);
  await world.run(ELECTION_MS);
  assert.equal(countQuiesced(cluster, 0), shards - 2, "host 0: the stopped one, and the one whose member was stopped");
  await world.run(20 * ELECTION_MS);
  const after = terms(cluster, shards);
  for (let shardId = 1; shardId <= shards; shardId++) {
    if (shardId === stopped) continue;
    assert.equal(after[shardId - 1], before[shardId - 1], `shard ${shardId} was not disturbed`);
    const isQuiesced = cluster.host(1).stats(shardId).resting;
    assert.equal(isQuiesced, shardId !== followed, `shard ${shardId}: a member on a live host does not run`);
  }
  await cluster.close();
});

test("a single restarted follower catches up", async () => {
  const cluster = await quiescedCluster(3);
  const { world } = cluster;
  const [shardId = 0] = shardsLedBy(cluster, cluster.leaderNow(1), 3);
  const leader = cluster.leaderNow(shardId);
  const other = (leader + 1) % 3;
  const { term } = cluster.host(leader).stats(shardId);
  await world.until(cluster.host(other).stopReplica(shardId, other + 1));
  await cluster.put(leader, "a", "1", shardId);
  await world.until(cluster.host(other).restartReplica(shardId, other + 1, APPS));
  await world.when("all quiesce", () => HOSTS.every((host) => countQuiesced(cluster, host) === 3));
  assert.equal(cluster.host(other).stats(shardId).appliedIndex, cluster.host(leader).stats(shardId).appliedIndex);
  assert.equal(cluster.host(leader).stats(shardId).term, term);
  await cluster.close();
});

test("an isolated host counts as dead for the others, and steps down in the shards that it led", async () => {
  const shards = 6;
  const cluster = await quiescedCluster(shards);
  const { world, network, machines } = cluster;
  const led = shardsLedBy(cluster, 0, shards);
  assert.ok(led.length > 0);
  const addresses = machines.map((machine) => machine.address);
  network.partition(addresses.slice(0, 1), addresses.slice(1));
  const leads = (shardId: number): boolean => cluster.host(0).stats(shardId).state === "leader";
  await world.when("it gave up", () => !led.some(leads), 5 * ELECTION_MS);
  await world.when("others lead", () => led.every((shardId) => cluster.leaderNow(shardId) > 0), 5 * ELECTION_MS);
  network.heal();
  await world.when("all quiesce", () => HOSTS.every((host) => countQuiesced(cluster, host) === shards));
  await cluster.close();
});

test("a host after a stall disturbs no shard that it did not lead", async () => {
  const shards = 9;
  const cluster = await quiescedCluster(shards);
  const { world } = cluster;
  const followed = [1, 2].flatMap((host) => shardsLedBy(cluster, host, shards));
  const before = terms(cluster, shards);
  cluster.machine(0).stall(5_000);
  await world.run(5_000 + 20 * ELECTION_MS);
  await world.when("all quiesce", () => HOSTS.every((host) => countQuiesced(cluster, host) === shards));
  const after = terms(cluster, shards);
  for (const shardId of followed) assert.equal(after[shardId - 1], before[shardId - 1], `shard ${shardId}`);
  await cluster.close();
});

test("hosts that stalled together do not count each other as dead", async () => {
  const shards = 9;
  const cluster = await quiescedCluster(shards, {}, { ...CONFIG, preVote: false });
  const { world } = cluster;
  const before = terms(cluster, shards);
  // Once with a turn pending before the first tick, and once without.
  for (const busy of [false, true]) {
    for (const host of HOSTS) {
      if (busy) cluster.host(host).propose(noOpSession(shards), kvPut("a", "1"));
      cluster.machine(host).stall(5_000);
    }
    await world.run(5_000 + 5 * ELECTION_MS);
    assert.deepEqual(terms(cluster, shards - 1), before.slice(0, -1));
  }
  await cluster.close();
});

test("a returning non-voting member wakes the shard that became quiescent without it", async () => {
  const cluster = await SimCluster.open({ rttMs: RTT_MS, hostOptions: () => ({ apps: [KV] }) });
  const { world } = cluster;
  await cluster.startKv(2, CONFIG);
  const at = await cluster.leader();
  await cluster.put(at, "a", "1");
  const leader = cluster.host(at);
  const learner = { shardId: SHARD, replicaId: 3, isNonVoting: true, ...CONFIG };
  await world.until(leader.syncRequestAddNonVoting(SHARD, 3, cluster.machine(2).address, 0));
  await world.until(cluster.host(2).startApp(new Map(), true, KV, learner));
  await world.when("all quiesce", () => HOSTS.every((host) => countQuiesced(cluster, host) === 1));
  cluster.crash(2);
  await world.run(2 * ELECTION_MS);
  await cluster.put(at, "a", "2");
  await world.when("the voters quiesce", () => [0, 1].every((host) => countQuiesced(cluster, host) === 1));
  await world.until(cluster.openHost(2));
  const { commitIndex } = leader.stats(SHARD);
  await world.when("it has all", () => cluster.host(2).stats(SHARD).commitIndex === commitIndex, 20 * ELECTION_MS);
  await cluster.close();
});

test("with quiesce off on one host, or on all, no shard becomes quiescent", async () => {
  for (const off of [[0], [1], [2], [0, 1, 2]]) {
    const cluster = await SimCluster.open({ rttMs: RTT_MS });
    const members = cluster.members(3);
    const [app] = APPS.values();
    assert.ok(app !== undefined);
    for (const host of HOSTS) {
      const config = { ...CONFIG, shardId: SHARD, replicaId: host + 1, quiesce: !off.includes(host) };
      await cluster.world.until(cluster.host(host).startApp(members, false, app, config));
    }
    let quiesced = 0;
    for (let tick = 0; tick < 60 * 10; tick++) {
      await cluster.world.run(RTT_MS);
      for (const host of HOSTS) quiesced += countQuiesced(cluster, host);
    }
    assert.equal(quiesced, 0);
    await cluster.close();
  }
});

test("quiesce can be enabled and disabled while a shard runs", async () => {
  const cluster = await SimCluster.open({ rttMs: RTT_MS });
  const { world } = cluster;
  await cluster.startKv(3, { quiesce: false });
  await world.run(10 * ELECTION_MS);
  for (const host of HOSTS) {
    assert.equal(countQuiesced(cluster, host), 0);
    cluster.host(host).reloadConfig(SHARD, { quiesce: true });
  }
  await world.when("all quiesce", () => HOSTS.every((host) => countQuiesced(cluster, host) === 1), 20 * ELECTION_MS);
  const follower = (cluster.leaderNow() + 1) % 3;
  cluster.host(follower).reloadConfig(SHARD, { quiesce: false });
  await cluster.put(0, "a", "1");
  await world.run(10 * ELECTION_MS);
  assert.equal(countQuiesced(cluster, cluster.leaderNow()), 0, "a member's host does not watch");
  await cluster.close();
});
