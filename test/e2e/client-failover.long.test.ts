/**
 * Three real hosts, of which one is killed and later another is frozen, while clients with default arguments write and
 * read. No call may fail, and each write is applied once. The test prints the longest call of each fault.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LocalCluster } from "../../deploy/cli/local/local-cluster.js";
import { KvClient } from "../../nodehost/apps/index.js";
import { ShardClient, ShardRegistry } from "../../shared/client/index.js";
import { sleep } from "../../shared/env/real-env.js";
import { MAIN, tempDir } from "../kit/end-to-end.js";
import { kvAppend, kvGet, kvText } from "../kit/kv-keyspace.js";
import { eventually, HANG_MS } from "../kit/wait.js";

const CALLERS = 8;
const LONG = { timeoutMs: HANG_MS };

/** Makes the round of calls with this number, and checks that their results follow from the earlier rounds. */
type Caller = (round: number) => Promise<void>;

function kvCaller(kv: KvClient, name: string): Caller {
  return async (round) => {
    const results = await Promise.all([
      kv.append(`${name}/length`, "x"),
      kv.compareAndSet(`${name}/count`, round === 0 ? undefined : `${round - 1}`, `${round}`),
      kv.put(`${name}/${round}`, "v"),
      kv.delete(`${name}/${round - 1}`),
    ]);
    assert.deepEqual(results, [round + 1, true, undefined, round > 0], name);
    assert.equal(await kv.getText(`${name}/count`), `${round}`);
  };
}

test("no call fails and each write is applied once when a host is killed, and when one is frozen", async (t) => {
  // Hooks run in order, so the processes end before their directory is removed.
  t.after(() => cluster.kill());
  const cluster = new LocalCluster({ directory: await tempDir(), downAfterMs: 20_000, program: MAIN });
  await cluster.startBroker();
  await cluster.startMasters(1);
  await cluster.startHosts(3);
  const { control, hosts } = cluster;
  const isReady = async () => (await control.hosts()).filter(({ state }) => state === "up").length === 3;
  await eventually("all hosts are up", isReady);
  const shardIds: number[] = [];
  for (const app of ["kv", "kv-disk"])
    shardIds.push(await eventually(app, () => control.createShard({ app, key: app })));
  await eventually("the keyspace", () => control.createKeyspace("pairs", { app: "kv", shards: 3 }));
  await control.waitForShards(shardIds, LONG);
  await control.waitForKeyspace("pairs", LONG);

  for (const [at, signal] of (["SIGKILL", "SIGSTOP", "SIGKILL", "SIGSTOP"] as const).entries()) {
    const isHealthy = async () => (await control.shards()).every(({ state }) => state === "healthy");
    await eventually("all shards are healthy", isHealthy);
    const leaderId = await eventually("the leader", async () => {
      const shard = (await control.shards()).find(({ shardId }) => shardId === shardIds[at >> 1]);
      return shard?.replicas.find(({ isLeader }) => isLeader)?.hostId;
    });
    const victim = cluster.host(leaderId) ?? assert.fail();
    // With the victim as its only seed, the registry streams from the victim.
    const registry = await ShardRegistry.open([victim.apiAddress], {}, LONG);
    const client = new ShardClient(registry);
    t.after(() => [client.close(), registry.close()]);
    await eventually(
      "the registry is complete",
      () => registry.shards.size === 5 && registry.hosts.size === hosts.length,
    );
    const pairs = await client.keyspace("pairs", LONG);
    const callers = Array.from({ length: CALLERS }, (_, number) => `${at}-${number}`).flatMap((name): Caller[] => [
      ...shardIds.map((shardId) => kvCaller(new KvClient(client, shardId), name)),
      async (round) => {
        await pairs.propose(name, kvAppend(name, "x"));
        assert.equal(kvText(await pairs.read(name, kvGet(name))).length, round + 1);
      },
    ]);
    await Promise.all(callers.map((caller) => caller(0)));
    let [isRunning, longestMs] = [true, 0];
    const run = async (caller: Caller): Promise<void> => {
      for (let round = 1; isRunning; round++) {
        const startMs = performance.now();
        await caller(round);
        longestMs = Math.max(longestMs, performance.now() - startMs);
      }
    };
    const fault = async (): Promise<void> => {
      await sleep(500);
      victim.process.signal(signal);
      await sleep(2_000);
      isRunning = false;
    };
    await Promise.all([fault(), ...callers.map(run)]);
    t.diagnostic(`${signal}: the longest round took ${Math.round(longestMs)} ms`);
    if (signal === "SIGSTOP") victim.process.signal("SIGCONT");
    else await cluster.restartHost(victim);
  }
});
