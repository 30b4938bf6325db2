/** How soon masters with default times plan, at the first start and after a failover. The time is virtual. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DOWN_AFTER_DEFAULT_MS } from "../../shared/config/timing.js";
import { drawOptions } from "./options.js";
import { SystemRun } from "./seeded-run.js";

function defaultRun(): SystemRun {
  const calm = { hosts: 4, zones: 0, shards: 4, faults: [], goneForever: false, balance: false };
  return new SystemRun(drawOptions(1, { ...calm, rttMs: 100, downAfterMs: DOWN_AFTER_DEFAULT_MS }));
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

test("a new leading master plans within 8 s if all hosts report, and waits out its warm-up if one is silent", async () => {
  const run = defaultRun();
  const { system } = run;
  await run.begin();
  const first = system.leader()?.number ?? assert.fail();
  run.kill(first);
  const ms = await timeToPlan(run);
  assert.ok(ms < 8_000, `${ms} ms`);

  system.start(first);
  await system.world.run(5_000);
  run.kill(0);
  run.kill(system.leader()?.number ?? assert.fail());
  assert.ok((await timeToPlan(run)) >= system.timing.warmUpMs);
  assert.equal(run.result().problem, "");
});
