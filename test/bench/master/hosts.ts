/**
 * A process that simulates a share of the hosts. It reports the first requests for the replicas of a dead host to its
 * parent, because they show when the masters' plan takes effect.
 */

import { createNatsBus } from "../../../shared/bus/index.js";
import { deriveControlPlaneTiming } from "../../../shared/config/timing.js";
import { createRealEnv } from "../../../shared/env/real-env.js";
import type { HostRequest } from "../../../shared/types/host-request.js";
import type { ShardId } from "../../../shared/types/ids.js";
import { hostsOf, type Size } from "./layout.js";
import { SimHost } from "./sim-host.js";

export interface FeederOptions {
  readonly size: Size;
  /** This process simulates every `of`-th host, beginning with `part`. */
  readonly part: number;
  readonly of: number;
  readonly nats: string;
  readonly downAfterMs: number;
}

export interface Death {
  readonly host: number;
}

/** Messages to the parent. Times are of the machine's clock. */
export type FeederNews =
  | { readonly event: "ready" }
  /** `lastReportMs`: the time at which the dead host sent its last report. */
  | { readonly event: "died"; readonly lastReportMs: number }
  | { readonly event: "request"; readonly atMs: number; readonly shardId: ShardId };

const HOSTS_PER_CONNECTION = 50;

async function main(options: FeederOptions): Promise<void> {
  const { size, part, of, nats, downAfterMs } = options;
  const env = createRealEnv();
  const { reportIntervalMs, peerEvidenceMs } = deriveControlPlaneTiming(downAfterMs);
  const dead = new Map<number, number>();
  const shardsOf = new Map<number, ShardId[]>();
  for (let host = part; host < size.hosts; host += of) shardsOf.set(host, []);
  for (let shardId = 1; shardId <= size.shards; shardId++) {
    for (const host of hostsOf(size, shardId)) shardsOf.get(host)?.push(shardId);
  }
  const connections = Math.ceil(shardsOf.size / HOSTS_PER_CONNECTION);
  const buses = Array.from({ length: connections }, (_, i) => {
    return createNatsBus({ servers: [nats], env, name: `hosts-${part}-${i}` });
  });
  await Promise.all(buses.map((bus) => bus.ready({ timeoutMs: 30_000 })));
  const asked = new Set<ShardId>();
  const simulated = new Map<number, SimHost>();
  for (const [host, shardIds] of shardsOf) {
    const bus = buses[simulated.size % connections] ?? fail();
    const onRequest = ({ shardId, action }: HostRequest): void => {
      // The balancer moves leaders at any time, so a transfer does not show that a repair has begun.
      if (dead.size === 0 || action.kind === "transferLeader" || asked.has(shardId)) return;
      asked.add(shardId);
      tell({ event: "request", atMs: Date.now(), shardId });
    };
    const times = { reportIntervalMs, peerEvidenceMs };
    simulated.set(host, new SimHost({ env, bus, size, host, shardIds, dead, onRequest, ...times }));
  }
  process.on("message", ({ host }: Death) => {
    dead.set(host, env.now());
    const own = simulated.get(host);
    if (own !== undefined) tell({ event: "died", lastReportMs: own.die() });
  });
  // Spreads the first reports over an interval, as with hosts that are started independently.
  for (const [i, host] of [...simulated.values()].entries()) {
    setTimeout(() => host.start(), (reportIntervalMs * i) / simulated.size);
  }
  tell({ event: "ready" });
}

function tell(news: FeederNews): void {
  process.send?.(news);
}

function fail(): never {
  throw new Error("no connection");
}

process.on("disconnect", () => process.exit());
await main(JSON.parse(process.argv[2] ?? "{}") as FeederOptions);
