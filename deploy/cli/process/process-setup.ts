/** Common setup of master and NodeHost processes: environment, metrics, bus. */
import { INSECURE_NOTICE } from "../../../shared/access/exposure.js";
import { type Bus, connectNats, type NatsBusOptions } from "../../../shared/bus/index.js";
import type { MasterConfig, NodeHostConfig } from "../../../shared/config/index.js";
import type { Env } from "../../../shared/env/env.js";
import { createRealEnv } from "../../../shared/env/real-env.js";
import { formatHostPort } from "../../../shared/input/host-port.js";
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
  if (settings.insecure && settings.tlsCert === undefined) logger.warn({}, INSECURE_NOTICE);
  return { env: createRealEnv({ logger, metrics: registry }), registry };
}

/** The `Env` (clock, timers, logger and so on) of a master or host process, and the registry of its metrics. */
export interface EnvWithMetricsRegistry {
  readonly env: Env;
  readonly registry: ProcessMetrics;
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
