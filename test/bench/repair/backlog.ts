/**
 * Measures how fast the masters move thousands of small replicas with the default limits. Three hosts hold every shard,
 * and a fourth one receives the replicas. Clients write meanwhile, and every acknowledged write is read back.
 */

import { mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { HostInfoFetcher } from "../../../deploy/cli/demo/demo-verify.js";
import { Deadline } from "../../../deploy/cli/local/deadline.js";
import { LocalCluster } from "../../../deploy/cli/local/local-cluster.js";
import { KvClient } from "../../../nodehost/kv.js";
import { connect } from "../../../nodehost/objects.js";
import { ShardClient, ShardRegistry } from "../../../shared/client/index.js";
import { removeUnlessCrashed } from "../crashes.js";
import { Note } from "../objects-note.js";
import { fill } from "./fill.js";

export interface BacklogRow {
  readonly app: "kv" | "objects";
  readonly shards: number;
  readonly cause: "death" | "drain" | "newHost";
  /** The logs are compacted, so that each new replica needs a snapshot transfer. */
  readonly isCompacted?: boolean;
}

export const BACKLOG_ROWS: ReadonlyMap<string, BacklogRow> = new Map([
  ["few", { app: "kv", shards: 100, cause: "death" }],
  ["kv", { app: "kv", shards: 3_000, cause: "death" }],
  ["compacted", { app: "kv", shards: 500, cause: "death", isCompacted: true }],
  ["objects", { app: "objects", shards: 1_000, cause: "death" }],
  ["drain", { app: "kv", shards: 3_000, cause: "drain" }],
  ["fill", { app: "kv", shards: 3_000, cause: "newHost" }],
]);

export interface BacklogFigures {
  readonly moved: number;
  /** From the first operation until all shards are healthy. */
  readonly seconds: number;
  readonly acknowledged: number;
  readonly failed: number;
  readonly lost: number;
}

/** Each write has a key of its own, so that no later write hides its loss. */
interface Store {
  write(n: number): Promise<unknown>;
  has(n: number): Promise<boolean>;
  close(): void;
}

const DOWN_AFTER_MS = 15_000;
const CREATED_PER_REQUEST = 100;
const COMPACTED_BYTES = 16_384;
const READ_BATCH_SIZE = 256;
const LONG_TIMEOUT = { timeoutMs: 60_000 };
/** An even share is three quarters of the shards. Balancing stops within its tolerance of that. */
const FILLED_SHARE = 0.7;

export async function measureBacklog(
  row: BacklogRow,
  writesPerSecond: number,
  note: (text: string) => void,
): Promise<BacklogFigures> {
  const directory = await mkdtemp(join(tmpdir(), "drumline-bench-backlog-"));
  const hostFlags = (): string[] => ["--app-module", fileURLToPath(new URL("../objects-note.js", import.meta.url))];
  const cluster = new LocalCluster({ directory, downAfterMs: DOWN_AFTER_MS, hostFlags });
  let store: Store | undefined;
  try {
    note(`starting 3 masters, 3 hosts and ${row.shards} shards of ${row.app}`);
    await cluster.startBroker();
    await cluster.startMasters(3);
    await cluster.startHosts(3);
    store = await (row.app === "kv" ? createKv : createObjects)(cluster, row.shards);
    await until("healthy shards", () => isHealthy(cluster));
    if (row.isCompacted) await compactLogs(cluster);
    return await underWrites(store, writesPerSecond, () => moveReplicas(cluster, row, note));
  } finally {
    store?.close();
    await cluster.stop();
    removeUnlessCrashed(directory);
  }
}

type Pace = Pick<BacklogFigures, "moved" | "seconds">;

async function moveReplicas(
  cluster: LocalCluster,
  { shards, cause }: BacklogRow,
  note: (text: string) => void,
): Promise<Pace> {
  const { control } = cluster;
  const [first] = cluster.hosts;
  if (first === undefined) throw new Error("the cluster has no host");
  note(`waiting for the first operation (${cause})`);
  if (cause === "death") await first.process.kill();
  if (cause === "drain") await control.drainHosts([first.hostId], { force: true, ...LONG_TIMEOUT });
  await cluster.startHosts(1);
  const received = async (): Promise<number> =>
    (await control.hosts()).find(({ hostId }) => hostId === cluster.hosts.at(-1)?.hostId)?.replicas ?? 0;
  await until("the first operation", async () => (await received()) > 0);
  const startMs = performance.now();
  note("replicas are moving");
  const wanted = cause === "newHost" ? FILLED_SHARE * shards : shards;
  await until("all replicas", async () => (await isHealthy(cluster)) && (await received()) >= wanted);
  return { seconds: (performance.now() - startMs) / 1_000, moved: await received() };
}

async function underWrites(store: Store, perSecond: number, work: () => Promise<Pace>): Promise<BacklogFigures> {
  const writes: Promise<number[]>[] = [];
  const startMs = performance.now();
  const timer = setInterval(() => {
    while (writes.length < ((performance.now() - startMs) * perSecond) / 1_000) {
      const n = writes.length;
      writes.push(
        store.write(n).then(
          () => [n],
          () => [],
        ),
      );
    }
  }, 10);
  const pace = await work().finally(() => clearInterval(timer));
  const acknowledged = (await Promise.all(writes)).flat();
  let lost = 0;
  for (let at = 0; at < acknowledged.length; at += READ_BATCH_SIZE) {
    const found = await Promise.all(acknowledged.slice(at, at + READ_BATCH_SIZE).map((n) => store.has(n)));
    lost += found.filter((isThere) => !isThere).length;
  }
  return { ...pace, acknowledged: acknowledged.length, failed: writes.length - acknowledged.length, lost };
}

async function createKv({ control, hosts }: LocalCluster, shards: number): Promise<Store> {
  const batches = Array.from({ length: shards / CREATED_PER_REQUEST }, (_, batch) => {
    const request = { key: `backlog-${batch}`, app: "kv", voters: 3, ...LONG_TIMEOUT };
    return until("new shards", () => control.createShards(CREATED_PER_REQUEST, request));
  });
  const shardIds = (await Promise.all(batches)).flat();
  const registry = await ShardRegistry.open(hosts.map(({ apiAddress }) => apiAddress));
  const client = new ShardClient(registry);
  const shardOf = (n: number): KvClient => new KvClient(client, shardIds[n % shards] ?? 0);
  return {
    write: (n) => shardOf(n).put(`key-${n}`, "value"),
    has: async (n) => (await shardOf(n).get(`key-${n}`, LONG_TIMEOUT)) !== undefined,
    close: () => {
      client.close();
      registry.close();
    },
  };
}

async function compactLogs({ hosts }: LocalCluster): Promise<void> {
  const views = new HostInfoFetcher();
  try {
    const all = hosts.map(({ apiAddress }) => apiAddress);
    const shards = (await views.infos(all)).flatMap(({ apiAddress, clusterInfo }) => {
      const addresses = [...new Set([apiAddress, ...all])];
      return clusterInfo.filter(({ isLeader }) => isLeader).map(({ shardId }) => ({ shardId, addresses }));
    });
    await fill(shards, views, COMPACTED_BYTES);
  } finally {
    views.close();
  }
}

async function createObjects({ control, hosts }: LocalCluster, shards: number): Promise<Store> {
  await until("the keyspace", () => control.createKeyspace("main", { app: "objects-note", shards, ...LONG_TIMEOUT }));
  await control.waitForKeyspace("main", LONG_TIMEOUT);
  const client = await connect(hosts.map(({ apiAddress }) => apiAddress));
  const write = (n: number): Promise<number> => client.object(Note, `key-${n}`).write("value");
  // A note returns its number of writes, so a second write shows whether the first one is there.
  return { write, has: async (n) => (await write(n)) === 2, close: () => void client.close() };
}

async function isHealthy({ control }: LocalCluster): Promise<boolean> {
  const { mode, shardsDegraded, shardsUnavailable, operationsOpen } = await control.status();
  return mode === "running" && shardsDegraded + shardsUnavailable + operationsOpen === 0;
}

function until<T>(what: string, probe: () => Promise<T | undefined>): Promise<T> {
  return new Deadline(600_000, new AbortController().signal).until(what, probe, { everyMs: 200 });
}
