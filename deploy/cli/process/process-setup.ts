/** Common setup of master and NodeHost processes: environment, metrics, bus. */
import { type Bus, connectNats, type NatsBusOptions } from "../../../shared/bus/index.js";
import { advertisedAddressesOf, type MasterConfig, type NodeHostConfig } from "../../../shared/config/index.js";
import type { Env } from "../../../shared/env/env.js";
import { createRealEnv } from "../../../shared/env/real-env.js";
import { formatHostPort, isLoopback, parseHostPort } from "../../../shared/input/host-port.js";
import { ProcessMetrics } from "../../server/process-metrics.js";
import type { Output } from "../common/output.js";
import { createProcessLogger } from "./logger.js";

/**
 * Creates the `Env` (clock, timers, logger and so on) and the metrics registry of a long-running process. `logFields`
 * are added to every line of its log.
 */
export function createProcessEnv(
  output: Output,
  settings: MasterConfig | NodeHostConfig,
  logFields = {},
): EnvWithMetricsRegistry {
  const registry = new ProcessMetrics();
  const logger = createProcessLogger(output, settings.logLevel).child(logFields);
  const open = unprotectedAddresses(settings);
  if (open.length > 0) {
    const what =
      "anyone who can reach these addresses has full access: there are no certificates (tlsCa, tlsCert, tlsKey)";
    logger.warn({ addresses: open.join(" ") }, what);
  }
  return { env: createRealEnv({ logger, metrics: registry }), registry };
}

/** The `Env` (clock, timers, logger and so on) of a master or host process, and the registry of its metrics. */
export interface EnvWithMetricsRegistry {
  readonly env: Env;
  readonly registry: ProcessMetrics;
}

/** Returns the Raft and gRPC addresses that other machines can reach although no certificates are configured. */
export function unprotectedAddresses(settings: MasterConfig | NodeHostConfig): readonly string[] {
  if (settings.tlsCert !== undefined) return [];
  const { raftAddress, apiAddress } = advertisedAddressesOf(settings);
  const raft = listenAddressOptionOf(settings, raftAddress).listenAddress ?? raftAddress;
  return [raft, apiAddress].filter((address) => address !== undefined).filter((address) => !isLocal(address));
}

function isLocal(address: string): boolean {
  return isLoopback(parseHostPort(address)?.host ?? address);
}

/** Connects to the NATS servers of these settings; see `connectNats`. */
export function connectBus(
  settings: MasterConfig | NodeHostConfig,
  env: Env,
  name: string,
  findServers?: NatsBusOptions["findServers"],
): Bus {
  return connectNats(settings, { servers: settings.nats, findServers, env, name });
}

/**
 * Returns the option `listenAddress`, which combines the setting `listenHost` with the port of `address`. Without
 * `listenHost` the result is empty, and the process binds the address that others use to reach it.
 */
export function listenAddressOptionOf(
  settings: MasterConfig | NodeHostConfig,
  address: string,
): { listenAddress?: string } {
  const { listenHost } = settings;
  if (listenHost === undefined) return {};
  return { listenAddress: formatHostPort(listenHost, address.slice(address.lastIndexOf(":") + 1)) };
}
