/** Hosts replace a failed leader on evidence, and hold their calls meanwhile. Real engine, virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { noOpSession, type ReplicaConfig } from "../../../nodehost/index.js";
import { defineObject, objectApp, objectCalls } from "../../../nodehost/objects.js";
import { isOpError } from "../../../shared/errors.js";
import { encodeValue } from "../../../shared/objects/value.js";
import { kvPut, SHARD, SimCluster } from "./sim-cluster.js";

const RTT_MS = 50;
const ELECTION_MS = 10 * RTT_MS;
const NO_SESSION = noOpSession(SHARD);
const REMOTE = { isRemote: true };
const PUT = kvPut("k", "v");

async function started(seed: number, config: Partial<ReplicaConfig> = {}) {
  const cluster = await SimCluster.open({ seed, rttMs: RTT_MS });
  await cluster.startKv(3, config);
  const leader = await cluster.leader();
  await cluster.put(leader, "k", "v");
  await cluster.world.run(ELECTION_MS);
  const followers = [(leader + 1) % 3, (leader + 2) % 3] as const;
  const termOf = (number: number): number => cluster.host(number).getShardInfo(SHARD).term;
  return { cluster, world: cluster.world, leader, followers, termOf, term: termOf(leader) };
}

/** Gives `told` false evidence against `accused`, and blocks the links between them. */
function cut(cluster: SimCluster, accused: number, told: number): void {
  const [a, b] = [cluster.machine(accused).address, cluster.machine(told).address];
  cluster.network.partition([a], [b]);
  cluster.network.reportEnd(b, a);
}

for (const quiesce of [false, true]) {
  const kind = quiesce ? "a quiesced" : "an active";

  test(`${kind} shard has a new leader within a tick of a crash, and no call to a survivor fails`, async () => {
    const { cluster, world, leader, followers, termOf, term } = await started(1, { quiesce });
    const startMs = world.nowMs;
    cluster.crash(leader);
    const hosts = followers.map((number) => cluster.host(number));
    const calls: Promise<unknown>[] = [];
    for (const host of hosts) {
      while (!host.awaitsSuccessor(SHARD)) await world.run(0.05);
      for (const options of [REMOTE, {}]) {
        calls.push(host.syncPropose(NO_SESSION, PUT, options), host.syncGetSession(SHARD, options));
        for (const { completed } of [
          host.proposeBatch(NO_SESSION, [PUT, PUT], options),
          host.readIndex(SHARD, options),
        ])
          calls.push(completed.then(({ error }) => assert.ifError(error)));
      }
    }
    await world.until(Promise.all(calls));
    assert.ok(world.nowMs - startMs < RTT_MS, `${world.nowMs - startMs} ms`);
    assert.equal(termOf(followers[0]), term + 1);
    await cluster.close();
  });

  test(`${kind} shard keeps its leader through a pause of 300 ms, and through one broken link`, async () => {
    const { cluster, world, leader, followers, termOf, term } = await started(2, { quiesce });
    cluster.machine(leader).stall(300);
    await world.run(2 * ELECTION_MS);
    for (const follower of followers) {
      cut(cluster, leader, follower);
      await world.run(4 * ELECTION_MS);
      cluster.network.heal();
      await world.run(4 * ELECTION_MS);
    }
    assert.deepEqual([0, 1, 2].map(termOf), [term, term, term]);
    await cluster.close();
  });
}

test("object calls wait for the successor, which then runs the commands", async () => {
  const counter = defineObject("counter", {
    initial: () => ({ n: 0 }),
    commands: { add: ({ state }) => ++state.n },
    queries: { get: ({ state }) => state.n },
  });
  const cluster = await SimCluster.open({ rttMs: RTT_MS });
  const { world } = cluster;
  const objects = [0, 1, 2].map((number) => objectCalls(cluster.host(number), { commandLimitMs: 0 }));
  await cluster.startKv(3, {}, SHARD, objectApp("counters", [counter]));
  const leader = await cluster.leader();
  await world.run(10 * ELECTION_MS);
  cluster.crash(leader);
  const calls: Promise<string>[] = [];
  for (const number of [(leader + 1) % 3, (leader + 2) % 3]) {
    while (!cluster.host(number).awaitsSuccessor(SHARD)) await world.run(0.05);
    for (const name of ["add", "get"]) {
      const id = { client: `${number}`, number: 1, latestMs: cluster.env.wallClockMs() + 60_000, confirmed: 0 };
      const call = { id, shardId: SHARD, type: "counter", key: "a", name, args: encodeValue([], "") };
      const answer = objects[number]?.call(call, {}) ?? assert.fail();
      calls.push(
        answer.then(() => `${name} ok`).catch((error) => (isOpError(error) ? `${name} ${error.code}` : error)),
      );
    }
  }
  const outcomes = await world.until(Promise.all(calls));
  assert.deepEqual(outcomes.sort(), ["add DL_ERR_NOT_LEADER", "add ok", "get ok", "get ok"]);
  await cluster.close();
});

test("an active shard replaces a frozen leader as soon as its host counts as silent", async () => {
  for (let seed = 1; seed <= 5; seed++) {
    const { cluster, world, leader, followers, termOf, term } = await started(seed, { quiesce: false });
    cluster.machine(leader).stall(3 * ELECTION_MS);
    await world.run(1.2 * ELECTION_MS + 2 * RTT_MS);
    assert.ok(termOf(followers[0]) > term, `seed ${seed}`);
    await cluster.close();
  }
});

test("if no successor is elected, calls fail without effect after an election timeout, and short ones immediately", async () => {
  const { cluster, world, leader, followers } = await started(3);
  const host = cluster.host(followers[0]);
  cut(cluster, leader, followers[0]);
  await world.run(1);
  const short = host.propose(NO_SESSION, PUT, { ...REMOTE, timeoutMs: ELECTION_MS });
  const held = [host.propose(NO_SESSION, PUT, REMOTE), host.readIndex(SHARD, REMOTE), host.propose(NO_SESSION, PUT)];
  await world.run(ELECTION_MS - RTT_MS);
  assert.deepEqual(
    [short, ...held].map(({ settled }) => settled),
    [true, false, false, false],
  );
  await world.run(3 * RTT_MS);
  for (const { outcome } of [short, ...held])
    assert.deepEqual([outcome?.error?.code, outcome?.error?.outcome], ["DL_ERR_SHARD_NOT_READY", "rejected"]);
  await cluster.close();
});

test("held calls go to a leader that returns, although an earlier proposal to it was lost", async () => {
  const { cluster, world, leader, followers } = await started(4, { quiesce: false });
  const [host, { address }] = [cluster.host(followers[0]), cluster.machine(followers[0])];
  cluster.network.block(address, cluster.machine(leader).address);
  const lost = host.propose(NO_SESSION, PUT);
  await world.run(2);
  cut(cluster, leader, followers[0]);
  await world.run(1);
  const held = [host.propose(NO_SESSION, PUT), host.propose(NO_SESSION, PUT, REMOTE)];
  await world.run(1);
  cluster.network.heal();
  await world.run(ELECTION_MS);
  assert.deepEqual(
    [lost, ...held].map(({ outcome }) => outcome?.code),
    [undefined, "completed", "completed"],
  );
  await cluster.close();
});

test("a transfer to a host that ends, or has ended, blocks no write", async () => {
  const { cluster, world, leader, followers } = await started(5);
  const host = cluster.host(leader);
  cluster.crash(followers[0]);
  for (const outcome of ["unknown", "rejected"]) {
    const transfer = host.requestLeaderTransfer(SHARD, followers[0] + 1);
    await world.run(RTT_MS / 5);
    assert.deepEqual([transfer.outcome?.code, transfer.outcome?.error?.outcome], ["aborted", outcome]);
    await world.until(host.syncPropose(NO_SESSION, PUT, REMOTE));
  }
  await cluster.close();
});
