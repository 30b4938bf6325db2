/**
 * Compressed entries on real hosts: proposed on the leader and on a follower, logged, sent to a new member, and
 * replayed.
 */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { APPS, Hosts, KV, kvPut, SHARD } from "../../../test/kit/hosts.js";
import { eventually, insist } from "../../../test/kit/wait.js";
import { LIMITS, noOpSession } from "../../index.js";

const VALUE = "easy to compress ".repeat(2_000);

/** Number of uncompressed copies of the text in the log of host `i`. */
function plainIn(cluster: Hosts, i: number): number {
  const directory = join(cluster.dataDir(i), "wal");
  const logs = readdirSync(directory).filter((name) => name.endsWith(".seg"));
  const text = logs.map((name) => readFileSync(join(directory, name)).toString("latin1")).join("");
  return text.split("easy to compress easy to compress").length - 1;
}

test("entries stay compressed from the proposer to every log, and are applied unchanged", async (t) => {
  const cluster = await Hosts.open(t, 3, { notifyCommit: true });
  await cluster.startKv(3, { entryCompression: "snappy", snapshotEntries: 0 });
  for (let i = 0; i < 9; i++) await cluster.put(i % 3, `key-${i}`, `${VALUE}${i}`);
  for (let i = 0; i < 3; i++) assert.equal(await cluster.get(i, "key-8"), `${VALUE}8`);
  for (let i = 0; i < 3; i++) assert.ok(plainIn(cluster, i) < 20, `host ${i}: ${plainIn(cluster, i)}`);
  const explicit = kvPut("told", VALUE);
  const request = await eventually("a proposal is told that it is committed", async () => {
    const asked = cluster.host(0).propose(noOpSession(SHARD), explicit, { timeoutMs: 30_000 });
    return (await asked.committed).code === "committed" ? asked : undefined;
  });
  assert.equal((await request.completed).code, "completed");
  const last = cluster.host(0).stats(SHARD).commitIndex;
  const { entries } = await cluster.host(0).queryRaftLog(SHARD, last - 5, last + 1, LIMITS.logQueryBytesMax);
  assert.ok(entries.some(({ cmd }) => Buffer.compare(cmd, explicit) === 0));
  // A new member that proposes uncompressed entries, and reads all entries from the logs of the others.
  const at = await cluster.leader();
  await cluster.openHost(3);
  const target = cluster.addresses[3] ?? "";
  await insist(() => cluster.host(at).syncRequestAddNonVoting(SHARD, 4, target, 0, { timeoutMs: 30_000 }));
  await cluster.host(3).startApp(new Map(), true, KV, { shardId: SHARD, replicaId: 4 });
  await eventually("the new member has all", async () => (await cluster.staleGet(3, "key-8")) === `${VALUE}8`);
  await cluster.put(3, "plain", VALUE);
  assert.ok(plainIn(cluster, at) > 20);
  await cluster.close();
  for (let i = 0; i < 3; i++) await (await cluster.openHost(i)).restartReplica(SHARD, i + 1, APPS);
  for (let i = 0; i < 3; i++) assert.equal(await cluster.get(i, "key-5"), `${VALUE}5`);
});
