/**
 * Compares exactly-once proposals of `ShardClient.keyspace` with plain ones, on three host processes:
 * `npm run bench -- --rows keyspace`. The two kinds take turns, so that both meet the same noise.
 */
import { mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Deadline } from "../../deploy/cli/local/deadline.js";
import { CREATE_SHARDS_TIMEOUT_MS, LocalCluster } from "../../deploy/cli/local/local-cluster.js";
import { encodeKvCommand, encodeKvText } from "../../nodehost/apps/index.js";
import { ShardClient, ShardRegistry } from "../../shared/client/index.js";
import { removeUnlessCrashed } from "./crashes.js";

const CALLERS = 256;
const SHARDS = 16;
const GOAL = 0.8;
const ROUND_MS = 1_000;
const WARM_UP_ROUNDS = 4;
const ROUNDS = 9;
const START_MS = 120_000;
const PUTS = Array.from({ length: 4_096 }, (_, at) => {
  const key = `key-${at}`;
  return { key, command: encodeKvCommand({ op: "put", key: encodeKvText(key), value: new Uint8Array(16) }) };
});

const median = (values: readonly number[]): number => values.toSorted((a, b) => a - b)[values.length >> 1] ?? 0;

/** Resolves to the proposals per second. */
async function throughput(propose: (key: string, command: Uint8Array) => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  let count = 0;
  const caller = async (): Promise<void> => {
    while (performance.now() - startMs < ROUND_MS) {
      const put = PUTS[count++ % PUTS.length];
      if (put !== undefined) await propose(put.key, put.command);
    }
  };
  await Promise.all(Array.from({ length: CALLERS }, caller));
  return (1_000 * count) / (performance.now() - startMs);
}

async function compare(cluster: LocalCluster, client: ShardClient, app: string): Promise<void> {
  const limit = new Deadline(START_MS, new AbortController().signal);
  await limit.until("the keyspace is created", () =>
    cluster.control.createKeyspace(app, { app, shards: SHARDS, timeoutMs: CREATE_SHARDS_TIMEOUT_MS }),
  );
  await cluster.control.waitForKeyspace(app, { timeoutMs: START_MS });
  const keyspace = await client.keyspace(app);
  const rounds: { readonly plain: number; readonly once: number }[] = [];
  for (let round = -WARM_UP_ROUNDS; round < ROUNDS; round++) {
    const plain = await throughput((key, command) => client.propose(keyspace.shardOf(key), command));
    const once = await throughput((key, command) => keyspace.propose(key, command));
    if (round >= 0) rounds.push({ plain, once });
  }
  const rates = [rounds.map(({ plain }) => plain), rounds.map(({ once }) => once)].map((all) =>
    Math.round(median(all)),
  );
  const ratios = rounds.map(({ plain, once }) => once / plain);
  const range = `${Math.min(...ratios).toFixed(2)} to ${Math.max(...ratios).toFixed(2)}`;
  console.log(`${app} | ${rates.join(" | ")} | ${median(ratios).toFixed(2)} (${range})`);
}

const directory = await mkdtemp(join(tmpdir(), "drumline-bench-"));
const cluster = new LocalCluster({ directory, downAfterMs: 60_000 });
try {
  await cluster.startBroker();
  await cluster.startMasters(1);
  await cluster.startHosts(3);
  const registry = await ShardRegistry.open(cluster.hosts.map(({ apiAddress }) => apiAddress));
  const client = new ShardClient(registry);
  console.log(`${CALLERS} callers over ${SHARDS} shards; the goal for the ratio is ${GOAL}`);
  console.log("app | plain proposals/s | exactly-once proposals/s | ratio");
  try {
    for (const app of ["kv", "kv-disk"]) await compare(cluster, client, app);
  } finally {
    client.close();
    registry.close();
  }
} finally {
  await cluster.stop();
  removeUnlessCrashed(directory);
}
