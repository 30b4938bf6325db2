/**
 * A whole deployment in one process: a master, a host, and an in-memory message bus between them. The master and the
 * host use the same code and the same files on disk as in a cluster. Every shard has one voter.
 *
 * This file only connects these parts. The process may belong to an application, so this file installs no handlers on
 * `process`, and writes its output only to the logger.
 */

import { startAdminService } from "../../master/api/index.js";
import { deriveDetectorTiming } from "../../master/detect/index.js";
import { checkSchedules, Master, ScheduledJobRunner } from "../../master/loop/index.js";
import { logOrEmitWarning } from "../../nodehost/api/options/warn.js";
import { CleanupStack } from "../../nodehost/host/cleanup-stack.js";
import { type App, type NodeHost, readIdentity, VERSION } from "../../nodehost/index.js";
import { isObjectApp, type ObjectCallsOptions } from "../../nodehost/objects.js";
import { checkLoopbackOnly, SETTINGS_REMEDY } from "../../shared/access/exposure.js";
import type { OwnHost } from "../../shared/access/index.js";
import { createLoopbackBus } from "../../shared/bus/loopback-bus.js";
import type { Bus } from "../../shared/bus/port.js";
import { type Env, type Logger, noMetrics } from "../../shared/env/env.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import { OpError } from "../../shared/errors.js";
import { createRealFiles } from "../../shared/files/real-files.js";
import { withPortOf } from "../../shared/input/host-port.js";
import { newDeploymentId } from "../../shared/types/ids.js";
import type { ObjectStorage } from "../../shared/types/storage.js";
import type { ChangeLogSizeSetting } from "./change-log.js";
import {
  findDeletionByBuild,
  lockServeDirectory,
  masterAndHostDirectoriesOf,
  readServeFile,
  recordFirstStartStep,
  writeServeFile,
} from "./directory.js";
import { openHost, openObjectsPort } from "./host.js";
import {
  applyChangeLogSize,
  collectNewerObjectVersionWarnings,
  directoryFaultOf,
  ensureMainKeyspace,
  untilHostRegisteredOrRefused,
  untilMasterLeads,
  waitForMainKeyspace,
  whyMainKeyspaceIsNotReady,
} from "./main-keyspace.js";
import { MAIN_KEYSPACE_AND_APP, PLACEHOLDER_RAFT_ADDRESS } from "./names.js";
import { createNoNetworkTransportFactory } from "./no-network.js";
import { createInProcessHostConnection } from "./own-host.js";
import {
  isDashboardLocal,
  portAddressesOf,
  SINGLE_PROCESS_PORT_OFFSETS,
  type SingleProcessSettings,
  type SingleProcessSettingsWithDefaults,
  tlsAndTokenOptionsOf,
  withSingleProcessDefaults,
} from "./settings.js";
import type { StartedSingleProcessComponents } from "./single-http.js";
import { prepareSocketDirectory, type UnixSocketAddresses } from "./sockets.js";

/** Timeout of the shutdown. It is longer than the timeouts with which the host and the master close their own parts. */
const CLOSE_LIMIT_MS = 150_000;
/**
 * Interval of a dummy timer that keeps the process alive. It is needed at the beginning of start-up and the end of
 * shutdown, when no socket keeps Node running. The timers of `Env` never keep Node running.
 */
const KEEP_ALIVE_MS = 2 ** 30;
const PORT_MAX = 65_535;

/** What `startSingleProcess` runs. */
export interface SingleProcessOptions {
  readonly settings: SingleProcessSettings;
  /** The apps that the host offers. If an app of objects is named `main`, the keyspace `main` is created for it. */
  readonly apps: readonly App[];
  readonly shards: number | "auto" | undefined;
  readonly storage?: ObjectStorage | undefined;
  readonly changeLog?: ChangeLogSizeSetting | undefined;
  readonly calls: ObjectCallsOptions;
  readonly logger: Logger | undefined;
  readonly onFatal: (error: unknown) => void;
  /** Aborts the start. */
  readonly signal?: AbortSignal;
  /** Called once the host is serving, before the process reports that it is ready. If it rejects, the start fails. */
  readonly onHostOpen?: (host: NodeHost, env: Env) => Promise<void>;
  /** If true, the start fails when no shard of the keyspace can answer. */
  readonly needsObjects?: boolean;
}

/** Where a deployment in one process listens. An undefined address means that the port is not opened. */
export interface SingleAddresses {
  /** The host's gRPC API, for `connect`: `host:port`, or a private socket (`unix:/path`) if `ports` is not set. */
  readonly api: string;
  /** The master's gRPC API, for `MasterClient` and `--master`: `host:port`, or a private socket. */
  readonly admin: string;
  /** `host:port` of health checks, metrics and the dashboard. */
  readonly http: string | undefined;
  /** `host:port` at which objects are called over HTTP. */
  readonly objects: string | undefined;
}

/** A deployment that runs in this process. */
export interface SingleProcessDeployment {
  readonly addresses: SingleAddresses;
  readonly deploymentId: number;
  readonly hostId: string;
  readonly env: Env;
  /** An in-memory connection to the host, for a client in this process. Undefined if certificates are configured. */
  readonly ownHost: OwnHost | undefined;
  /** Tells the host that the object definitions have changed. Call it after each such change. */
  readonly redefine: () => void;
  /** Stops the deployment. Idempotent. */
  close(): Promise<void>;
}

interface Context {
  readonly options: SingleProcessOptions;
  readonly settings: SingleProcessSettingsWithDefaults;
  readonly env: Env;
  readonly bus: Bus;
  readonly deploymentId: number;
  readonly sockets: UnixSocketAddresses;
  readonly cleanup: CleanupStack;
  readonly started: StartedSingleProcessComponents;
}

/**
 * Starts a single-process deployment. Resolves when the shards of the keyspace answer. If it rejects, everything is
 * closed again.
 */
export async function startSingleProcess(options: SingleProcessOptions): Promise<SingleProcessDeployment> {
  const settings = withSingleProcessDefaults(options.settings);
  const env = createRealEnv(options.logger === undefined ? {} : { logger: options.logger });
  await checkSingleProcessSettings(settings);
  const danger = findDeletionByBuild(settings.data);
  if (danger !== undefined) {
    if ((await readServeFile(settings.data)) === undefined) throw new OpError("DL_ERR_INVALID_CONFIG", danger);
    logOrEmitWarning(env.logger, {}, `${danger}, and move the directory there`);
  }
  const cleanup = new CleanupStack();
  const started: StartedSingleProcessComponents = { notReady: () => "starting" };
  const keepAlive = setInterval(() => {}, KEEP_ALIVE_MS);
  let closing: Promise<void> | undefined;
  const close = (): Promise<void> => {
    started.notReady = () => "stopping";
    closing ??= cleanup.run(env, CLOSE_LIMIT_MS).finally(() => clearInterval(keepAlive));
    return closing;
  };
  try {
    const lock = await lockServeDirectory(settings.data);
    cleanup.last("lock", () => lock.release());
    const deploymentId = await deploymentOf(settings, env);
    const sockets = await prepareSocketDirectory(settings.data);
    cleanup.add("sockets", sockets.remove);
    const bus = createLoopbackBus(env);
    cleanup.add("bus", () => bus.close());
    return { ...(await startParts({ options, settings, env, bus, deploymentId, sockets, cleanup, started })), close };
  } catch (error) {
    await close().catch(() => {});
    throw error;
  }
}

/** Rejects with DL_ERR_INVALID_CONFIG if `startSingleProcess` would refuse these settings. */
export async function checkSingleProcessSettings(settings: SingleProcessSettingsWithDefaults): Promise<void> {
  checkSchedules({ ...settings });
  const { ports = 0 } = settings;
  if (ports + SINGLE_PROCESS_PORT_OFFSETS.admin > PORT_MAX) {
    throw new OpError(
      "DL_ERR_INVALID_CONFIG",
      `ports is ${ports}, expected at most ${PORT_MAX - SINGLE_PROCESS_PORT_OFFSETS.admin}`,
    );
  }
  if (settings.insecure === true || tlsAndTokenOptionsOf(settings) !== undefined) return;
  const listening = (["api", "admin", "objects"] as const).map((name) => portAddressesOf(settings, name)?.listen);
  await checkLoopbackOnly(listening, SETTINGS_REMEDY);
}

/** Reads the id of the deployment. In a new directory, creates the deployment by storing its id in serve.json. */
async function deploymentOf(
  { data, deploymentId: wanted }: SingleProcessSettingsWithDefaults,
  { random }: Env,
): Promise<number> {
  const paths = masterAndHostDirectoriesOf(data);
  const file = await readServeFile(data);
  if (file?.mode === "cluster") {
    const what = `${data} belongs to a deployment of several machines: start it with drumline serve and its drumline.yaml`;
    throw new OpError("DL_ERR_INVALID_CONFIG", what);
  }
  const master = await readIdentity(createRealFiles(), paths.master);
  const host = await readIdentity(createRealFiles(), paths.host);
  // The host's data exists, but the master's data is gone. Refuse to start, because a new, empty master would not know
  // the host's replicas, and would delete them.
  if (host !== undefined && master === undefined && file?.hadMaster !== false) {
    throw new OpError("DL_ERR_DATA_LOST", `${paths.master} is gone: put it back, or restore a backup`);
  }
  if (file === undefined && master !== undefined) {
    const what = `${data} has a master's directory, but no serve.json: it was not made by serve or open, or lost the file`;
    throw new OpError("DL_ERR_INVALID_CONFIG", what);
  }
  const deploymentId = file?.deploymentId ?? wanted ?? newDeploymentId(random);
  if (wanted !== undefined && wanted !== deploymentId) {
    throw new OpError(
      "DL_ERR_DEPLOYMENT_MISMATCH",
      `${data} belongs to deployment ${deploymentId}, expected ${wanted}`,
    );
  }
  if (master === undefined) await writeServeFile(data, { deploymentId, mode: "single" });
  return deploymentId;
}

async function startParts(plain: Context): Promise<Omit<SingleProcessDeployment, "close">> {
  const { options, settings, deploymentId, sockets, started } = plain;
  const { signal = new AbortController().signal } = options;
  const { http, env } = await openHttp(plain);
  const context = { ...plain, env };
  const leading = openMaster(context).then(async (opened) => {
    await untilMasterLeads(opened.master, signal);
    await recordFirstStartStep(settings.data, "hadMaster");
    return opened;
  });
  // The master and the host open their logs concurrently. The host sends its first report only after `leading` has
  // resolved, because only a leading master answers reports.
  const opening = openOwnHost(context, leading);
  await Promise.allSettled([leading, opening]);
  const [{ master, admin }, host] = [await leading, await opening];
  const problems: string[] = [];
  const starting = { master, host, data: settings.data, signal, warn: (text: string) => void problems.push(text) };
  await untilHostRegisteredOrRefused(starting);
  const hasObjects = options.apps.some((app) => app.name === MAIN_KEYSPACE_AND_APP && isObjectApp(app));
  if (hasObjects) await ensureMainKeyspace(starting, sockets.master, options);
  else if (master.store.view().keyspaces.has(MAIN_KEYSPACE_AND_APP))
    problems.push(`keyspace ${MAIN_KEYSPACE_AND_APP} stays stopped without its module`);
  const answering = hasObjects ? await waitForMainKeyspace(starting) : 0;
  if (answering === 0 && options.needsObjects === true) {
    const next = "drumline serve can still start on this directory, so that you can run the commands that repair it";
    throw new OpError("DL_ERR_SHARD_NOT_READY", [...problems, next].join("; "));
  }
  if (answering > 0 && options.changeLog !== undefined) await applyChangeLogSize(starting, options.changeLog);
  for (const text of [...problems, ...collectNewerObjectVersionWarnings(starting)])
    logOrEmitWarning(env.logger, {}, text);
  const objects = await openObjectsPort(host, settings, (close) => plain.cleanup.add("port of objects", close));
  await options.onHostOpen?.(host, env);
  const readiness = host.watchReadiness();
  started.notReady = () =>
    directoryFaultOf(host) ||
    (problems.length === 0 ? "" : readiness.why || (hasObjects ? whyMainKeyspaceIsNotReady(starting) : ""));
  const { backupDir: directory, backupSchedule: expression, backupKeep: keep, scrubSchedule: scrub } = settings;
  const backup = directory === undefined ? undefined : { directory, expression, keep, mastersOnly: false };
  const schedules = new ScheduledJobRunner(env, master, { backup, scrub, balance: undefined });
  plain.cleanup.add("schedules", async () => schedules.close());
  const addresses = { api: host.apiAddress, admin, http, objects };
  const redefine = (): void => host.objects?.redefine?.();
  return { addresses, deploymentId, hostId: host.hostId, env, ownHost: createInProcessHostConnection(host), redefine };
}

/**
 * Opens the HTTP port. It is opened first and closed last, so that liveness checks succeed while the process loads its
 * data.
 */
async function openHttp({ settings, env, cleanup, started }: Context): Promise<{ http: string | undefined; env: Env }> {
  const port = portAddressesOf(settings, "http");
  if (port === undefined) return { http: undefined, env };
  const { startSingleProcessHttp } = await import("./single-http.js");
  const [server, measured] = await startSingleProcessHttp(
    { ...port, isDashboardLocal: isDashboardLocal(settings) },
    env,
    started,
  );
  cleanup.add("HTTP port", server.close);
  return { http: withPortOf(port.address, server.address), env: measured };
}

async function openMaster(context: Context): Promise<{ master: Master; admin: string }> {
  const { options, settings, env, bus, deploymentId, sockets, cleanup, started } = context;
  const security = tlsAndTokenOptionsOf(settings);
  const member = { replicaId: 1, raftAddress: PLACEHOLDER_RAFT_ADDRESS, apiAddress: sockets.master };
  const master = await Master.open({
    env,
    bus,
    deploymentId,
    raftAddress: PLACEHOLDER_RAFT_ADDRESS,
    members: [member],
    isAlone: true,
    backupDir: settings.backupDir,
    dataDir: masterAndHostDirectoriesOf(settings.data).master,
    timing: deriveDetectorTiming(settings.downAfter),
    rttMs: settings.rttMs,
    dataCheckIntervalMs: settings.dataCheckInterval,
    onFatal: options.onFatal,
    mutualTls: security?.mutualTls,
    // Disable the metrics of shard 0, because they have the same names as the host's metrics.
    host: { factories: { transport: createNoNetworkTransportFactory() }, metrics: noMetrics },
  });
  started.master = master;
  cleanup.add("master", () => master.close());
  const { electionTicks, heartbeatTicks, snapshotEntries, compactionOverhead } = settings;
  const api = {
    env,
    master,
    version: VERSION,
    settings: { electionTicks, heartbeatTicks, snapshotEntries, compactionOverhead },
    backupDir: settings.backupDir,
  };
  started.admin = await startAdminService({ ...api, address: sockets.master });
  cleanup.add("admin socket", started.admin.close);
  const port = portAddressesOf(settings, "admin");
  if (port !== undefined) {
    const service = await startAdminService({ ...api, address: port.listen, security, insecure: settings.insecure });
    cleanup.add("admin port", service.close);
    // If the setting `ports` is 0, the system chooses the port, so the address is known only now.
    member.apiAddress = withPortOf(port.address, service.address);
  }
  return { master, admin: member.apiAddress };
}

function openOwnHost(context: Context, leading: Promise<unknown>): Promise<NodeHost> {
  const { options, settings, env, bus, deploymentId, sockets, cleanup, started } = context;
  const port = portAddressesOf(settings, "api");
  return openHost(settings, {
    options: {
      env,
      deploymentId,
      dataDir: masterAndHostDirectoriesOf(settings.data).host,
      raftAddress: PLACEHOLDER_RAFT_ADDRESS,
      factories: { transport: createNoNetworkTransportFactory(leading) },
      apiAddress: port?.address ?? sockets.host,
      ...(port === undefined ? {} : { apiListenAddress: port.listen }),
      apps: options.apps,
      onFatal: options.onFatal,
    },
    master: { nats: bus },
    calls: options.calls,
    onOpen: (host) => {
      started.host = host;
      cleanup.add("host", () => host.close());
    },
  });
}
