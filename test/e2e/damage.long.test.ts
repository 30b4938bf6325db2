/** The file of a leader is damaged, on real processes. A check finds that, and the replica is replaced. */

import assert from "node:assert/strict";
import { truncateSync } from "node:fs";
import { type TestContext, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { LocalCluster } from "../../deploy/cli/local/local-cluster.js";
import { KvClient } from "../../nodehost/kv.js";
import { connect } from "../../nodehost/objects.js";
import { HostClient, ShardClient } from "../../shared/client/index.js";
import { filesBelow, flipBitIn } from "../kit/flip-bit.js";
import { tempDir } from "../kit/temp.js";
import { eventually } from "../kit/wait.js";
import { Room } from "./kit-rooms-app.js";

const LONG_TIMEOUT = { timeoutMs: 120_000 };
const COLD = "a value that nobody reads";
const THINK_MS = 30;

interface Data {
  write(key: string, value: string): Promise<unknown>;
  /** Fails unless the key has this value. */
  check(key: string, value: string): Promise<void>;
}

async function openKv(t: TestContext, cluster: LocalCluster): Promise<Data> {
  const [shardId = 0] = await eventually("a shard", () =>
    cluster.control.createShards(1, { key: "a", app: "kv-disk" }),
  );
  await cluster.control.waitForShards([shardId], LONG_TIMEOUT);
  const client = new ShardClient(async () => cluster.hosts.map(({ apiAddress }) => apiAddress));
  t.after(() => client.close());
  const kv = new KvClient(client, shardId);
  return {
    write: (key, value) => kv.put(key, value),
    check: async (key, value) => assert.equal(Buffer.from((await kv.get(key)) ?? "").toString(), value),
  };
}

async function openObjects(t: TestContext, cluster: LocalCluster): Promise<Data> {
  const flags = ["--app", "kit-rooms-app", "--storage", "disk", "--shards", "1"];
  await eventually("a keyspace", () => cluster.run(["keyspace", "create", "main", ...flags]));
  await cluster.control.waitForKeyspace("main", LONG_TIMEOUT);
  const client = await eventually("a client", () => connect(cluster.hosts.map(({ apiAddress }) => apiAddress)));
  t.after(() => client.close());
  const room = (key: string) => client.object<typeof Room>("room", key);
  return {
    write: (key, value) => room(key).say(1, value),
    async check(key, value) {
      for await (const row of client.follow(Room, key, "lines")) return assert.equal(row.value.text, value);
      assert.fail("no row");
    },
  };
}

/** A shard whose leader has the cold record in its `file`. */
async function prepare(t: TestContext, hosts: number, open: typeof openKv, interval: string) {
  const module = fileURLToPath(new URL("kit-rooms-app.js", import.meta.url));
  const hostFlags = () => [
    "--data-check-interval",
    interval,
    ...(open === openObjects ? ["--app-module", module] : []),
  ];
  const clusters: LocalCluster[] = [];
  // Hooks run in order, so the processes end before their directory is removed.
  t.after(() => clusters[0]?.stop());
  const cluster = new LocalCluster({
    directory: await tempDir(),
    downAfterMs: 300_000,
    fixedHostPorts: true,
    hostFlags,
  });
  clusters.push(cluster);
  await cluster.startBroker();
  await cluster.startMasters(1);
  await cluster.startHosts(hosts);
  const data = await open(t, cluster);
  await eventually("the first write", () => data.write("cold", COLD).then(() => true));
  const shard = async () => (await cluster.control.shards())[0] ?? assert.fail();
  const { shardId, replicas, leaderReplicaId } = await shard();
  const leader = cluster.host(replicas.find((r) => r.replicaId === leaderReplicaId)?.hostId ?? "") ?? assert.fail();
  const direct = new HostClient(leader.apiAddress);
  // It writes the record to the file, and a new member needs the whole state.
  await direct.requestSnapshot(shardId, { compactionOverhead: 1 }).finally(() => direct.close());
  const [file = ""] = filesBelow(leader.dataDir, /machines.*data\.mdb$/);
  const isHealed = async (): Promise<boolean> => {
    const now = await shard();
    return now.state === "healthy" && now.replicas.every(({ replicaId }) => replicaId !== leaderReplicaId);
  };
  return { cluster, data, leader, file, isHealed };
}

for (const [name, hosts, open] of [
  ["objects on disk, without a spare host", 3, openObjects],
  ["kv-disk, with a spare host", 4, openKv],
] as const) {
  test(`a flipped bit is detected and repaired: ${name}`, async (t) => {
    const { cluster, data, file, isHealed } = await prepare(t, hosts, open, "5s");
    assert.ok(flipBitIn(file, COLD) > 0);

    let calls = 0;
    for (const endMs = Date.now() + LONG_TIMEOUT.timeoutMs; !(await isHealed()); await pause(THINK_MS)) {
      assert.ok(Date.now() < endMs, "the replica is replaced in time");
      await data.write(`key ${++calls}`, "warm");
      await data.check(`key ${calls}`, "warm");
    }
    await data.check("cold", COLD);
    assert.match(await cluster.run(["events"]), /shard\.damaged.*checksum/);
    const { equal, findings } = await cluster.control.scrub(LONG_TIMEOUT);
    assert.deepEqual([equal, findings], [1, []]);
    t.diagnostic(`${2 * calls} calls`);
  });

  test(`a truncated LMDB file crashes a restarted host only once: ${name.split(",")[0]}`, async (t) => {
    const { cluster, data, leader, file, isHealed } = await prepare(t, 4, open, "7d");
    await leader.process.kill();
    // A read of a mapped page beyond the end of its file raises SIGBUS.
    truncateSync(file, 2 * 4_096);
    let starts = 0;
    for (const endMs = Date.now() + LONG_TIMEOUT.timeoutMs; !(await isHealed()); await pause(THINK_MS)) {
      assert.ok(Date.now() < endMs, "the replica is replaced in time");
      if (leader.process.running) continue;
      assert.ok(++starts <= 2, "no crash loop");
      await cluster.restartHost(leader).catch(() => {});
    }
    assert.deepEqual([starts, leader.process.running], [2, true]);
    await data.check("cold", COLD);
  });
}
