/**
 * Faults that never end, in the whole system on virtual time: the promise V11 on seeds, and on faults that few seeds
 * draw. For more seeds: npm run sim -- system-lasting --seeds 1000.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { seedsOf } from "../../kit/volume.js";
import { LASTING_EVENTS } from "./lasting.js";
import type { Lasting } from "./lasting-faults.js";
import { drawOptions, type SystemOptions } from "./options.js";
import { SystemRun, systemRun } from "./seeded-run.js";

const SHARD = 1;

test("V11: shards with a healthy quorum become fully replicated despite permanent faults", async () => {
  let [promised, shards] = [0, 0];
  for (const seed of seedsOf(3, 40)) {
    const { problem, lasting, log } = await systemRun(seed + 2, { isLasting: true, events: LASTING_EVENTS });
    assert.equal(problem, "", `npm run sim -- system-lasting --seed ${seed + 2}\n${log.slice(-60).join("\n")}`);
    promised += lasting?.promised ?? 0;
    shards += lasting?.shards ?? 0;
  }
  // Seeds in which nothing is promised prove nothing.
  assert.ok(promised > shards / 2, `${promised} of ${shards} shards`);
});

test("V11: a repair abandons a failing target for the host of the wiped voter", async () => {
  const { problem } = await systemRun(71_000_515, { isLasting: true, events: LASTING_EVENTS, witnessShare: 0 });
  assert.equal(problem, "");
});

test("M7: a host that is cut off does not get its targets marked as failing before its isolation is known", async () => {
  assert.equal((await systemRun(72_000_411, { events: 10_000, witnessShare: 0 })).problem, "");
});

/** One shard with some data, and no fault so far. */
async function begun(given: Partial<SystemOptions>) {
  const calm = { zones: 0, shards: 1, voters: 3, faults: [], goneForever: false, balance: false, rttMs: 200 };
  const run = new SystemRun(drawOptions(1, { ...calm, downAfterMs: 5_000, snapshotEntries: 0, ...given }));
  await run.begin();
  const { system, ledger } = run;
  const voters = () => [...(ledger.newest(SHARD)?.voters.values() ?? [])].map((hostId) => system.numberOf(hostId));
  const leader = ledger.leaderOf(SHARD) ?? assert.fail();
  const [follower = 0] = voters().filter((number) => number !== leader);
  const spares = system.hostMachines.map(({ number }) => number).filter((number) => !voters().includes(number));
  const last = async (...faults: (readonly [number, Lasting])[]): Promise<void> => {
    await run.last(new Map(faults));
    assert.equal(run.result().lasting?.promised, run.options.shards);
  };
  return { run, system, voters, leader, follower, spares, last };
}

for (const fault of [{ kind: "noSubscription" }, { kind: "flappingBus", wellMs: 2_000, illMs: 2_000 }] as const) {
  test(`a leading master with the fault ${fault.kind} transfers leadership, and a dead host is replaced`, async () => {
    const { system, follower, last } = await begun({ hosts: 4 });
    const master = system.leader()?.number ?? assert.fail();
    await last([follower, { kind: "dead" }], [master, fault]);
    assert.notEqual(system.leader()?.number, master);
  });
}

for (const kind of ["noBus", "noSubscription"] as const) {
  test(`a leader on a host with the fault ${kind} does not keep a dead voter in its shard`, async () => {
    const { voters, leader, follower, last } = await begun({ hosts: 7, voters: 5 });
    await last([follower, { kind: "dead" }], [leader, { kind }]);
    assert.ok(voters().includes(leader), "silence on the bus alone moves no replica");
  });
}

for (const [role, fault] of [
  ["follower", "dead"],
  ["follower", "noPeers"],
  ["leader", "dead"],
] as const) {
  test(`a voter with the fault ${fault} is replaced, although the quorum needs a ${role} without the bus`, async () => {
    const { voters, leader, follower, last } = await begun({ hosts: 6, shards: 4 });
    const silent = role === "leader" ? leader : (voters().find((n) => n !== leader && n !== follower) ?? assert.fail());
    await last([follower, { kind: fault }], [silent, { kind: "noBus" }]);
    assert.deepEqual([voters().includes(follower), voters().includes(silent)], [false, true]);
  });
}

test("a leader is not blamed for the requests that its predecessor did not receive", async () => {
  const { system, voters, leader, follower, last } = await begun({ hosts: 4 });
  const { store } = system.leader()?.master ?? assert.fail();
  // The leader stops receiving requests before the removal, for which its successor must first watch the dead voter.
  const timer = system.cluster.env.timers.every(10, () => {
    if (![...store.view().operations.values()].some(({ step }) => step > 0)) return;
    timer.cancel();
    system.broker.denySubscriptions(system.busNameOf(leader) ?? "");
  });
  await last([follower, { kind: "dead" }]);
  assert.ok(!voters().includes(follower));
});

test("a witness that no leader can reach is replaced beside two voters", async () => {
  const { run, system, last } = await begun({ hosts: 4, voters: 2, witnesses: 1 });
  const witnesses = () => [...(run.ledger.newest(SHARD)?.witnesses.values() ?? [])].map((id) => system.numberOf(id));
  const deaf = witnesses()[0] ?? assert.fail();
  await last([deaf, { kind: "deaf" }]);
  assert.ok(!witnesses().includes(deaf));
});

test("a repair abandons a host that does not start the new witness", async () => {
  const { run, system, voters, last } = await begun({ hosts: 6, voters: 2, witnesses: 1 });
  const witnesses = () => [...(run.ledger.newest(SHARD)?.witnesses.values() ?? [])].map((id) => system.numberOf(id));
  const dead = witnesses()[0] ?? assert.fail();
  const spares = system.hostMachines.map(({ number }) => number).filter((n) => n !== dead && !voters().includes(n));
  const healthy = spares.pop();
  await last([dead, { kind: "dead" }], ...spares.map((number) => [number, { kind: "noSubscription" }] as const));
  assert.deepEqual(witnesses(), [healthy]);
  const notes =
    system
      .leader()
      ?.master.store.view()
      .history.map(({ note }) => note) ?? [];
  assert.match(notes.join("\n"), /the new witness has not started/);
});

test("a voter that has stopped on a host without the bus is replaced", async () => {
  const { system, voters, follower, last } = await begun({ hosts: 4, shards: 4 });
  const host = system.cluster.host(follower);
  system.cluster.env.timers.after(2_000, () => void host.stopShard(SHARD));
  await last([follower, { kind: "noBus" }]);
  assert.ok(!voters().includes(follower));
});

for (const fault of [{ kind: "thinLine", bytesPerSecond: 2_000 }, { kind: "crashesInCopies" }] as const) {
  test(`a repair abandons a target with the fault ${fault.kind} for a healthy one`, async () => {
    const { run, system, voters, leader, follower, spares, last } = await begun({ hosts: 5 });
    const [bad = 0, healthy = 0] = spares;
    await system.cluster.put(leader, "large", "x".repeat(500_000));
    // The healthy spare returns only when the repair has chosen the other one.
    const { store } = system.leader()?.master ?? assert.fail();
    const drain = (draining: boolean) =>
      void store.propose({ kind: "setDraining", hostId: system.hostIdOf(healthy), draining, atMs: 0 });
    drain(true);
    const timer = system.cluster.env.timers.every(100, () => {
      if (store.view().operations.size === 0) return;
      timer.cancel();
      drain(false);
    });
    // The promise is first checked after `downAfter`, and needs the healthy spare then.
    run.kill(follower);
    await system.world.run(0.6 * system.timing.downMs);
    await last([follower, { kind: "dead" }], [bad, fault]);
    assert.ok(voters().includes(healthy));
    assert.ok(store.view().history.some(({ state }) => state === "failed"));
  });
}

test("M29: the gap of a removed replica and one crash prove no outage", async () => {
  const { problem } = await systemRun(160_141, { isLasting: true, events: LASTING_EVENTS });
  assert.equal(problem, "");
});

test("M29: a failure of NATS is not taken for the moment at which a restarted host stopped", async () => {
  const { problem } = await systemRun(170_153, { isLasting: true, events: LASTING_EVENTS });
  assert.equal(problem, "");
});

test("M4: a move keeps its new voter if the shard gets more voters during the joint configuration", async () => {
  const { problem } = await systemRun(170_039, { isLasting: true, events: LASTING_EVENTS });
  assert.equal(problem, "");
});
