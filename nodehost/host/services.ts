/**
 * Starts the optional services of a NodeHost: the gRPC API, and the agent that reports to the masters. At start, this
 * module also restarts every replica whose data and app are on this host. These restarts need no master.
 */

import { Guard, INSECURE_NOTICE } from "../../shared/access/index.js";
import { ExpiryWatch } from "../../shared/access/tls/index.js";
import type { Env } from "../../shared/env/env.js";
import type { TextMetrics } from "../../shared/env/text-metrics.js";
import { errorText } from "../../shared/errors.js";
import type { Files } from "../../shared/files/port.js";
import { withPortOf } from "../../shared/input/host-port.js";
import type { NodeHostInfo } from "../../shared/types/host-report.js";
import type { ReplicaId, ShardId } from "../../shared/types/ids.js";
import { appNameForStorage, CREATE_DISK_STATE_MACHINE } from "../../shared/types/storage.js";
import { AncestryStore } from "../agent/ancestry-store.js";
import { DiskSpaceMeter } from "../agent/disk-space-meter.js";
import { waitForDeploymentId } from "../agent/find-deployment.js";
import { HostAgent } from "../agent/host-agent.js";
import { LimitStore } from "../agent/limit-store.js";
import { LoadMeter } from "../agent/load-meter.js";
import { MachineSizes } from "../agent/machine-sizes.js";
import { connectMasters } from "../agent/master-bus.js";
import { MemberLags } from "../agent/member-lags.js";
import { buildHostReport } from "../agent/report.js";
import { ReportTiming } from "../agent/report-timing.js";
import { RequestExecutor } from "../agent/request-executor.js";
import { ShardLoadMeter } from "../agent/shard-loads.js";
import type { HostCalls } from "../api/host-calls.js";
import { collectReplicaInfo, findSilentPeersForReport } from "../api/observing/info.js";
import type { CallOptions } from "../api/options/call-options.js";
import type { IMasterClient, MasterClientHost } from "../api/options/imaster-client.js";
import type { MasterLink } from "../api/options/options.js";
import { logOrEmitWarning } from "../api/options/warn.js";
import type { Parts } from "../api/parts/parts.js";
import { sleepUnlessCanceled } from "../api/requests/waiting.js";
import { RegistryFeed } from "../background/registry-feed.js";
import { MachineDirectories } from "../datadir/machine-directories.js";
import type { DirectoryRefusal, Engine } from "../engine/index.js";
import { type GrpcService, startNodeHostService } from "../grpc/grpc-service.js";
import type { LogDb } from "../logdb/port.js";
import { REFUSED_DATA_DIRECTORY_ADVICE } from "../peers/message-filter.js";
import type { PeerContacts } from "../peers/peer-contacts.js";
import type { App } from "../rsm/index.js";

/** The parts of an opened host that `startHostServices` needs. */
export interface HostServicesContext {
  readonly host: HostCalls;
  readonly env: Env;
  readonly files: Files;
  readonly logDb: LogDb;
  readonly metrics: Pick<TextMetrics, "totals">;
  readonly engine: Pick<
    Engine,
    "gaps" | "limits" | "replica" | "replicas" | "hosts" | "setSnapshotRate" | "whileOpening"
  >;
  readonly refuse: (refusal: DirectoryRefusal) => void;
  readonly contacts: PeerContacts;
  readonly takeDeployment: Parts["takeDeployment"];
  /**
   * Resolves when every restarted replica has finished waiting for its identity check: its peers have answered, or
   * could not be asked. The check asks the peers whether this host's data is out of date. For example, a peer may know
   * that this data directory is an old copy, or that one of these replicas has run on another one.
   */
  readonly asked: () => Promise<void>;
}

/** The running services of a host: its gRPC API and its reports to the masters, if they are configured. */
export interface HostServices {
  /** Address of the gRPC API with the port that is actually bound, "" if there is none. */
  readonly apiAddress: string;
  readonly serveLocal: GrpcService["serveLocal"];
  /**
   * For each shard whose replica failed to restart when the host opened, the reason for the failure. Replicas that are
   * no longer members of their shard are left out.
   */
  readonly startFailures: ReadonlyMap<ShardId, string>;
  /** Sends a report to the masters now, if the host has masters. */
  report(): void;
  close(): Promise<void>;
}

/**
 * Timeout for reading one page of the masters' registry of shards and hosts. It is short, because a client is waiting
 * and the masters may be down.
 */
const REGISTRY_PAGE_MS = 1_000;
/**
 * How many replicas restart at a time when the host opens. A restart waits for the disk. After a crash, a replica that
 * stores its state in LMDB also waits for the child process that checks its file.
 */
const CONCURRENT_RESTARTS = 4;

/** Restarts the host's replicas, then starts its gRPC API and its reports to the masters, if they are configured. */
export async function startHostServices(context: HostServicesContext): Promise<HostServices> {
  const { host, env, files } = context;
  const { options } = host;
  const apps = appsByName(options.apps ?? []);
  const limits = await openLimits(context);
  const ancestry = new AncestryStore({ env, files, dataDir: options.dataDir });
  if (options.master !== undefined) await ancestry.open();
  const startFailures = await context.engine.whileOpening(() => restartAll(context, apps));
  const meter = new LoadMeter(env, context.logDb, () => context.metrics.totals("drumline_propose_ms"));
  // The masters place the gaps of replicas on their own clock with the help of the uptime, so both have one origin.
  const openedMs = context.engine.gaps.originMs;
  const disk = new DiskSpaceMeter(files, options);
  const sizes = new MachineSizes(new MachineDirectories(files, options.dataDir));
  context.engine.limits.directoryBytesOf = (replica) => sizes.of(replica);
  const loads = new ShardLoadMeter({ env, replicas: () => context.engine.replicas(), sizes, heap: host.capacity.heap });
  if (options.apiAddress !== undefined || options.master !== undefined) meter.start();
  const registry = new RegistryFeed(env);
  if (options.master !== undefined) host.registry = registry;
  void registry.follow(host.leaderUpdates());
  const undo: (() => Promise<void>)[] = [async () => meter.stop(), () => limits.close(), () => ancestry.close()];
  const close = async (): Promise<void> => {
    // Closes all services, even if one of them fails. The caller gets the first error.
    const results = await Promise.allSettled(undo.reverse().map((step) => step()));
    for (const result of results) if (result.status === "rejected") throw result.reason;
  };
  try {
    const expiry = options.mutualTls && new ExpiryWatch(options.mutualTls, env);
    undo.push(async () => expiry?.close());
    let apiAddress = "";
    let service: GrpcService | undefined;
    let guard: Guard | undefined;
    if (options.apiAddress !== undefined) {
      const { mutualTls, tokenFile } = options;
      guard = mutualTls === undefined ? undefined : new Guard({ mutualTls, tokenFile, env });
      undo.push(async () => guard?.close());
      const info = (): Promise<NodeHostInfo> =>
        buildHostReport(host, { env, disk, meter, loads, openedMs, apiAddress, apps });
      const address = options.apiListenAddress ?? options.apiAddress;
      service = await startNodeHostService({ host, address, env, apps, info, registry, ancestry, guard });
      undo.push(service.close, async () => registry.close());
      apiAddress = withPortOf(options.apiAddress, service.address);
    }
    const { master } = options;
    const reporter: Reporter = { agent: undefined };
    if (master !== undefined) {
      const notice = options.insecure === true && options.mutualTls === undefined ? INSECURE_NOTICE : undefined;
      const warnings = (): string[] =>
        [expiry?.refusal, guard?.tokenRefusal, notice].filter((warning) => warning !== undefined);
      const parts = { apps, apiAddress, openedMs, meter, loads, disk, registry, reporter, expiry, warnings, limits };
      undo.push(await runAgent(context, () => startAgent(context, master, { ...parts, ancestry })));
      void reportElections(host, reporter);
      context.engine.gaps.onEnded = host.onReportDue = () => reporter.agent?.onElected();
    }
    return { apiAddress, serveLocal: service?.serveLocal, startFailures, report: () => reporter.agent?.poke(), close };
  } catch (error) {
    await close();
    throw error;
  }
}

/** Must be called before any replica starts. A host without masters ignores stored limits, because nobody could lift them. */
async function openLimits({ host, env, files, engine }: HostServicesContext): Promise<LimitStore> {
  const { dataDir, master } = host.options;
  const limits = new LimitStore({ env, files, dataDir, enforce: (rows) => engine.limits.assign(rows) });
  if (master !== undefined) await limits.open();
  return limits;
}

/**
 * Indexes the apps by name. An app that runs objects is registered a second time as `<name>:disk`, with an on-disk
 * state machine. A keyspace uses that second name if its objects are stored on disk.
 */
function appsByName(given: readonly App[]): Map<string, App> {
  const apps = new Map(given.map((app) => [app.name, app]));
  for (const app of given) {
    const create = Reflect.get(app, CREATE_DISK_STATE_MACHINE);
    const name = appNameForStorage(app.name, "disk");
    if (create !== undefined && !apps.has(name)) apps.set(name, { ...app, name, kind: "onDisk", create });
  }
  return apps;
}

/**
 * Restarts the replicas whose data is on this host, and returns the errors by shard. A replica that cannot start is
 * logged and skipped, so that the other replicas run.
 */
async function restartAll(context: HostServicesContext, apps: ReadonlyMap<string, App>): Promise<Map<ShardId, string>> {
  const { host, env, logDb } = context;
  const failures = new Map<ShardId, string>();
  if (apps.size === 0) return failures;
  const byShard = new Map<ShardId, ReplicaId[]>();
  for (const { shardId, replicaId } of host.getNodeHostInfo().logInfo)
    byShard.set(shardId, [...(byShard.get(shardId) ?? []), replicaId]);
  const waiting = byShard.entries();
  const restartNext = async (): Promise<void> => {
    for (const [shardId, replicaIds] of waiting) {
      for (const replicaId of replicaIds) {
        try {
          await host.restartReplica(shardId, replicaId, apps);
        } catch (error) {
          // A replica that is no longer a member of its shard is expected to fail here. Its start is still attempted,
          // because the failure reports its leftover data to the masters.
          const fence = logDb.state({ shardId, replicaId })?.fence;
          if (fence === undefined) {
            env.logger.error({ shardId, replicaId, error: errorText(error) }, "replica not restarted");
            failures.set(shardId, errorText(error));
          } else {
            const next = host.options.master === undefined ? "removeData deletes" : "the masters will delete";
            env.logger.info({ shardId, replicaId, fence }, `the replica is no longer a member: ${next} its data`);
          }
        }
      }
    }
  };
  await Promise.all(Array.from({ length: CONCURRENT_RESTARTS }, restartNext));
  return failures;
}

/**
 * Handles a master's refusal of this host. Calling `refuse` stops the replicas of the data directory permanently, so
 * this function only logs a warning, except in two cases:
 * - The data directory is outdated or copied.
 * - This host was removed, and has no replica left. A removed host that still has a replica keeps running, because that
 *   replica's shard may need it.
 */
function refuseDirectory({ env, refuse, host }: HostServicesContext, code: string, detail: string): void {
  if (code === "DL_ERR_DATA_STALE" || code === "DL_ERR_HOST_CLONED") {
    refuse({ code, detail: `${detail}; ${REFUSED_DATA_DIRECTORY_ADVICE}` });
  } else if (code === "DL_ERR_HOST_REMOVED" && host.engineStats().replicas === 0) {
    refuse({ code, detail: `${detail}; ${REMOVED_TODO}` });
  } else env.logger.warn({ code, detail }, "a master refuses this host");
}

const REMOVED_TODO = "stop it; the machine joins as a new host with an empty directory";

interface RunningAgent {
  readonly close: () => Promise<void>;
  readonly askDeployment: (options: CallOptions) => Promise<number>;
}

/**
 * Runs the agent that reports to the masters, and returns the function that stops it. A host that has only the default
 * deployment id moves to the deployment of the first masters that answer. Its agent is then restarted, because the id
 * is part of every NATS subject.
 */
async function runAgent(
  context: HostServicesContext,
  start: () => Promise<RunningAgent>,
): Promise<() => Promise<void>> {
  const { host, env, logDb, takeDeployment } = context;
  let agent: RunningAgent | undefined = await start();
  if (takeDeployment === undefined) return agent.close;
  const isUnused = (): boolean => logDb.list().present.length + logDb.list().removed.length === 0;
  const move = async (deploymentId: number): Promise<void> => {
    if (deploymentId === host.identity.deploymentId) return;
    if (isUnused()) {
      await stopAgent();
      try {
        if (isUnused()) await takeDeployment(deploymentId);
      } finally {
        agent = await start();
      }
    }
    if (deploymentId === host.identity.deploymentId)
      env.logger.info({ deploymentId }, "adopted the deployment id of the masters");
    else
      logOrEmitWarning(
        env.logger,
        { deploymentId },
        `the masters have deployment ${deploymentId}, but ${KEEPS_DEFAULT}`,
      );
  };
  const stopAgent = async (): Promise<void> => {
    const running = agent;
    agent = undefined;
    await running?.close();
  };
  const closing = new AbortController();
  let moving: Promise<void> | undefined;
  const follow = async (): Promise<void> => {
    const ask = async (options: CallOptions): Promise<number> => (await agent?.askDeployment(options)) ?? 0;
    for (let isDone = false; !isDone; await sleepUnlessCanceled(env, MOVE_RETRY_MS, closing.signal)) {
      const deploymentId = await waitForDeploymentId(ask, env, closing.signal);
      closing.signal.throwIfAborted();
      moving = move(deploymentId).then(
        () => {
          isDone = true;
        },
        (error: unknown) =>
          env.logger.error({ error: errorText(error) }, "could not adopt the deployment id of the masters"),
      );
      await moving;
    }
  };
  // `follow` rejects only when the host closes.
  follow().catch(() => {});
  return async () => {
    closing.abort();
    await moving;
    await stopAgent();
  };
}

const MOVE_RETRY_MS = 5_000;
const KEEPS_DEFAULT =
  "this host has had replicas of deployment 1: to join them, give it an empty directory and their deploymentId";

/** Refers to the agent that reports to the masters, once that agent has started. */
interface Reporter {
  agent: HostAgent | undefined;
}

/** Tells the reporting agent whenever a replica of this host is elected leader. Runs until the host closes. */
async function reportElections(host: HostCalls, reporter: Reporter): Promise<void> {
  for await (const { replicaId, leaderId } of host.leaderUpdates()) {
    if (leaderId === replicaId) reporter.agent?.onElected();
  }
}

interface AgentContext {
  readonly reporter: Reporter;
  readonly openedMs: number;
  readonly apps: ReadonlyMap<string, App>;
  readonly apiAddress: string;
  readonly meter: LoadMeter;
  readonly loads: ShardLoadMeter;
  readonly disk: DiskSpaceMeter;
  readonly expiry: ExpiryWatch | undefined;
  /** Returns the warnings for the `accessWarnings` field of the reports to the masters. */
  readonly warnings: () => readonly string[];
  readonly registry: RegistryFeed;
  readonly limits: LimitStore;
  readonly ancestry: AncestryStore;
}

function connectRegistry(registry: RegistryFeed, client: IMasterClient): void {
  const readRegistry = client.readRegistry?.bind(client);
  if (readRegistry === undefined) return;
  const limit = { timeoutMs: REGISTRY_PAGE_MS };
  registry.connect(
    (afterShardId) => readRegistry(afterShardId, limit),
    (query) => client.queryRegistry?.(query, limit),
  );
}

interface AgentParts {
  readonly executor: RequestExecutor;
  readonly pace: ReportTiming;
  /** Schedules the next report again. */
  readonly schedule: () => void;
}

/** Returns the functions through which the masters' replies and requests reach this host. */
function masterClientHostOf(
  context: HostServicesContext,
  { registry, limits, ancestry }: AgentContext,
  { executor, pace, schedule }: AgentParts,
): MasterClientHost {
  const { host, contacts } = context;
  return {
    hostId: host.hostId,
    execute: (request) => executor.execute(request),
    refuseDirectory: (code, detail) => refuseDirectory(context, code, detail),
    learnAddress: (hostId, raftAddress, incarnation) => host.learnAddress(hostId, raftAddress, incarnation),
    learnTime: (timeMs, askedMs) => host.clock.learn(timeMs, askedMs),
    learnDownAfter: (downAfterMs) => {
      if (pace.learn(downAfterMs)) schedule();
    },
    setSnapshotRate: (bytesPerSecond) => context.engine.setSnapshotRate(bytesPerSecond),
    learnFeatureLevel: (level) => host.level.learn(level),
    learnLimits: (rows, askedMs) => void limits.replace(rows, askedMs),
    learnAncestry: (told) => ancestry.learn(told),
    learnRegistry: (view) => {
      contacts.learn(view);
      registry.take(view);
    },
  };
}

async function startAgent(context: HostServicesContext, link: MasterLink, rest: AgentContext): Promise<RunningAgent> {
  const { host, env, files, contacts } = context;
  const { apps, apiAddress, openedMs, meter, loads, disk, registry, limits } = rest;
  const { dataDir, mutualTls } = host.options;
  const { identity } = host;
  const late: { agent: HostAgent | undefined } = { agent: undefined };
  const poke = (): void => late.agent?.poke();
  const executor = new RequestExecutor({ host, identity, apps, files, dataDir, env, limits, onDone: poke });
  await executor.open();
  const pace = new ReportTiming(link);
  const lags = new MemberLags();
  const masters = connectMasters(link, { env, name: host.hostId, mutualTls });
  const clientHost = masterClientHostOf(context, rest, { executor, pace, schedule: () => late.agent?.schedule() });
  const { deploymentId } = host.identity;
  const { reportIntervalMs } = pace;
  const client = masters.createClient(clientHost, { deploymentId, reportIntervalMs, onPushed: poke });
  connectRegistry(registry, client);
  const agent = new HostAgent({
    client,
    url: masters.url,
    env,
    get reportIntervalMs() {
      return pace.reportIntervalMs;
    },
    // A custom client may never call `learnTime`, so shards stop waiting for the masters' time at the first answer.
    ...(link.client !== undefined && { onAnswered: () => host.clock.expectNoTime() }),
    rowOf: (shardId) => {
      const replica = context.engine.replica(shardId);
      return replica && collectReplicaInfo(replica, env.now(), { skipStateHash: true });
    },
    info: async (sequence, stopping) => {
      const silentPeers = () => findSilentPeersForReport(context.engine, env.now(), pace.peerSilenceMs);
      const { highestMaster } = executor;
      const state = { sequence, stopping, silentPeers, highestMaster, skipStateHash: true };
      const report = await buildHostReport(host, { env, disk, meter, loads, openedMs, apiAddress, apps, ...state });
      const clock = { clockMs: host.clock.machineMs, timeMs: host.clock.learnedMs };
      const keyspaces = host.objects?.reports?.() ?? [];
      const certificate = rest.expiry && { certificate: rest.expiry.current };
      const accessWarnings = rest.warnings();
      return {
        ...report,
        ...(limits.digest > 0 && { limitsDigest: limits.digest }),
        clusterInfo: lags.measure(context.engine.gaps.addTo(report.clusterInfo), env.now(), 2 * pace.reportIntervalMs),
        ...clock,
        ...certificate,
        ...(accessWarnings.length > 0 && { accessWarnings }),
        contacts: contacts.poll(),
        ...(keyspaces.length > 0 && { keyspaces }),
      };
    },
  });
  late.agent = agent;
  // Wait for the peers' identity checks, because the first report must say if a peer refuses this data directory.
  const state = { closed: false };
  void context.asked().then(() => {
    if (state.closed) return;
    agent.start();
    rest.reporter.agent = agent;
  });
  const close = async (): Promise<void> => {
    state.closed = true;
    await agent.stop();
    await masters.close();
  };
  return { close, askDeployment: (options) => client.getDeploymentId(masters.url, options) };
}
