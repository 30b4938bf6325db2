/**
 * Moves in the whole system: they survive the loss of a failure domain (M21, V12), and use joint consensus only when all
 * hosts support it (M22). For more seeds: npm run sim -- system-moves --seeds 200.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { longTest, seedsOf } from "../../kit/volume.js";
import { whyNotWhole } from "./calm.js";
import { type DomainLoss, DomainLossRun, drawDomainLoss } from "./domain-loss-run.js";
import { drawOptions, type SystemOptions } from "./options.js";
import { SystemRun } from "./seeded-run.js";

/** Two hosts in each of three zones. Host `n` shares its zone with host `n + 3`. */
const ZONES = { hosts: 6, zones: 3, shards: 1, voters: 3, witnesses: 0 };

async function assertSurvives(seed: number, given: Partial<DomainLoss> = {}, options: Partial<SystemOptions> = {}) {
  const loss = drawDomainLoss(seed, given);
  const run = new DomainLossRun({ ...loss, options: { ...loss.options, ...options } });
  const { problem, log } = await run.run();
  assert.equal(problem, "", `seed ${seed}: ${run.summary}\n${log.slice(-40).join("\n")}`);
}

test("a shard loses the zone in which its voter moves, with the leading master and NATS, and is repaired", async () => {
  const complications = ["brokerDown", "leadingMaster"] as const;
  await assertSurvives(1, { cause: "drain", steps: ["remove"], hitsMoves: true, complications }, ZONES);
});

test("a shard loses a zone with data while its witness moves, and is repaired", async () => {
  const given = { cause: "drain", steps: ["remove"], hitsMoves: false, movesWitness: true, complications: [] } as const;
  await assertSurvives(1, given, { ...ZONES, voters: 2, witnesses: 1 });
});

test("the masters finish the replacement of one of them without the zone in which it happens", async () => {
  await assertSurvives(1, { cause: "masterReplace", steps: ["remove"], hitsMoves: true }, ZONES);
});

longTest("M21 and V12 hold in seeded runs that lose a failure domain", async () => {
  for (const seed of seedsOf(1, 30)) await assertSurvives(seed);
});

test("moves continue during an upgrade from 0.9, and use joint consensus only after it", async () => {
  const calm = { faults: [], goneForever: false, balance: false, rttMs: 200, downAfterMs: 20_000 };
  const run = new SystemRun(drawOptions(1, { ...ZONES, ...calm }));
  const { system, ledger } = run;
  const { world, olderHosts } = system;
  for (const { number } of system.hostMachines) olderHosts.add(number);
  await run.begin();
  const store = () => system.leader()?.master.store ?? assert.fail("no master leads");
  const members = () => ledger.newest(1) ?? assert.fail();
  const voters = () => [...members().voters.values()].map((hostId) => system.numberOf(hostId));
  const restart = async (number: number, version: "0.9" | "today"): Promise<void> => {
    run.kill(number);
    olderHosts[version === "0.9" ? "add" : "delete"](number);
    system.start(number);
    await world.run(4 * system.timing.reportIntervalMs);
  };
  /** Moves the voter of a host within its zone. Resolves to true if the move used joint consensus. */
  const drain = async (number: number, withFourVoters = async () => {}): Promise<boolean> => {
    const command = { kind: "setDraining", hostId: system.hostIdOf(number), atMs: 0 } as const;
    await world.until(store().commit({ ...command, draining: true }));
    await world.when("the new replica votes", () => voters().length === 4, 10 * calm.downAfterMs);
    const isJoint = members().joint !== undefined;
    await withFourVoters();
    await world.when("the move has ended", () => !voters().includes(number) && whyNotWhole(run) === "");
    await world.until(store().commit({ ...command, draining: false }));
    return isJoint;
  };
  const [first = 0, second = 0, last = 0] = voters();
  for (const { number } of system.hostMachines) if (number !== last) await restart(number, "today");
  run.kill(last);
  await world.run(system.timing.suspectMs + 4 * system.timing.reportIntervalMs);
  assert.equal(store().featureLevel, 9, "the host that is away may return with 0.9");
  await restart(last, "0.9");
  assert.equal(await drain(first, () => restart(last, "today")), false);
  await world.when("the level rises", () => store().featureLevel >= 10);

  // A real 0.9 would refuse the directory, unless the host went down before it learned the level.
  const rolledBack = (second + 3) % 6;
  await restart(rolledBack, "0.9");
  assert.equal(await drain(last), true);
  await restart(rolledBack, "today");
  await run.calm();
});
