/**
 * The gRPC API of a NodeHost (proto/nodehost.proto). It only decodes requests, calls the host, and encodes replies.
 * Errors carry their code and outcome in a trailer.
 */
import { Server, ServerCredentials } from "@grpc/grpc-js";
import { CallLimits, demandRole, type Guard, refuseOtherDeployments } from "../../shared/access/index.js";
import type { Env } from "../../shared/env/env.js";
import { errorText, OpError } from "../../shared/errors.js";
import { isUnixSocketAddress } from "../../shared/input/host-port.js";
import { isObject } from "../../shared/kinds.js";
import type { Ancestry } from "../../shared/types/deployment.js";
import type { NodeHostInfo } from "../../shared/types/host-report.js";
import type { ReplicaSettings } from "../../shared/types/host-request.js";
import {
  CALLS_STREAM_METHOD,
  createGrpcHandlers,
  GRPC_MESSAGE_SIZE_OPTIONS,
  type GrpcHandlers,
  membershipToWire,
  NODE_HOST_SERVICE,
  nodeHostInfoToWire,
  presenceQueryFromWire,
  presenceToWire,
  type Received,
  registryChangeToWire,
} from "../../shared/wire/index.js";
import { membersFromWire } from "../../shared/wire/membership-codec.js";
import type { HostCalls } from "../api/host-calls.js";
import { checkAddress } from "../api/options/options.js";
import type { RegistryFeed } from "../background/registry-feed.js";
import { DEFAULT_DEPLOYMENT_ID } from "../datadir/host-dir.js";
import type { App } from "../rsm/index.js";
import { createAskHostHandlers } from "./ask-calls.js";
import { CallForwarder } from "./call-forwarder.js";
import { CallStreams, type CallsDuplex } from "./call-streams.js";
import { LocalCalls, throwUnlessCompleted, toRemoteCallOptions } from "./local-calls.js";
import { holdsObjects, ObjectService } from "./object-service.js";
import { NODE_HOST_REQUIRED_ROLES } from "./permissions.js";
import { createBackupPinHandlers } from "./pin-calls.js";
import { RoutedCalls } from "./routed-calls.js";
import { createExportUploadHandlers } from "./upload-calls.js";

/** The options of `startNodeHostService`, which starts a host's gRPC API. */
export interface GrpcServiceOptions {
  readonly host: HostCalls;
  /** `host:port`; port 0 takes any free port. */
  readonly address: string;
  readonly env: Env;
  readonly apps: ReadonlyMap<string, App>;
  /** Creates the host's current report. */
  readonly info: () => Promise<NodeHostInfo>;
  /** Hosts and shards of the whole deployment, as far as this host knows them. */
  readonly registry: RegistryFeed;
  readonly ancestry: { readonly current: Ancestry };
  /** Checks the role of callers. Default: everyone who reaches the port may make every call. */
  readonly guard?: Guard | undefined;
}

/** The running gRPC API of a host. */
export interface GrpcService {
  /** Address with the port that is actually bound. */
  readonly address: string;
  /**
   * Serves a call stream of a client in the same process, without a connection. This field is undefined if the options
   * have a `guard`: a guard checks the role of callers, and needs a connection to identify them.
   */
  readonly serveLocal: ((stream: CallsDuplex) => void) | undefined;
  close(): Promise<void>;
}

interface Listener {
  readonly address: string;
  stop(): Promise<void> | void;
}

/** Starts the API. Rejects with DL_ERR_ADDRESS_IN_USE or DL_ERR_INVALID_ADDRESS. */
export async function startNodeHostService(options: GrpcServiceOptions): Promise<GrpcService> {
  const { guard, host, registry, env } = options;
  const service = { ...NODE_HOST_SERVICE, calls: CALLS_STREAM_METHOD };
  const limits = new CallLimits(env);
  const deploymentId = deploymentOf(host);
  const network = host.options.factories?.api?.();
  const onBug = (method: string, error: unknown): void =>
    env.logger.error(
      { method, error: errorText(error) },
      "a call failed with an internal error; please report this bug",
    );
  const forwarder = new CallForwarder({
    hostId: host.hostId,
    registry,
    tls: host.options.mutualTls,
    now: env.now,
    metrics: env.metrics,
    deploymentId,
    network,
  });
  const objects = new ObjectService({ host, registry, forwarder, isGuarded: guard !== undefined });
  const calls = new RoutedCalls(new LocalCalls(host, registry, env, objects), forwarder);
  const slices = host.slicer.calls;
  const streams = new CallStreams({ calls, objects, env, limits, meter: slices.meter, slices });
  const unary = createGrpcHandlers(NODE_HOST_SERVICE, handlers({ ...options, calls, deploymentId }), onBug, limits);
  const serveLocal = (stream: CallsDuplex): void => {
    limits.addLocal(stream.metadata);
    streams.serve(stream);
  };
  const listenOnGrpc = async (): Promise<Listener> => {
    const guarded = guard?.serverOptions(service, NODE_HOST_REQUIRED_ROLES).interceptors ?? [];
    const known = () => ({ deploymentId: deploymentId(), ...options.ancestry.current });
    const interceptors = [...guarded, refuseOtherDeployments(known, () => host.engineStats().replicas === 0)];
    const server = new Server({ ...GRPC_MESSAGE_SIZE_OPTIONS, ...limits.serverOptions({ interceptors }) });
    server.addService(service, { ...unary, calls: (stream: CallsDuplex) => streams.serve(stream) });
    const bound = await bindServer(server, options.address, guard);
    limits.limitConnections(server);
    return { address: bound, stop: () => closeServer(server) };
  };
  const { address, stop }: Listener =
    network === undefined
      ? await listenOnGrpc()
      : { address: options.address, stop: network.listen(options.address, { ...unary, calls: serveLocal }) };
  const close = async (): Promise<void> => {
    await streams.close();
    await stop();
    forwarder.close();
  };
  return { address, serveLocal: guard === undefined ? serveLocal : undefined, close };
}

/** Binds a gRPC server, with TLS if there is a guard. Resolves to `host:port` with the port that is actually bound. */
export function bindServer(server: Server, address: string, guard?: Guard): Promise<string> {
  const isSocket = isUnixSocketAddress(address);
  if (!isSocket) checkAddress("apiAddress", address);
  return new Promise((resolve, reject) => {
    server.bindAsync(address, guard?.credentials() ?? ServerCredentials.createInsecure(), (error, port) => {
      if (error !== null) return reject(bindError(address, error));
      const bound = isSocket ? address : `${address.slice(0, address.lastIndexOf(":"))}:${port}`;
      guard?.serves(server, bound);
      resolve(bound);
    });
  });
}

/**
 * Converts a failure to bind into an OpError. Searches the error's message, because grpc-js reports the operating
 * system's error codes only in the message.
 */
function bindError(address: string, error: Error): OpError {
  const options = { cause: error };
  if (/EADDRINUSE/.test(error.message)) return new OpError("DL_ERR_ADDRESS_IN_USE", address, options);
  return new OpError("DL_ERR_INVALID_ADDRESS", `cannot listen at ${address}: ${error.message}`, options);
}

/** Stops a gRPC server. Open calls get 500 ms to finish, then they are canceled. */
export function closeServer(server: Server): Promise<void> {
  return new Promise((resolve) => {
    const cut = setTimeout(() => {
      server.forceShutdown();
      // Do not wait for the callback of `tryShutdown`. It comes only when every client has closed its side, which a
      // vanished client never does.
      resolve();
    }, 500);
    server.tryShutdown(() => {
      clearTimeout(cut);
      resolve();
    });
  });
}

/** Default size for log queries that do not set `maxBytes`. */
const LOG_QUERY_BYTES = 1024 * 1024;

type Service = GrpcHandlers<typeof NODE_HOST_SERVICE>;

function handlers(
  options: GrpcServiceOptions & { readonly calls: RoutedCalls; readonly deploymentId: () => number },
): Service {
  const { host, apps, info, registry, deploymentId, ancestry } = options;
  return {
    ...dataHandlers(host, options.calls),
    ...membershipHandlers(host),
    ...createAskHostHandlers(host, registry),
    ...createBackupPinHandlers(host),
    ...createExportUploadHandlers(host, apps),
    async getNodeHostInfo(request) {
      const report = await info();
      return nodeHostInfoToWire(request.skipLogInfo ? { ...report, logInfoIncluded: false, logInfo: [] } : report);
    },
    async startReplica(request, { signal }) {
      const { shardId, replicaId, join, timeoutMs, witness: isWitness } = request;
      const initial = membersFromWire(request.initial);
      const settings = { ...settingsOf(request.settings), ...configOf(request.config) };
      const config = { ...settings, shardId, replicaId, isWitness };
      const limit = timeoutMs === 0 ? {} : toRemoteCallOptions(timeoutMs, { signal });
      if (isWitness && request.app === "") {
        await host.startReplica(initial, join, undefined, config, limit);
        return {};
      }
      const app = apps.get(request.app);
      if (app === undefined) {
        throw new OpError("DL_ERR_APP_UNKNOWN", `${request.app}, this host has ${[...apps.keys()].join(", ")}`);
      }
      await host.startApp(initial, join, app, config, limit);
      return {};
    },
    async stopReplica({ shardId, replicaId, timeoutMs }) {
      await host.stopReplica(shardId, replicaId, toRemoteCallOptions(timeoutMs, {}));
      return {};
    },
    leaderUpdates({ shardId }, { signal }) {
      return untilAborted(host.leaderUpdates(shardId === 0 ? undefined : shardId), signal);
    },
    async *watchRegistry(_request, { signal }) {
      for await (const change of untilAborted(await registry.watch(), signal)) {
        const timeMs = host.clock.isSettled ? host.time() : 0;
        const { foundingId } = ancestry.current;
        yield { ...registryChangeToWire({ ...change, timeMs }), deploymentId: deploymentId(), foundingId };
      }
    },
    async getPresence(query) {
      return { presence: presenceToWire(await registry.presenceOf(presenceQueryFromWire(query))) };
    },
    async ping() {
      return { deploymentId: deploymentId(), ancestry: ancestry.current };
    },
  };
}

/** Yields the items of `source`, and closes it when `signal` aborts, even while it waits for the next item. */
async function* untilAborted<T>(source: AsyncIterable<T>, signal: AbortSignal): AsyncGenerator<T> {
  const items = source[Symbol.asyncIterator]();
  const end = (): void => void items.return?.();
  if (signal.aborted) end();
  signal.addEventListener("abort", end, { once: true });
  try {
    for (let next = await items.next(); next.done !== true; next = await items.next()) yield next.value;
  } finally {
    end();
  }
}

/** Fields that are absent or 0 on the wire keep the host's defaults. */
function settingsOf(settings: Received.ReplicaSettings | null): Partial<ReplicaSettings> {
  const given: { -readonly [K in keyof ReplicaSettings]?: number } = {};
  for (const key of ["electionTicks", "heartbeatTicks", "snapshotEntries", "compactionOverhead"] as const) {
    const value = settings?.[key];
    if (value) given[key] = value;
  }
  return given;
}

/** Parses the replica's configuration from JSON. The host validates the fields when it starts the replica. */
function configOf(json: string): object {
  if (json === "") return {};
  try {
    const config: unknown = JSON.parse(json);
    if (isObject(config)) return config;
  } catch {}
  throw new OpError("DL_ERR_INVALID_CONFIG", `config is ${json.slice(0, 100)}, expected a JSON object`);
}

type DataCallNames =
  | "propose"
  | "proposeBatch"
  | "read"
  | "watch"
  | "openSession"
  | "closeSession"
  | "requestSnapshot"
  | "queryRaftLog"
  | "markState"
  | "getStateHash";

function dataHandlers(host: HostCalls, calls: RoutedCalls): Pick<Service, DataCallNames> {
  return {
    propose: (request, limit) => calls.propose(request, limit),
    proposeBatch: (request, limit) => calls.proposeBatch(request, limit),
    read: (request, limit) => calls.read(request, limit),
    watch: (request, limit) => calls.watch(request, limit),
    openSession: (request, limit) => calls.openSession(request, limit),
    closeSession: (request, limit) => calls.closeSession(request, limit),
    async queryRaftLog(request, { signal, metadata }) {
      if (holdsObjects(host, request.shardId)) demandRole(metadata, "admin", "the log of objects");
      const { shardId, firstIndex, lastIndex, maxBytes, timeoutMs } = request;
      const bytes = maxBytes === 0 ? LOG_QUERY_BYTES : maxBytes;
      const call = toRemoteCallOptions(timeoutMs, { signal });
      const found = await host.queryRaftLog(shardId, firstIndex, lastIndex, bytes, call);
      const entries = found.entries.map(({ index, term, type, cmd: command, session }) => {
        return { index, term, type, command, clientId: session?.clientId, seriesId: session?.seriesId };
      });
      const { firstIndex: first, lastIndex: last, code } = found;
      return { outOfRange: code === "outOfRange", firstIndex: first, lastIndex: last, entries };
    },
    async markState({ shardId, timeoutMs }, { signal }) {
      return { index: await host.markState(shardId, toRemoteCallOptions(timeoutMs, { signal })) };
    },
    async getStateHash({ shardId, index, readData }) {
      const { replicaId } = host.getShardInfo(shardId, { skipStateHash: true });
      const data = readData ? host.readDataAt(shardId, index) : undefined;
      return { replicaId, ...host.stateAt(shardId, index), data: data?.kind, dataProblem: data?.problem };
    },
    async requestSnapshot(request, { signal }) {
      const { shardId, compactionOverhead, timeoutMs, exportPath, stale } = request;
      const snapshot = {
        ...(compactionOverhead === 0 ? {} : { compactionOverhead }),
        ...(exportPath === "" ? {} : { exportPath, stale }),
      };
      const index = await host.syncRequestSnapshot(shardId, snapshot, toRemoteCallOptions(timeoutMs, { signal }));
      return { index };
    },
  };
}

type MembershipCalls =
  | "getShardMembership"
  | "requestAddReplica"
  | "requestAddNonVoting"
  | "requestAddWitness"
  | "requestDeleteReplica"
  | "requestLeaderTransfer";

function membershipHandlers(host: HostCalls): Pick<Service, MembershipCalls> {
  return {
    async getShardMembership(request, { signal }) {
      const membership = await host.syncGetShardMembership(
        request.shardId,
        toRemoteCallOptions(request.timeoutMs, { signal }),
      );
      return membershipToWire(membership);
    },
    async requestAddReplica(request, { signal }) {
      const { shardId, replicaId, target, configChangeIndex, timeoutMs } = request;
      const call = toRemoteCallOptions(timeoutMs, { signal });
      const state = host.requestAddReplica(shardId, replicaId, target, configChangeIndex, call);
      return { configChangeIndex: throwUnlessCompleted(await state.completed).index };
    },
    async requestAddNonVoting(request, { signal }) {
      const { shardId, replicaId, target, configChangeIndex, timeoutMs } = request;
      const call = toRemoteCallOptions(timeoutMs, { signal });
      const state = host.requestAddNonVoting(shardId, replicaId, target, configChangeIndex, call);
      return { configChangeIndex: throwUnlessCompleted(await state.completed).index };
    },
    async requestDeleteReplica(request, { signal }) {
      const { shardId, replicaId, configChangeIndex, timeoutMs } = request;
      const call = toRemoteCallOptions(timeoutMs, { signal });
      const state = host.requestDeleteReplica(shardId, replicaId, configChangeIndex, call);
      return { configChangeIndex: throwUnlessCompleted(await state.completed).index };
    },
    async requestAddWitness(request, { signal }) {
      const { shardId, replicaId, target, configChangeIndex, timeoutMs } = request;
      const call = toRemoteCallOptions(timeoutMs, { signal });
      const state = host.requestAddWitness(shardId, replicaId, target, configChangeIndex, call);
      return { configChangeIndex: throwUnlessCompleted(await state.completed).index };
    },
    requestLeaderTransfer(request, { signal }) {
      const { shardId, targetReplicaId, timeoutMs } = request;
      const options = { ...toRemoteCallOptions(timeoutMs, { signal }), isPlanned: request.isPlanned };
      return host.syncRequestLeaderTransfer(shardId, targetReplicaId, options);
    },
  };
}

/**
 * Returns a function that gives the host's deployment id. The result is 0 while the host has the default id and has had
 * no replica, because such a host may still adopt the id of its masters.
 */
function deploymentOf(host: Pick<HostCalls, "identity" | "engineStats">): () => number {
  let hasJoined = false;
  return () => {
    const { deploymentId } = host.identity;
    hasJoined ||= deploymentId !== DEFAULT_DEPLOYMENT_ID || host.engineStats().replicas > 0;
    return hasJoined ? deploymentId : 0;
  };
}
