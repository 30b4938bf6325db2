/** Snapshots by size give way to settings that the user gave, and to readers of the log. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { APPS, SHARD, SimCluster } from "../../../test/sim/hosts/sim-cluster.js";
import type { ReplicaConfig } from "../../index.js";

const WRITES = 24;
const VALUE = "x".repeat(500_000);

/** Writes more than the least size for a snapshot, and tells what has become of the log. */
async function logAfter(config: Partial<ReplicaConfig>, prepare?: (cluster: SimCluster) => unknown): Promise<string> {
  const cluster = await SimCluster.open({ hosts: 1, memoryLog: () => ({}) });
  const host = cluster.host(0);
  const app = APPS.get("kv") ?? assert.fail("there is no app kv");
  await cluster.world.until(host.startApp(cluster.members(1), false, app, { shardId: SHARD, replicaId: 1, ...config }));
  await cluster.leader();
  await prepare?.(cluster);
  for (let i = 0; i < WRITES; i++) await cluster.put(0, "key", VALUE);
  await cluster.world.run(1_000);
  const reader = host.getLogReader(SHARD);
  const outcome =
    reader.snapshot() === undefined ? "no snapshot" : reader.range().firstIndex > 1 ? "compacted" : "kept";
  await cluster.close();
  return outcome;
}

async function reloadAndRestart(cluster: SimCluster): Promise<void> {
  const host = cluster.host(0);
  await cluster.world.until(host.stopShard(SHARD));
  await cluster.world.until(host.restartReplica(SHARD, 1, APPS));
  host.reloadConfig(SHARD, { quiesce: false });
}

test("a setting that was given holds even if it equals the default, also after a restart and a reload", async () => {
  assert.equal(await logAfter({}, reloadAndRestart), "compacted");
  assert.equal(await logAfter({ compactionOverhead: 1_000 }, reloadAndRestart), "kept");
  assert.equal(await logAfter({ snapshotEntries: 10_000 }), "no snapshot");
});

test("default values sent by the masters do not count as explicit settings", async () => {
  assert.equal(await logAfter({ snapshotEntries: 10_000, compactionOverhead: 1_000, managed: true }), "compacted");
});

test("a log that has a reader is snapshotted by its number of entries, not by its size", async () => {
  assert.equal(await logAfter({}, (cluster) => cluster.host(0).getLogReader(SHARD)), "no snapshot");
  const query = (cluster: SimCluster) => cluster.world.until(cluster.host(0).queryRaftLog(SHARD, 1, 2, 100));
  assert.equal(await logAfter({}, query), "no snapshot");
});

test("a small log that is costly to apply loses its beginning, so that a new member gets a snapshot", async () => {
  assert.equal(await logAfter({ entryCompression: "snappy" }), "compacted");
});
