/** Opens a NodeHost with its apps, its ports and its connection to the masters. */
import { type App, NodeHost, type NodeHostOptions } from "../../../nodehost/index.js";
import { isObjectApp, objectCalls, serveObjects } from "../../../nodehost/objects.js";
import type { Bus } from "../../../shared/bus/index.js";
import { hostPortText, withPortOf } from "../../../shared/codec/host-port.js";
import {
  addressesOf,
  deriveControlTiming,
  listenAddressesOf,
  type NodeHostConfig,
} from "../../../shared/config/index.js";
import type { Env } from "../../../shared/env/env.js";
import { OpError } from "../../../shared/errors.js";
import { MASTER_SHARD } from "../../../shared/types/ids.js";
import { startHttp } from "../../server/http-server.js";
import { securityOf } from "../common/access.js";
import type { Output } from "../common/output.js";
import { loadApps } from "./apps.js";
import { joinMasters } from "./join-masters.js";
import type { ProcessLife } from "./process-life.js";
import { listenOption, processEnv } from "./process-setup.js";
import { surviveStrayErrors } from "./stray-errors.js";

/** Fraction of the shutdown timeout for moving leaderships. Leaders that are left then step down. */
const HANDOVER_SHARE = 1 / 3;
/** Ticks to wait after leaders stepped down, so that others can take over. */
const HANDOVER_TICKS = 2;

/** Facts of a host that is ready, as `--json` prints them. */
export interface ReadyHost {
  readonly raftAddress: string;
  readonly apiAddress: string;
  readonly httpAddress: string;
  /** Absent without `objectsPort`. */
  readonly objectsAddress?: string;
  readonly hostId: string;
  readonly deploymentId: number;
  readonly pid: number;
}

export interface HostProcess {
  readonly output: Output;
  readonly values: NodeHostConfig;
  /** False if `values.nats` is only the default. */
  readonly hasNats: boolean;
  readonly life: ProcessLife;
  /** Added to every line of the log. */
  readonly logFields?: object;
  /** Why the process is not ready although its host is; empty = it is ready. */
  readonly notReady?: () => string;
  /** Called once, when all replicas of the host have started and caught up. */
  readonly onCaughtUp?: () => void;
}

export async function openNodeHost({
  output,
  values,
  hasNats,
  life,
  logFields = {},
  notReady,
  onCaughtUp,
}: HostProcess): Promise<ReadyHost> {
  const { env, registry } = processEnv(output, values, logFields);
  const apps = await loadApps(values.apps);
  const addresses = addressesOf(values);
  const late: { host?: NodeHost; readiness?: { readonly why: string } } = {};
  // Started first and closed last, so that the process reports "alive" while it recovers and "not ready" while it
  // stops.
  const http = await startHttp(life, {
    address: listenAddressesOf(values).httpAddress,
    registry,
    onScrape: () => late.host?.writeHealthMetrics(),
    notReady: () =>
      late.host?.getNodeHostInfo({ skipLogInfo: true, skipStateHash: true }).directoryFault ||
      late.readiness?.why ||
      (notReady?.() ?? ""),
  });
  const note = (text: string): void => output.note(text);
  const { bus, deploymentId, onOpen } = await joinMasters({ values, hasNats, env, note, signal: life.signal });
  life.defer(() => bus.close());
  const host = await NodeHost.open(hostOptions(values, { apps, bus, env, deploymentId, onFatal: life.fatal }));
  late.host = host;
  const readiness = host.watchReadiness();
  late.readiness = readiness;
  void readiness.whenReady.then(onCaughtUp);
  if (apps.some(isObjectApp)) life.defer(surviveStrayErrors(env));
  objectCalls(host, {
    showErrors: process.env["NODE_ENV"] === "development",
    showKeys: values.objectsShowKeys,
    effectsMax: values.objectsEffects,
    effectsEachMax: values.objectsEffectsEach,
    effectsFinishMs: Math.floor(values.shutdownTimeout / 2),
  });
  const timeoutMs = Math.max(1, values.shutdownTimeout * HANDOVER_SHARE);
  life.defer(() => closeHost(host, env, { rttMs: values.rttMs, timeoutMs }));
  refuseMasterData(host, values.data);
  onOpen();
  const objects = await startObjectsPort(host, values, life);
  life.becomeReady();
  const { hostId, raftAddress, apiAddress } = host;
  const httpAddress = addresses.httpAddress === undefined ? "" : withPortOf(addresses.httpAddress, http);
  return { raftAddress, apiAddress, httpAddress, ...objects, hostId, deploymentId, pid: process.pid };
}

async function startObjectsPort(
  host: NodeHost,
  values: NodeHostConfig,
  life: ProcessLife,
): Promise<Pick<ReadyHost, "objectsAddress">> {
  const { objectsPort, objectsHosts: hosts, objectsOrigins: origins, listenHost = values.host } = values;
  if (objectsPort === undefined) return {};
  const server = await serveObjects(host, { address: hostPortText(listenHost, objectsPort), hosts, origins });
  life.defer(() => server.close());
  return { objectsAddress: withPortOf(hostPortText(values.host, objectsPort), server.address) };
}

/** The line on stdout that announces a ready host: text, or a JSON object with `--json`. */
export function readyLine(json: boolean, host: ReadyHost, fields: object = {}): string {
  if (json) return JSON.stringify({ event: "ready", kind: "nodehost", ...fields, ...host });
  const { raftAddress, apiAddress, httpAddress, hostId, deploymentId } = host;
  const listens = [`raft ${raftAddress}`, apiAddress && `api ${apiAddress}`, httpAddress && `http ${httpAddress}`];
  if (host.objectsAddress !== undefined) listens.push(`objects ${host.objectsAddress}`);
  return `host ${hostId} of deployment ${deploymentId} ready: ${listens.filter(Boolean).join(", ")}`;
}

interface HostParts {
  readonly apps: readonly App[];
  readonly bus: Bus;
  readonly env: Env;
  readonly deploymentId: number;
  readonly onFatal: (error: unknown) => void;
}

function hostOptions(values: NodeHostConfig, parts: HostParts): NodeHostOptions {
  const { bus, ...rest } = parts;
  const { data: dataDir, walDir, hostId, region, labels, rttMs, controlSignatures } = values;
  const { raftAddress, apiAddress } = addressesOf(values);
  const apiListenAddress = listenAddressesOf(values).apiAddress;
  const { reportIntervalMs, peerEvidenceMs } = deriveControlTiming(values.downAfter);
  return {
    ...rest,
    raftAddress,
    ...listenOption(values, raftAddress),
    ...securityOf(values),
    dataDir,
    rttMs,
    labels,
    limits: {
      snapshotSendBytesPerSecond: values.snapshotBandwidth,
      snapshotReceiveBytesPerSecond: values.snapshotBandwidth,
    },
    master: { nats: bus, reportIntervalMs, peerSilenceMs: peerEvidenceMs, controlSignatures },
    ...(walDir === undefined ? {} : { walDir }),
    ...(hostId === undefined ? {} : { hostId }),
    sessionTimeoutMs: values.sessionTimeout ?? 0,
    ...(region === undefined ? {} : { region }),
    ...(apiAddress === undefined ? {} : { apiAddress }),
    ...(apiListenAddress === undefined ? {} : { apiListenAddress }),
  };
}

/** Moves leaderships away first, so that clients wait for a round trip and not for an election. */
async function closeHost(host: NodeHost, env: Env, limits: { rttMs: number; timeoutMs: number }): Promise<void> {
  const { rttMs, timeoutMs } = limits;
  const { moved, steppedDown } = await host.drain({ timeoutMs });
  if (moved + steppedDown > 0) env.logger.info({ moved, steppedDown }, "leaderships handed over");
  if (steppedDown > 0) await new Promise<void>((resolve) => env.timers.after(rttMs * HANDOVER_TICKS, resolve));
  await host.close();
}

function refuseMasterData(host: NodeHost, directory: string): void {
  const { logInfo } = host.getNodeHostInfo();
  if (!logInfo.some(({ shardId }) => shardId === MASTER_SHARD)) return;
  throw new OpError("DL_ERR_HOST_MISMATCH", `${directory} is the directory of a master`);
}
