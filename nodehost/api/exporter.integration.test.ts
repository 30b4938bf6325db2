/** Exports for backups, from followers on real hosts. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../shared/env/env.js";
import { Hosts, kvPut, SHARD } from "../../test/kit/hosts.js";
import { createSteadyEnv } from "../../test/kit/steady.js";
import { eventually, HANG_MS } from "../../test/kit/wait.js";
import { type NodeHost, noOpSession } from "../index.js";

async function exportedBy(host: NodeHost): Promise<string> {
  const parts: Uint8Array[] = [];
  for await (const { data } of host.streamExport(SHARD)) parts.push(new Uint8Array(data));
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

test("a replica without a quorum exports what it has, and warns", async (t) => {
  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (_: object, text: string) => void warnings.push(text), child: () => logger };
  const cluster = await Hosts.open(t, 3, { env: createSteadyEnv({ logger }) });
  await cluster.startKv(3);
  await cluster.put(0, "key", "the last value");
  await eventually("the write is applied", () => cluster.staleGet(0, "key"));
  await Promise.all([cluster.host(1).close(), cluster.host(2).close()]);
  assert.ok((await exportedBy(cluster.host(0))).includes("the last value"));
  assert.ok(warnings.includes("a backup may lack the latest writes"));
});
