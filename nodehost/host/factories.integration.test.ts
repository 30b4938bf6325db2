/** Custom logs, networks and registries of hosts, using only exports of the package. */
import assert from "node:assert/strict";
import { access } from "node:fs/promises";
import * as path from "node:path";
import { type TestContext, test } from "node:test";
import { createRealEnv } from "../../shared/env/real-env.js";
import { APPS, KV, kvPut, SHARD } from "../../test/kit/hosts.js";
import { tempDir } from "../../test/kit/temp.js";
import { eventually } from "../../test/kit/wait.js";
import { type HostId, NodeHost, type NodeHostOptions, noOpSession, type PortFactories } from "../index.js";
import { createMemoryLogDb, MemoryLogStore, SimNetwork } from "../testing.js";

const LONG_TIMEOUT = { timeoutMs: 30_000 };

async function open(t: TestContext, dataDir: string, more: Partial<NodeHostOptions>): Promise<NodeHost> {
  const host = await NodeHost.open({ raftAddress: "127.0.0.1:0", dataDir, rttMs: 10, ...more });
  t.after(() => host.close());
  return host;
}

function write(host: NodeHost): Promise<unknown> {
  return eventually("a write", async () => {
    const { code } = await host.propose(noOpSession(SHARD), kvPut("a", "1"), LONG_TIMEOUT).completed;
    return code === "completed" || undefined;
  });
}

test("custom log: a reopened host finds what the log kept", async (t) => {
  const dataDir = await tempDir();
  const store = new MemoryLogStore();
  const factories: PortFactories = { logDb: async ({ env, onFatal }) => createMemoryLogDb({ store, env, onFatal }) };
  const first = await open(t, dataDir, { factories });
  await first.startApp(new Map([[1, first.raftAddress]]), false, KV, { shardId: SHARD, replicaId: 1 });
  await write(first);
  const { appliedIndex } = first.stats(SHARD);
  await first.close();
  await assert.rejects(access(path.join(dataDir, "wal")), "the host's own log was not used");
  const again = await open(t, dataDir, { factories });
  await again.restartReplica(SHARD, 1, APPS);
  await again.waitReady(SHARD, LONG_TIMEOUT);
  assert.ok(again.stats(SHARD).appliedIndex > appliedIndex);
});

test("custom transport: three hosts without a socket", async (t) => {
  const dir = await tempDir();
  // Keeps the process alive, because a host without sockets does not.
  const alive = setInterval(() => {}, 1_000);
  t.after(() => clearInterval(alive));
  const network = new SimNetwork({ env: createRealEnv() });
  const factories: PortFactories = { transport: (setup) => network.createTransport(setup) };
  const addresses = ["a:1", "b:1", "c:1"];
  const members = new Map(addresses.map((address, i) => [i + 1, address] as const));
  const hosts: NodeHost[] = [];
  for (const raftAddress of addresses) {
    hosts.push(await open(t, path.join(dir, raftAddress.slice(0, 1)), { raftAddress, factories }));
  }
  for (const [i, host] of hosts.entries()) {
    await host.startApp(members, false, KV, { shardId: SHARD, replicaId: i + 1 });
  }
  for (const host of hosts) await write(host);
});

test("custom registry: members are found at its addresses; it is closed with the host", async (t) => {
  const dir = await tempDir();
  const places = new Map<HostId, string>();
  const closed: HostId[] = [];
  const factories: PortFactories = {
    registry: async ({ hostId }) => ({
      resolve: (target) => places.get(target),
      learn: () => {},
      close: async () => void closed.push(hostId),
    }),
  };
  const hosts: NodeHost[] = [];
  for (const name of ["a", "b", "c"]) hosts.push(await open(t, path.join(dir, name), { factories }));
  const members = new Map(hosts.map((host, i) => [i + 1, host.hostId] as const));
  for (const [i, host] of hosts.entries()) {
    await host.startApp(members, false, KV, { shardId: SHARD, replicaId: i + 1 });
  }
  const [host] = hosts;
  assert.ok(host !== undefined);
  const early = await host.propose(noOpSession(SHARD), kvPut("a", "1"), { timeoutMs: 500 }).completed;
  assert.notEqual(early.code, "completed", "nobody finds anybody yet");
  for (const { hostId, raftAddress } of hosts) places.set(hostId, raftAddress);
  await write(host);
  await host.close();
  assert.deepEqual(closed, [host.hostId]);
});
