/** How soon masters with default times plan, at the first start and after a failover. The time is virtual. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DOWN_AFTER_DEFAULT_MS } from "../../../shared/config/timing.js";
import { AdminRequests } from "./admin-requests.js";
import { whyNotWhole } from "./calm.js";
import { drawOptions, type SystemOptions } from "./options.js";
import { SystemRun } from "./seeded-run.js";

function defaultRun(given: Partial<SystemOptions> = {}): SystemRun {
  const calm = { hosts: 4, zones: 0, shards: 4, faults: [], goneForever: false, balance: false };
  return new SystemRun(drawOptions(1, { ...calm, rttMs: 100, downAfterMs: DOWN_AFTER_DEFAULT_MS, ...given }));
}

async function timeToPlan({ system }: SystemRun): Promise<number> {
  const startMs = system.world.nowMs;
  const plans = (): boolean => {
    const view = system.leader()?.master.loop.view();
    return view?.detector.mayPlan === true && view.observeOnly === "" && view.db.hosts.size === system.options.hosts;
  };
  while (!plans() && system.world.nowMs - startMs < system.timing.downMs) await system.world.run(100);
  return system.world.nowMs - startMs;
}

test("new masters plan before the hosts' second regular report would have arrived", async () => {
  const run = defaultRun();
  for (const { number } of run.system.cluster.machines) run.system.start(number);
  const ms = await timeToPlan(run);
  assert.ok(ms < 5_000, `${ms} ms`);
});

test("a new leading master plans within 300 ms of its election if all hosts report, and waits out its warm-up if two are silent", async () => {
  const run = defaultRun({ hosts: 5 });
  const { system } = run;
  await run.begin();
  const first = system.leader()?.number ?? assert.fail();
  run.kill(first);
  await within(run, 5_000, "an election", () => system.leader() !== undefined);
  const ms = await timeToPlan(run);
  assert.ok(ms <= 300, `${ms} ms`);

  system.start(first);
  await system.world.run(5_000);
  for (const number of [0, 1, system.leader()?.number ?? assert.fail()]) run.kill(number);
  assert.ok((await timeToPlan(run)) >= system.timing.warmUpMs);
  assert.equal(run.result().problem, "");
});

/** Runs until `isDone`, and fails if that takes longer than `limitMs`. */
async function within(run: SystemRun, limitMs: number, what: string, isDone: () => boolean): Promise<void> {
  const { world } = run.system;
  for (const endMs = world.nowMs + limitMs; !isDone(); await world.run(100)) assert.ok(world.nowMs < endMs, what);
}

// With one voter, the dead host takes the quorum of some shards with it.
for (const [hosts, voters] of [
  [3, 3],
  [4, 3],
  [4, 1],
] as const) {
  test(`a new shard has a leader 20 s after the leading master died with one of ${hosts} hosts; voters: ${voters}`, async () => {
    const run = defaultRun({ hosts, voters });
    const { system } = run;
    await run.begin();
    for (const number of [0, system.leader()?.number ?? assert.fail()]) run.kill(number);
    const admin = new AdminRequests({ system, note: (what) => run.note(what) });
    const isLed = (): boolean => {
      const master = system.leader()?.master;
      const shard = master?.store.view().shards.get(system.options.shards + 1);
      if (master !== undefined && shard === undefined) admin.create(master);
      return shard?.confirmed !== undefined;
    };
    await within(run, 20_000, "no new shard", isLed);
    system.start(0);
    await within(run, 60_000, "the shards are not whole after the host's return", () => whyNotWhole(run) === "");
    assert.deepEqual([run.result().problem, run.result().changes], ["", 0]);
  });
}

test("after a power cut, the masters move nothing off a machine that starts two minutes after the others", async () => {
  const run = defaultRun({ voters: 3, balance: true });
  const { system } = run;
  await run.begin();
  const { changes } = run.result();
  for (const { number } of system.cluster.machines) run.kill(number);
  for (const { number } of system.cluster.machines.slice(1)) system.start(number);
  const ms = await timeToPlan(run);
  assert.ok(ms < 20_000, `${ms} ms`);
  await system.world.run(120_000 - ms);
  system.start(0);
  await within(run, 30_000, "the shards are not whole", () => whyNotWhole(run) === "");
  assert.deepEqual([run.result().problem, run.result().changes], ["", changes]);
});
