/** Hosts that join together, die in a row, or die among unstable hosts, in the whole system on virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { newShardPlacer } from "../../../master/plan/index.js";
import { specOf } from "../planner/planner-world.js";
import { drawOptions, type SystemOptions } from "./options.js";
import { SystemRun } from "./seeded-run.js";

const DOWN_MS = 5_000;

function createRun(given: Partial<SystemOptions>) {
  const calm = { masters: 1, zones: 0, voters: 3, faults: [], goneForever: false, balance: false, rttMs: 200 };
  const run = new SystemRun(drawOptions(1, { ...calm, downAfterMs: DOWN_MS, ...given }));
  const { system } = run;
  return { run, system, world: system.world, view: () => system.leader()?.master.loop.view() };
}

test("a host that dies while many hosts fail in the same way is down after downAfter", async () => {
  const { run, system, world, view } = createRun({ hosts: 4, shards: 4 });
  await run.begin();
  // Otherwise the first host could lose its replicas before the second one is known to fail too.
  const { store } = system.leader()?.master ?? assert.fail();
  const setPaused = (paused: boolean) =>
    world.until(store.commit({ kind: "setScheduler", paused, reason: "", atMs: 0 }));
  await setPaused(true);
  // The freezes end with the death, because a shard with a dead voter and a freezing one has no quorum to repair it.
  for (let freezes = 0; view()?.detector.failingAlike === undefined; freezes++) {
    assert.ok(freezes < 16, "the hosts are not seen to fail alike");
    system.freeze(freezes % 2, 2_500);
    await world.run(3_000);
  }
  run.kill(1);
  await setPaused(false);
  await world.run(1.2 * DOWN_MS);
  assert.equal(view()?.detector.hosts.get(system.hostIdOf(1))?.state, "Down");
  assert.ok(view()?.detector.failingAlike?.includes(system.hostIdOf(1)));
  await world.when("its replicas are replaced", () => !view()?.db.placedCounts.get(system.hostIdOf(1)), 4 * DOWN_MS);
  assert.equal(run.result().problem, "");
});

test("a shard is repaired five times, although each new host dies soon after its replica has caught up", async () => {
  const { run, system, world, view } = createRun({ hosts: 9, shards: 1 });
  await run.begin();
  const voters = () => [...(run.ledger.newest(1)?.voters ?? [])].sort(([a], [b]) => b - a).map(([, hostId]) => hostId);
  for (let death = 1; death <= 5; death++) {
    const [newest = ""] = voters();
    run.kill(system.numberOf(newest));
    const isRepaired = (): boolean =>
      !voters().includes(newest) && voters().length === 3 && view()?.db.operations.size === 0;
    await world.when(`repair ${death}`, isRepaired, 3 * DOWN_MS);
  }
  assert.equal(run.result().problem, "");
});

test("a repair does not turn the earlier freeze of one host into an outage (M29)", async () => {
  const downAfterMs = 2 * DOWN_MS;
  const { run, system, world, view } = createRun({ hosts: 4, shards: 4, downAfterMs });
  await run.begin();
  system.freeze(0, 7_000);
  await world.run(2 * downAfterMs);
  run.kill(1);
  await world.when("the repair", () => !view()?.db.placedCounts.get(system.hostIdOf(1)), 4 * downAfterMs);
  await world.run(downAfterMs);
  assert.equal(run.result().problem, "");
  const outagesOf = () => view()?.db.events.flatMap(({ outages }) => outages?.shards ?? []) ?? [];
  assert.deepEqual(outagesOf(), []);

  for (const number of [0, 2]) system.freeze(number, 7_000);
  await world.run(2 * downAfterMs);
  assert.equal(outagesOf().filter(({ endedAtMs }) => endedAtMs > 0).length, 4, "real outages are still recorded");
  assert.equal(run.result().problem, "");
});

test("hosts that have just joined are all candidates for a new shard", async () => {
  const { system, world, view } = createRun({ hosts: 7, downAfterMs: 300_000 });
  for (const { number } of system.masterMachines) system.start(number);
  for (const { number } of system.hostMachines) {
    system.start(number);
    await world.run(700);
  }
  await world.when("all hosts are registered", () => view()?.db.hosts.size === 7, 60_000);
  for (let passedMs = 0; passedMs < 8_000; passedMs += 250) {
    const chosen = Array.from({ length: 60 }, (_, seed) => newShardPlacer(view() ?? assert.fail(), seed)(specOf({})));
    const hostIds = chosen.flatMap((placement) => ("places" in placement ? placement.places.map((p) => p.hostId) : []));
    assert.equal(new Set(hostIds).size, 7, `${passedMs} ms after the last host has joined`);
    await world.run(250);
  }
});
