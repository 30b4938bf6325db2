/**
 * Tests that the entries which are retained for a host that never returns cost no write and no snapshot of another
 * shard, and keep no deleted data. `write` fails at the first refusal. Real engine, virtual time.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DiskReserve } from "../../../nodehost/datadir/disk-reserve.js";
import { LIMITS } from "../../../shared/limits.js";
import { type AbsenceOptions, AWAY, beginAbsence, MIB } from "./absence.js";
import type { SimCluster } from "./sim-cluster.js";

const COMMAND = new Uint8Array(MIB / 16);
/** The state is larger than the log, so only the log's limits end the retention. */
const LARGE = { segmentBytes: MIB, stateBytes: 24 * MIB, onDisk: true, shards: 2, config: { snapshotEntries: 20 } };
const WITHOUT_RETENTION = { ...LARGE.config, compactionOverhead: 0 };

/** Simulated hosts do not watch their disks by themselves. */
function limitDisk(sim: SimCluster, number: number, freeBytes: number): void {
  const [{ disk }, { capacity }] = [sim.machine(number), sim.host(number)];
  disk.capacityBytes = disk.usedBytes + freeBytes;
  const reserve = new DiskReserve({
    env: sim.env,
    files: disk,
    place: { dataDir: "/data" },
    isLogFull: () => capacity.isLogFull,
    onState: (state) => capacity.setDisk(state),
  });
  void reserve.poll();
}

/** Shard 1 writes several times as much as the log can hold, and shard 2 a little. */
async function run(options: AbsenceOptions, freeBytes?: number) {
  const { sim, seen, write } = await beginAbsence(options);
  if (freeBytes !== undefined) for (const { number } of sim.machines) limitDisk(sim, number, freeBytes);
  for (let round = 0; round < 60; round++) {
    await write(15, COMMAND);
    await write(1, new Uint8Array(100), [2]);
    await sim.world.run(1_000);
  }
  return seen;
}

test("with the log near its limit, retention costs no write and no snapshot of a neighbour", async () => {
  const without = await run({ ...LARGE, config: WITHOUT_RETENTION });
  const { segments, saved } = await run(LARGE);
  assert.ok(segments > LIMITS.logSegmentsMax && segments <= LIMITS.logSegmentsLive, `${segments} segments`);
  assert.ok((saved.get(2) ?? 0) <= (without.saved.get(2) ?? 0), `${saved.get(2)} against ${without.saved.get(2)}`);
});

test("with a nearly full disk, retention costs no write", async () => {
  const options = { ...LARGE, segmentBytes: 4 * MIB };
  const without = await run({ ...options, config: WITHOUT_RETENTION }, 24 * MIB);
  const { saved } = await run(options, 24 * MIB);
  // Both logs are shrunk again and again, at slightly different moments.
  assert.ok(
    (saved.get(2) ?? 0) <= 1.2 * (without.saved.get(2) ?? 0),
    `${saved.get(2)} against ${without.saved.get(2)}`,
  );
});

test("shards are not refused for their retained entries when a stopped replica fills the log", async () => {
  const { sim, write } = await beginAbsence({ ...LARGE, config: { snapshotEntries: 10 } });
  await write(75, COMMAND, [2]);
  await sim.world.until(sim.host(0).stopShard(2));
  // The stopped replica blocks the oldest segment, so shard 1 is not asked for its entries.
  for (let round = 0; round < 20; round++) {
    await write(10, COMMAND);
    await sim.world.run(1_000);
  }
});

test("with 1,000 shards, retention costs no write, and ends when it takes too much space", async () => {
  const { sim, seen, write, shardIds } = await beginAbsence({ segmentBytes: 8 * MIB, stateBytes: 100, shards: 1_000 });
  const hundred = (round: number): number[] => shardIds.slice((round % 10) * 100, (round % 10) * 100 + 100);
  const firstIndex = (): number => sim.machine(0).logDb?.state({ shardId: 1_000, replicaId: 1 })?.first ?? 0;
  const absentIndex = sim.host(AWAY).getShardInfo(1_000).applied;
  // Shard 1 cycles through the log, so the few entries of the others must be moved.
  for (let round = 0; round < 100; round++) {
    await write(1, new Uint8Array(10), hundred(round));
    await write(1, new Uint8Array(MIB));
    await sim.world.run(150);
  }
  assert.ok(firstIndex() <= absentIndex + 1);
  for (let round = 0; round < 100; round++) {
    await write(1, new Uint8Array(8_000), hundred(round));
    await sim.world.run(150);
  }
  assert.ok(firstIndex() > absentIndex + 1);
  assert.ok(seen.segments <= LIMITS.logSegmentsBusy, `${seen.segments} segments`);
});

test("the entries of a deleted shard leave the log, and those that a neighbour retains stay", async () => {
  const { sim, seen, write, end, shardIds } = await beginAbsence(LARGE);
  const secret = Buffer.from("a value of the deleted shard");
  await write(50, secret, [2]);
  await write(50, new Uint8Array(100));
  const hasSecret = (number: number): boolean => {
    const { disk } = sim.machine(number);
    return disk.peekNames("/wal").some((name) => Buffer.from(disk.peek(`/wal/${name}`) ?? []).includes(secret));
  };
  assert.deepEqual([hasSecret(0), hasSecret(1)], [true, true]);
  for (const number of [0, 1]) {
    await sim.world.until(sim.host(number).stopShard(2));
    await sim.world.until(sim.host(number).syncRemoveData(2, number + 1));
  }
  // The simulated log erases after 5 s, instead of `logEraseAfterMs`.
  await sim.world.run(10_000);
  assert.deepEqual([hasSecret(0), hasSecret(1)], [false, false]);
  shardIds.pop();
  await end();
  assert.equal(seen.sent, 0);
});
