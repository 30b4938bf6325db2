/**
 * The API ports of the simulated hosts, as far as masters use them to probe silent hosts. They obey network partitions.
 */

import type { SilentHostProbeFunction } from "../../../master/loop/silent-host-prober.js";
import type { LeaderTransferSender } from "../../../master/loop/transfer-fallback.js";
import { ASK_MS, RELAY_MS } from "../../../shared/client/port.js";
import type { Env } from "../../../shared/env/env.js";
import { OpError } from "../../../shared/errors.js";
import { buildHostProbeAnswer } from "../../../shared/types/host-answer.js";
import type { HostId } from "../../../shared/types/ids.js";
import type { SimCluster } from "../hosts/sim-cluster.js";

/** The part of SimSystem that decides who can call whom. */
interface Machines {
  readonly cluster: SimCluster;
  readonly deadSince: ReadonlyMap<number, number>;
  numberOf(hostId: HostId): number;
}

/** Time between two attempts to connect. */
const RETRY_MS = 500;

/** True if machine `from` can call the host on machine `to` now. */
export function answers({ cluster, deadSince }: Machines, from: number, to: number): boolean {
  const [caller, called] = [cluster.machine(from), cluster.machine(to)];
  if (called.host === undefined || deadSince.has(to)) return false;
  return (
    cluster.network.reaches(caller.address, called.address) && cluster.network.reaches(called.address, caller.address)
  );
}

export function askHostFrom(system: Machines, master: number, env: Env): SilentHostProbeFunction {
  return async ({ hostId }, via, signal) => {
    const target = system.numberOf(hostId);
    const relay = via === undefined ? undefined : system.numberOf(via.hostId);
    const isOpen = (): boolean =>
      relay === undefined
        ? answers(system, master, target)
        : answers(system, master, relay) && answers(system, relay, target);
    const endMs = env.now() + ASK_MS + (relay === undefined ? 0 : RELAY_MS);
    while (!signal.aborted) {
      const state = isOpen()
        ? system.cluster.machine(target).host?.getNodeHostInfo({ skipStateHash: true })
        : undefined;
      if (state !== undefined) return buildHostProbeAnswer({ ...state, ...state.identity });
      if (env.now() + RETRY_MS > endMs) break;
      await new Promise<void>((resolve) => env.timers.after(RETRY_MS, resolve));
    }
    throw new OpError("DL_ERR_UNREACHABLE", hostId);
  };
}

export function transferLeadersFrom(system: Machines, master: number): LeaderTransferSender {
  return async ({ hostId }, transfers) => {
    const number = system.numberOf(hostId);
    if (!answers(system, master, number)) throw new OpError("DL_ERR_UNREACHABLE", hostId);
    const host = system.cluster.host(number);
    return await Promise.all(
      transfers.map(({ shardId, replicaId }) =>
        host.syncRequestLeaderTransfer(shardId, replicaId, { timeoutMs: ASK_MS, isPlanned: true }),
      ),
    );
  };
}
