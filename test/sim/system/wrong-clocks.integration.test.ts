/** Wrong clocks with real masters and hosts on virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { backupNameAt } from "../../../master/backup/backup-runs.js";
import type { IMasterClient } from "../../../nodehost/index.js";
import { seedsOf } from "../../kit/volume.js";
import { SimCluster } from "../hosts/sim-cluster.js";
import { HOUR_MS, LAYOUTS, WrongClocks } from "./wrong-clocks.js";

for (const [name, layout] of Object.entries(LAYOUTS)) {
  test(`nothing expires or runs early with wrong clocks on ${name}, in any order of starts`, async () => {
    for (const seed of seedsOf(1, 10)) {
      await assert.doesNotReject(new WrongClocks(seed, layout).run(), `seed ${seed}`);
    }
  });
}

test("status reports a shard whose time is ahead because most clocks were ahead", async () => {
  const clocks = new WrongClocks(1, LAYOUTS["one of three machines"]);
  const { system } = clocks;
  await clocks.begin();
  assert.deepEqual(clocks.problems(), []);
  for (const aheadMs of [8 * HOUR_MS, 0]) {
    clocks.powerCut();
    clocks.setClocks(["a", "b"], aheadMs);
    for (const { number } of system.cluster.machines) system.start(number);
    // The alarm and the expiry take the time of the shard along.
    await system.world.run(2 * system.timing.downMs);
  }
  assert.match(clocks.problems().join(), /^the time of shard \d+ is 8 h ahead.* about 3 days.*export/);
});

test("a host uses its own clock once a master client of the application is answered without a time", async () => {
  const masters = { areAway: true };
  const client = (): IMasterClient => ({
    name: "own",
    stop: async () => {},
    getDeploymentId: async () => 7,
    sendNodeHostInfo: () => (masters.areAway ? Promise.reject(new Error("away")) : Promise.resolve()),
    handleMasterRequests: async () => {},
  });
  const cluster = await SimCluster.open({ hosts: 1, hostOptions: () => ({ master: { client } }) });
  const { knowsTime } = cluster.host(0).clock.ofReplica(1);
  await cluster.world.run(10_000);
  assert.equal(knowsTime(), false);
  masters.areAway = false;
  await cluster.world.run(10_000);
  assert.equal(knowsTime(), true);
});

test("a master whose clock is ahead gives no backup a name from the future, which would push out newer ones", async () => {
  const clocks = new WrongClocks(1, LAYOUTS["one of three machines"]);
  const { cluster, masters, world } = clocks.system;
  cluster.machine(clocks.master).clockAheadMs = 8 * HOUR_MS;
  await clocks.begin();
  const named = (id: string): never => {
    throw Object.assign(new Error("not needed"), { isRecent: id <= backupNameAt(world.wallClockMs) });
  };
  assert.throws(() => masters.get(clocks.master)?.backups.begin(true, named), { isRecent: true });
});
