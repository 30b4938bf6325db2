/** What hosts and masters do about state machines with damaged data, in the whole system on virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { describeTroubledReplicas, toDetailedShardMessage } from "../../../master/views/shard-views.js";
import { encodeKvQuery, encodeKvText } from "../../../nodehost/apps/index.js";
import { textOf } from "./ledger.js";
import { drawOptions, type SystemOptions } from "./options.js";
import { SystemRun } from "./seeded-run.js";

const SHARD = 1;
const QUERY = encodeKvQuery({ op: "get", key: encodeKvText("x") });
/** Longer than a replacement takes, so that a repair which waits for it fails these tests. */
const DOWN_AFTER_MS = 20_000;

async function begun(given: Partial<SystemOptions>) {
  const calm = { hosts: 4, zones: 0, shards: 1, voters: 3, faults: [], goneForever: false, balance: false, rttMs: 100 };
  const run = new SystemRun(drawOptions(1, { ...calm, downAfterMs: DOWN_AFTER_MS, snapshotEntries: 0, ...given }));
  await run.begin();
  const { system, ledger } = run;
  const { cluster } = system;
  const membership = () => ledger.newest(SHARD) ?? assert.fail();
  const voters = () => [...membership().voters.values()].map((hostId) => system.numberOf(hostId));
  const info = (number: number) => cluster.machine(number).host?.getShardInfo(SHARD);
  const leader = () => voters().find((number) => info(number)?.isLeader);
  const loop = () => system.leader()?.master.loop ?? assert.fail();
  const plan = () => loop().lastPlan ?? assert.fail();
  const shown = () => toDetailedShardMessage(loop().view() ?? assert.fail(), plan(), SHARD);
  const read = (number: number) => () => cluster.host(number).staleRead(SHARD, QUERY);
  /** Damages the replica on this host, and lets a read find that. Returns the replica's id. */
  const damage = (number: number, code = "DL_ERR_SHARD_NOT_READY"): number => {
    cluster.machine(number).appFaults.damage(SHARD);
    assert.throws(read(number), { code });
    return info(number)?.replicaId ?? assert.fail();
  };
  const isHealedOf = (replicaIds: number[]) => () =>
    shown().state === "healthy" && replicaIds.every((id) => membership().removed.has(id));
  const assertSafe = (): void => assert.equal(run.result().problem, "", run.result().log.slice(-40).join("\n"));
  const [first = 0, second = 0] = voters().filter((number) => number !== leader());
  const tools = { membership, voters, leader, info, plan, shown, read, damage, isHealedOf, assertSafe };
  return { run, system, world: system.world, led: leader() ?? assert.fail(), first, second, ...tools };
}

test("a damaged leader transfers leadership, is reported, and is replaced without a wait", async () => {
  const { run, system, world, led, voters, leader, plan, damage, isHealedOf, assertSafe } = await begun({});
  const replicaId = damage(led);
  await world.when("the masters name it", () => describeTroubledReplicas(plan()).length > 0, 5_000);
  assert.match(
    describeTroubledReplicas(plan()).join(),
    /is damaged \(a simulated record does not have its checksum\)$/,
  );
  await world.when("another voter leads", () => (leader() ?? led) !== led, 3_000);
  await world.when("it is replaced", isHealedOf([replicaId]), 15_000);
  assert.deepEqual([voters().length, voters().includes(led)], [3, false]);
  const events = system.leader()?.master.store.view().events ?? [];
  assert.equal(events.filter(({ kind }) => kind === "shard.damaged").length, 1);
  await run.calm();
  assertSafe();
});

test("a snapshot finds damage, too", async () => {
  const { system, world, first, info, isHealedOf, assertSafe } = await begun({});
  const replicaId = info(first)?.replicaId ?? assert.fail();
  system.cluster.machine(first).appFaults.damage(SHARD);
  await assert.rejects(world.until(system.cluster.host(first).syncRequestSnapshot(SHARD)), /damaged/);
  await world.when("it is replaced", isHealedOf([replicaId]), 15_000);
  assertSafe();
});

test("without a spare host, damaged replicas are rebuilt on their hosts, one at a time", async () => {
  const { world, led, first, voters, damage, isHealedOf, assertSafe } = await begun({ hosts: 3, downAfterMs: 5_000 });
  const hosts = voters().sort();
  await world.when("both are rebuilt", isHealedOf([damage(led), damage(first)]), 60_000);
  assert.deepEqual(voters().sort(), hosts);
  assertSafe();
});

test("a damaged replica that the quorum needs stays, and keeps voting", async () => {
  const { run, system, world, led, first, second, leader, membership, damage, assertSafe } = await begun({ hosts: 3 });
  const before = textOf(membership());
  run.kill(second);
  await world.run(3_000);
  damage(led);
  await world.run(DOWN_AFTER_MS + 5_000);
  assert.deepEqual([textOf(membership()), leader()], [before, first]);
  await system.cluster.put(first, "y", "1", SHARD);
  assertSafe();
});

test("with the leader damaged and a follower dead, both are replaced", async () => {
  const { run, world, led, second, info, damage, isHealedOf, assertSafe } = await begun({ hosts: 5 });
  const dead = info(second)?.replicaId ?? assert.fail();
  run.kill(second);
  await world.when("both are replaced", isHealedOf([dead, damage(led)]), 3 * DOWN_AFTER_MS);
  assertSafe();
});

test("if all replicas are damaged, they keep serving, and are reported", async () => {
  const { system, world, led, voters, membership, plan, shown, read, damage, assertSafe } = await begun({});
  const before = textOf(membership());
  for (const number of voters()) damage(number);
  await world.run(10_000);
  const events =
    system
      .leader()
      ?.master.store.view()
      .events.filter(({ kind }) => kind === "shard.damaged") ?? [];
  assert.equal(events.at(-1)?.text.match(/is damaged/g)?.length, 3);
  assert.equal(
    describeTroubledReplicas(plan()).filter((line) => /keeps serving because no other voter is healthy/.test(line))
      .length,
    3,
  );
  assert.deepEqual([textOf(membership()), shown().state], [before, "degraded"]);
  assert.throws(read(led), { code: "DL_ERR_LOGDB_CORRUPT" });
  await system.cluster.put(led, "y", "1", SHARD);
  assertSafe();
});

test("a damaged replica that is the only one of its shard resumes serving immediately", async () => {
  const { system, world, led, plan, damage, assertSafe } = await begun({ voters: 1 });
  damage(led, "DL_ERR_LOGDB_CORRUPT");
  await world.when("the masters name it", () => /keeps serving/.test(describeTroubledReplicas(plan()).join()), 5_000);
  await system.cluster.put(led, "y", "1", SHARD);
  assertSafe();
});
