/** Measures what clients notice of a rolling restart: each host stops in order when the previous one has caught up. */

import { sleep } from "../../../shared/env/real-env.js";
import type { Clients } from "./clients.js";
import { caughtUp, type Deployment, type RepairBench } from "./run.js";

export interface RestartFigures {
  readonly restartedMs: number;
  readonly p99BeforeMs: number;
  readonly p90RestartMs: number;
  readonly p99RestartMs: number;
  /** Number of writes that were never acknowledged. */
  readonly failed: number;
}

export async function restartAll(
  { note, quietMs }: RepairBench,
  { cluster, infos }: Deployment,
  clients: Clients,
): Promise<RestartFigures> {
  clients.start();
  await sleep(quietMs);
  clients.takeLatency();
  await sleep(quietMs);
  const before = clients.takeLatency();
  const beganMs = performance.now();
  for (const host of cluster.hosts) {
    note(`restarting ${host.name}`);
    await host.process.stop();
    await cluster.restartHost(host);
    await caughtUp(clients.shardIds, infos);
  }
  const during = clients.takeLatency();
  return {
    restartedMs: performance.now() - beganMs,
    p99BeforeMs: before.getValueAtPercentile(99) / 1_000,
    p90RestartMs: during.getValueAtPercentile(90) / 1_000,
    p99RestartMs: during.getValueAtPercentile(99) / 1_000,
    failed: clients.failed,
  };
}
