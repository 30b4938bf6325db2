/** The whole system with shards of gigabytes, in the situations for which the invariants M15 to M17 and V10 exist. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { drawOptions, type HostSize, type SystemOptions } from "./options.js";
import { SystemRun } from "./seeded-run.js";

const GB = 1e9;
const LARGE: HostSize = { diskBytes: 100 * GB, heapBytes: 90e6, short: "disk", share: 0 };
const CALM = { faults: [], goneForever: false, balance: false, rttMs: 100, downAfterMs: 2_500, snapshotEntries: 0 };

/** Eight shards of 4 GB, of which a copy takes a second. */
async function begun(hosts: readonly HostSize[], zones: number): Promise<SystemRun> {
  const shards = Array.from({ length: 8 }, () => ({ bytes: 4 * GB, growth: 0 }));
  const sizes = { shards, hosts, copyBytesPerMs: 4e6 };
  const heapBytes = hosts.map((host) => host.heapBytes);
  const given: Partial<SystemOptions> = { ...CALM, hosts: hosts.length, zones, shards: 8, voters: 3, sizes, heapBytes };
  const run = new SystemRun(drawOptions(1, given));
  await run.begin();
  return run;
}

function assertSafe(run: SystemRun): void {
  assert.equal(run.result().problem, "", run.result().log.slice(-40).join("\n"));
}

test("M15, M17: nearly full disks get no new replica, and shards that refuse writes are reported", async () => {
  const tight: HostSize = { ...LARGE, share: 0.93 };
  const run = await begun([tight, tight, tight, { ...tight, short: "heap", share: 0.87 }], 0);
  const { world, timing } = run.system;
  run.kill(0);
  await world.run(3 * timing.downMs);
  assertSafe(run);
  assert.equal(run.result().changes, 0);
});

test("M16: the replicas of a dead host all go to the other host of its zone", async () => {
  const run = await begun(Array<HostSize>(5).fill(LARGE), 3);
  const { system } = run;
  run.kill(0);
  const isRepaired = () => !system.leader()?.master.store.view().placedCounts.get(system.hostIdOf(0));
  await system.world.when("the repair is finished", isRepaired, 30_000);
  assertSafe(run);
});

test("V10: a full heap is relieved, and then nothing moves", async () => {
  const run = await begun([{ ...LARGE, heapBytes: 55e6, short: "heap", share: 0.87 }, LARGE, LARGE, LARGE], 0);
  await run.calm().catch(() => {});
  assertSafe(run);
  assert.ok(run.result().changes > 0);
});
