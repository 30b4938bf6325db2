/**
 * The registry of hosts and clients: the latest state wins, except for leaders, where the highest term wins; a slow
 * reader does not accumulate changes.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { RegistryHost, RegistryShard, RegistryView } from "../types/registry.js";
import { RegistryTable } from "./index.js";

function host(hostId: string, apiAddress = `${hostId}:1`): RegistryHost {
  return { hostId, raftAddress: `${hostId}:0`, apiAddress, incarnation: 1 };
}

/** A shard with replicas 1 to 3 on the hosts a, b and c. */
function shard(shardId: number, leaderReplicaId = 0, leaderTerm = leaderReplicaId): RegistryShard {
  const replicas = ["a", "b", "c"].map((hostId, i) => ({ replicaId: i + 1, hostId, role: "voter" as const }));
  return { shardId, name: `s${shardId}`, app: "kv", configChangeIndex: 1, leaderReplicaId, leaderTerm, replicas };
}

function view(parts: Partial<RegistryView>): RegistryView {
  const none = { hosts: [], removedHostIds: [], shards: [], nextShardId: 0, afterShardId: 0, throughShardId: 0 };
  return { revision: 1, ...none, ...parts };
}

function leaderOf(table: RegistryTable, shardId: number): number | undefined {
  return table.shards.get(shardId)?.leaderReplicaId;
}

test("a partial update does not affect shards outside of its range; unnamed shards within it are removed", () => {
  const table = new RegistryTable();
  table.take(view({ hosts: [host("a"), host("b")], shards: [shard(1), shard(2), shard(5)] }));
  table.take(view({ shards: [shard(1)], afterShardId: 0, throughShardId: 4 }));
  assert.deepEqual([...table.shards.keys()], [1, 5]);
  table.take(view({ removedHostIds: ["a", "unknown"] }));
  assert.deepEqual([...table.hosts.keys()], ["b"]);
});

test("the leader with the higher term counts, whoever reports it; one that is no longer a member does not", () => {
  const table = new RegistryTable();
  table.learnLeader(1, { replicaId: 2, term: 5 });
  table.take(view({ shards: [shard(1, 1, 4)] }));
  assert.equal(leaderOf(table, 1), 2, "a replica said it before the masters named the shard");
  table.take(view({ shards: [shard(1, 0, 0)] }));
  assert.equal(leaderOf(table, 1), 2, "masters that know no leader are no news");
  table.learnLeader(1, { replicaId: 0, term: 6 });
  table.learnLeader(1, { replicaId: 1, term: 4 });
  assert.equal(leaderOf(table, 1), 2);
  table.take(view({ shards: [shard(1, 3, 7)] }));
  assert.equal(leaderOf(table, 1), 3);
  const { replicas } = shard(1);
  table.take(view({ shards: [{ ...shard(1, 1, 6), replicas: replicas.slice(0, 2) }] }));
  assert.equal(leaderOf(table, 1), 1, "replica 3 was removed");
});

test("a watch begins with the current state, also of an empty registry, and continues with changes only", async () => {
  const table = new RegistryTable();
  const empty = await table.watch()[Symbol.asyncIterator]().next();
  assert.equal(empty.value.isCurrent, true);
  table.take(view({ hosts: [host("a")], shards: [shard(1), shard(2)] }));
  const watch = table.watch()[Symbol.asyncIterator]();
  const { value: first } = await watch.next();
  assert.deepEqual([first.hosts.length, first.shards.length, first.isCurrent, first.isComplete], [1, 2, true, false]);
  const waiting = watch.next();
  table.take(view({ hosts: [host("a")], shards: [shard(1), shard(2, 3)] }));
  const { value: second } = await waiting;
  assert.deepEqual([second.hosts, second.shards], [[], [shard(2, 3)]]);
  table.apply({ ...second, shards: [], removedShardIds: [1] });
  assert.deepEqual((await watch.next()).value.removedShardIds, [1]);
  table.complete();
  assert.equal((await watch.next()).value.isComplete, true);
});

test("a slow reader gets only the newest state of a shard, and the number of skipped ones", async () => {
  const table = new RegistryTable();
  const watch = table.watch()[Symbol.asyncIterator]();
  await watch.next();
  for (let term = 1; term <= 500; term++) table.take(view({ shards: [shard(1, 1 + (term % 3), term)] }));
  const { value } = await watch.next();
  assert.deepEqual([value.shards, value.skipped], [[shard(1, 3, 500)], 499]);
  assert.equal(value.isCurrent, true);
});

test("many shards arrive in parts, and `complete` with the last one", async () => {
  const table = new RegistryTable();
  table.take(view({ shards: Array.from({ length: 2_500 }, (_, i) => shard(i + 1)) }));
  table.complete();
  const parts: string[] = [];
  for await (const { shards, isCurrent, isComplete } of table.watch()) {
    parts.push(`${shards.length} ${isCurrent} ${isComplete}`);
    if (isCurrent) break;
  }
  assert.deepEqual(parts, ["1000 false false", "1000 false false", "500 true true"]);
});

test("complete: unnamed shards are removed; close ends current and later readers", async () => {
  const table = new RegistryTable();
  table.take(view({ hosts: [host("a"), host("b")], shards: [shard(1), shard(2)] }));
  table.complete(new Set(["a"]), new Set([2]));
  assert.deepEqual([[...table.hosts.keys()], [...table.shards.keys()]], [["a"], [2]]);
  const watch = table.watch()[Symbol.asyncIterator]();
  await watch.next();
  const waiting = watch.next();
  table.close();
  assert.equal((await waiting).done, true);
  assert.equal((await table.watch()[Symbol.asyncIterator]().next()).done, true);
});
