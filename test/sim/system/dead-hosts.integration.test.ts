/** Dead hosts that hold nothing, in the whole system on virtual time. M20 checks each automatic removal. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { MasterCommand } from "../../../master/db/index.js";
import { buildHostListReply } from "../../../master/views/views.js";
import { seededRandom } from "../../../nodehost/testkit/seeded-random.js";
import { seedsOf } from "../../kit/volume.js";
import { drawOptions, type SystemOptions } from "./options.js";
import { SystemRun } from "./seeded-run.js";

const DOWN_MS = 5_000;
const REMOVE_MS = 3 * DOWN_MS;
const CALM = { hosts: 5, zones: 0, shards: 2, voters: 3, faults: [], goneForever: false, balance: false, rttMs: 200 };

/** A deployment whose host 0 has died, and has been replaced in all shards. */
async function afterDeath(seed: number, given: Partial<SystemOptions>) {
  const run = new SystemRun(drawOptions(seed, { ...CALM, downAfterMs: DOWN_MS, ...given }));
  const { system } = run;
  const { world } = system;
  await run.begin();
  run.clients.stop();
  const view = () => system.leader()?.master.loop.view();
  const hostId = system.hostIdOf(0);
  const diedMs = world.nowMs;
  run.kill(0);
  const isDownAndEmpty = (): boolean =>
    view()?.detector.hosts.get(hostId)?.state === "Down" && !view()?.db.placedCounts.get(hostId);
  await world.when("the host is down and empty", isDownAndEmpty, 6 * DOWN_MS);
  const commit = async (command: MasterCommand): Promise<void> => {
    await world.when("a master leads", () => view() !== undefined, 6 * DOWN_MS);
    await world.until((system.leader() ?? assert.fail()).master.store.commit(command));
  };
  const interruptions = {
    restartMasters: async (): Promise<void> => {
      for (const { number } of system.masterMachines) run.kill(number);
      for (const { number } of system.masterMachines) system.start(number);
    },
    failOver: async (): Promise<void> => {
      const { number } = system.leader() ?? assert.fail();
      run.kill(number);
      await world.when("another master leads", () => view() !== undefined, 6 * DOWN_MS);
      system.start(number);
    },
    cutMastersOffNats: async (): Promise<void> => {
      for (const { number } of system.masterMachines) system.unlink(number);
      await world.run(REMOVE_MS);
      for (const { number } of system.masterMachines) system.relink(number);
    },
    pause: async (): Promise<void> => {
      await commit({ kind: "setScheduler", paused: true, reason: "", atMs: 0 });
      await world.run(REMOVE_MS);
      await commit({ kind: "setScheduler", paused: false, reason: "", atMs: 0 });
    },
    maintenance: async (): Promise<void> => {
      const untilMs = Math.round(view()?.wallClockMs ?? 0) + REMOVE_MS;
      await commit({ kind: "setMaintenance", hostId: system.hostIdOf(1), untilMs, reason: "", atMs: 0 });
      await world.run(REMOVE_MS);
    },
  };
  const isRemoved = (): boolean => view()?.db.hosts.get(hostId)?.removed === true;
  const shown = () =>
    buildHostListReply(view() ?? assert.fail()).hosts.find((host) => host.hostId === hostId) ?? assert.fail();
  const events = () => view()?.db.events.flatMap(({ subject, kind }) => (subject === hostId ? kind : []));
  return { run, system, world, diedMs, interruptions, isRemoved, shown, events };
}

test("a death is announced once, and the host list keeps its age, whatever happens to the masters", async () => {
  const { run, system, world, diedMs, interruptions, shown, events } = await afterDeath(1, {});
  for (const interrupt of [interruptions.restartMasters, interruptions.cutMastersOffNats, interruptions.failOver]) {
    await interrupt();
    await world.run(3 * DOWN_MS);
    assert.equal(shown().state, "down");
    assert.ok(Math.abs(shown().silentMs - (world.nowMs - diedMs)) < DOWN_MS / 2, `silent for ${shown().silentMs} ms`);
  }
  const announced = () => events()?.filter((kind) => kind !== "host.acknowledged");
  assert.deepEqual(announced(), ["host.joined", "host.disconnected", "host.down"]);

  system.start(0);
  await world.when("its return is recorded", () => events()?.includes("host.up") === true, 6 * DOWN_MS);
  run.kill(0);
  await interruptions.restartMasters();
  await world.run(4 * DOWN_MS);
  assert.deepEqual(announced()?.slice(-2), ["host.disconnected", "host.down"], "the next death is announced again");
  assert.equal(announced()?.filter((kind) => kind === "host.down").length, 2);
  assert.equal(run.result().problem, "");
});

for (const seed of seedsOf(2, 30)) {
  test(`M20: a dead host is removed only after an undisturbed removeDownAfter (seed ${seed})`, async () => {
    const { run, world, interruptions, isRemoved, shown } = await afterDeath(seed, { removeDownMs: REMOVE_MS });
    const random = seededRandom(seed);
    const left = Object.values(interruptions);
    while (left.length > 0) {
      await world.when("the removal is pending", () => isPending(shown), 8 * DOWN_MS);
      await world.run(random.next() * 0.8 * REMOVE_MS);
      await left.splice(random.int(left.length), 1)[0]?.();
      await world.run(DOWN_MS / 2);
      assert.equal(isRemoved(), false);
    }
    await world.when("the host is removed", isRemoved, REMOVE_MS + 6 * DOWN_MS);
    assert.equal(run.result().problem, "");
  });
}

/** False while no master leads. */
function isPending(shown: () => { readonly reason: string }): boolean {
  try {
    return /will be removed in \d+ s \(removeDownAfter\)/.test(shown().reason);
  } catch {
    return false;
  }
}

test("a host that runs again without NATS is not removed until it stops answering", async () => {
  const { run, system, world, isRemoved, shown } = await afterDeath(1, { masters: 1, removeDownMs: REMOVE_MS });
  system.start(0);
  system.unlink(0);
  await world.run(2 * REMOVE_MS);
  assert.deepEqual([shown().state, isRemoved()], ["down", false]);
  run.kill(0);
  await world.when("the host is removed", isRemoved, 2 * REMOVE_MS);
  assert.equal(run.result().problem, "");
});
