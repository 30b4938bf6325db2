/**
 * Named disasters of the whole system with real masters, agents and hosts. What must not be repaired is left alone (M7,
 * V8), and an outage without data loss has no lasting cost. The worlds are those of the seeded runs, with faults chosen
 * by the test.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ShardId } from "../../../shared/types/ids.js";
import { textOf } from "./ledger.js";
import { drawOptions, type SystemOptions } from "./options.js";
import { SystemRun } from "./seeded-run.js";

async function begun(given: Partial<SystemOptions>): Promise<SystemRun> {
  const calm = { hosts: 6, zones: 0, shards: 8, faults: [], goneForever: false, balance: false, ...given };
  const run = new SystemRun(drawOptions(1, calm));
  await run.begin();
  return run;
}

function memberships({ ledger }: SystemRun): ReadonlyMap<ShardId, string> {
  return new Map([...ledger.shards].map((id) => [id, textOf(ledger.newest(id) ?? assert.fail())]));
}

function events(run: SystemRun, kind: string): number {
  const view = run.system.leader()?.master.store.view();
  return view?.events.filter((event) => event.kind === kind && event.severity === "alert").length ?? 0;
}

function assertSafe(run: SystemRun): void {
  const { problem, log } = run.result();
  assert.equal(problem, "", log.slice(-40).join("\n"));
}

test("the broker is down for 12 times downAfter: nothing changes, then or afterwards (M7)", async () => {
  const run = await begun({});
  const { system } = run;
  const before = memberships(run);
  system.brokerDownSince = system.world.nowMs;
  system.broker.down();
  await system.world.run(12 * system.timing.downMs);
  assert.deepEqual(memberships(run), before);
  await run.calm();
  assert.deepEqual(memberships(run), before);
  assertSafe(run);
});

test("half of the hosts vanish: an alarm and no repair; they return, and everything is as before (M7)", async () => {
  const run = await begun({});
  const { system } = run;
  const before = memberships(run);
  for (const number of [0, 1, 2]) run.kill(number);
  await system.world.run(6 * system.timing.downMs);
  assert.deepEqual(memberships(run), before);
  assert.equal(events(run, "mode.observer"), 1);
  await run.calm();
  assert.deepEqual(memberships(run), before);
  assertSafe(run);
});

test("two of six hosts lose their disks: shards with a quorum are repaired, the others left alone (V8)", async () => {
  const run = await begun({});
  const { system, ledger } = run;
  const before = new Map([...ledger.shards].map((id) => [id, ledger.newest(id) ?? assert.fail()]));
  for (const number of [0, 1]) {
    run.kill(number);
    system.wipe(number);
    system.start(number);
  }
  const wiped = new Set([system.hostIdOf(0), system.hostIdOf(1)]);
  await system.world.run(10 * system.timing.downMs);
  const statuses = system.leader()?.master.loop.lastPlan?.shards ?? [];
  let lost = 0;
  let repaired = 0;
  for (const [id, m] of before) {
    const gone = [...m.voters.values()].filter((hostId) => wiped.has(hostId)).length;
    const now = ledger.newest(id) ?? assert.fail();
    if (2 * gone >= m.voters.size) {
      lost += 1;
      assert.equal(textOf(now), textOf(m), `shard ${id}`);
      assert.equal(statuses.find((status) => status.shardId === id)?.health, "quorumLost");
    } else if (gone > 0) {
      repaired += 1;
      assert.equal(now.voters.size, m.voters.size);
      const old = [...m.voters].filter(([voter, at]) => wiped.has(at) && now.voters.has(voter));
      assert.deepEqual(old, [], `shard ${id}`);
    } else assert.equal(textOf(now), textOf(m));
  }
  assert.ok(lost > 0 && repaired > 0, `${lost} lost, ${repaired} repaired`);
  assertSafe(run);
});

test("the leading master stalls during a repair: its successor continues, late requests are refused", async () => {
  const run = await begun({});
  const { system, ledger } = run;
  run.kill(0);
  await system.world.run(system.timing.downMs);
  const leader = system.leader();
  assert.ok(leader !== undefined);
  system.cluster.machine(leader.number).stall(6 * system.timing.downMs);
  run.note("it stands still");
  await system.world.run(8 * system.timing.downMs);
  assert.notEqual(system.leader()?.number, leader.number);
  // When the frozen master continued, reports were waiting for it and its last plan had unsent requests. It must send
  // none.
  const { log } = run.result();
  const since = log.slice(log.findIndex((line) => line.endsWith("it stands still")));
  assert.deepEqual(
    since.filter((line) => line.includes(`master ${leader.number} wants`)),
    [],
  );
  const hostId = system.hostIdOf(0);
  for (const id of ledger.shards) {
    const m = ledger.newest(id);
    // A shard whose only voter was on the dead host cannot be repaired.
    if (m !== undefined && m.voters.size > 1) assert.ok(![...m.voters.values()].includes(hostId), `shard ${id}`);
  }
  await run.calm();
  assertSafe(run);
});
