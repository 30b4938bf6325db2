/** A host gives up a copy that its masters took to fit, before the copy fills its disk. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { reservedFreeBytes } from "../../../shared/types/disk-state.js";
import { drawOptions } from "../../../test/sim/system/options.js";
import { SystemRun } from "../../../test/sim/system/seeded-run.js";
import { showDisk } from "../../../test/sim/system/sizes.js";
import { prepareReplicaMove } from "../index.js";

const MB = 1_000_000;

test("a transfer that does not fit is given up, and is repeated when there is space", async () => {
  const calm = { hosts: 4, zones: 0, shards: 1, voters: 3, faults: [], goneForever: false, balance: false };
  const run = new SystemRun(drawOptions(1, { ...calm, rttMs: 100, downAfterMs: 2_500, snapshotEntries: 0 }));
  await run.begin();
  run.clients.stop();
  const { system, ledger } = run;
  const { cluster, world } = system;
  const voters = () => [...(ledger.newest(1)?.voters.values() ?? [])].map((hostId) => system.numberOf(hostId));
  const [from = 0] = voters();
  const spare = system.hostMachines.find(({ number }) => !voters().includes(number)) ?? assert.fail();
  await cluster.put(from, "ballast", "x".repeat(MB / 10), 1);
  await world.run(500);
  for (const number of voters()) cluster.host(number).requestSnapshot(1, { compactionOverhead: 0 });
  const setFreeSpace = (bytes: number): void =>
    showDisk(cluster.host(spare.number), { sizeBytes: 1e10, freeBytes: reservedFreeBytes(1e10) + bytes });
  setFreeSpace(0.15 * MB);
  await world.run(500);

  const master = () => system.leader()?.master ?? assert.fail();
  const db = () => master().store.view();
  const move = () => {
    const request = { shardId: 1, from: system.hostIdOf(from), to: system.hostIdOf(spare.number), why: "" };
    return world.until(
      master().store.commit(
        prepareReplicaMove(master().loop.view() ?? assert.fail(), request).command ?? assert.fail(),
      ),
    );
  };
  await move();
  const failure = () => db().shards.get(1)?.failure?.reason;
  await world.when("the copy fails", () => failure() !== undefined, 20_000);
  assert.match(failure() ?? "", /a copy of shard 1, of 10\d kB or more, does not fit/);

  setFreeSpace(0.25 * MB);
  await world.when(
    "its data is removed",
    () => master().reports.countOf(1) === 3 && db().operations.size === 0,
    20_000,
  );
  await move();
  await world.when("the replica has moved", () => voters().includes(spare.number), 20_000);
  assert.equal(run.result().problem, "");
});
