/**
 * Ordering rules of the engine that only whole hosts can violate: effects of an earlier start of a host or replica must
 * not reach the next one, and no request is answered before it is applied.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MessageType } from "../../../shared/raft/message.js";
import { KV, kvPut, SHARD, SimCluster } from "../../../test/sim/hosts/sim-cluster.js";
import { decodeKvNumber, encodeKvCommand, encodeKvText } from "../../apps/index.js";
import { noOpSession, type RequestState, type StateMachine } from "../../index.js";

/** Replicas restart automatically with their host. */
const RESTARTED = { hostOptions: () => ({ apps: [KV] }) };
const LONG = { timeoutMs: 60_000 };
const append = (key: string): Uint8Array =>
  encodeKvCommand({ op: "append", key: encodeKvText(key), value: encodeKvText("x") });

/** Returns a follower of three replicas, and the addresses of the other hosts. */
async function followerOf(cluster: SimCluster): Promise<{ at: number; leader: number; others: string[] }> {
  const leader = await cluster.leader();
  await cluster.put(leader, "known", "1");
  const at = (leader + 1) % 3;
  const others = cluster.machines.filter(({ number }) => number !== at).map(({ address }) => address);
  return { at, leader, others };
}

async function knowsLeader({ world, machines }: SimCluster, at: number): Promise<void> {
  await world.when("it knows its leader", () => machines[at]?.host?.getLeaderId(SHARD) !== undefined);
}

test("a membership change of an earlier start completes no request of this one (P57)", async () => {
  const cluster = await SimCluster.open(RESTARTED, 3);
  const { world, network } = cluster;
  const { at, others } = await followerOf(cluster);
  const { address } = cluster.machine(at);
  await knowsLeader(cluster, at);
  for (const other of others) network.block(other, address);
  // The first request of this start is appended and committed by the others, and the result does not reach this host.
  cluster.host(at).requestAddNonVoting(SHARD, 9, "host-9.sim:7500", 0, LONG);
  await world.run(20);
  const { nonVotings } = await world.until(cluster.host((at + 1) % 3).syncGetShardMembership(SHARD, LONG));
  assert.ok(nonVotings.has(9));
  cluster.crash(at);
  await world.until(cluster.openHost(at));
  network.heal();
  await knowsLeader(cluster, at);
  // The first request of the next start, before the earlier change is applied here.
  const { completed } = cluster.host(at).propose(noOpSession(SHARD), append("new"), LONG);
  assert.ok(!cluster.host(at).getShardInfo(SHARD).membership?.nonVotings.has(9), "not yet");
  const { code, result } = await world.until(completed);
  assert.equal(code, "completed");
  assert.equal(result?.data === undefined ? 0 : decodeKvNumber(result.data), 1, "the answer of the machine");
  await cluster.close();
});

test("a refusal for an earlier start ends no request of this one (P57)", async () => {
  const cluster = await SimCluster.open(RESTARTED, 3);
  const { world, network } = cluster;
  const first = await followerOf(cluster);
  cluster.crash(first.at);
  await world.until(cluster.openHost(first.at));
  await knowsLeader(cluster, first.at);
  const leader = await cluster.leader();
  const { at } = first;
  assert.notEqual(leader, at);
  const { address } = cluster.machine(at);
  // Messages from this host are lost, and messages to it arrive.
  network.block(address, cluster.machine(leader).address);
  const request = cluster.host(at).propose(noOpSession(SHARD), append("a"), LONG);
  await world.run(5);
  const refuse = async (incarnation: number): Promise<void> => {
    const { term } = cluster.host(leader).stats(SHARD);
    const head = { shardId: SHARD, from: leader + 1, to: at + 1, term, lineage: 0 };
    const refusal = {
      type: MessageType.ProposeRefused,
      incarnation,
      firstSequence: 1,
      count: 1,
      reason: "busy",
    } as const;
    const { transport } = cluster.machine(leader);
    transport?.send(address, { ...head, ...refusal });
    transport?.flush();
    await world.run(5);
  };
  await refuse(1);
  assert.equal(request.settled, false);
  await refuse(2);
  assert.equal(request.outcome?.code, "dropped", "the same to this start");
  network.heal();
  await cluster.close();
});

test("pending writes of a stopped replica are never written", async () => {
  const full = new Set<number>();
  const cluster = await SimCluster.open(
    { memoryLog: (host) => ({ fault: () => (full.has(host) ? "full" : undefined), latencyMs: () => 0.1 }) },
    3,
  );
  const { world, network } = cluster;
  const { at, leader, others } = await followerOf(cluster);
  const { address, logDb } = cluster.machine(at);
  const key = { shardId: SHARD, replicaId: at + 1 };
  await cluster.put(leader, "a", "1");
  await world.run(100);
  const last = logDb?.state(key)?.last;
  full.add(at);
  await cluster.put(leader, "a", "2");
  await world.run(20);
  await world.until(cluster.host(at).stopReplica(SHARD, at + 1));
  for (const other of others) network.block(other, address);
  full.delete(at);
  await world.run(200);
  assert.equal(logDb?.state(key)?.last, last);
  network.heal();
  await cluster.close();
});

test("nothing is answered before it is applied: neither a proposal nor a read (P05)", async () => {
  const waits: (() => void)[] = [];
  const machine: StateMachine = {
    update: () => new Promise((resolve) => waits.push(() => resolve({ value: 7 }))),
    lookup: () => undefined,
    saveSnapshot: async () => {},
    recoverFromSnapshot: async () => {},
    close: () => {},
  };
  const cluster = await SimCluster.open({ hosts: 1 });
  const { world } = cluster;
  const host = cluster.host(0);
  await world.until(host.startReplica(cluster.members(1), false, () => machine, { shardId: SHARD, replicaId: 1 }));
  await cluster.leader();
  const asked: RequestState[] = [host.propose(noOpSession(SHARD), kvPut("a", "1"), LONG)];
  await world.when("it is being applied", () => waits.length === 1);
  asked.push(host.readIndex(SHARD, LONG));
  await world.run(500);
  const { commitIndex, appliedIndex } = host.stats(SHARD);
  assert.ok(appliedIndex < commitIndex);
  for (const request of asked) assert.equal(request.settled, false);
  for (const done of waits) done();
  for (const { completed } of asked) assert.equal((await world.until(completed)).code, "completed");
  await cluster.close();
});
