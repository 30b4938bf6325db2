/** The whole system with finite heaps, on virtual time. The invariant M14 holds throughout. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { buildCapacityStatus, forecastDrain } from "../../../master/plan/index.js";
import { seededRandom } from "../../../nodehost/testkit/seeded-random.js";
import { runAllSteps } from "../../../shared/scheduling/sliced.js";
import { volume } from "../../kit/volume.js";
import { drawOptions, type SystemOptions } from "./options.js";
import { SystemRun, systemRun } from "./seeded-run.js";

const KB = 1_000;
const SPARE = 4;

/** Gives each shard a value of its size, and waits until the masters know that. */
async function filled(options: SystemOptions, sizeOf: (shardId: number) => number) {
  const run = new SystemRun(options);
  await run.begin();
  const { system, ledger } = run;
  const { cluster, world } = system;
  const loop = () => system.leader()?.master.loop ?? assert.fail();
  const view = () => loop().view() ?? assert.fail();
  const membersOf = (shardId: number) => [...(ledger.newest(shardId)?.voters.values() ?? [])];
  const shardIds = [...view().db.shards.values()].map(({ shardId }) => shardId);
  for (const shardId of shardIds) {
    await cluster.put(system.numberOf(membersOf(shardId)[0] ?? ""), "ballast", "x".repeat(sizeOf(shardId)), shardId);
  }
  await world.run(8_000);
  const restart = (number: number, limitBytes: number): void => {
    system.heapLimits.set(number, limitBytes);
    run.kill(number);
    system.start(number);
  };
  return {
    ...{ run, system, world, view, shardIds, membersOf, restart },
    notes: () => runAllSteps(buildCapacityStatus(view(), loop().lastPlan ?? assert.fail())).heap.lines.join("\n"),
    degraded: () => loop().lastPlan?.unhealthyShards,
    shareOf: (number: number) => {
      const heap = system.heaps.get(number) ?? assert.fail();
      return heap.liveBytes / heap.limitBytes();
    },
    assertSafe: () => assert.equal(run.result().problem, "", run.result().log.slice(-40).join("\n")),
  };
}

/** Four shards of three voters fill four heaps to 72 %. The fifth host is away until a test starts it. */
async function nearlyFull(balance: boolean) {
  const calm = { hosts: 5, zones: 0, shards: 4, voters: 3, faults: [], goneForever: false, balance, rttMs: 100 };
  const heapBytes = Array<number>(5).fill(2_000 * KB);
  const options = drawOptions(1, { ...calm, downAfterMs: 2_500, snapshotEntries: 20, heapBytes });
  const tools = await filled(options, () => 190 * KB);
  const { run, system, world, shardIds, membersOf, degraded, restart } = tools;
  const countOf = (number: number) => shardIds.filter((id) => membersOf(id).includes(system.hostIdOf(number))).length;
  run.clients.stop();
  run.kill(SPARE);
  await world.when("its replicas are replaced", () => countOf(SPARE) === 0 && degraded() === 0, 30_000);
  for (const number of [0, 1, 2, 3]) {
    const heap = system.heaps.get(number) ?? assert.fail();
    // A tenth of each heap is not data.
    restart(number, Math.round((heap.liveBytes - heap.otherBytes) / 0.62));
    await world.run(1_500);
  }
  await world.run(6_000);
  return { ...tools, countOf };
}

test("a repair that does not fit waits and says so, and finishes when a host joins", async () => {
  const { run, system, world, view, notes, degraded, shareOf, countOf, assertSafe } = await nearlyFull(false);
  const [lost, ...others] = [0, 1, 2, 3].map(countOf);
  assert.match(notes(), /heap nearly full/);
  assert.match(notes(), /if the machine of host \S+ is lost, the others have no free space/);
  const forecast = forecastDrain(view(), view().detector.effectiveMs, [system.hostIdOf(0)]);
  let step = forecast.next();
  while (step.done !== true) step = forecast.next();
  assert.equal(step.value.blocked.filter(({ text }) => /without enough free heap/.test(text)).length, lost);

  run.kill(0);
  await world.run(4 * system.timing.downMs);
  assert.match(notes(), new RegExp(`no host has free space in its heap for the replicas that ${lost} shards lack`));
  assert.deepEqual([degraded(), view().db.operations.size, [1, 2, 3].map(countOf)], [lost, 0, others]);

  system.start(SPARE);
  await world.when("the repair is finished", () => degraded() === 0 && countOf(SPARE) === lost, 30_000);
  assert.ok([1, 2, 3, SPARE].every((number) => shareOf(number) < 0.8));
  assertSafe();
});

test("balancing moves shards to a small heap only while it stays below the warning level", async () => {
  const { system, world, restart, countOf, assertSafe } = await nearlyFull(true);
  // Otherwise the host would load its two former replicas before the masters stop them, and they do not fit.
  system.wipe(SPARE);
  // One replica would take it to 75 %, which a repair may do.
  restart(SPARE, 315 * KB);
  await world.run(20_000);
  assert.equal(countOf(SPARE), 0);
  restart(SPARE, 400 * KB);
  await world.when("it gets a replica", () => countOf(SPARE) > 0, 20_000);
  assertSafe();
});

test("the new replica of a canceled operation keeps its capacity until it is stopped", async () => {
  assert.equal((await systemRun(130_124)).problem, "");
});

test("a replica that is slow to stop still counts in its host's heap", async () => {
  assert.equal((await systemRun(150_107)).problem, "");
});

test("with unequal heaps and shards, no fault or admin request leads the masters to overfill a host", async () => {
  const faults = ["longCrash", "lostDisk", "drain", "resize", "move", "planner", "killLeaderAtStep", "badBus"] as const;
  let changes = 0;
  for (let seed = 1; seed <= volume(3, 8); seed++) {
    const random = seededRandom(seed);
    const options = drawOptions(seed, { faults, shards: 5, voters: 3, goneForever: false, events: 6_000 });
    // New shards go to the hosts in turn, and are filled afterwards.
    const sizes = Array.from({ length: options.shards }, () => (60 + random.int(60)) * KB);
    const replicasEach = Math.ceil((3 * options.shards) / options.hosts);
    const heapBytes = Array.from({ length: options.hosts }, () => replicasEach * (175 + random.int(40)) * KB);
    const { run, system, restart, assertSafe } = await filled({ ...options, heapBytes }, (id) => sizes[id - 1] ?? 0);
    await run.trouble().catch(assertSafe);
    changes += run.result().changes;
    for (const { number } of system.hostMachines) restart(number, 100_000 * KB);
    await run.calm().catch(assertSafe);
    assertSafe();
  }
  assert.ok(changes > 5, `${changes} membership changes`);
});
