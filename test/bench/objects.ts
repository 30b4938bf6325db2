/**
 * Measures replicated objects on a deployment of three host processes: `npm run bench -- --rows objects`. Remote calls
 * of objects take turns with raw commands, which put a text of the same size under the same keys into as many kv
 * shards, through the same ShardClient. Then a million objects are stored, snapshotted and recovered.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { LocalCluster } from "../../deploy/cli/local/local-cluster.js";
import { encodeKvCommand, encodeKvText } from "../../nodehost/apps/index.js";
import { connect, type ObjectClient, type ObjectRecord } from "../../nodehost/objects.js";
import { MasterClient, ShardClient, ShardRegistry } from "../../shared/client/index.js";
import { eventually } from "../kit/wait.js";
import { removeUnlessCrashed } from "./crashes.js";
import type { Note } from "./objects-note.js";

const SHARDS = 16;
const KEYS = 1_000;
const CLIENTS = 256;
const TEXT_CHARS = 128;
const ROUNDS = 5;
const ROUND_MS = 3_000;
/** The JIT compiler needs this long to optimize the hot paths when four processes share the cores. */
const WARMUP_MS = 8_000;
const MANY = 1_000_000;
const LONG_TIMEOUT = { timeoutMs: 120_000 };

type Load = (n: number) => Promise<unknown>;

async function perSecond(call: Load, forMs: number): Promise<number> {
  const startMs = performance.now();
  let count = 0;
  const client = async (): Promise<void> => {
    while (performance.now() < startMs + forMs) await call(count++);
  };
  await Promise.all(Array.from({ length: CLIENTS }, client));
  return Math.round((1000 * count) / (performance.now() - startMs));
}

async function seconds(work: () => Promise<unknown>): Promise<string> {
  const startMs = performance.now();
  await work();
  return `${((performance.now() - startMs) / 1000).toFixed(1)} s`;
}

async function compare(drumline: ObjectClient, shards: ShardClient, rawIds: readonly number[]): Promise<void> {
  const text = (n: number): string => `${n}`.padEnd(TEXT_CHARS);
  const notes = Array.from({ length: KEYS }, (_, i) => drumline.object<typeof Note>("note", `note ${i}`));
  let writes = 0;
  const write = (key: number, n: number): Promise<number> => {
    writes += 1;
    return notes[key]?.write(text(n)) ?? assert.fail();
  };
  const put: Load = (n) => {
    const command = encodeKvCommand({ op: "put", key: encodeKvText(`note ${n % KEYS}`), value: encodeKvText(text(n)) });
    return shards.propose(rawIds[(n % KEYS) % SHARDS] ?? 0, command, LONG_TIMEOUT);
  };
  const loads: Record<string, Load> = {
    "raw commands": put,
    "1,000 objects": (n) => write(n % KEYS, n),
    "one hot object": (n) => write(0, n),
  };
  const rows = Object.entries(loads).map(([name, call]) => ({ name, call, rates: [] as number[] }));
  for (const { call } of rows.slice(0, 2)) await perSecond(call, WARMUP_MS);
  for (let round = 0; round < ROUNDS; round++) {
    for (const { call, rates } of rows) rates.push(await perSecond(call, ROUND_MS));
  }
  const counts = await Promise.all(notes.map((_, key) => write(key, 0)));
  assert.equal(
    counts.reduce((sum, count) => sum + count),
    writes,
    "each call was applied once",
  );
  const medians = rows.map(({ rates }) => rates.toSorted((a, b) => a - b)[ROUNDS >> 1] ?? 0);
  for (const [i, { name, rates }] of rows.entries()) console.log(`${name}: ${medians[i]}/s (${rates.join(", ")})`);
  console.log(`objects to raw commands: ${((medians[1] ?? 0) / (medians[0] ?? 1)).toFixed(2)} [goal: at least 0.5]`);
}

function* many(): Generator<ObjectRecord> {
  for (let i = KEYS; i < MANY; i++) yield { type: "note", key: `note ${i}`, state: { text: `text ${i}`, writes: 1 } };
}

async function fill(cluster: LocalCluster, drumline: ObjectClient, shards: ShardClient): Promise<void> {
  const memory = (): string => {
    const kib = cluster.hosts.map((host) => Number(execFileSync("ps", ["-o", "rss=", "-p", `${host.process.pid}`])));
    return `largest host ${Math.round(Math.max(...kib) / 1024)} MiB`;
  };
  console.log(`1 million objects, import: ${await seconds(() => drumline.import(many()))}, ${memory()}`);
  const shardIds = (await drumline.status()).map(({ shardId }) => shardId);
  for (const { name, apiAddress } of cluster.hosts) {
    const save = () => Promise.all(shardIds.map((id) => shards.host(apiAddress).requestSnapshot(id, {}, LONG_TIMEOUT)));
    console.log(`snapshots of all shards on ${name}: ${await seconds(save)}`);
  }
  for (const host of cluster.hosts) await host.process.kill();
  const restart = async (): Promise<void> => {
    await Promise.all(cluster.hosts.map((host) => cluster.restartHost(host)));
    assert.equal(
      (await drumline.status()).reduce((sum, { objects }) => sum + (objects["note"] ?? 0), 0),
      MANY,
    );
  };
  console.log(`restart of all three hosts until every shard answers: ${await seconds(restart)}, ${memory()}`);
}

const directory = await mkdtemp(join(tmpdir(), "drumline-objects-"));
const hostFlags = (): string[] => ["--app-module", fileURLToPath(new URL("objects-note.js", import.meta.url))];
const cluster = new LocalCluster({ directory, downAfterMs: 30_000, hostFlags, fixedHostPorts: true });
const clients: { close(): void }[] = [];
try {
  await cluster.startBroker();
  await cluster.startMasters(1);
  await cluster.startHosts(3);
  const masters = new MasterClient(cluster.masters.map(({ apiAddress }) => apiAddress));
  clients.push(masters);
  await eventually("the keyspace is accepted", () =>
    masters.createKeyspace("main", { app: "objects-note", shards: SHARDS }),
  );
  const rawIds = await masters.createShards(SHARDS, { app: "kv" });
  await Promise.all([masters.waitForKeyspace("main", LONG_TIMEOUT), masters.waitForShards(rawIds, LONG_TIMEOUT)]);
  const addresses = cluster.hosts.map(({ apiAddress }) => apiAddress);
  const [drumline, registry] = await Promise.all([connect(addresses, LONG_TIMEOUT), ShardRegistry.open(addresses)]);
  const shards = new ShardClient(registry);
  clients.push(drumline, shards, registry);
  console.log(`${CLIENTS} clients, ${TEXT_CHARS} B, ${SHARDS} shards; medians of ${ROUNDS} rounds`);
  await compare(drumline, shards, rawIds);
  await fill(cluster, drumline, shards);
} finally {
  for (const client of clients) client.close();
  await cluster.stop();
  removeUnlessCrashed(directory);
}
