/**
 * Tests how much log a leader keeps for a new member under steady writes, and how the log's size triggers snapshots.
 * Real engine, virtual time.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { noOpSession } from "../../../nodehost/index.js";
import { LIMITS } from "../../../shared/limits.js";
import type { ReplicaConfig } from "../../../shared/types/replica-config.js";
import { kvPut, SHARD, SimCluster } from "./sim-cluster.js";

const MIB = 1024 * 1024;
const VALUE = "x".repeat(100_000);

/**
 * Host 0 is the only voter, and takes 5 MB of writes a second. Host 1 is far away: a snapshot of 1 MB takes it four
 * seconds, and the log behind that several round trips.
 */
async function open(segmentBytes: number, config: Partial<ReplicaConfig>) {
  const seen = { snapshots: 0, sent: 0, segments: 0, writes: 0, newest: 0, begun: [] as string[] };
  const listeners = {
    snapshotCreated({ index }: { index: number }) {
      seen.snapshots++;
      seen.newest = index;
    },
    snapshotSendStarted: ({ index }: { index: number }) => void seen.begun.push(index > seen.newest ? "state" : "file"),
    snapshotSendCompleted: () => void seen.sent++,
  };
  const sim = await SimCluster.open({
    hosts: 2,
    segmentSizes: { firstBytes: segmentBytes, maxBytes: segmentBytes },
    rttMs: 400,
    knobs: { delayMinMs: 200, delayMaxMs: 200 },
    hostOptions: ({ number }) => (number === 0 ? { listeners, limits: { snapshotSendBytesPerSecond: 200_000 } } : {}),
  });
  const { world } = sim;
  const leader = sim.host(0);
  await sim.startKv(1, config);
  await sim.leader();
  /** Unlike `put`, it fails at the first refusal. */
  const write = async (count: number): Promise<void> => {
    for (let left = count; left > 0; left--) {
      await world.until(leader.syncPropose(noOpSession(SHARD), kvPut(`${seen.writes++ % 10}`, VALUE)));
      seen.segments = Math.max(seen.segments, leader.getNodeHostInfo({ skipLogInfo: true }).log.segments);
      await world.run(20);
    }
  };
  const join = async (): Promise<void> => {
    await world.until(leader.syncRequestAddNonVoting(SHARD, 2, sim.machine(1).address, 0));
    await world.until(sim.host(1).startApp(new Map(), true, sim.appOf(1), { shardId: SHARD, replicaId: 2 }));
  };
  const logOf = (number: number) =>
    sim.machine(number).logDb?.state({ shardId: SHARD, replicaId: number + 1 }) ?? assert.fail();
  const gap = (): number => logOf(0).last - logOf(1).last;
  const keptEntries = (): number => logOf(0).last - logOf(0).first + 1;
  return { sim, seen, write, join, gap, keptEntries };
}

const OFTEN = { snapshotEntries: 10, compactionOverhead: 0 };

test("a new member that is catching up needs one snapshot, however often the leader compacts", async () => {
  const { seen, write, join, gap, keptEntries } = await open(8 * MIB, OFTEN);
  await write(30);
  await join();
  await write(600);
  assert.deepEqual([seen.sent, gap() < 60], [1, true], `it lacks ${gap()} entries`);
  assert.ok(keptEntries() < 80, "the log is not kept for longer than needed");
});

for (const [what, afterWrites] of [
  ["while its snapshot is sent", 50],
  ["after its snapshot", 260],
] as const) {
  test(`a new member that freezes ${what} neither fills the log nor stops writes`, async () => {
    const { sim, seen, write, join } = await open(4 * MIB, OFTEN);
    await write(30);
    await join();
    await write(afterWrites);
    sim.machine(1).stall(600_000);
    await write(550);
    assert.ok(seen.segments <= LIMITS.logSegmentsLive + 2, `${seen.segments} segments`);
  });
}

for (const [what, writes, level, failures, expected] of [
  ["the file, if few entries follow it", 90, 12, 0, ["file"]],
  ["the current state, if many entries follow the file", 120, 12, 0, ["state"]],
  ["the file, if a member may not accept a stream", 120, 11, 0, ["file"]],
  ["the file after a stream has failed, because a file can be resumed", 120, 12, 1, ["state", "file"]],
] as const) {
  test(`a new member gets ${what}`, async (t) => {
    const { sim, seen, write, join, gap } = await open(16 * MIB, {});
    t.mock.method(sim.host(0).level, "of", () => level);
    const send = t.mock.method(sim.host(0)["parts"].transport, "sendSnapshot");
    if (failures > 0) send.mock.mockImplementationOnce(() => Promise.reject(new Error("connection lost")));
    await write(writes);
    await join();
    await sim.world.run(60_000);
    assert.deepEqual([seen.begun, seen.sent, gap()], [expected, 1, 0]);
    const [leader, member] = [0, 1].map((number) => sim.host(number).getNodeHostInfo().clusterInfo[0]?.stateHash);
    assert.ok(leader !== undefined && leader === member);
  });
}

test("by default a log of few large entries leads to a snapshot, and little of it stays", async () => {
  const { seen, write, join, keptEntries } = await open(16 * MIB, {});
  await write(80);
  assert.equal(seen.snapshots, 0);
  await write(10);
  assert.equal(seen.snapshots, 1);
  const kept = keptEntries();
  assert.ok(kept > 35 && kept < 55, `${kept} entries`);
  await join();
  await write(450);
  assert.equal(seen.sent, 1, "the new member takes the snapshot instead of the whole log");
});

test("explicit snapshot and compaction settings override the size-based defaults", async () => {
  for (const snapshotEntries of [0, 20_000]) {
    const { seen, write } = await open(16 * MIB, { snapshotEntries });
    await write(120);
    assert.equal(seen.snapshots, 0);
  }
  const { seen, write, keptEntries } = await open(16 * MIB, { compactionOverhead: 500 });
  await write(120);
  assert.ok(seen.snapshots === 1 && keptEntries() >= 120);
});
