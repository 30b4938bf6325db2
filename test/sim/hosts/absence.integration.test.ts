/** Tests what a member that was away gets when it returns: entries or a snapshot. Real engine, virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../../shared/limits.js";
import { AWAY, beginAbsence, MIB } from "./absence.js";
import { SHARD } from "./sim-cluster.js";

const LARGE = new Uint8Array(MIB / 4);

for (const onDisk of [false, true]) {
  const options = { segmentBytes: 8 * MIB, stateBytes: 10 * MIB, onDisk };

  test(`a member that missed less than the state gets the log, also from a new leader (on disk: ${onDisk})`, async () => {
    const { seen, write, lead, end } = await beginAbsence({ ...options, config: { snapshotEntries: 1_500 } });
    await write(190, new Uint8Array(5_000), Array(10).fill(SHARD));
    assert.equal(seen.saved.get(SHARD), 2);
    await lead(1);
    await end();
    assert.equal(seen.sent, 0);
  });

  test(`a member that missed much more than the state gets a snapshot (on disk: ${onDisk})`, async () => {
    const { seen, write, end } = await beginAbsence(options);
    await write(90, LARGE);
    await end();
    assert.equal(seen.sent, 1);
  });
}

test("an explicit compactionOverhead decides what stays, whatever the size of the state", async () => {
  const config = { snapshotEntries: 20, compactionOverhead: 5 };
  const { seen, write, end } = await beginAbsence({ segmentBytes: MIB, stateBytes: MIB, config });
  await write(30, new Uint8Array(10));
  await end();
  assert.equal(seen.sent, 1);
});

test("a leader keeps what an absent member lacks while a neighbour's writes cycle through the log", async () => {
  const { sim, seen, write, end } = await beginAbsence({ segmentBytes: MIB, stateBytes: 100, shards: 2 });
  await write(20, new Uint8Array(10_000));
  // Only the padding of small appends fills the log.
  await write(2_000, new Uint8Array(10), [2]);
  assert.ok((sim.machine(0).logDb?.metrics().bytesWritten ?? 0) > 2 * LIMITS.logSegmentsRelocate * MIB);
  await end();
  assert.equal(seen.sent, 0);
});

test("a voter whose restore takes two minutes needs one snapshot, even if it falls behind meanwhile", async () => {
  const config = { snapshotEntries: 20, compactionOverhead: 0 };
  const { sim, seen, write, end } = await beginAbsence({ segmentBytes: MIB / 2, stateBytes: 100, config });
  const command = new Uint8Array(100);
  await write(50, command);
  sim.machine(AWAY).appFaults.nextRestore.set(SHARD, () => 120_000);
  sim.network.heal();
  const startMs = sim.world.nowMs;
  while (sim.world.nowMs < startMs + 110_000) {
    await write(1, command);
    await sim.world.run(500);
  }
  // The voter has acknowledged every entry so far. Now it stores no more, as when its memory is full.
  sim.network.block(sim.machine(0).address, sim.machine(AWAY).address);
  await write(100, command);
  await end();
  assert.deepEqual([seen.sent, sim.world.nowMs > startMs + 120_000], [1, true]);
});
