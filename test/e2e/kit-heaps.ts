/** A deployment of real processes whose hosts have small heaps, and shards in memory that fill them. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { LocalCluster, type LocalClusterNode } from "../../deploy/cli/local/local-cluster.js";
import { KvClient } from "../../nodehost/kv.js";
import { connect } from "../../nodehost/objects.js";
import { HostClient, ShardClient, ShardRegistry } from "../../shared/client/index.js";
import { limitOf, MAIN, tempDir } from "../kit/end-to-end.js";
import { HANG_MS } from "../kit/wait.js";

const MODULE = `import { collection, defineObject } from "${new URL("../../nodehost/objects.js", import.meta.url)}";

export const Log = defineObject("log", {
  initial: () => ({}),
  collections: { rows: collection() },
  commands: {
    add({ collections }, count) {
      for (let i = 0; i < count; i++) collections.rows.append(String(i).padEnd(1000, "x"));
    },
    clear: ({ collections }) => void collections.rows.clear(),
  },
  queries: { size: ({ collections }) => collections.rows.size },
});

export const Note = defineObject("note", {
  initial: () => ({ text: "" }),
  commands: { erase: ({ remove }) => void remove() },
});
`;
const LONG_TIMEOUT = { timeoutMs: HANG_MS };
export const SHARDS = 4;
/** The rows of one step. */
export const STEP_ROWS = 200;

export interface Log {
  add(count: number): Promise<void>;
  clear(): Promise<void>;
  size(): Promise<number>;
}

/** Processes inherit their heap from the environment of this one. */
function withHeap<T>(heapMib: number, start: () => T): T {
  const before = process.env.NODE_OPTIONS ?? "";
  process.env.NODE_OPTIONS = `--max-old-space-size=${heapMib}`;
  try {
    return start();
  } finally {
    process.env.NODE_OPTIONS = before;
  }
}

export async function openHeaps(t: TestContext, heapsMib: readonly number[], app: "logs" | "kv") {
  const limit = limitOf(t);
  const directory = await tempDir();
  const module = join(directory, "logs.mjs");
  writeFileSync(module, MODULE);
  const hostFlags = () => ["--app-module", module];
  const cluster = new LocalCluster({ directory, downAfterMs: 8_000, program: MAIN, hostFlags });
  t.after(() => cluster.stop());
  await cluster.startBroker();
  await cluster.startMasters(1);
  const { control } = cluster;
  const addHost = async (heapMib: number): Promise<void> => {
    const dataDir = join(directory, `data-${cluster.hosts.length}`);
    await withHeap(heapMib, () => cluster.startHostOn(dataDir));
  };
  await Promise.all(heapsMib.map(addHost));
  const drumline = (line: string) =>
    cluster.run([...line.split(" "), "--master", cluster.masters[0]?.apiAddress ?? ""]);
  await limit.until("all hosts are up", async () => {
    return (await control.hosts()).filter(({ state }) => state === "up").length === heapsMib.length;
  });
  const create =
    app === "kv" ? `shard create --app kv --count ${SHARDS}` : `keyspace create main --app logs --shards ${SHARDS}`;
  await limit.until("the shards are created", () => drumline(`${create} --wait`));
  const seeds = () => cluster.liveHosts.map(({ apiAddress }) => apiAddress);
  const reports = () => Promise.all(seeds().map(reportOf));
  return {
    cluster,
    limit,
    drumline,
    addHost,
    restart: (host: LocalClusterNode, heapMib: number) => withHeap(heapMib, () => cluster.restartHost(host)),
    reports,
    /** The live share of the heap, as each running host reports it. */
    shares: async () => (await reports()).map(({ load }) => (load.heapLiveBytes ?? 0) / (load.heapLimitBytes || 1)),
    /** A new client. It returns the log with a number. */
    async logs(): Promise<(number: number) => Log> {
      if (app === "kv") return await kvLogs(t, seeds());
      const client = await connect(seeds(), LONG_TIMEOUT);
      t.after(() => client.close());
      return (number) => client.object("log", `log-${number}`) as unknown as Log;
    },
  };
}

async function reportOf(apiAddress: string) {
  const client = new HostClient(apiAddress);
  try {
    return await client.info(LONG_TIMEOUT);
  } finally {
    client.close();
  }
}

/** The same logs in kv: one pair for each step. */
async function kvLogs(t: TestContext, seeds: readonly string[]): Promise<(number: number) => Log> {
  const registry = await ShardRegistry.open(seeds);
  const shards = new ShardClient(registry);
  t.after(() => {
    shards.close();
    registry.close();
  });
  return (number) => {
    const kv = new KvClient(shards, 1 + (number % SHARDS));
    const key = `log-${number}`;
    return {
      add: (count) => kv.put(key, "x".repeat(1000 * count), LONG_TIMEOUT),
      clear: async () => void (await kv.delete(key, LONG_TIMEOUT)),
      size: async () => ((await kv.get(key, LONG_TIMEOUT))?.length ?? 0) / 1000,
    };
  };
}

/** Four hosts whose heaps are 70 % full lose one, and get a fifth. */
export async function loseHostOfFullDeployment(t: TestContext, app: "logs" | "kv"): Promise<void> {
  const heaps = await openHeaps(t, [128, 128, 128, 128], app);
  const { cluster, limit, drumline } = heaps;
  const first = await heaps.logs();
  const count = 60 * SHARDS;
  for (let i = 0; i < count; i += SHARDS) await Promise.all([0, 1, 2, 3].map((n) => first(i + n).add(STEP_ROWS)));
  await limit.until("all replicas have applied the writes", async () => {
    const rows = (await heaps.reports()).flatMap(({ clusterInfo }) => clusterInfo);
    return new Set(rows.map(({ shardId, applied }) => `${shardId}:${applied}`)).size === SHARDS;
  });
  // Hosts have different numbers of replicas, so each gets the heap that its own fill to 70 %.
  const shares = await heaps.shares();
  await Promise.all(cluster.hosts.map((host) => host.process.kill()));
  await Promise.all(cluster.hosts.map((host, i) => heaps.restart(host, Math.round((128 * (shares[i] ?? 0)) / 0.71))));
  const log = await heaps.logs();
  for (let i = 0; i < 4 * SHARDS; i++) await log(i).size();
  const says = (line: RegExp) => limit.until(`status says ${line}`, async () => line.test(await drumline("status")));
  await says(/^memory +if the machine of host \S+ is lost, the others have no free space/m);
  t.diagnostic(`before the loss: ${(await heaps.shares()).map((share) => share.toFixed(2))}`);
  await cluster.hosts[shares.indexOf(Math.max(...shares))]?.process.kill();
  await says(/^memory +no host has free space in its heap/m);
  for (let i = 0; i < 4 * SHARDS; i++) await log(count + i).add(1);
  await heaps.addHost(128);
  await says(new RegExp(`${SHARDS} healthy, 0 degraded[^]*operations 0 open`));
  t.diagnostic(`after the repair: ${(await heaps.shares()).map((share) => share.toFixed(2))}`);
  assert.equal(cluster.liveHosts.length, 4);
  for (let i = 0; i < count; i++) assert.equal(await log(i).size(), STEP_ROWS);
}
