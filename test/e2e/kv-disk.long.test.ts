/**
 * The app kv-disk in a whole deployment with masters. A killed host is replaced under load; its successors get the
 * state by streams, because the logs are compacted. Then all hosts are killed at once and continue from the state on
 * their disks.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { HostClient } from "../../shared/client/index.js";
import { awaitFullReplication, awaitWrites, checkAll, describeLoad, limitOf } from "../kit/end-to-end.js";
import { eventually } from "../kit/wait.js";
import { LoadedCluster } from "./kit-cluster.js";

/** Takes a snapshot of every replica and compacts its log, so that a new member needs the whole state. */
async function compactAll(loaded: LoadedCluster): Promise<void> {
  for (const address of loaded.addresses()) {
    const client = new HostClient(address);
    const [info] = await loaded.views.infos([address]);
    for (const { shardId } of info?.clusterInfo ?? []) {
      // A follower refuses while it restores the snapshot of a leader whose log was just compacted.
      await eventually("a snapshot", () => client.requestSnapshot(shardId, { compactionOverhead: 1 }));
    }
    client.close();
  }
}

test("shards of kv-disk survive the death of a host, and of all hosts at once", async (t) => {
  const limit = limitOf(t);
  const plan = { limit, hosts: 4, shards: 3, app: "kv-disk", downAfterMs: 4_000, fixedHostPorts: true };
  const loaded = await LoadedCluster.start(t, plan);
  const { cluster, views } = loaded;
  await awaitWrites(loaded.load, limit, 50);
  await compactAll(loaded);
  const victim = await loaded.leadingHost();
  const [before] = await views.infos([victim.apiAddress]);
  assert.ok(before !== undefined && before.clusterInfo.length > 0);
  assert.ok(before.clusterInfo.every(({ app }) => app === "kv-disk"));
  await victim.process.kill();
  await awaitWrites(loaded.load, limit, 50);
  await awaitFullReplication(loaded.shardIds, loaded);

  const hosts = cluster.liveHosts;
  await Promise.all(hosts.map((host) => host.process.kill()));
  for (const host of hosts) await cluster.restartHost(host);
  await awaitWrites(loaded.load, limit, 50);
  await checkAll(loaded);
  t.diagnostic(describeLoad(loaded.load));
});
