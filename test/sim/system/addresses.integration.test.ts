/** A new member knows the addresses of the others even if its host has never received the registry (M24). */
import assert from "node:assert/strict";
import { test } from "node:test";
import { registrySubject } from "../../../shared/bus/subjects.js";
import { ADDRESS_FILE } from "./invariants/m24-addresses-before-vote.js";
import { drawOptions } from "./options.js";
import { SystemRun } from "./seeded-run.js";
import { DEPLOYMENT, type SimSystem } from "./system.js";

const CALM = { faults: [], goneForever: false, balance: false, rttMs: 200, downAfterMs: 20_000 };

/** Starts a stopped host as one that knows no other host, and loses every registry message to it. */
function startWithoutRegistry(system: SimSystem, number: number): void {
  const { broker } = system;
  const createBus = broker.createBus.bind(broker);
  broker.createBus = (name) => {
    const bus = createBus(name);
    if (name?.startsWith(`host-${number}.`) !== true) return bus;
    const subscribe = bus.subscribe.bind(bus);
    bus.subscribe = (subject, handler) =>
      subscribe(subject, subject === registrySubject(DEPLOYMENT) ? () => {} : handler);
    return bus;
  };
  system.cluster.machine(number).disk.lose(ADDRESS_FILE);
  system.start(number);
}

for (const [voters, witnesses] of [
  [3, 0],
  [4, 1],
] as const) {
  const size = voters + witnesses;
  const role = witnesses === 0 ? "voter" : "witness";
  test(`a new ${role} has the address of a voter that was down during the whole move`, async () => {
    const run = new SystemRun(drawOptions(1, { ...CALM, hosts: size + 1, zones: 0, shards: 1, voters, witnesses }));
    const { system, ledger } = run;
    const { world } = system;
    await run.begin();
    run.clients.stop();
    const members = (): number[] => {
      const now = ledger.newest(1) ?? assert.fail();
      return [...now.voters.values(), ...now.witnesses.values()].map((hostId) => system.numberOf(hostId));
    };
    await world.when("the shard has all members", () => members().length === size, 60_000);
    await world.run(5_000);
    const [first = 0, second = 0] = members();
    const leaving = members().at(-1) ?? assert.fail();
    const [staying, absent] = ledger.leaderOf(1) === second ? [second, first] : [first, second];
    const added = system.hostMachines.find(({ number }) => !members().includes(number))?.number ?? assert.fail();
    const { store } = system.leader()?.master ?? assert.fail();
    const hostId = system.hostIdOf(absent);
    const untilMs = Math.round(world.wallClockMs) + 600_000;
    await world.until(store.commit({ kind: "setMaintenance", hostId, untilMs, reason: "", atMs: 0 }));
    run.kill(absent);
    run.kill(added);
    startWithoutRegistry(system, added);
    await world.until(store.commit({ kind: "setDraining", hostId: system.hostIdOf(leaving), draining: true, atMs: 0 }));
    await world.when("the move is done", () => !members().includes(leaving) && members().includes(added), 120_000);
    await world.run(2_000);
    assert.equal(run.result().problem, "");
    // A witness cannot lead, and a voter that lags behind it cannot either.
    if (role === "witness") return;
    for (const number of [staying, leaving, ...system.masterMachines.map((m) => m.number)]) run.kill(number);
    system.start(absent);
    await world.when("the new voter leads", () => ledger.leaderOf(1) === added, 60_000);
  });
}
