/** What masters do about state machines that hang or are slow, in the whole system on virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { describeTroubledReplicas, toDetailedShardMessage } from "../../../master/views/shard-views.js";
import { noOpSession } from "../../../nodehost/index.js";
import { longTest } from "../../kit/volume.js";
import { kvPut } from "../hosts/sim-cluster.js";
import { textOf } from "./ledger.js";
import { drawOptions, type SystemOptions } from "./options.js";
import { SystemRun, systemRun } from "./seeded-run.js";

const HANGS = Number.POSITIVE_INFINITY;
const SHARD = 1;

/** One shard of three voters. */
async function begun(given: Partial<SystemOptions>) {
  const calm = { hosts: 4, zones: 0, shards: 1, voters: 3, faults: [], goneForever: false, balance: false, rttMs: 100 };
  const run = new SystemRun(drawOptions(1, { ...calm, downAfterMs: 5_000, snapshotEntries: 0, ...given }));
  await run.begin();
  const { system, ledger } = run;
  const membership = () => ledger.newest(SHARD) ?? assert.fail();
  assert.deepEqual([membership().voters.size, membership().nonVotings.size], [3, 0]);
  const voters = () => [...membership().voters.values()].map((hostId) => system.numberOf(hostId));
  const leader = () => voters().find((number) => system.cluster.machine(number).host?.getShardInfo(SHARD).isLeader);
  const loop = () => system.leader()?.master.loop ?? assert.fail();
  const plan = () => loop().lastPlan ?? assert.fail();
  const shown = () => toDetailedShardMessage(loop().view() ?? assert.fail(), plan(), SHARD);
  const appFaults = (number: number) => system.cluster.machine(number).appFaults;
  const write = (value: string): void => {
    const at = leader();
    if (at !== undefined) system.cluster.host(at).propose(noOpSession(SHARD), kvPut("y", value));
  };
  const assertSafe = (): void => assert.equal(run.result().problem, "", run.result().log.slice(-40).join("\n"));
  const [first = 0, second = 0] = voters().filter((number) => number !== leader());
  const tools = { membership, voters, leader, plan, shown, appFaults, write, assertSafe };
  return { run, system, world: system.world, led: leader() ?? assert.fail(), first, second, ...tools };
}

for (const [kind, updateMs] of [
  ["stalled", HANGS],
  ["slow", 300],
] as const) {
  test(`a leader that is ${kind} is reported, replaced after downAfter, and not balanced back`, async () => {
    const { run, system, world, led, voters, leader, plan, shown, appFaults, write, assertSafe } = await begun({
      balance: true,
    });
    const writer = system.cluster.env.timers.every(350, () => write("1"));
    appFaults(led).updateMs = updateMs;
    await world.when("the masters name it", () => describeTroubledReplicas(plan()).length > 0, 8_000);
    const namedMs = world.nowMs;
    assert.match(
      describeTroubledReplicas(plan()).join(),
      new RegExp(`^shard 1: replica \\d+ on ${system.hostIdOf(led)} is ${kind}`),
    );
    await world.run(1_500);
    assert.notEqual(leader(), led);
    assert.equal(shown().state, "degraded");
    assert.match(shown().replicas.find((r) => r.hostId === system.hostIdOf(led))?.fault ?? "", new RegExp(kind));
    await world.when("it is replaced", () => !voters().includes(led), 15_000);
    assert.ok(world.nowMs - namedMs >= system.timing.downMs);
    await world.run(30_000);
    assert.deepEqual([shown().state, voters().length, voters().includes(led)], ["healthy", 3, false]);
    assert.deepEqual(system.cluster.host(led).getNodeHostInfo().logInfo, []);
    assert.ok(
      system
        .leader()
        ?.master.store.view()
        .events.some((event) => event.kind === "shard.stalled"),
    );
    writer.cancel();
    await run.calm();
    assertSafe();
  });
}

test("a stalled replica that resumes before downAfter is not replaced", async () => {
  const { run, world, first, membership, plan, appFaults, write, assertSafe } = await begun({});
  const before = textOf(membership());
  appFaults(first).updateMs = HANGS;
  write("1");
  await world.when("the masters name it", () => describeTroubledReplicas(plan()).length > 0, 8_000);
  await world.run(3_000);
  await run.calm();
  assert.equal(textOf(membership()), before);
  assertSafe();
});

test("a command that hangs on all replicas is reported, and nothing is moved, replaced or restarted", async () => {
  const { run, world, led, voters, leader, membership, plan, shown, appFaults, write, assertSafe } = await begun({});
  const [before, requests] = [textOf(membership()), run.result().requests];
  for (const number of voters()) appFaults(number).hangsOn = (cmd) => Buffer.from(cmd).includes("poison");
  write("poison");
  await world.run(60_000);
  assert.equal(describeTroubledReplicas(plan()).filter((line) => /is stuck at entr/.test(line)).length, 3);
  assert.match(shown().reason, /: unavailable,/);
  assert.equal(shown().state, "unavailable");
  assert.deepEqual([textOf(membership()), leader(), run.result().requests], [before, led, requests]);
  assertSafe();
});

test("a stalled replica stays while its replacement hangs at the same entry", async () => {
  const { system, world, first, voters, membership, appFaults, write, assertSafe } = await begun({});
  const before = voters();
  const spare = system.hostMachines.find(({ number }) => !before.includes(number))?.number ?? assert.fail();
  for (const number of [first, spare]) appFaults(number).hangsOn = (cmd) => Buffer.from(cmd).includes("poison");
  write("poison");
  await world.when("a successor joins", () => membership().nonVotings.size === 1, 20_000);
  await world.when("it is given up", () => membership().nonVotings.size === 0, 30_000);
  assert.deepEqual(voters(), before);
  assertSafe();
});

test("without a spare host, stalled replicas are restarted, one at a time", async () => {
  const { world, first, second, membership, plan, shown, appFaults, write, assertSafe } = await begun({ hosts: 3 });
  const before = textOf(membership());
  for (const number of [first, second]) appFaults(number).updateMs = HANGS;
  write("1");
  await world.when("the masters name both", () => describeTroubledReplicas(plan()).length === 2, 8_000);
  for (const number of [first, second]) appFaults(number).updateMs = 0;
  await world.when("the shard is healthy", () => shown().state === "healthy", 20_000);
  assert.deepEqual([appFaults(first).created, appFaults(second).created, textOf(membership())], [2, 2, before]);
  assertSafe();
});

test("a stalled replica that the quorum needs is not restarted, and no recovery is called for", async () => {
  const { run, system, world, first, second, plan, shown, appFaults, write, assertSafe } = await begun({ hosts: 3 });
  appFaults(first).updateMs = HANGS;
  write("1");
  await world.run(1_000);
  // A lost voter would come first, and the stalled one would not be considered at all.
  const maintenance = { hostId: system.hostIdOf(second), untilMs: world.wallClockMs + 60_000, reason: "", atMs: 0 };
  void system.leader()?.master.store.propose({ kind: "setMaintenance", ...maintenance });
  run.kill(second);
  await world.run(40_000);
  assert.equal(appFaults(first).created, 1);
  assert.notEqual(plan().shards[0]?.health, "quorumLost");
  assert.equal(shown().state, "degraded");
  assertSafe();
});

test("with one voter stalled and one dead, both are replaced", async () => {
  const { run, world, led, first, second, voters, shown, appFaults, write, assertSafe } = await begun({ hosts: 5 });
  appFaults(first).updateMs = HANGS;
  write("1");
  run.kill(second);
  await world.run(50_000);
  assert.deepEqual([shown().state, voters().filter((n) => [led, first, second].includes(n))], ["healthy", [led]]);
  assertSafe();
});

longTest("seeded systems with unhealthy hosts keep all invariants", async () => {
  // Not every seed draws that fault, and which ones do changes with every operation that a host adds.
  for (let seed = 1, faultyRuns = 0; faultyRuns < 2; seed++) {
    assert.ok(seed <= 10, "the seeds make no host unhealthy");
    const { problem, log, faults } = await systemRun(seed, { faults: ["sickHost", "crash", "crashMaster"] });
    assert.equal(problem, "", `seed ${seed}\n${log.slice(-40).join("\n")}`);
    if (faults.has("sickHost")) faultyRuns += 1;
  }
});
