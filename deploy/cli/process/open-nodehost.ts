/** Opens a NodeHost with its apps, its ports and its connection to the masters. */

import type { NodeHost, NodeHostOptions } from "../../../nodehost/index.js";
import { isObjectApp } from "../../../nodehost/objects.js";
import { advertisedAddressesOf, listenAddressesOf, type NodeHostConfig } from "../../../shared/config/index.js";
import { type Env, pause } from "../../../shared/env/env.js";
import { OpError } from "../../../shared/errors.js";
import { withPortOf } from "../../../shared/input/host-port.js";
import { omitUndefined } from "../../../shared/input/omit-undefined.js";
import { MASTER_SHARD_ID } from "../../../shared/types/ids.js";
import { openHost, openObjectsPort } from "../../server/host.js";
import { startProcessHttp } from "../../server/http-server.js";
import type { Output } from "../common/output.js";
import { loadApps } from "./apps.js";
import { runHostStartHooks } from "./host-start.js";
import { joinDeployment } from "./join-masters.js";
import { combineErrorHandlers } from "./module-errors.js";
import type { ProcessLifecycle } from "./process-lifecycle.js";
import { createProcessEnv, listenAddressOptionOf } from "./process-setup.js";
import { surviveStrayErrors } from "./stray-errors.js";

/**
 * Fraction of the shutdown timeout that is used for leadership transfers. Any replica that is still a leader after that
 * time steps down.
 */
const HANDOVER_SHARE = 1 / 3;
/** Ticks to wait after leaders stepped down, so that other replicas can take over. */
const HANDOVER_TICKS = 2;

/** The addresses and ids of a host that is ready, as `--json` prints them. */
export interface ReadyHostInfo {
  readonly raftAddress: string;
  readonly apiAddress: string;
  readonly httpAddress: string;
  /** Absent if `objectsPort` is not set. */
  readonly objectsAddress?: string;
  readonly hostId: string;
  readonly deploymentId: number;
  readonly pid: number;
}

/** Options of `openNodeHost`: the settings, output and lifecycle of the process that runs the host. */
export interface OpenNodeHostOptions {
  readonly output: Output;
  readonly values: NodeHostConfig;
  /** True if `values.nats` was configured, and false if it is only the default. */
  readonly hasNats: boolean;
  readonly lifecycle: ProcessLifecycle;
  /** Added to every line of the log. */
  readonly logFields?: object;
  /** Returns a reason why the process is not ready even if its `NodeHost` is, or "" if there is none. */
  readonly notReady?: () => string;
  /** Called once, when all replicas of the host have started and caught up. */
  readonly onCaughtUp?: () => void;
}

/** Opens the NodeHost of a server process, with its apps, its ports and its connection to the masters. */
export async function openNodeHost({
  output,
  values,
  hasNats,
  lifecycle,
  logFields = {},
  notReady,
  onCaughtUp,
}: OpenNodeHostOptions): Promise<ReadyHostInfo> {
  const { env, registry } = createProcessEnv(output, values, logFields);
  const apps = await loadApps(values.apps);
  const addresses = advertisedAddressesOf(values);
  const late: { host?: NodeHost; readiness?: { readonly why: string } } = {};
  // The HTTP server is started first and closed last, so that the process reports "alive" while it recovers and "not
  // ready" while it stops.
  const http = await startProcessHttp(lifecycle, {
    address: listenAddressesOf(values).httpAddress,
    registry,
    onScrape: () => late.host?.writeHealthMetrics(),
    notReady: () =>
      late.host?.getNodeHostInfo({ skipLogInfo: true, skipStateHash: true }).directoryFault ||
      late.readiness?.why ||
      (notReady?.() ?? ""),
  });
  const note = (text: string): void => output.note(text);
  const { bus, deploymentId, onOpen } = await joinDeployment({ values, hasNats, env, note, signal: lifecycle.signal });
  lifecycle.defer(() => bus.close());
  const host = await openHost(values, {
    options: { ...networkOptions(values), dataDir: values.data, apps, env, deploymentId, onFatal: lifecycle.fatal },
    master: { nats: bus, ...(values.controlSignatures && { controlSignatures: values.controlSignatures }) },
    calls: {
      onError: combineErrorHandlers(apps),
      showErrors: process.env["NODE_ENV"] === "development",
      effectsFinishMs: Math.floor(values.shutdownTimeout / 2),
    },
    onOpen: (opened) => {
      late.host = opened;
      const readiness = opened.watchReadiness(() => bus.status().connected);
      late.readiness = readiness;
      void readiness.whenReady.then(onCaughtUp);
      if (apps.some(isObjectApp)) lifecycle.defer(surviveStrayErrors(env, combineErrorHandlers(apps)));
      const timeoutMs = Math.max(1, values.shutdownTimeout * HANDOVER_SHARE);
      lifecycle.defer(() => transferLeadershipsAndClose(opened, env, { rttMs: values.rttMs, timeoutMs }));
    },
  });
  refuseMasterData(host, values.data);
  onOpen();
  const objectsAddress = await openObjectsPort(host, values, (close) => lifecycle.defer(close));
  const objects = objectsAddress === undefined ? {} : { objectsAddress };
  await runHostStartHooks(apps, lifecycle, { host, logger: env.logger, metrics: registry.promRegistry });
  lifecycle.becomeReady();
  const { hostId, raftAddress, apiAddress } = host;
  const httpAddress = addresses.httpAddress === undefined ? "" : withPortOf(addresses.httpAddress, http);
  return { raftAddress, apiAddress, httpAddress, ...objects, hostId, deploymentId, pid: process.pid };
}

/** The line on stdout that announces a ready host: text, or a JSON object with `--json`. */
export function readyLine(json: boolean, host: ReadyHostInfo, fields: object = {}): string {
  if (json) return JSON.stringify({ event: "ready", kind: "nodehost", ...fields, ...host });
  const { raftAddress, apiAddress, httpAddress, hostId, deploymentId } = host;
  const listens = [`raft ${raftAddress}`, apiAddress && `api ${apiAddress}`, httpAddress && `http ${httpAddress}`];
  if (host.objectsAddress !== undefined) listens.push(`objects ${host.objectsAddress}`);
  return `host ${hostId} of deployment ${deploymentId} ready: ${listens.filter(Boolean).join(", ")}`;
}

function networkOptions(values: NodeHostConfig): Omit<NodeHostOptions, "dataDir"> {
  const { raftAddress, apiAddress } = advertisedAddressesOf(values);
  const apiListenAddress = listenAddressesOf(values).apiAddress;
  return {
    raftAddress,
    ...listenAddressOptionOf(values, raftAddress),
    ...omitUndefined({ apiAddress, apiListenAddress, reserved: values.reserved }),
    limits: {
      snapshotSendBytesPerSecond: values.snapshotBandwidth,
      snapshotReceiveBytesPerSecond: values.snapshotBandwidth,
    },
  };
}

/**
 * Closes a host. It transfers its leaderships first, so that clients wait only for a round trip and not for an
 * election.
 */
export async function transferLeadershipsAndClose(
  host: NodeHost,
  env: Env,
  limits: { rttMs: number; timeoutMs: number },
): Promise<void> {
  const { rttMs, timeoutMs } = limits;
  const { moved, steppedDown } = await host.drain({ timeoutMs });
  if (moved + steppedDown > 0) env.logger.info({ moved, steppedDown }, "leaderships handed over");
  if (steppedDown > 0) await pause(env.timers, rttMs * HANDOVER_TICKS);
  await host.close();
}

function refuseMasterData(host: NodeHost, directory: string): void {
  const { logInfo } = host.getNodeHostInfo({ skipStateHash: true });
  if (!logInfo.some(({ shardId }) => shardId === MASTER_SHARD_ID)) return;
  throw new OpError("DL_ERR_HOST_MISMATCH", `${directory} is the directory of a master`);
}
