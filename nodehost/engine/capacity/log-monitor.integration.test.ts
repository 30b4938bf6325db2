/**
 * One shard must not occupy the log's disk space forever: replicas with entries in the oldest segment are compacted, or
 * refuse writes.
 */
import assert from "node:assert/strict";
import * as path from "node:path";
import { test } from "node:test";
import { silentLogger } from "../../../shared/env/env.js";
import { isOpError } from "../../../shared/errors.js";
import { createRealFiles } from "../../../shared/files/real-files.js";
import { LIMITS } from "../../../shared/limits.js";
import { APPS, Hosts, KV, kvPut, SHARD } from "../../../test/kit/hosts.js";
import { tempDir } from "../../../test/kit/temp.js";
import { eventually } from "../../../test/kit/wait.js";
import type { LogDbFactory } from "../../api/options/options.js";
import { noOpSession, type Result, type StateMachine } from "../../index.js";
import { createLmdbCheckpointFactory } from "../../logdb/lmdb-checkpoint.js";
import { openWalLogDb } from "../../logdb/wal-open.js";
import { createMemoryLogDb, MemoryLogStore } from "../../testkit/logdb/memory-logdb.js";
import { LogMonitor } from "./log-monitor.js";

const SEGMENT_BYTES = 1024 * 1024;

/** The log of one host, with segments small enough for tests to fill. */
function shortSegments(dir: string, bytes: number): LogDbFactory {
  return ({ env, dataSetId, onFatal }) => {
    const directories = { walDir: path.join(dir, dataSetId, "wal"), dataDir: path.join(dir, dataSetId, "logdb") };
    const checkpointStore = createLmdbCheckpointFactory(env.crc32, { walk: false });
    const segmentSizes = { firstBytes: bytes, maxBytes: bytes };
    return openWalLogDb({
      ...directories,
      files: createRealFiles(),
      dataSetId,
      env,
      onFatal,
      checkpointStore,
      segmentSizes,
      // The default `delayMs` suits full-size segments, which fill much more slowly than these.
      relocation: { above: LIMITS.logSegmentsRelocate, bytesPerSecond: Number.POSITIVE_INFINITY, delayMs: 20 },
    });
  };
}

test("a quiet shard beside a busy one: segments stay bounded, and the quiet one keeps its data", async (t) => {
  const logDb = shortSegments(await tempDir(), SEGMENT_BYTES);
  const cluster = await Hosts.open(t, 1, { factories: { logDb } });
  const host = cluster.host(0);
  await cluster.startKv(1);
  await cluster.put(0, "quiet", "1");
  const busy = { shardId: 2, replicaId: 1, snapshotEntries: 20, compactionOverhead: 0 };
  await host.startApp(cluster.members(1), false, KV, busy);
  await eventually("shard 2 leads", () => host.getLeaderId(2));
  const value = "x".repeat(SEGMENT_BYTES / 16);
  const entries = LIMITS.logSegmentsMax * 2 * 16;
  for (let i = 0; i < entries; i++) await host.syncPropose(noOpSession(2), kvPut(`k${i % 3}`, value));
  await eventually("the oldest segments are given back", () => {
    return host.getNodeHostInfo({ skipLogInfo: true }).log.segments <= LIMITS.logSegmentsMax;
  });
  await cluster.close();
  const again = await cluster.openHost(0);
  await again.restartReplica(SHARD, 1, APPS);
  assert.equal(await cluster.get(0, "quiet"), "1");
});

test("a shard with failing snapshots is refused and named when it fills the log; others continue", async (t) => {
  const segmentBytes = 4 * SEGMENT_BYTES;
  const logDb = shortSegments(await tempDir(), segmentBytes);
  const cluster = await Hosts.open(t, 1, { factories: { logDb } });
  const host = cluster.host(0);
  await cluster.startKv(1, { snapshotEntries: 20, compactionOverhead: 0 });
  const broken = { shardId: 2, replicaId: 1 };
  await host.startReplica(cluster.members(1), false, () => new Sink(false), broken);
  await eventually("shard 2 leads", () => host.getLeaderId(2));
  const value = "x".repeat(segmentBytes / 8);
  const fill = (): Promise<unknown> =>
    host.syncPropose(noOpSession(2), value, { timeoutMs: 10_000 }).then(
      () => undefined,
      (error: unknown) => error,
    );
  const refusal = await eventually("shard 2 is refused", fill);
  assert.ok(isOpError(refusal));
  assert.equal(refusal.code, "DL_ERR_SYSTEM_BUSY");
  assert.match(refusal.message, /shard 2 fills the log of this host; its snapshots fail: .*cannot encode the state/);
  assert.match(host.getShardInfo(2).waiting, /writes are refused.*cannot encode the state/);
  assert.match(host.stats(2).waiting, /writes are refused/);
  assert.deepEqual([host.capacity.of(2).refuse().message, host.capacity.of(1).accepts()], [refusal.message, "all"]);

  const written = (): number => host.getNodeHostInfo({ skipLogInfo: true }).log.bytesWritten;
  const before = written();
  const rounds = 200;
  const part = value.slice(0, segmentBytes / 32);
  for (let i = 0; i < rounds; i++) await host.syncPropose(noOpSession(SHARD), kvPut(`k${i % 3}`, part));
  const ofNeighbour = rounds * part.length;
  assert.ok(written() - before < 8 * ofNeighbour, `${written() - before} bytes for ${ofNeighbour}`);
  assert.equal(host.getShardInfo(SHARD).waiting, "");
  const { segments } = host.getNodeHostInfo({ skipLogInfo: true }).log;
  assert.ok(segments <= 2 * LIMITS.logSegmentsLive + 2, `${segments} segments`);

  await host.stopReplica(2, 1);
  await host.syncRemoveData(2, 1);
  await eventually("the log is short again", async () => {
    await host.syncPropose(noOpSession(SHARD), kvPut("k", "v"));
    return host.getNodeHostInfo({ skipLogInfo: true }).log.segments <= LIMITS.logSegmentsMax;
  });
  await cluster.close();
});

test("a follower with failing snapshots limits its log, and continues from a snapshot of its leader", async (t) => {
  const cluster = await Hosts.open(t, 3, { factories: { logDb: shortSegments(await tempDir(), SEGMENT_BYTES) } });
  const members = cluster.members(3);
  const config = { shardId: 2, snapshotEntries: 20, compactionOverhead: 0 };
  for (const [i, host] of cluster.hosts.entries()) {
    await host?.startReplica(members, false, () => new Sink(i < 2), { ...config, replicaId: i + 1 });
  }
  const follower = cluster.host(2);
  const value = "x".repeat(SEGMENT_BYTES / 8);
  let longest = 0;
  for (let i = 0; i < 300; i++) {
    // The leader may change, so retry the write. Duplicates do no harm, because the test does not count writes.
    await eventually("a write through a leader whose snapshots work", async () => {
      const leader = cluster.host(await cluster.leader(2));
      if (leader === follower) await leader.requestLeaderTransfer(2, 1);
      return leader !== follower && (await leader.syncPropose(noOpSession(2), value, { timeoutMs: 10_000 }));
    });
    longest = Math.max(longest, follower.getNodeHostInfo({ skipLogInfo: true }).log.segments);
  }
  assert.ok(longest > LIMITS.logSegmentsLive, `${longest} segments: the follower kept all it could`);
  assert.ok(longest <= 2 * LIMITS.logSegmentsLiveMax, `${longest} segments`);
  await eventually("the follower catches up", async () => {
    const leader = cluster.host(await cluster.leader(2)).getShardInfo(2);
    return follower.getShardInfo(2).applied === leader.applied;
  });
  await cluster.close();
});

/** A state machine that accepts every command and keeps no state. Its snapshots fail unless `canSave` is set. */
class Sink implements StateMachine {
  readonly #canSave: boolean;

  constructor(canSave: boolean) {
    this.#canSave = canSave;
  }

  update(): Result {
    return { value: 0 };
  }

  lookup(): undefined {
    return undefined;
  }

  async saveSnapshot(): Promise<void> {
    if (!this.#canSave) throw new Error("cannot encode the state");
  }

  async recoverFromSnapshot(): Promise<void> {}

  close(): void {}
}

test("a log with far too many segments accepts no proposals until there is space", () => {
  const state: { segments: number } = { segments: LIMITS.logSegmentsBusy };
  const metrics = () => ({
    appends: 0,
    bytesWritten: 0,
    segments: state.segments,
    diskBytes: 0,
    durableWrites: 0,
    writeMs: 0,
  });
  const logDb = Object.assign(createMemoryLogDb({ store: new MemoryLogStore() }), { metrics, pinning: () => [] });
  const monitor = new LogMonitor({ logDb, logger: silentLogger, now: () => 0, replica: () => undefined });
  const isShortAt = (segments: number): boolean => {
    state.segments = segments;
    monitor.check();
    return monitor.isShort;
  };
  assert.deepEqual(
    [0, 1, 0].map((more) => isShortAt(LIMITS.logSegmentsBusy + more)),
    [false, true, false],
  );
});
