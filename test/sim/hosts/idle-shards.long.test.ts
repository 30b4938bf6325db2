/**
 * Thousands of quiescent shards on three hosts, with the real engine on virtual time. Their cost must depend on the
 * number of hosts, not of shards, and the shards of a dead host must have new leaders within seconds. The log is in
 * memory, because simulated disks for all replicas would take most of the time.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import type { EngineStats, ReplicaConfig } from "../../../nodehost/index.js";
import type { App, StateMachine } from "../../../nodehost/rsm/index.js";
import { volume } from "../../kit/volume.js";
import { SimCluster } from "./sim-cluster.js";

const SHARDS = volume(1_000, 10_000);
const HOSTS = [0, 1, 2];
const RTT_MS = 50;
/** Few heartbeats and a short time to quiescence keep the preparation short. */
const CONFIG: Partial<ReplicaConfig> = { electionTicks: 20, heartbeatTicks: 8, quiesceTicks: 24 };
const PULSES_PER_SECOND = 5;

/** A state machine without state, so that only the engine is measured. */
const EMPTY: App = {
  name: "empty",
  kind: "memory",
  create: (): StateMachine => ({
    update: () => ({ value: 0 }),
    lookup: () => 0,
    saveSnapshot: async () => {},
    recoverFromSnapshot: async () => {},
    close: async () => {},
  }),
};

setFlagsFromString("--expose-gc");
const collectGarbage: () => void = runInNewContext("gc");

function heapBytes(): number {
  collectGarbage();
  return process.memoryUsage().heapUsed;
}

async function start(cluster: SimCluster): Promise<void> {
  const members = cluster.members(3);
  const starts: Promise<void>[] = [];
  for (let shardId = 1; shardId <= SHARDS; shardId++) {
    for (const host of HOSTS) {
      starts.push(cluster.host(host).startApp(members, false, EMPTY, { ...CONFIG, shardId, replicaId: host + 1 }));
    }
  }
  await cluster.world.until(Promise.all(starts));
}

/** The shards whose leader runs on one of `hosts`, with the host of that leader. */
function ledBy(cluster: SimCluster, hosts: readonly number[]): Map<number, number> {
  const leaders = new Map<number, number>();
  for (const host of hosts) {
    for (let shardId = 1; shardId <= SHARDS; shardId++) {
      if (cluster.host(host).getLeaderId(shardId)?.leaderId === host + 1) leaders.set(shardId, host);
    }
  }
  return leaders;
}

function statsOf(cluster: SimCluster): EngineStats[] {
  return HOSTS.map((host) => cluster.host(host).engineStats());
}

/** `engineStats` visits every replica, which is too slow for `world.when`: that checks after every timer. */
async function untilAll(cluster: SimCluster, state: "resting" | "packed"): Promise<void> {
  const endMs = cluster.world.nowMs + 20_000;
  while (statsOf(cluster).some((stats) => stats[state] !== SHARDS)) {
    assert.ok(cluster.world.nowMs < endMs, `not all replicas are ${state}`);
    await cluster.world.run(100);
  }
}

test(`${SHARDS} idle shards cost nothing; those of a dead host have new leaders in under 5 s`, async (t) => {
  const cluster = await SimCluster.open({ rttMs: RTT_MS, memoryLog: () => ({}) });
  const { world } = cluster;
  const emptyBytes = heapBytes();
  await start(cluster);
  await untilAll(cluster, "resting");
  await world.run(1_000);
  const perReplica = (): number => Math.round((heapBytes() - emptyBytes) / 3 / SHARDS);
  const quiescedBytes = perReplica();
  await untilAll(cluster, "packed");
  const packedBytes = perReplica();
  t.diagnostic(`${quiescedBytes} bytes of heap per quiesced replica, ${packedBytes} per packed one`);
  assert.ok(packedBytes < quiescedBytes - 1_000, `${packedBytes} bytes, ${quiescedBytes} before packing`);

  const seconds = 60;
  const before = statsOf(cluster);
  const cpu = process.cpuUsage();
  await world.run(seconds * 1_000);
  const { user, system } = process.cpuUsage(cpu);
  t.diagnostic(`${((user + system) / seconds / 1_000 / 3).toFixed(2)} ms of CPU per host and second at rest`);
  for (const [host, after] of statsOf(cluster).entries()) {
    assert.equal(after.resting, SHARDS);
    assert.equal(after.steps, before[host]?.steps, "no replica had a part in any turn");
    const turns = after.turns - (before[host]?.turns ?? 0);
    assert.ok(turns <= 2 * PULSES_PER_SECOND * seconds + 5, `${turns} turns: one per pulse of each of two hosts`);
    assert.equal(after.ticks - (before[host]?.ticks ?? 0), (seconds * 1_000) / RTT_MS);
  }

  const led = ledBy(cluster, HOSTS);
  const lost = [...led].filter(([, host]) => host === 0).map(([shardId]) => shardId);
  assert.equal(led.size, SHARDS);
  assert.ok(lost.length > SHARDS / 4, `host 0 leads ${lost.length}`);
  cluster.crash(0);
  const diedMs = world.nowMs;
  let now = ledBy(cluster, [1, 2]);
  while (now.size < SHARDS && world.nowMs - diedMs < 5_000) {
    await world.run(100);
    now = ledBy(cluster, [1, 2]);
  }
  t.diagnostic(`${lost.length} shards led again ${world.nowMs - diedMs} ms after the death of their leader's host`);
  assert.equal(now.size, SHARDS, "in under 5 s");
  for (const [shardId, host] of led) if (host !== 0) assert.equal(now.get(shardId), host, "nobody else is disturbed");
  const taken = lost.filter((shardId) => now.get(shardId) === 1).length;
  assert.ok(taken > lost.length / 4 && taken < (3 * lost.length) / 4, `host 1 takes ${taken} of ${lost.length}`);
  await cluster.close();
  const { user: all, system: kernel } = process.cpuUsage();
  t.diagnostic(`${((all + kernel) / 1e6).toFixed(1)} s of CPU in all`);
});
