/**
 * Removed and superseded replicas stay stopped, also after restarts, until their data is removed. Whole hosts on
 * virtual time.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../../shared/env/env.js";
import { MessageType } from "../../../shared/raft/message.js";
import { Hosts } from "../../../test/kit/hosts.js";
import { APPS, KV, SHARD, SimCluster } from "../../../test/sim/hosts/sim-cluster.js";
import { type HostListeners, NodeHost } from "../../index.js";

const T = 500;

async function opened(faults: string[] = []): Promise<{ cluster: SimCluster; at: number; victim: number }> {
  const listeners: HostListeners = { replicaFaulted: ({ replicaId, fault }) => faults.push(`${replicaId} ${fault}`) };
  const cluster = await SimCluster.open({ hostOptions: () => ({ listeners, apps: [KV] }) }, 3);
  const at = await cluster.leader();
  await cluster.put(at, "a", "1");
  return { cluster, at, victim: (at + 1) % 3 };
}

function faultOf(cluster: SimCluster, i: number): string | undefined {
  const { clusterInfo } = cluster.host(i).getNodeHostInfo();
  return clusterInfo.find((info) => info.shardId === SHARD)?.fault;
}

/** Simulates a power loss and a restart. Replicas that may run start automatically. */
async function restart(cluster: SimCluster, i: number): Promise<void> {
  cluster.crash(i);
  await cluster.world.until(cluster.openHost(i));
}

test("a replica that learned late of its removal is refused after a restart, reported, and cleaned up", async () => {
  const faults: string[] = [];
  const { cluster, at, victim } = await opened(faults);
  const { world } = cluster;
  cluster.crash(victim);
  await world.until(cluster.host(at).syncRequestDeleteReplica(SHARD, victim + 1, 0));
  await world.until(cluster.openHost(victim));
  await world.when("it is told", () => faults.includes(`${victim + 1} removed`), 5_000);
  await world.run(T);
  await restart(cluster, victim);
  const host = cluster.host(victim);
  assert.equal(faultOf(cluster, victim), "removed", "for the master");
  assert.throws(() => host.stats(SHARD), { code: "DL_ERR_SHARD_NOT_FOUND" });
  await assert.rejects(host.restartReplica(SHARD, victim + 1, APPS), { code: "DL_ERR_REPLICA_REMOVED" });
  const { term } = cluster.host(at).stats(SHARD);
  await world.run(20 * T);
  assert.equal(cluster.host(at).stats(SHARD).term, term, "nobody was disturbed");
  await world.until(host.removeData(SHARD, victim + 1));
  assert.equal(faultOf(cluster, victim), undefined);
  assert.equal(host.hasNodeInfo(SHARD, victim + 1), false);
  await cluster.close();
});

test("a host that restarts with the data of a former member logs that, and no error", async () => {
  const { cluster, at, victim } = await opened();
  await cluster.world.until(cluster.host(at).syncRequestDeleteReplica(SHARD, victim + 1, 0));
  await cluster.world.run(12 * T);
  cluster.crash(victim);
  const lines: string[] = [];
  const log = (level: string) => (_: object, message: string) => void lines.push(`${level} ${message}`);
  const logger = { ...silentLogger, info: log("info"), warn: log("warn"), error: log("error") };
  const process = cluster.newProcess(cluster.machine(victim));
  const host = await cluster.world.until(NodeHost.open({ ...process, env: { ...process.env, logger }, apps: [KV] }));
  assert.deepEqual(
    lines.filter((line) => /replica|^error/.test(line)),
    ["info the replica is no longer a member: removeData deletes its data"],
  );
  await cluster.world.until(host.close());
  await cluster.close();
});

test("a replica that applied its removal replies for ten timeouts, despite a restart, and is then fenced", async () => {
  const { cluster, at, victim } = await opened();
  const { world, network } = cluster;
  // The replica is isolated, so the others cannot tell it. It learns of its removal by applying the change.
  const others = cluster.machines.filter(({ number }) => number !== victim);
  for (const { address } of others) network.block(cluster.machine(victim).address, address);
  await world.until(cluster.host(at).syncRequestDeleteReplica(SHARD, victim + 1, 0));
  await world.when("it has left", () => faultOf(cluster, victim) === "removed", 5_000);
  for (const { address } of others) network.unblock(cluster.machine(victim).address, address);
  await world.run(2 * T);
  await restart(cluster, victim);
  await world.when("it has left again", () => faultOf(cluster, victim) === "removed", 5_000);
  assert.equal(cluster.host(victim).getShardInfo(SHARD).fault, "removed", "it was started, and applied its removal");
  const { term } = cluster.host(at).stats(SHARD);
  await world.run(12 * T);
  await restart(cluster, victim);
  assert.throws(() => cluster.host(victim).getShardInfo(SHARD), { code: "DL_ERR_SHARD_NOT_FOUND" });
  assert.equal(faultOf(cluster, victim), "removed");
  assert.equal(cluster.host(at).stats(SHARD).term, term);
  await cluster.close();
});

test("a superseded replica stays fenced across a restart, with its own code, until its data is removed", async () => {
  const faults: string[] = [];
  const { cluster, at, victim } = await opened(faults);
  const { world } = cluster;
  // A message from a member with a newer lineage, as after a recovery that the replica has missed.
  const header = { shardId: SHARD, from: at + 1, to: victim + 1, term: 0, lineage: 1 };
  const send = (): void => {
    const transport = cluster.machine(at).transport;
    transport?.send(cluster.machine(victim).address, { ...header, type: MessageType.Superseded });
    transport?.flush();
  };
  send();
  await world.when("it is told", () => faults.includes(`${victim + 1} superseded`), 5_000);
  const host = cluster.host(victim);
  assert.throws(() => host.getLeaderId(SHARD), { code: "DL_ERR_REPLICA_SUPERSEDED" });
  await world.run(T);
  await restart(cluster, victim);
  const again = cluster.host(victim);
  assert.equal(faultOf(cluster, victim), "superseded");
  await assert.rejects(again.restartReplica(SHARD, victim + 1, APPS), { code: "DL_ERR_REPLICA_SUPERSEDED" });
  await cluster.put(at, "a", "2");
  await world.until(again.removeData(SHARD, victim + 1));
  await assert.rejects(again.restartReplica(SHARD, victim + 1, APPS), { code: "DL_ERR_SHARD_NOT_BOOTSTRAPPED" });
  await cluster.close();
});

test("a read that is open when its replica ends is rejected, so that its client asks another replica", async (t) => {
  const cluster = await Hosts.open(t, 1);
  await cluster.startKv(1);
  await cluster.put(0, "key", "value");
  const read = cluster.host(0).readIndex(SHARD);
  Object(cluster.host(0)).calls.running(SHARD).fence("a failure");
  const { code, error } = await read.completed;
  assert.deepEqual([code, error?.code, error?.outcome], ["terminated", "DL_ERR_REPLICA_FENCED", "rejected"]);
});
