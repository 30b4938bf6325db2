/**
 * The composition root of a NodeHost: the only place that chooses disk, log, network and environment, and connects them
 * to the engine. If a step fails, everything that was opened is closed.
 */

import { openCertificates } from "../../shared/access/tls/index.js";
import { type Env, noMetrics } from "../../shared/env/env.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import { TextMetrics, teeMetrics } from "../../shared/env/text-metrics.js";
import { OpError } from "../../shared/errors.js";
import type { Files } from "../../shared/files/port.js";
import { createRealFiles } from "../../shared/files/real-files.js";
import { parseHostPort } from "../../shared/input/host-port.js";
import { LIMITS } from "../../shared/limits.js";
import type { SnapshotMeta } from "../../shared/raft/message.js";
import { fetchDeploymentId } from "../agent/find-deployment.js";
import { EventHub } from "../api/events/event-hub.js";
import { LeaderHub } from "../api/events/leader-hub.js";
import { boundAddressesOf, checkHostMayListen } from "../api/options/host-exposure.js";
import {
  DEFAULT_CLOSE_TIMEOUT_MS,
  DEFAULT_RTT_MS,
  type NodeHostOptions,
  type RegistryFactory,
} from "../api/options/options.js";
import type { Parts } from "../api/parts/parts.js";
import { WhileLeaderRunners } from "../api/parts/while-leader-runners.js";
import { CrashCheck } from "../background/crash-check.js";
import { DataVerifier } from "../background/data-verifier.js";
import { HostClock } from "../background/host-clock.js";
import { PeriodicDataCheck } from "../background/periodic-data-check.js";
import { SessionExpiry } from "../background/session-expiry.js";
import { DataDirMonitor } from "../datadir/data-dir-monitor.js";
import { dataPathsOf } from "../datadir/data-paths.js";
import { DiskReserve, writeReleasingReserveIfFull } from "../datadir/disk-reserve.js";
import { DurableAddressBook } from "../datadir/durable-address-book.js";
import { DurablePeerRecordStore, PEERS_FILE } from "../datadir/durable-peer-record-store.js";
import { DurableStringMap } from "../datadir/durable-string-map.js";
import {
  DEFAULT_DEPLOYMENT_ID,
  type ExpectedIdentity,
  explainPermissionError,
  type HostIdentity,
  lockDirectory,
  openIdentityAndFeatureLevels,
  readIdentity,
  type StoredLevels,
  storeDeploymentId,
  storeFeatureLevels,
} from "../datadir/host-dir.js";
import { MachineDirectories } from "../datadir/machine-directories.js";
import { type DirectoryRefusal, Engine } from "../engine/index.js";
import { createLmdbCheckpointFactory } from "../logdb/lmdb-checkpoint.js";
import type { LogDb } from "../logdb/port.js";
import { openWalLogDb } from "../logdb/wal-open.js";
import { HostLevel } from "../peers/host-level.js";
import { PeerMessageFilter } from "../peers/message-filter.js";
import { PeerClocks } from "../peers/peer-clocks.js";
import { PeerContacts } from "../peers/peer-contacts.js";
import { withPeerFeatureLevelCheck } from "../peers/peer-rules.js";
import { createSnapshotStore, type SnapshotStore } from "../rsm/index.js";
import { type AddressBook, createTcpTransport, type Transport, type TransportTls } from "../transport/index.js";
import { CleanupStack } from "./cleanup-stack.js";

/** Opens all parts of a host in order: directory, identity, log, snapshots, engine, network. */
export async function openHostParts(options: NodeHostOptions): Promise<Parts> {
  const metrics = new TextMetrics();
  const env = withMetrics(options, metrics);
  const files = options.files ?? createRealFiles();
  const cleanup = new CleanupStack();
  // An unprotected address and invalid certificates must fail before anything is created or opened.
  await checkHostMayListen(options, boundAddressesOf(options));
  const tls = tlsOf(options, env);
  try {
    const lock = await (options.factories?.lock ?? lockDirectory)(options.dataDir);
    cleanup.last("lock", () => lock.release());
    if (options.factories?.logDb === undefined) await checkLogDirectory(files, options.dataDir);
    const expected = await expectedIdentityOf(options, files, env);
    const openIdentity = () => openIdentityAndFeatureLevels(files, options.dataDir, expected, env);
    const { identity, levels } = await writeReleasingReserveIfFull(files, options.dataDir, openIdentity);
    const isChosen = expected.deploymentId !== undefined || levels.levelInForce > 0;
    const takeDeployment = isChosen ? undefined : deploymentTaker(files, options.dataDir, identity);
    const fatal = new FatalRelay(options, cleanup);
    const logDb = await openLogDb(options, { env, files, identity, fatal });
    cleanup.add("log", () => logDb.close());
    const snapshots = createSnapshotStore({
      files,
      directory: dataPathsOf(options).snapshots,
      crc32: env.crc32,
    });
    await snapshots.removeOrphans(recordedSnapshots(logDb));
    const machines = new MachineDirectories(files, options.dataDir);
    await machines.removeOrphans(logDb.recovery().removed);
    const addressBook = await openRegistry(options, { env, files, identity });
    cleanup.add("address book", async () => addressBook.close?.());
    const peers = await openPeers(options, { env, files, identity, fatal });
    cleanup.add("memory of peers", () => peers.close());
    const leaders = new LeaderHub();
    const events = new EventHub({ timers: env.timers, logger: env.logger, listeners: options.listeners });
    cleanup.add("events", async () => events.close());
    const level = makeLevel(options, files, env, levels);
    cleanup.add("feature level", () => level.close());
    const clocks = new PeerClocks(addressBook);
    const clock = new HostClock(
      env,
      options.master && { host: options, peers: clocks, replica: (id) => engine.replica(id) },
    );
    const transport = makeTransport(options, { env, identity, logDb, addressBook, tls, level, clock });
    cleanup.add("transport", () => transport.close());
    const parts = { env, identity, logDb, snapshots, machines, addressBook, transport, leaders, events, fatal, peers };
    const engine: Engine = makeEngine(options, { ...parts, level });
    cleanup.add("replicas", () => engine.close());
    const contacts = new PeerContacts({ env, hostId: identity.hostId, transport });
    const gate = new PeerMessageFilter({ env, engine, peers, addressBook, transport, contacts, clocks });
    const { raftAddress } = await transport.start(gate);
    addressBook.learn(identity.hostId, raftAddress, identity.incarnation.counter);
    engine.start();
    const expiry = new SessionExpiry(engine, env, options.sessionTimeoutMs ?? 0);
    cleanup.add("expiry of sessions", async () => expiry.stop());
    const reader = checkData(options, { env, files, snapshots, engine }, cleanup);
    // Watch only a real directory: no other process can remove or fill a simulated one.
    if (options.files === undefined) await watchDirectory(options, { env, files, identity, fatal }, engine, cleanup);
    const close = async (timeoutMs: number): Promise<void> => {
      leaders.close();
      await cleanup.run(env, timeoutMs);
    };
    const refuse = (refusal: DirectoryRefusal): void => gate.refuse(refusal);
    const network = { raftAddress, transport, addressBook, contacts, level, clock, takeDeployment };
    const replicas = {
      engine,
      reader,
      leaders,
      leaderRuns: new WhileLeaderRunners(env),
      machineWarnings: new Set<string>(),
    };
    return { ...network, ...replicas, env, metrics, files, identity, logDb, events, refuse, close };
  } catch (error) {
    // Report the original failure, not a later one during cleanup.
    await cleanup.run(env, DEFAULT_CLOSE_TIMEOUT_MS).catch(() => {});
    throw await explainPermissionError(error);
  }
}

function checkData(
  { dataDir, dataCheckIntervalMs, files: simulated }: NodeHostOptions,
  { env, files, snapshots, engine }: Pick<Parts, "env" | "files" | "engine"> & { readonly snapshots: SnapshotStore },
  cleanup: CleanupStack,
): DataVerifier {
  const intervalMs = dataCheckIntervalMs ?? (simulated === undefined ? LIMITS.dataCheckIntervalMs : 0);
  const reader = new DataVerifier(env, snapshots, engine.slicer);
  const check = new PeriodicDataCheck({ env, files, dataDir, engine, reader, intervalMs });
  const afterCrash = new CrashCheck(env, reader);
  engine.onStarted = (replica) => afterCrash.started(replica);
  cleanup.add("check of the data", async () => {
    afterCrash.close();
    await Promise.all([check.close(), reader.close()]);
  });
  return reader;
}

async function watchDirectory(
  { dataDir, walDir, factories }: NodeHostOptions,
  { env, files, fatal }: LogContext,
  engine: Engine,
  cleanup: CleanupStack,
): Promise<void> {
  const place = { dataDir, walDir };
  const watch = new DataDirMonitor(env, files, { ...place, hasOwnLog: factories?.logDb !== undefined }, fatal.fromLog);
  cleanup.add("watch of the directory", async () => watch.stop());
  const { capacity } = engine;
  const isLogFull = (): boolean => capacity.isLogFull;
  const reserve = new DiskReserve({ env, files, place, isLogFull, onState: (state) => capacity.setDisk(state) });
  cleanup.add("reserve of the disk", () => reserve.close());
  await reserve.poll();
}

/**
 * Returns the host id and deployment id that the data directory must have. The host asks its masters for the deployment
 * id if it has masters, its data directory is new, and no deployment id is configured.
 */
async function expectedIdentityOf(options: NodeHostOptions, files: Files, env: Env): Promise<ExpectedIdentity> {
  const { hostId, deploymentId, master, mutualTls, dataDir } = options;
  if (deploymentId !== undefined || master === undefined) return { hostId, deploymentId };
  if ((await readIdentity(files, dataDir)) !== undefined) return { hostId, deploymentId };
  const newId = hostId ?? env.random.uuid();
  return { hostId: newId, deploymentId: await fetchDeploymentId(master, newId, { env, name: newId, mutualTls }) };
}

/**
 * Returns a function that makes the host adopt another deployment id. Returns undefined unless the host has the default
 * deployment id. The returned function changes `identity` in place, because all parts of the host share that object and
 * read the id when they need it.
 */
function deploymentTaker(files: Files, dataDir: string, identity: HostIdentity): Parts["takeDeployment"] {
  if (identity.deploymentId !== DEFAULT_DEPLOYMENT_ID) return undefined;
  return async (deploymentId) => {
    await storeDeploymentId(files, dataDir, deploymentId);
    Object.assign(identity, { deploymentId });
  };
}

/**
 * Returns the host's Env, which sends metrics both to the host's own registry and to the registry that the caller gave.
 */
function withMetrics({ env, logger, metrics }: NodeHostOptions, own: TextMetrics): Env {
  const given = env ?? createRealEnv(logger === undefined ? {} : { logger });
  const others = metrics ?? given.metrics;
  return { ...given, metrics: others === noMetrics ? own : teeMetrics(own, others) };
}

/**
 * Creates the log directory for a new host, before the host's identity is first written. Because of that order, an
 * identity without a log directory means that the log was removed, and this function throws DL_ERR_DATA_LOST. The log
 * held all votes of this host, so without it the host could vote twice in a term (P49 in docs/internals/pitfalls.md).
 */
async function checkLogDirectory(files: Files, dataDir: string): Promise<void> {
  const directory = dataPathsOf({ dataDir }).logDb;
  if ((await readIdentity(files, dataDir)) === undefined) {
    await files.makeDirectory(directory);
    return;
  }
  if (await files.exists(directory)) return;
  throw new OpError("DL_ERR_DATA_LOST", `${directory} is gone; start with an empty directory, as a new host`);
}

/**
 * Reports a fatal error of the log to `onFatal`, only once. The log may fail before the engine exists. If the log fails
 * once the engine exists, the engine must be stopped too.
 */
class FatalRelay {
  /**
   * The running engine refers to this relay, so this field keeps all resources of the host reachable, even if the
   * program no longer refers to the host. Otherwise garbage collection could close the file of a custom lock.
   */
  readonly resources: CleanupStack;
  readonly #onFatal: (error: unknown) => void;
  #engine: Engine | undefined;
  #isReported = false;

  constructor(options: NodeHostOptions, resources: CleanupStack) {
    this.resources = resources;
    this.#onFatal = options.onFatal ?? rethrowOutside;
  }

  attach(engine: Engine): void {
    this.#engine = engine;
  }

  /** For errors of the log: stops the engine first, then calls onFatal. */
  readonly fromLog = (error: unknown): void => {
    if (this.#engine === undefined) this.tell(error);
    else this.#engine.fatal(error);
  };

  readonly tell = (error: unknown): void => {
    if (this.#isReported) return;
    this.#isReported = true;
    this.#onFatal(error);
  };
}

function rethrowOutside(error: unknown): void {
  setImmediate(() => {
    throw error;
  });
}

interface LogContext {
  readonly env: Env;
  readonly files: Files;
  readonly identity: HostIdentity;
  readonly fatal: FatalRelay;
}

function openLogDb(options: NodeHostOptions, context: LogContext): Promise<LogDb> {
  const { env, files, identity, fatal } = context;
  const { dataSetId } = identity;
  const onFatal = fatal.fromLog;
  if (options.factories?.logDb !== undefined) return options.factories.logDb({ env, dataSetId, onFatal });
  const { logDb: dataDir, wal: walDir } = dataPathsOf(options);
  return openWalLogDb({
    files,
    walDir,
    dataDir,
    dataSetId,
    env,
    onFatal,
    checkpointStore: createLmdbCheckpointFactory(env.crc32),
  });
}

function makeLevel({ dataDir, master }: NodeHostOptions, files: Files, env: Env, stored: StoredLevels): HostLevel {
  const hasMasters = master !== undefined;
  return new HostLevel({
    env,
    hasMasters,
    stored,
    store: (levels) => storeFeatureLevels(files, dataDir, levels),
  });
}

interface TransportContext {
  readonly env: Env;
  readonly identity: HostIdentity;
  readonly logDb: LogDb;
  readonly addressBook: AddressBook;
  readonly tls: TransportTls | undefined;
  readonly level: HostLevel;
  readonly clock: HostClock;
}

function tlsOf({ mutualTls, raftAddress }: NodeHostOptions, env: Env): TransportTls | undefined {
  if (mutualTls === undefined) return undefined;
  const checkHostName = mutualTls.checkHostName ?? true;
  const name = checkHostName ? parseHostPort(raftAddress)?.host : undefined;
  return { certificates: openCertificates(mutualTls, "host", env, name), checkHostName };
}

function makeTransport(options: NodeHostOptions, context: TransportContext): Transport {
  const { env, identity, logDb, addressBook, tls, level, clock } = context;
  const make = withPeerFeatureLevelCheck(level.peers, options.factories?.transport ?? createTcpTransport);
  return make({
    env,
    hostId: identity.hostId,
    listenAddress: options.listenAddress ?? options.raftAddress,
    advertiseAddress: options.raftAddress,
    hello: () => ({
      deploymentId: identity.deploymentId,
      hostId: identity.hostId,
      dataSetId: identity.dataSetId,
      incarnation: identity.incarnation,
      recoveredWalSequence: logDb.recovery().walSequence,
      clock: clock.hello(),
    }),
    addressBook,
    durableSequence: () => logDb.durableSequence(),
    tls,
  });
}

interface EngineContext extends Omit<TransportContext, "tls" | "clock"> {
  readonly snapshots: SnapshotStore;
  readonly machines: MachineDirectories;
  readonly transport: Transport;
  readonly leaders: LeaderHub;
  readonly events: EventHub;
  readonly fatal: FatalRelay;
  readonly peers: DurablePeerRecordStore;
}

function makeEngine(options: NodeHostOptions, context: EngineContext): Engine {
  const { env, identity, logDb, snapshots, machines, addressBook, transport, leaders, events, fatal, peers } = context;
  const engine = new Engine({
    env,
    hostId: identity.hostId,
    addressOf: (target) => addressBook.resolve(target),
    logDb,
    transport,
    snapshots,
    machines,
    snapshotRates: {
      sendBytesPerSecond: options.limits?.snapshotSendBytesPerSecond ?? LIMITS.snapshotBytesPerSecond,
      receiveBytesPerSecond: options.limits?.snapshotReceiveBytesPerSecond ?? LIMITS.snapshotBytesPerSecond,
    },
    rttMs: options.rttMs ?? DEFAULT_RTT_MS,
    incarnation: identity.incarnation.counter,
    peers,
    featureLevelOf: (replica) => context.level.of(replica),
    refusal: peers.refusal,
    notifyCommit: options.notifyCommit ?? false,
    onFatal: fatal.tell,
    events: (event) => {
      if (event.type === "leaderUpdated") {
        const { shardId, replicaId, leaderId, term } = event;
        leaders.publish({ shardId, replicaId, leaderId, term });
      }
      if (event.type === "replicaFaulted") leaders.forget(event.shardId);
      events.publish(event);
    },
  });
  fatal.attach(engine);
  return engine;
}

type Registry = Awaited<ReturnType<RegistryFactory>>;

async function openRegistry(options: NodeHostOptions, context: Omit<LogContext, "fatal">): Promise<Registry> {
  const { env, files, identity } = context;
  if (options.factories?.registry !== undefined) {
    return options.factories.registry({ env, hostId: identity.hostId });
  }
  const own = new DurableAddressBook(files, options.dataDir, env.logger);
  await own.open();
  return own;
}

/**
 * Opens the durable records about other hosts. The returned `DurablePeerRecordStore` owns their file, and closes it in
 * `close`.
 */
async function openPeers(options: NodeHostOptions, context: LogContext): Promise<DurablePeerRecordStore> {
  const { env, files, identity } = context;
  const { hostId, dataSetId, incarnation } = identity;
  const file = { files, directory: options.dataDir, name: PEERS_FILE, crc32: env.crc32 };
  const self = {
    hostId,
    dataSetId,
    ...incarnation,
    get deploymentId() {
      return identity.deploymentId;
    },
  };
  return new DurablePeerRecordStore(self, await DurableStringMap.open(file), env);
}

function recordedSnapshots(logDb: LogDb): Map<string, SnapshotMeta> {
  const recorded = new Map<string, SnapshotMeta>();
  for (const key of logDb.list().present) {
    const snapshot = logDb.state(key)?.snapshot;
    if (snapshot !== undefined) recorded.set(`${key.shardId}-${key.replicaId}`, snapshot);
  }
  return recorded;
}
