/** One replica of three is alive and cannot follow its shard. Nothing stays on it: no watch, no read, no leadership. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type DiskKv, diskKvApp } from "../../../test/sim/hosts/disk-kv.js";
import { kvPut, SHARD, SimCluster, type SimClusterOptions } from "../../../test/sim/hosts/sim-cluster.js";
import { SimObjects, shardOf } from "../../../test/sim/hosts/sim-objects.js";
import { encodeKvQuery, encodeKvText } from "../../apps/index.js";
import { noOpSession, type ReplicaConfig } from "../../index.js";
import { defineObject } from "../../objects.js";

const ELECTION_MS = 200;
const GET = encodeKvQuery({ op: "get", key: encodeKvText("a") });
const LARGE = "x".repeat(2_000);
const FULL = { code: "DL_ERR_DISK_FULL", outcome: "rejected", retryable: true };

interface Three {
  readonly sim: SimCluster;
  readonly leader: number;
  readonly follower: number;
  /** The newest on-disk machine of each host. */
  readonly machines: readonly DiskKv[];
}

async function three(
  onDisk: boolean,
  config: Partial<ReplicaConfig> = {},
  more: SimClusterOptions = {},
): Promise<Three> {
  const sim = await SimCluster.open(more);
  const machines: DiskKv[] = [];
  for (const machine of onDisk ? sim.machines : []) {
    machine.app = diskKvApp(machine.disk, (made) => (machines[machine.number] = made));
  }
  await sim.startKv(3, { snapshotEntries: 0, ...config });
  const leader = await sim.leader();
  await sim.put(leader, "a", "0");
  return { sim, leader, follower: (leader + 1) % 3, machines };
}

/** The error with which the watch has ended; empty while it lasts. */
async function watchOn(sim: SimCluster, number: number): Promise<() => string> {
  const values = sim.host(number).watch(SHARD, GET)[Symbol.asyncIterator]();
  await sim.world.until(values.next());
  let end = "";
  const read = async (): Promise<void> => {
    while ((await values.next()).done !== true);
  };
  read().catch((error: unknown) => (end = String(error)));
  return () => end;
}

function fill(sim: SimCluster, number: number): void {
  const { disk } = sim.machine(number);
  disk.capacityBytes = disk.usedBytes;
}

function free(sim: SimCluster, number: number): void {
  sim.machine(number).disk.capacityBytes = Number.POSITIVE_INFINITY;
}

/** Writes more than the log of a full disk has space for, each value within ten election timeouts. */
async function writeMuch(sim: SimCluster, through: () => number = () => sim.leaderNow()): Promise<void> {
  for (let i = 0; i < 100; i++) {
    for (const endMs = sim.world.nowMs + 10 * ELECTION_MS; ; await sim.world.run(10)) {
      assert.ok(sim.world.nowMs < endMs, `write ${i} is not accepted`);
      if (through() === -1) continue;
      const request = sim.host(through()).propose(noOpSession(SHARD), kvPut("a", `${i}${LARGE}`), { timeoutMs: 500 });
      if ((await sim.world.until(request.completed)).code === "completed") break;
    }
  }
}

async function assertCatchesUp(sim: SimCluster, number: number): Promise<void> {
  free(sim, number);
  assert.equal(await sim.get(number, "a"), `99${LARGE}`);
  await sim.close();
}

function noSpace(): never {
  throw Object.assign(new Error("no space left on device"), { code: "ENOSPC" });
}

for (const onDisk of [false, true]) {
  const kind = onDisk ? "on disk" : "in memory";

  test(`${kind}: a follower with a full disk ends its watches and refuses reads, and the others keep serving`, async () => {
    const { sim, leader, follower } = await three(onDisk);
    const [stuck, healthy] = [await watchOn(sim, follower), await watchOn(sim, leader)];
    fill(sim, follower);
    await writeMuch(sim);
    await sim.world.run(4 * ELECTION_MS);
    assert.match(stuck(), /the disk is full.*cannot follow its shard/);
    assert.equal(healthy(), "");
    await assert.rejects(sim.world.until(sim.host(follower).syncRead(SHARD, GET)), FULL);
    await assertCatchesUp(sim, follower);
  });

  test(`${kind}: a leader with a full disk hands over`, async () => {
    const { sim, leader } = await three(onDisk);
    fill(sim, leader);
    await writeMuch(sim);
    assert.notEqual(await sim.leader(), leader);
    await assertCatchesUp(sim, leader);
  });

  test(`${kind}: a snapshot for a follower without disk space is retried rarely, but arrives soon after space is freed`, async () => {
    const sent: unknown[] = [];
    const hostOptions = () => ({ listeners: { snapshotSendStarted: (event: unknown) => void sent.push(event) } });
    const { sim, leader, follower } = await three(onDisk, {}, { hostOptions });
    // Its log has free space.
    sim.machine(follower).disk.fault = ({ kind, path }) =>
      kind === "write" && path.includes("receiving") ? "ENOSPC" : undefined;
    await sim.world.until(sim.host(follower).stopShard(SHARD));
    await writeMuch(sim);
    await sim.world.until(sim.host(leader).syncRequestSnapshot(SHARD, { compactionOverhead: 1 }));
    const config = { shardId: SHARD, replicaId: follower + 1 };
    await sim.world.until(sim.host(follower).startApp(new Map(), false, sim.appOf(follower), config));
    await sim.world.run(100 * ELECTION_MS);
    assert.ok(sent.length > 5 && sent.length < 20, `${sent.length} snapshots`);
    await assert.rejects(sim.world.until(sim.host(follower).syncRead(SHARD, GET)), FULL);
    sim.machine(follower).disk.fault = undefined;
    await sim.world.run(10 * ELECTION_MS);
    await sim.world.until(sim.host(follower).syncRead(SHARD, GET, { timeoutMs: ELECTION_MS }));
    await assertCatchesUp(sim, follower);
  });
}

test("a leader with a full disk hands over although it gets only forwarded proposals", async () => {
  const { sim, leader, follower } = await three(false);
  fill(sim, leader);
  await writeMuch(sim, () => follower);
  await sim.world.run(ELECTION_MS);
  assert.notEqual(await sim.leader(), leader);
  await assertCatchesUp(sim, leader);
});

test("a replica with a full disk does not take over a leadership, and answers reads of what it has", async () => {
  const { sim, leader, follower } = await three(false);
  const watch = await watchOn(sim, follower);
  fill(sim, follower);
  while (!sim.host(follower).getNodeHostInfo().diskFull) await sim.put(leader, "b", "1");
  const { term } = sim.host(leader).getShardInfo(SHARD);
  sim.host(leader).requestLeaderTransfer(SHARD, follower + 1);
  await sim.world.run(30 * ELECTION_MS);
  assert.deepEqual([sim.host(leader).getShardInfo(SHARD).term, await sim.get(follower, "a"), watch()], [term, "0", ""]);
  await sim.close();
});

test("a leader with a full disk stays and says so if the others have no quorum without it", async () => {
  const { sim, leader, follower } = await three(false);
  sim.crash(follower);
  fill(sim, leader);
  while (!sim.host(leader).getNodeHostInfo().diskFull) await sim.put(leader, "b", "1");
  for (let i = 0; i < 10; i++) {
    await assert.rejects(sim.world.until(sim.host(leader).syncPropose(noOpSession(SHARD), kvPut("b", "2"))), FULL);
    await sim.world.run(ELECTION_MS);
  }
  assert.equal(sim.leaderNow(), leader);
  await sim.close();
});

test("a leader whose machine finds its disk full refuses calls and hands over before it is restarted", async () => {
  const { sim, leader, machines } = await three(true);
  const host = sim.host(leader);
  Object.assign(machines[leader] ?? assert.fail(), { update: noSpace });
  host.propose(noOpSession(SHARD), kvPut("a", "1"));
  await sim.world.run(20);
  await assert.rejects(sim.world.until(host.syncPropose(noOpSession(SHARD), kvPut("a", "2"))), FULL);
  await assert.rejects(sim.world.until(host.syncRead(SHARD, GET)), FULL);
  await sim.world.run(ELECTION_MS);
  assert.ok(![-1, leader].includes(sim.leaderNow()));
  await sim.close();
});

test("a replica whose machine hangs ends its watches, also when the shard is idle afterwards", async () => {
  const { sim, leader, follower, machines } = await three(true);
  const stuck = await watchOn(sim, follower);
  let resume = (): void => {};
  const update = () => new Promise((resolve) => (resume = () => resolve([{ value: 0 }])));
  Object.assign(machines[follower] ?? assert.fail(), { update });
  await sim.put(leader, "a", "1");
  await sim.world.run(8 * ELECTION_MS);
  assert.equal(stuck(), "", "a machine may be busy for a while");
  await sim.world.run(8 * ELECTION_MS);
  assert.match(stuck(), /has not followed its shard for \d+ ms/);
  resume();
  await sim.close();
});

test("a follower that hears its leader and is not heard ends its watches", async () => {
  const { sim, leader, follower } = await three(false, { quiesce: false });
  const stuck = await watchOn(sim, follower);
  sim.network.block(sim.machine(follower).address, sim.machine(leader).address);
  await writeMuch(sim);
  await sim.world.run(15 * ELECTION_MS);
  assert.match(stuck(), /has not followed its shard/);
  await sim.close();
});

test("watches on all replicas last, and let an idle shard quiesce", async () => {
  const { sim, leader } = await three(false, { quiesceTicks: 30 });
  const ends = [];
  for (const { number } of sim.machines) {
    ends.push(await watchOn(sim, number));
    await sim.world.run(2 * ELECTION_MS);
  }
  // Reads keep the shard awake while its state does not change.
  for (let i = 0; i < 30; i++) await sim.get(leader, "a").then(() => sim.world.run(ELECTION_MS));
  await sim.world.run(30 * ELECTION_MS);
  for (let i = 0; i < 30; i++) {
    assert.equal(sim.host(leader).engineStats().resting, 1);
    await sim.world.run(ELECTION_MS);
  }
  assert.deepEqual(
    ends.map((end) => end()),
    ["", "", ""],
  );
  await sim.close();
});

test("another replica takes over running the commands of objects when the disk of the current one is full", async () => {
  const Note = defineObject("note", {
    initial: () => ({ text: "" }),
    commands: { set: ({ state }, text: string) => void Object.assign(state, { text }) },
  });
  const objects = await SimObjects.open(1, Note);
  const sim = objects.cluster;
  const runner = await sim.leader(shardOf("a"));
  fill(sim, runner);
  for (let i = 0; i < 100; i++) await sim.world.until(objects.call("a", "set", [`${i}${LARGE}`], runner), 5_000);
  assert.notEqual(await sim.leader(shardOf("a")), runner);
  free(sim, runner);
  await objects.settle();
  await sim.close();
});
