/** Puts of a `KvClient` with default arguments, to one `kv` shard on three hosts. */
import { eventually } from "../../kit/wait.js";
import { exportOf } from "../accounts/drumline-driver.js";
import { usageOf } from "../accounts/usage.js";
import { burst, type Call, callFor, throughput } from "../workload/calls.js";
import { type DeployOptions, deploy, LONG_TIMEOUT, type Site } from "../workload/deployment.js";
import type { Turn } from "./figures.js";

const KEYS = 10_000;
const VALUE = "v".repeat(100);

async function putTurn(
  site: Site,
  options: DeployOptions,
  run: (put: Call) => ReturnType<typeof burst>,
): Promise<Turn> {
  const { cluster, addresses } = await deploy(site, options);
  const shardId = await eventually("the shard", () => cluster.control.createShard({ app: "kv", key: "pairs" }));
  await cluster.control.waitForShards([shardId], LONG_TIMEOUT);
  const clients: typeof import("../../../shared/client/index.js") = await import(
    exportOf(site.home, "drumline/client")
  );
  const { KvClient }: typeof import("../../../nodehost/kv.js") = await import(exportOf(site.home, "drumline/kv"));
  const registry = await clients.ShardRegistry.open(addresses);
  await registry.waitFor({ app: "kv" }, LONG_TIMEOUT);
  const kv = new KvClient(new clients.ShardClient(registry), shardId);
  const cpuMs = (): number => usageOf([...cluster.pids, process.pid]).cpuMs;
  return async () => {
    const beforeMs = cpuMs();
    const outcome = await run((number) => kv.put(`k${number % KEYS}`, VALUE));
    const kvCpuUs = (1_000 * (cpuMs() - beforeMs)) / Math.max(1, outcome.succeeded);
    return { kvPerSecond: throughput(outcome), kvCpuUs, failed: outcome.failed };
  };
}

export function kvWrites(site: Site): Promise<Turn> {
  return putTurn(site, {}, (put) => callFor(256, 400, put));
}

export function kvBurst(site: Site): Promise<Turn> {
  return putTurn(site, {}, (put) => burst(20_000, put));
}

export function kvDistantWrites(site: Site): Promise<Turn> {
  return putTurn(site, { roundTripMs: 60 }, (put) => callFor(2_048, 1_500, put));
}
