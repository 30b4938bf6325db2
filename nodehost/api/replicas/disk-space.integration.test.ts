/**
 * Disk space of a host: too little for snapshots, a separate disk for the log, and the listing, removal and reuse of
 * data.
 */
import assert from "node:assert/strict";
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { createRealFiles } from "../../../shared/files/real-files.js";
import { Hosts, KV, SHARD } from "../../../test/kit/hosts.js";
import { tempDir } from "../../../test/kit/temp.js";
import { SimCluster } from "../../../test/sim/hosts/sim-cluster.js";
import type { ReplicaConfig } from "../../engine/index.js";
import { NodeHost } from "../../host/nodehost.js";
import { createLmdbCheckpointFactory } from "../../logdb/lmdb-checkpoint.js";
import { openWalLogDb } from "../../logdb/wal-open.js";
import type { LogDbFactory } from "../options/options.js";

test("no space for a snapshot: reads, writes and compaction continue, snapshots resume with space", async () => {
  const cluster = await SimCluster.open({});
  await cluster.startKv(3, { snapshotEntries: 0, compactionOverhead: 5, disableAutoCompaction: true });
  const { world } = cluster;
  const at = await cluster.leader();
  const host = cluster.host(at);
  for (let i = 0; i < 20; i++) await cluster.put(at, `key${i}`, "1");
  const first = await world.until(host.syncRequestSnapshot(SHARD));
  await cluster.put(at, "a", "1");
  const { disk, fatal } = cluster.machine(at);
  disk.fault = ({ kind, path }) => (kind === "write" && path.includes("snapshot") ? "ENOSPC" : undefined);
  for (let i = 0; i < 3; i++) {
    await assert.rejects(world.until(host.syncRequestSnapshot(SHARD)), { code: "DL_ERR_DISK_FULL" });
    await cluster.put(at, "a", `${i}`);
    assert.equal(await cluster.get(at, "a"), `${i}`);
  }
  assert.equal(await world.until(host.syncRequestCompaction(SHARD, at + 1)), first - 5);
  assert.deepEqual(fatal, []);
  disk.fault = undefined;
  assert.ok((await world.until(host.syncRequestSnapshot(SHARD))) > first);
  await cluster.close();
});

test("the log in its own directory; another, empty one beside the data is refused", async (t) => {
  const walDir = await tempDir();
  const hosts = await Hosts.open(t, 1, { walDir });
  await hosts.startKv(1);
  await hosts.put(0, "a", "1");
  assert.ok(readdirSync(walDir).some((name) => name.endsWith(".seg")));
  assert.ok(!readdirSync(hosts.dataDir(0)).includes("wal"));
  await hosts.close();
  const raftAddress = hosts.addresses[0] ?? "";
  const wrong = NodeHost.open({ raftAddress, dataDir: hosts.dataDir(0), walDir: await tempDir() });
  await assert.rejects(wrong, { code: "DL_ERR_DATA_LOST", message: /is empty, \d+ segments should be in it/ });
  const again = await hosts.openHost(0);
  await again.startApp(new Map(), false, KV, { shardId: SHARD, replicaId: 1 });
  assert.equal(await hosts.get(0, "a"), "1");
});

test("replicas with data are listed, running or not; the data of one that never ran can be removed", async (t) => {
  const hosts = await Hosts.open(t, 1);
  await hosts.startKv(1);
  await hosts.host(0).startApp(hosts.members(1), false, KV, { shardId: 2, replicaId: 1 });
  await hosts.close();
  const listed = (host: NodeHost): string[] =>
    host
      .getNodeHostInfo()
      .logInfo.map(({ shardId, replicaId }) => `${shardId}/${replicaId}`)
      .sort();
  const host = await hosts.openHost(0);
  assert.deepEqual(listed(host), ["1/1", "2/1"], "none of them runs");
  await host.syncRemoveData(2, 1);
  // The masters may have assigned this id to the host without using it. It must not be used later either.
  await host.syncRemoveData(99, 7);
  const removed = { code: "DL_ERR_REPLICA_REMOVED" };
  const start = (of: NodeHost, shardId: number, replicaId: number): Promise<void> =>
    of.startApp(new Map(), true, KV, { shardId, replicaId });
  for (const of of [host, undefined]) {
    if (of === undefined) await hosts.close();
    const now = of ?? (await hosts.openHost(0));
    assert.deepEqual(listed(now), ["1/1"]);
    await assert.rejects(start(now, 99, 7), removed);
    await assert.rejects(start(now, 2, 1), removed);
  }
});

/** A host whose log has segments of 256 KiB. `bytes` returns their total size. */
async function smallSegments(t: TestContext, config: Partial<ReplicaConfig>) {
  const directory = await tempDir();
  const walDir = join(directory, "wal");
  const segmentBytes = 256 * 1024;
  const logDb: LogDbFactory = ({ env, dataSetId, onFatal }) =>
    openWalLogDb({
      files: createRealFiles(),
      walDir,
      dataDir: join(directory, "rows"),
      dataSetId,
      env,
      checkpointStore: createLmdbCheckpointFactory(env.crc32, { walk: false }),
      onFatal,
      segmentSizes: { firstBytes: segmentBytes, maxBytes: segmentBytes },
    });
  const hosts = await Hosts.open(t, 1, { factories: { logDb } });
  await hosts.startKv(1, { compactionOverhead: 0, ...config });
  const bytes = (): number => readdirSync(walDir).reduce((sum, name) => sum + statSync(join(walDir, name)).size, 0);
  return { hosts, bytes, segmentBytes };
}

test("a requested compaction returns disk space before it completes", async (t) => {
  const manual = { snapshotEntries: 0, disableAutoCompaction: true };
  const { hosts, bytes, segmentBytes } = await smallSegments(t, manual);
  // A segment has space for four writes. The number of segments stays below the one at which the log is compacted
  // automatically.
  for (let i = 0; i < 18; i++) await hosts.put(0, `key${i}`, "x".repeat(50_000));
  await hosts.host(0).syncRequestSnapshot(SHARD);
  const before = bytes();
  assert.ok(before >= 5 * segmentBytes, `${before} bytes`);
  await hosts.host(0).syncRequestCompaction(SHARD, 1);
  assert.ok(bytes() <= 3 * segmentBytes, `${bytes()} of ${before} bytes`);
  await hosts.put(0, "after", "1");
  assert.equal(await hosts.get(0, "after"), "1");
});

test("a requested compaction also returns the space that automatic ones keep for reuse", async (t) => {
  const { hosts, bytes, segmentBytes } = await smallSegments(t, { snapshotEntries: 0 });
  for (let i = 0; i < 18; i++) await hosts.put(0, `key${i}`, "x".repeat(50_000));
  const host = hosts.host(0);
  // The snapshot compacts the log, which keeps the files for reuse.
  await host.syncRequestSnapshot(SHARD);
  const before = bytes();
  assert.ok(before >= 5 * segmentBytes, `${before} bytes`);
  assert.ok((await host.syncRequestCompaction(SHARD, 1)) >= 18);
  assert.ok(bytes() <= 3 * segmentBytes, `${bytes()} of ${before} bytes`);
  await assert.rejects(host.syncRequestCompaction(SHARD, 1), { code: "DL_ERR_REJECTED" });
});
