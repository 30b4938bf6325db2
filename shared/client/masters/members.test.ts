/** Members are added, started, stopped and removed from another process, with the results and errors of NodeHost. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { kvApp } from "../../../nodehost/apps/index.js";
import { Hosts, kvPut, SHARD } from "../../../test/kit/hosts.js";
import { HANG_MS, insist } from "../../../test/kit/wait.js";
import { isOpError } from "../../errors.js";
import { HostClient } from "../index.js";

const OFFERS = { apiAddress: "127.0.0.1:0", apps: [kvApp()] };
const LONG_TIMEOUT = { timeoutMs: HANG_MS };

function clientsOf(cluster: Hosts, t: { after(call: () => void): void }): HostClient[] {
  return cluster.hosts.map((_, i) => {
    const client = new HostClient(cluster.host(i).apiAddress);
    t.after(() => client.close());
    return client;
  });
}

async function errorOf(call: () => Promise<unknown>): Promise<string> {
  try {
    await call();
  } catch (error) {
    return isOpError(error) ? `${error.outcome} ${error.message}` : `not typed: ${String(error)}`;
  }
  return "no error";
}

test("a shard is started, grows, moves and shrinks without a line of code on its hosts", async (t) => {
  const cluster = await Hosts.open(t, 3, OFFERS);
  const [a, b, c] = clientsOf(cluster, t) as [HostClient, HostClient, HostClient];
  const members = cluster.members(2);
  const config = { shardId: SHARD, snapshotEntries: 0, preVote: false };
  await Promise.all([a, b].map((host, i) => host.startReplica(members, false, "kv", { ...config, replicaId: i + 1 })));
  await insist(() => a.propose(SHARD, kvPut("k", "1"), LONG_TIMEOUT));
  const target = cluster.host(2).raftAddress;
  const first = await insist(() => a.requestAddNonVoting(SHARD, 3, target, 0, LONG_TIMEOUT));
  await c.startReplica(new Map(), true, "kv", { ...config, replicaId: 3 }, LONG_TIMEOUT);
  const second = await insist(() => a.requestAddReplica(SHARD, 3, target, first, LONG_TIMEOUT));
  assert.ok(second > first);
  assert.match(await errorOf(() => a.requestDeleteReplica(SHARD, 1, first)), /^rejected .*index is/);
  await insist(() => b.requestDeleteReplica(SHARD, 1, second, LONG_TIMEOUT));
  assert.deepEqual([...(await insist(() => c.membership(SHARD, LONG_TIMEOUT))).voters.keys()], [2, 3]);
  await c.stopReplica(SHARD, 3, LONG_TIMEOUT);
  assert.throws(() => cluster.host(2).getShardInfo(SHARD), { code: "DL_ERR_SHARD_NOT_FOUND" });
  await c.startReplica(new Map(), false, "kv", { ...config, replicaId: 3 });
  assert.equal(cluster.host(2).getShardInfo(SHARD).replicaId, 3);
  assert.equal(cluster.host(2).stats(SHARD).replicaId, 3);
});

test("HostClient rejects what NodeHost rejects, with the same messages", async (t) => {
  const cluster = await Hosts.open(t, 1, OFFERS);
  await cluster.startKv(1);
  const host = cluster.host(0);
  const [client] = clientsOf(cluster, t) as [HostClient];
  await insist(() => client.propose(SHARD, kvPut("k", "1"), LONG_TIMEOUT));
  const at = host.raftAddress;
  const none = new Map();
  const app = kvApp();
  const pairs: readonly (readonly [() => Promise<unknown>, () => Promise<unknown>])[] = [
    [() => host.syncRequestAddReplica(SHARD, 0, at, 0), () => client.requestAddReplica(SHARD, 0, at, 0)],
    [() => host.syncRequestAddReplica(SHARD, 1.5, at, 0), () => client.requestAddReplica(SHARD, 1.5, at, 0)],
    [() => host.syncRequestAddReplica(SHARD, 2, "here", 0), () => client.requestAddReplica(SHARD, 2, "here", 0)],
    [() => host.syncRequestAddNonVoting(9, 2, at, 0), () => client.requestAddNonVoting(9, 2, at, 0)],
    [() => host.syncRequestAddNonVoting(SHARD, 2, "h:1", 7), () => client.requestAddNonVoting(SHARD, 2, "h:1", 7)],
    [() => host.syncRequestAddWitness(SHARD, 1, at, 0), () => client.requestAddWitness(SHARD, 1, at, 0)],
    [() => host.syncRequestDeleteReplica(SHARD, 1, 0), () => client.requestDeleteReplica(SHARD, 1, 0)],
    [() => host.stopReplica(9, 1), () => client.stopReplica(9, 1)],
    ...[
      { shardId: 5, replicaId: 1 },
      { shardId: SHARD, replicaId: 1 },
      { shardId: 5, replicaId: 0 },
      { shardId: 5, replicaId: 1, electionTicks: -1 },
      { shardId: 5, replicaId: 1, leaseRead: true, checkQuorum: false },
    ].map(
      (config) =>
        [() => host.startApp(none, false, app, config), () => client.startReplica(none, false, "kv", config)] as const,
    ),
  ];
  for (const [inProcess, remote] of pairs) {
    const expected = await errorOf(inProcess);
    assert.match(expected, /^rejected/, String(inProcess));
    assert.equal(await errorOf(remote), expected, String(remote));
  }
  assert.match(
    await errorOf(() => client.startReplica(none, false, "none", { shardId: 5, replicaId: 1 })),
    /^rejected no app .*this host has kv/,
  );
});
