/** Readiness of a restarted host whose peers are stopped or cut off, in whole hosts on virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { KV, SHARD, SimCluster } from "../../test/sim/hosts/sim-cluster.js";
import { READINESS_PEER_WAIT_MS, type Readiness } from "./readiness.js";

/** Three hosts with one shard, which host 1 leads. Host 0 is down. */
async function openThree(): Promise<SimCluster> {
  const cluster = await SimCluster.open({ rttMs: 100, hostOptions: () => ({ apps: [KV] }) }, 3);
  await cluster.put(0, "a", "1");
  const leader = await cluster.leader();
  if (leader !== 1) await cluster.world.until(cluster.host(leader).requestLeaderTransfer(SHARD, 2).completed);
  cluster.crash(0);
  return cluster;
}

/** Each link is written as "from>to". */
function block(cluster: SimCluster, links: string): void {
  for (const link of links.split(" ")) {
    const [from = "", to = ""] = link.split(">").map((number) => cluster.machine(Number(number)).address);
    cluster.network.block(from, to);
  }
}

async function start(cluster: SimCluster, number: number): Promise<Readiness> {
  return (await cluster.world.until(cluster.openHost(number))).watchReadiness();
}

for (const [what, links, reason] of [
  ["that no peer can reach", "1>0 2>0", /peer host-1.sim:7500 has not connected back/],
  ["that only its leader cannot reach", "1>0", /peer host-1.sim:7500 has not connected back/],
  ["that reaches no peer", "0>1 0>2", /peer host-1.sim:7500 is running, but cannot be reached/],
  ["that is partitioned in both directions", "0>1 0>2 1>0 2>0", /peer host-1.sim:7500 does not answer/],
] as const) {
  test(`a host ${what} stays unready until the network heals`, async () => {
    const cluster = await openThree();
    block(cluster, links);
    const readiness = await start(cluster, 0);
    await cluster.world.run(2 * READINESS_PEER_WAIT_MS);
    assert.match(readiness.why, reason);
    cluster.network.heal();
    await cluster.world.run(15_000);
    assert.equal(readiness.why, "");
    await cluster.close();
  });
}

test("a host that has caught up waits a limited time for a follower that cannot reach it", async () => {
  const cluster = await openThree();
  block(cluster, "2>0");
  const readiness = await start(cluster, 0);
  await cluster.world.run(READINESS_PEER_WAIT_MS / 2);
  assert.match(readiness.why, /^peer host-2.sim:7500 has not connected back/);
  await cluster.world.run(READINESS_PEER_WAIT_MS);
  assert.equal(readiness.why, "");
  await cluster.close();
});

test("a dead machine does not delay a host that has caught up", async () => {
  const cluster = await openThree();
  block(cluster, "0>2 2>0 1>2 2>1");
  const readiness = await start(cluster, 0);
  await cluster.world.run(5_000);
  assert.equal(readiness.why, "");
  await cluster.close();
});

test("a shard without a quorum delays a reachable host for a limited time", async () => {
  const cluster = await openThree();
  await cluster.world.until(cluster.host(1).stopShard(SHARD));
  block(cluster, "0>2 2>0");
  const readiness = await start(cluster, 0);
  await cluster.world.run(READINESS_PEER_WAIT_MS / 2);
  assert.match(readiness.why, /is looking for its leader/);
  await cluster.world.run(READINESS_PEER_WAIT_MS);
  assert.equal(readiness.why, "");
  await cluster.close();
});

test("a cold start that waits for each host before it starts the next does not deadlock", async () => {
  const cluster = await openThree();
  cluster.crash(1);
  cluster.crash(2);
  for (const number of [0, 1, 2]) {
    const readiness = await start(cluster, number);
    await cluster.world.run(5_000);
    assert.equal(readiness.why, "");
  }
  await cluster.close();
});
