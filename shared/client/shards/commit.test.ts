/** Clients are answered at the commit, while the state machine is still busy. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type App, noOpSession } from "../../../nodehost/index.js";
import { Hosts, SHARD } from "../../../test/kit/hosts.js";
import { HANG_MS, insist } from "../../../test/kit/wait.js";
import { HostClient, ShardClient } from "../index.js";

const LONG_TIMEOUT = { timeoutMs: HANG_MS };

test("commit answers before the machine has applied the command; propose waits for it", async (t) => {
  const waiting: (() => void)[] = [];
  let isOpen = false;
  const slow: App = {
    name: "slow",
    kind: "memory",
    create: () => ({
      update: ({ index }) =>
        isOpen ? { value: index } : new Promise((resolve) => waiting.push(() => resolve({ value: index }))),
      lookup: () => undefined,
      saveSnapshot: async () => {},
      recoverFromSnapshot: async () => {},
      close: () => {},
    }),
  };
  const cluster = await Hosts.open(t, 1, { apiAddress: "127.0.0.1:0" });
  const host = cluster.host(0);
  await host.startApp(cluster.members(1), false, slow, { shardId: SHARD, replicaId: 1 });
  const client = new HostClient(host.apiAddress);
  const shards = new ShardClient(async () => [host.apiAddress]);
  t.after(() => {
    client.close();
    shards.close();
  });
  const first = await insist(() => client.commit(SHARD, "1", LONG_TIMEOUT));
  const applied = client.propose(SHARD, "2", LONG_TIMEOUT);
  const second = await shards.commit(SHARD, "3", LONG_TIMEOUT);
  assert.ok(second.index > first.index && second.leader?.replicaId === 1);
  const request = host.propose(noOpSession(SHARD), "4", { ...LONG_TIMEOUT, notifyCommit: true });
  assert.equal((await request.committed).code, "committed");
  assert.equal(waiting.length, 1, "no command is applied yet");
  isOpen = true;
  for (const apply of waiting) apply();
  const { value, index } = await applied;
  assert.equal(value, index);
});
