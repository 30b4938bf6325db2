/** How a shard without a leader is reported: in `waiting`, in errors, and in one line of the log. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ShardClient } from "../../../shared/client/index.js";
import { type Logger, silentLogger } from "../../../shared/env/env.js";
import { Hosts } from "../../../test/kit/hosts.js";
import { eventually } from "../../../test/kit/wait.js";
import { KV, kvPut, SHARD, SimCluster, type SimClusterOptions } from "../../../test/sim/hosts/sim-cluster.js";
import { type NodeHost, noOpSession, type OpError } from "../../index.js";

interface Line {
  readonly host: number;
  readonly shardId: number;
  readonly waiting: string;
}

/** Three hosts with a shard, and their log lines about shards without a leader. */
async function open(options: SimClusterOptions = {}): Promise<{ cluster: SimCluster; lines: Line[] }> {
  const lines: Line[] = [];
  const logger = (host: number): Logger => ({
    ...silentLogger,
    warn: (fields, message) => {
      if (message !== "a shard has no leader") return;
      const reported = new Map<string, unknown>(Object.entries(fields));
      lines.push({ host, shardId: Number(reported.get("shardId")), waiting: String(reported.get("waiting")) });
    },
  });
  const cluster = await SimCluster.open({ logger, ...options }, 3);
  await cluster.put(0, "a", "1");
  return { cluster, lines };
}

function waitingOf(host: NodeHost): string {
  const { waiting } = host.getShardInfo(SHARD);
  assert.equal(host.stats(SHARD).waiting, waiting);
  return waiting;
}

function refusal(cluster: SimCluster, number: number): Promise<OpError | undefined> {
  const { completed } = cluster.host(number).propose(noOpSession(SHARD), kvPut("b", "2"));
  return cluster.world.until(completed).then(({ error }) => error);
}

test("a replica without a quorum names the silent voters, and since when they are silent", async () => {
  const { cluster, lines } = await open();
  const { world } = cluster;
  assert.equal(waitingOf(cluster.host(0)), "");
  cluster.crash(1);
  cluster.crash(2);
  await world.run(16_000);
  const text =
    "waits for votes of replica 2 at host-1.sim:7500, silent for 15 s; replica 3 at host-2.sim:7500, silent for 15 s " +
    "(voters: 3, heard: 1, needed: 2)";
  assert.equal(waitingOf(cluster.host(0)), text);
  const error = await refusal(cluster, 0);
  assert.equal(error?.code, "DL_ERR_SHARD_NOT_READY");
  assert.ok(error?.message.endsWith(`no leader is known: ${text}`), error?.message);
  assert.deepEqual(
    lines.map(({ host, shardId }) => [host, shardId]),
    [[0, SHARD]],
    "one line",
  );
  assert.match(lines[0]?.waiting ?? "", /^waits for votes of replica 2 at host-1\.sim:7500, silent for 5 s;/);
  await world.until(cluster.openHost(1));
  await world.until(cluster.host(1).startApp(new Map(), false, KV, { shardId: SHARD, replicaId: 2 }));
  await cluster.put(0, "b", "2");
  assert.equal(waitingOf(cluster.host(0)), "");
  await cluster.close();
});

test("a host that moved is named, and so are the other silent ones", async () => {
  const { cluster, lines } = await open();
  const { world } = cluster;
  cluster.crash(1);
  cluster.crash(2);
  await world.run(1_000);
  await world.until(cluster.openHost(1, { raftAddress: "elsewhere.sim:7500" }));
  await world.until(cluster.host(1).startApp(new Map(), false, KV, { shardId: SHARD, replicaId: 2 }));
  await world.run(16_000);
  const moved = "the membership lists this replica at host-1.sim:7500, but the host listens on elsewhere.sim:7500";
  assert.equal(waitingOf(cluster.host(1)), moved);
  assert.match(waitingOf(cluster.host(0)), /^waits for votes of replica 2 at host-1\.sim:7500, silent for 15 s; /);
  assert.deepEqual(lines.map(({ host }) => host).sort(), [0, 1]);
  cluster.crash(0);
  await world.run(16_000);
  assert.ok(waitingOf(cluster.host(1)).startsWith(`${moved}; waits for votes of replica 1 at host-0.sim:7500, silent`));
  await cluster.close();
});

test("hosts known by id that move together find each other after they learn the addresses", async () => {
  const cluster = await SimCluster.open();
  const { world, machines } = cluster;
  const members = new Map(machines.map(({ number }) => [number + 1, cluster.host(number).hostId]));
  const start = async (i: number, initial: ReadonlyMap<number, string>): Promise<void> => {
    await world.until(cluster.host(i).startApp(initial, false, KV, { shardId: SHARD, replicaId: i + 1 }));
  };
  for (const i of [0, 1, 2]) {
    for (const { number, address } of machines) cluster.host(i).learnAddress(members.get(number + 1) ?? "", address, 1);
    await start(i, members);
  }
  await cluster.put(0, "a", "1");
  for (const i of [0, 1, 2]) cluster.crash(i);
  for (const i of [0, 1, 2]) {
    await world.until(cluster.openHost(i, { raftAddress: `moved-${i}.sim:7500` }));
    await start(i, new Map());
  }
  await world.run(16_000);
  assert.match(waitingOf(cluster.host(0)), /^waits for votes of replica 2 at host-1\.sim:7500, silent for 15 s; /);
  for (const i of [0, 1, 2]) {
    for (const { number } of machines) {
      const { hostId, raftAddress } = cluster.host(number);
      const { identity } = cluster.host(number).getNodeHostInfo();
      cluster.host(i).learnAddress(hostId, raftAddress, identity.incarnation.counter);
    }
  }
  assert.equal(await cluster.get(1, "a"), "1");
  await cluster.close();
});

test("a member of a deleted and recreated shard reports that the others do not run where they did", async () => {
  const { cluster } = await open();
  const { world } = cluster;
  cluster.crash(2);
  const newMembers = new Map([0, 1].map((i) => [i + 11, cluster.machine(i).address]));
  for (const i of [0, 1]) {
    await world.until(cluster.host(i).stopShard(SHARD));
    await world.until(cluster.host(i).removeData(SHARD, i + 1));
  }
  for (const i of [0, 1]) {
    await world.until(cluster.host(i).startApp(newMembers, false, KV, { shardId: SHARD, replicaId: i + 11 }));
  }
  await cluster.put(0, "b", "2");
  await world.until(cluster.openHost(2));
  await world.until(cluster.host(2).startApp(new Map(), false, KV, { shardId: SHARD, replicaId: 3 }));
  await world.run(10_000);
  const name = (i: number): string => `replica ${i + 1} at host-${i}.sim:7500, silent though its host answers`;
  const waiting = `waits for votes of ${name(0)}; ${name(1)} (voters: 3, heard: 1, needed: 2)`;
  assert.equal(waitingOf(cluster.host(2)), waiting);
  await cluster.close();
});

test("members that cannot vote, and those that were never added, say what they wait for", async () => {
  const { cluster } = await open({ hosts: 5 });
  const { world } = cluster;
  const leader = cluster.host(await cluster.leader());
  await world.until(leader.syncRequestAddNonVoting(SHARD, 4, cluster.machine(3).address, 0));
  for (const i of [3, 4]) {
    await world.until(cluster.host(i).startApp(new Map(), true, KV, { shardId: SHARD, replicaId: i + 1 }));
  }
  await world.when("the new member has the data", () => cluster.host(3).getShardInfo(SHARD).applied > 0);
  assert.equal(waitingOf(cluster.host(3)), "");
  await world.run(2_000);
  assert.match(waitingOf(cluster.host(4)), /^waits for the shard's leader: .* not yet in the membership it knows$/);
  // A member without a vote has no election timeout. It notices only that the host of a quiesced leader has failed.
  if (leader === cluster.host(0)) await world.until(leader.syncRequestLeaderTransfer(SHARD, 2));
  await world.when("the member knows a leader that will crash", () => cluster.host(3).getShardInfo(SHARD).leaderId > 1);
  await world.run(10_000);
  for (const i of [1, 2]) cluster.crash(i);
  await world.run(16_000);
  const text = waitingOf(cluster.host(3));
  assert.match(text, /^waits for a leader, who needs votes of replica 2 at host-1\.sim:7500, silent for 15 s; /);
  await cluster.close();
});

test("a first start says that it needs the hosts of all initial members", async () => {
  const cluster = await SimCluster.open();
  const { world } = cluster;
  cluster.crash(2);
  for (const i of [0, 1]) {
    const config = { shardId: SHARD, replicaId: i + 1 };
    await world.until(cluster.host(i).startApp(cluster.members(3), false, KV, config));
  }
  await world.run(6_000);
  assert.match(waitingOf(cluster.host(0)), /^waits for answers of replica 3 at host-2\.sim:7500: the first start /);
  await cluster.close();
});

test("a client that times out says what the shard waits for", async (t) => {
  const hosts = await Hosts.open(t, 3, { apiAddress: "127.0.0.1:0" });
  await hosts.startKv(3);
  await hosts.put(0, "a", "1");
  const { apiAddress } = hosts.host(0);
  for (const i of [1, 2]) await hosts.host(i).close();
  await eventually("it has no leader", () => hosts.host(0).getShardInfo(SHARD).waiting !== "" || undefined);
  const client = new ShardClient(async () => [apiAddress]);
  t.after(() => client.close());
  const write = client.propose(SHARD, kvPut("b", "2"), { timeoutMs: 500 });
  await assert.rejects(write, /no leader is known: waits for votes of replica 2 at 127\.0\.0\.1:\d+, silent for /);
});
