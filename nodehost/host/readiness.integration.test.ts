/** When a restarted host is ready, in whole hosts on virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { KV, SHARD, SimCluster } from "../../test/sim/hosts/sim-cluster.js";
import type { App, NodeHostOptions } from "../index.js";
import type { Readiness } from "./readiness.js";

async function openThree(): Promise<SimCluster> {
  const cluster = await SimCluster.open({ hostOptions: () => ({ apps: [KV] }) }, 3);
  await cluster.put(0, "a", "1");
  return cluster;
}

async function restart(cluster: SimCluster, number: number, extra: Partial<NodeHostOptions> = {}): Promise<Readiness> {
  if (cluster.machine(number).host !== undefined) cluster.crash(number);
  return (await cluster.world.until(cluster.openHost(number, extra))).watchReadiness();
}

test("a host is ready when its replica has applied what it missed, and stays ready without its peers", async () => {
  const cluster = await openThree();
  const { world } = cluster;
  cluster.crash(0);
  for (let i = 0; i < 20; i++) await cluster.put(1, `k${i}`, "v");
  const missed = cluster.host(1).appliedIndex(SHARD);
  await world.run(5_000);
  const update = async (entries: readonly unknown[]): Promise<{ value: number }[]> => {
    await new Promise<void>((resolve) => cluster.env.timers.after(1_000 * entries.length, resolve));
    return entries.map(() => ({ value: 0 }));
  };
  const nothing = async (): Promise<void> => {};
  const snapshots = { prepareSnapshot: () => {}, saveSnapshot: nothing, recoverFromSnapshot: nothing };
  const machine = { ...snapshots, update, lookup: nothing, close: nothing };
  const slow: App = { name: KV.name, kind: "concurrent", create: () => machine };
  const readiness = await restart(cluster, 0, { apps: [slow] });
  await world.run(10_000);
  assert.equal(readiness.why, `shard ${SHARD} replica 1 is catching up`);
  await world.until(readiness.whenReady);
  assert.ok(cluster.host(0).appliedIndex(SHARD) >= missed);
  cluster.crash(1);
  cluster.crash(2);
  await world.run(10_000);
  assert.equal(readiness.why, "");
  await cluster.close();
});

test("an embedded host says why it is not ready, until it has caught up and again when it closes", async () => {
  const cluster = await openThree();
  cluster.crash(0);
  const host = await cluster.world.until(cluster.openHost(0));
  assert.match(host.whyNotReady(), /^shard 1 replica 1 is /);
  await cluster.world.when("it is ready", () => host.whyNotReady() === "");
  const closing = host.close();
  assert.equal(host.whyNotReady(), "the host is closed");
  await cluster.world.until(closing);
  await cluster.close();
});

test("a host does not wait for a shard without a leader, but first looks for one", async () => {
  const cluster = await openThree();
  cluster.crash(1);
  cluster.crash(2);
  const readiness = await restart(cluster, 0);
  assert.match(readiness.why, /is looking for its leader/);
  await cluster.world.run(5_000);
  assert.equal(readiness.why, "");
  await cluster.close();
});

test("a replica that cannot start is named, until it runs or its data is removed", async () => {
  const cluster = await openThree();
  const { world } = cluster;
  const remedies = [
    () => cluster.host(0).restartReplica(SHARD, 1, new Map([[KV.name, KV]])),
    () => cluster.host(0).removeData(SHARD, 1),
  ];
  for (const remedy of remedies) {
    const readiness = await restart(cluster, 0, { apps: [{ ...KV, name: "other" }] });
    await world.run(60_000);
    assert.match(readiness.why, new RegExp(`^shard ${SHARD} replica 1 cannot start: .*runs ${KV.name}`));
    await world.until(remedy());
    await world.until(readiness.whenReady);
  }
  await cluster.close();
});

function slowToOpen({ env }: SimCluster, openMs: number): App {
  const open = () => new Promise<number>((resolve) => env.timers.after(openMs, () => resolve(0)));
  const nothing = async (): Promise<void> => {};
  const snapshots = { prepareSnapshot: () => {}, saveSnapshot: nothing, recoverFromSnapshot: nothing };
  const machine = { ...snapshots, open, sync: nothing, update: async () => [], lookup: nothing, close: nothing };
  return { name: "slow", kind: "onDisk", create: () => machine };
}

test("a new replica whose start is in progress does not count as failed", async () => {
  const cluster = await openThree();
  const { world } = cluster;
  const host = cluster.host(0);
  const config = { shardId: 7, replicaId: 1 };
  const started = host.startApp(new Map([[1, host.raftAddress]]), false, slowToOpen(cluster, 5_000), config);
  await world.run(1_000);
  const readiness = host.watchReadiness();
  await world.run(1_000);
  assert.deepEqual([readiness.why, readiness.isStarting(7)], ["shard 7 replica 1 is starting", true]);
  await world.until(started);
  await world.until(readiness.whenReady);
  assert.equal(readiness.isStarting(7), false);
  await cluster.close();
});

test("a replica gives up the leadership while its host still starts another, and keeps it afterwards", async () => {
  const cluster = await openThree();
  const { world } = cluster;
  const slow = slowToOpen(cluster, 30_000);
  const alone = new Map([[1, cluster.host(0).raftAddress]]);
  await world.until(cluster.host(0).startApp(alone, false, slow, { shardId: 7, replicaId: 1 }));
  cluster.crash(0);
  const opening = cluster.openHost(0, { apps: [KV, slow] });
  const leaderAfterTransfer = async (): Promise<number | undefined> => {
    await world.run(10_000);
    const leader = cluster.host((cluster.host(1).getLeaderId(SHARD)?.leaderId ?? 0) - 1);
    assert.equal((await world.until(leader.requestLeaderTransfer(SHARD, 1).completed)).code, "completed");
    await world.run(2_000);
    return cluster.host(1).getLeaderId(SHARD)?.leaderId;
  };
  assert.ok([2, 3].includes((await leaderAfterTransfer()) ?? 0));
  await world.until(opening);
  assert.equal(await leaderAfterTransfer(), 1);
  await cluster.close();
});

test("a host that is steadily starting its replicas hands over only some leaders before it opens", async () => {
  const cluster = await SimCluster.open({ hosts: 2 });
  const { world } = cluster;
  const slow = slowToOpen(cluster, 3_000);
  const shardIds = Array.from({ length: 200 }, (_, at) => at + 1);
  // Host 0 wins every election, because its election timeout is far shorter.
  const starts = [10, 1_000].flatMap((electionTicks, at) =>
    shardIds.map((shardId) =>
      cluster.host(at).startApp(cluster.members(2), false, KV, { shardId, replicaId: at + 1, electionTicks }),
    ),
  );
  starts.push(cluster.host(0).startApp(cluster.members(1), false, slow, { shardId: 999, replicaId: 1 }));
  await world.until(Promise.all(starts));
  cluster.crash(0);
  cluster.crash(1);
  await world.until(cluster.openHost(1, { apps: [KV] }));
  await world.until(cluster.openHost(0, { apps: [KV, slow] }));
  const handedOver = shardIds.filter((shardId) => cluster.host(1).getLeaderId(shardId)?.leaderId === 2).length;
  assert.ok(handedOver > 0 && handedOver < shardIds.length / 2, `${handedOver} were handed over`);
  await cluster.close();
});
