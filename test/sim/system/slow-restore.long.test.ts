/** A shard whose restore takes two minutes, under steady writes, in the whole system on virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { toDetailedShardMessage } from "../../../master/views/shard-views.js";
import { noOpSession } from "../../../nodehost/index.js";
import { kvPut } from "../hosts/sim-cluster.js";
import { drawOptions } from "./options.js";
import { SystemRun } from "./seeded-run.js";

const SHARD = 1;
const RESTORE_MS = 120_000;

test("a shard whose restore takes two minutes is repaired with one snapshot, in one operation", async () => {
  const calm = { hosts: 5, zones: 0, shards: 1, voters: 3, faults: [], goneForever: false, balance: true, rttMs: 200 };
  const run = new SystemRun(drawOptions(1, { ...calm, downAfterMs: 5_000, snapshotEntries: 20 }));
  await run.begin();
  const { system, ledger } = run;
  const { world, cluster } = system;
  const voters = () => [...(ledger.newest(SHARD)?.voters.values() ?? [])].map((hostId) => system.numberOf(hostId));
  const leader = () => voters().find((number) => cluster.machine(number).host?.getShardInfo(SHARD).isLeader);
  const writer = cluster.env.timers.every(200, () =>
    cluster.machine(leader() ?? 0).host?.propose(noOpSession(SHARD), kvPut("y", "1")),
  );
  await world.run(10_000);
  const restores: number[] = [];
  for (const { number, appFaults } of system.hostMachines) {
    appFaults.restoreMs = () => {
      restores.push(number);
      return RESTORE_MS;
    };
  }
  const lost = voters().find((number) => number !== leader()) ?? assert.fail();
  run.kill(lost);
  await world.when("a restore begins", () => restores.length > 0);
  await world.run(RESTORE_MS - 10_000);
  const loop = system.leader()?.master.loop ?? assert.fail();
  const shown = toDetailedShardMessage(loop.view() ?? assert.fail(), loop.lastPlan ?? assert.fail(), SHARD);
  assert.deepEqual(
    shown.replicas.flatMap(({ catchUp }) => catchUp ?? []),
    ["restoring the snapshot"],
  );
  assert.match(shown.reason, /the new replica is loading the snapshot/);
  await world.when("the shard is repaired", () => voters().length === 3 && !voters().includes(lost), 20_000);
  writer.cancel();
  const failed = loop.view()?.db.history.filter(({ state }) => state !== "done");
  assert.deepEqual([restores.length, failed, run.result().problem], [1, [], ""]);
});
