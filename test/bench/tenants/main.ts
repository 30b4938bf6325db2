/**
 * `npm run bench -- tenants`: measures on real processes what the other tenants notice when two tenants exceed their
 * limits. Exits with 1 if a goal is missed. See docs/operate/tenants.md.
 */
import { once } from "node:events";
import { mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { Worker } from "node:worker_threads";
import { CREATE_SHARDS_TIMEOUT_MS, LocalCluster } from "../../../deploy/cli/local/local-cluster.js";
import { KvClient } from "../../../nodehost/apps/kv/kv-client.js";
import { ShardClient, ShardRegistry } from "../../../shared/client/index.js";
import { command, positive, read } from "../../command.js";
import { eventually } from "../../kit/wait.js";
import { removeUnlessCrashed } from "../crashes.js";
import { OpenLoop, type Period } from "../overload/open-loop.js";
import { percentile } from "../workload/calls.js";
import type { OffenderLoad, OffenderResult, OffenderSetup } from "./offenders.js";

interface Flags {
  readonly tenants: number;
  readonly rate: number;
  readonly seconds: number;
}

interface Row extends OffenderResult {
  readonly name: string;
  readonly others: Period;
}

const HOSTS = 4;
const LIMITS = { maxBytes: 20_000_000, maxCallsPerSecond: 10 };
/** The writer has no rate limit, so it writes equally fast in all periods. Within its limit it keeps 8 MB. */
const WITHIN = { writesPerSecond: 500, keys: 2_000, readsPerSecond: 9 };
const BEYOND = { writesPerSecond: 500, keys: Number.POSITIVE_INFINITY, readsPerSecond: 1_000 };
const GOALS = { readsPerSecondMin: 8, readsPerSecondMax: 12, p99Factor: 2, overshoot: 1.05 };
const SETUP_MS = 120_000;

const flags = read<Flags>(
  command("bench -- tenants", "Many tenants, of which two exceed their limits")
    .option("--tenants <n>", "shards, one for each tenant", positive, 300)
    .option("--rate <n>", "calls per second of the other tenants together, half of them writes", positive, 200)
    .option("--seconds <n>", "length of each period", positive, 15),
  ({ tenants }) => (tenants < 3 ? "--tenants must be at least 3" : undefined),
);

async function createTenants(cluster: LocalCluster): Promise<OffenderSetup & { readonly otherIds: readonly number[] }> {
  await cluster.startBroker();
  await cluster.startMasters(1);
  await cluster.startHosts(HOSTS);
  const { control } = cluster;
  const create = (count: number, options: Parameters<typeof control.createShards>[1]) => {
    const request = { ...options, timeoutMs: CREATE_SHARDS_TIMEOUT_MS };
    return eventually("shards are created", () => control.createShards(count, request), SETUP_MS);
  };
  await eventually("all hosts are up", async () => (await control.status()).hosts.up === HOSTS);
  const [writerId = 0] = await create(1, { key: "writer", app: "kv", maxBytes: LIMITS.maxBytes });
  const [readerId = 0] = await create(1, { key: "reader", app: "slow", maxCallsPerSecond: LIMITS.maxCallsPerSecond });
  const otherIds = await create(flags.tenants - 2, { key: "others", app: "kv" });
  await control.waitForShards([writerId, readerId, ...otherIds], { timeoutMs: SETUP_MS });
  return { addresses: cluster.hosts.map(({ apiAddress }) => apiAddress), writerId, readerId, otherIds };
}

async function measure(cluster: LocalCluster): Promise<Row[]> {
  const { otherIds, ...setup } = await createTenants(cluster);
  const offenders = new Worker(new URL("offenders.js", import.meta.url), { workerData: setup });
  const registry = await ShardRegistry.open(setup.addresses);
  const shards = new ShardClient(registry);
  const clients = otherIds.map((shardId) => new KvClient(shards, shardId));
  const loop = new OpenLoop();
  const call = async (n: number): Promise<unknown> => {
    const kv = clients[Math.floor(Math.random() * clients.length)];
    return await (n % 2 === 0 ? kv?.put("seats", `${n}`) : kv?.get("seats"));
  };
  const period = async (name: string, rates: typeof WITHIN): Promise<Row> => {
    const load: OffenderLoad = { ...rates, durationMs: 1_000 * flags.seconds };
    offenders.postMessage(load);
    const [others, [result]] = await Promise.all([
      loop.offer(flags.rate, load.durationMs, call),
      once(offenders, "message"),
    ]);
    await loop.drain(SETUP_MS);
    return { name, others, ...result };
  };
  try {
    await Promise.all(clients.map((kv) => kv.put("seats", "0", { timeoutMs: SETUP_MS })));
    await period("warm-up", WITHIN);
    const rows = [await period("within the limits", WITHIN), await period("beyond the limits", BEYOND)];
    const leader = (await cluster.control.shard(setup.writerId)).replicas.find(({ isLeader }) => isLeader);
    await cluster.killMasters();
    rows.push(await period("… without masters", BEYOND));
    await cluster.host(leader?.hostId ?? "")?.process.kill();
    return [...rows, await period("… and a killed host", BEYOND)];
  } finally {
    await offenders.terminate();
    shards.close();
    registry.close();
  }
}

const p99Of = ({ others }: Row): number => percentile(others.successMs, 99);
const readRateOf = ({ reads }: Row): number => (1_000 * reads.successMs.length) / reads.durationMs;
const failuresOf = ({ errors }: Period, except = ""): number =>
  Object.entries(errors).reduce((sum, [kind, count]) => sum + (kind === except ? 0 : count), 0);

function missedGoals([within, ...beyond]: readonly Row[]): string[] {
  if (within === undefined) return [];
  const missed = failuresOf(within.others) > 0 ? [`${within.name}: calls of other tenants failed`] : [];
  for (const [at, row] of beyond.entries()) {
    const need = (isMet: boolean, what: string) => isMet || missed.push(`${row.name}: ${what}`);
    need(failuresOf(row.others) === 0, `calls of other tenants failed: ${JSON.stringify(row.others.errors)}`);
    // The last period includes a failover, which is not the fault of a tenant.
    need(at === beyond.length - 1 || p99Of(row) <= GOALS.p99Factor * p99Of(within), "the p99 has more than doubled");
    need(readRateOf(row) >= GOALS.readsPerSecondMin, "the reader gets too few reads");
    need(readRateOf(row) <= GOALS.readsPerSecondMax, "the reader gets too many reads");
    need(failuresOf(row.reads, "DL_ERR_RATE_LIMIT/rejected") === 0, `reads: ${JSON.stringify(row.reads.errors)}`);
    need(row.storedBytes <= GOALS.overshoot * LIMITS.maxBytes, "the writer exceeds its size");
  }
  return missed;
}

const directory = await mkdtemp(join(tmpdir(), "drumline-tenants-"));
const hostFlags = () => ["--app-module", fileURLToPath(new URL("slow-app.js", import.meta.url))];
const cluster = new LocalCluster({ directory, downAfterMs: 30_000, hostFlags });
try {
  const rows = await measure(cluster);
  const cellsOf = (row: Row) => ({
    "others: p50 ms": Number(percentile(row.others.successMs, 50).toFixed(1)),
    "p99 ms": Number(p99Of(row).toFixed(1)),
    failed: failuresOf(row.others),
    "reader: offered/s": Math.round((1_000 * row.reads.sent) / row.reads.durationMs),
    "served/s": Number(readRateOf(row).toFixed(1)),
    "writer: MB": Number((row.storedBytes / 1e6).toFixed(1)),
    rejected: failuresOf(row.writes),
  });
  console.table(Object.fromEntries(rows.map((row) => [row.name, cellsOf(row)])));
  const missed = missedGoals(rows);
  console.log(missed.length === 0 ? "all goals are met" : missed.join("\n"));
  process.exitCode = missed.length === 0 ? 0 : 1;
} finally {
  cluster.kill();
  await cluster.stop();
  removeUnlessCrashed(directory);
}
