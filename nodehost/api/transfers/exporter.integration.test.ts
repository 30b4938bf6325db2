/** Exports for backups, from followers on real hosts. */
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { HostClient } from "../../../shared/client/index.js";
import { Hosts, kvPut, SHARD } from "../../../test/kit/hosts.js";
import { tempDir } from "../../../test/kit/temp.js";
import { eventually, HANG_MS } from "../../../test/kit/wait.js";
import { type NodeHost, noOpSession } from "../../index.js";

async function exportedBy(host: NodeHost, stale = false): Promise<string> {
  const parts: Uint8Array[] = [];
  for await (const { data } of host.streamExport(SHARD, stale)) parts.push(new Uint8Array(data));
  return Buffer.concat(parts).toString("latin1");
}

test("the export of a follower has a write that the leader has just acknowledged", async (t) => {
  const cluster = await Hosts.open(t, 3);
  await cluster.startKv(3);
  await cluster.put(0, "first", "1");
  const leader = await cluster.leader();
  for (const value of ["value one", "value two", "value three"]) {
    await cluster.host(leader).syncPropose(noOpSession(SHARD), kvPut("key", value), { timeoutMs: HANG_MS });
    assert.ok((await exportedBy(cluster.host((leader + 1) % 3))).includes(value), value);
  }
});

test("a replica without a quorum exports nothing, unless a stale export is asked for", async (t) => {
  const cluster = await Hosts.open(t, 3, { apiAddress: "127.0.0.1:0" });
  await cluster.startKv(3);
  await cluster.put(0, "key", "the last value");
  await eventually("the write is applied", () => cluster.staleGet(0, "key"));
  await Promise.all([cluster.host(1).close(), cluster.host(2).close()]);
  const host = cluster.host(0);
  await eventually("no leader is known", () => host.getLeaderId(SHARD) === undefined);
  const client = new HostClient(host.apiAddress);
  t.after(() => client.close());
  const directory = await tempDir();
  const [exportPath, limit] = [join(directory, "local"), { timeoutMs: HANG_MS }];
  const refused = { code: "DL_ERR_SHARD_NOT_READY", outcome: "rejected" };
  await assert.rejects(exportedBy(host), refused);
  await assert.rejects(host.syncRequestSnapshot(SHARD, { exportPath }, limit), refused);
  await assert.rejects(client.requestSnapshot(SHARD, { exportPath }, limit), refused);
  assert.deepEqual(readdirSync(directory), []);

  assert.ok((await exportedBy(host, true)).includes("the last value"));
  await host.syncRequestSnapshot(SHARD, { exportPath, stale: true }, limit);
  await client.requestSnapshot(SHARD, { exportPath: join(directory, "remote"), stale: true }, limit);
  assert.deepEqual(readdirSync(directory), ["local", "remote"]);
});
