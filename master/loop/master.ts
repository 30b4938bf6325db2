/**
 * One master process: opens shard 0 and connects it with the bus, the failure detector and the leader loop. This file
 * only composes parts; it makes no decisions.
 */

import type { NodeHostOptions } from "../../nodehost/index.js";
import type { MutualTls } from "../../shared/access/tls/index.js";
import type { Bus, BusMessage, BusSubscription, ControlSignatures } from "../../shared/bus/port.js";
import { withMessageSigning } from "../../shared/bus/signed-bus.js";
import { masterSelfProbeSubjectPattern, registrySubject } from "../../shared/bus/subjects.js";
import type { Env, Logger, TimerHandle } from "../../shared/env/env.js";
import { errorText, OpError } from "../../shared/errors.js";
import { createRealFiles } from "../../shared/files/real-files.js";
import type { TimeSlicer } from "../../shared/scheduling/time-slicer.js";
import { pluralize } from "../../shared/text/count.js";
import type { RegistryView } from "../../shared/types/registry.js";
import { encodeRegistryView } from "../../shared/wire/index.js";
import {
  type BackupOptions,
  type BackupResult,
  type BackupRun,
  BackupRunner,
  DivergedReplicas,
} from "../backup/index.js";
import type { HostRecord, MasterCommand } from "../db/index.js";
import {
  CLOCK_JUMP_ACCEPT_AFTER_MS,
  type ClockJumpEvent,
  CurrentReports,
  DeploymentClock,
  type DetectorTiming,
  detectorTimingProblems,
  FailureDetector,
  ReportStore,
} from "../detect/index.js";
import type { MasterAddressMove, MasterMember, ReportedMasterMembership } from "../members/index.js";
import {
  DeadMasterReplacer,
  EmptyMasterReplacer,
  listMasterStatuses,
  MasterCertificateMonitor,
  type MasterMemberStatus,
  MasterPeers,
  MasterStore,
  OutdatedHostLogger,
  RequestedMasterReplacer,
  raiseFeatureLevel,
} from "../members/index.js";
import { OutageEvidence } from "../outages/index.js";
import { derivePlanConfig, type PlanConfig } from "../plan/index.js";
import { AncestryKeeper } from "./ancestry-keeper.js";
import { BusReceiver } from "./bus-receiver.js";
import { ConnectivityMonitor } from "./connectivity-monitor.js";
import { CutOffHandover } from "./cut-off-handover.js";
import { LeaderLoop, type LeaderLoopStep } from "./leader-loop.js";
import { LimitDistributor } from "./limit-distributor.js";
import { answerRegistryRequest, type RegistrySource, RegistryUpdateBuilder } from "./registry-source.js";
import { RequestDispatcher } from "./request-dispatcher.js";
import { grpcScrubHostCalls, Scrubber, type ScrubHostCalls } from "./scrubber.js";
import { createApiHostProbe, type SilentHostProbeFunction, SilentHostProber } from "./silent-host-prober.js";
import { SplitBrainGuard } from "./split-brain-guard.js";
import { createApiLeaderTransferSender, type LeaderTransferSender, TransferFallback } from "./transfer-fallback.js";
import { UnverifiedSenders } from "./unverified-senders.js";

export interface MasterOptions {
  readonly env: Env;
  readonly bus: Bus;
  readonly deploymentId: number;
  /** host:port under which others reach this master's Raft port. */
  readonly raftAddress: string;
  /** The configured initial masters, in the order of their ids. */
  readonly members: readonly MasterMember[];
  /**
   * The number of masters that the deployment should have; spare masters are added to maintain this number. Default:
   * the number of `members`.
   */
  readonly wanted?: number;
  /**
   * Asks the running masters for the state of shard 0, and resolves to undefined if none answers. `present` has the ids
   * of the replicas with data in this master's directory. Default: no master is asked.
   */
  readonly known?: (present: readonly number[]) => Promise<ReportedMasterMembership | undefined>;
  /** Raft addresses of masters that take the place of dead ones. Default: none. */
  readonly spares?: readonly string[] | undefined;
  readonly dataDir: string;
  /** A new deployment waits for a restore if this directory has backups. */
  readonly backupDir?: string | undefined;
  /**
   * Lets a majority of the initial masters start a new deployment while the other initial masters do not respond. By
   * setting it, the operator confirms that the unresponsive masters have never run. If they did run, they and the hosts
   * remember that earlier run, and `SplitBrainGuard` keeps the newly started masters from acting.
   */
  readonly assumeNew?: boolean | undefined;
  /**
   * True if the message bus connects this master with only one host, which runs in the same process. In that case the
   * master neither listens for other masters before it creates the deployment, nor waits for the clocks of other hosts.
   */
  readonly isAlone?: boolean;
  /**
   * Set if this master has moved to another address. The caller confirms the move with `confirmMasterAddressMove`, so
   * no operator has to review the move.
   */
  readonly move?: MasterAddressMove | undefined;
  readonly timing: DetectorTiming;
  /** The setting `removeDownAfter`. Default: 0, which removes no host. */
  readonly removeDownMs?: number | undefined;
  readonly rttMs?: number;
  /** The time between two background checks of shard 0's snapshot, like the NodeHost option of this name. */
  readonly dataCheckIntervalMs?: number | undefined;
  /** Listen address, if it differs from `raftAddress`. */
  readonly listenAddress?: string;
  /** Certificates for the Raft port and for connections to hosts. Default: no encryption. */
  readonly mutualTls?: MutualTls | undefined;
  /**
   * What to do with a bus message that has no valid signature: "require" drops it, and "accept" delivers it. The option
   * has an effect only with `mutualTls`. Default "require".
   */
  readonly controlSignatures?: ControlSignatures | undefined;
  readonly logger?: Logger;
  /**
   * Called on a fatal error. This includes the case in which this master is permanently unable to take part in shard 0,
   * because it was removed or its data is lost.
   */
  readonly onFatal?: (error: unknown) => void;
  /** For tests: overrides values that are derived from `timing`. */
  readonly tuning?: Partial<PlanConfig>;
  /** Overrides the disk, log, network, metrics and listeners that this master's replica of shard 0 uses. */
  readonly host?: Pick<NodeHostOptions, "files" | "factories" | "metrics" | "listeners">;
  /** For tests: replaces the gRPC calls that read state hashes. */
  readonly states?: ScrubHostCalls;
  /** For tests: replaces the gRPC calls that probe silent hosts. */
  readonly askHost?: SilentHostProbeFunction;
  /** For tests: replaces the gRPC calls that move leaders off silent hosts. */
  readonly transferLeaders?: LeaderTransferSender;
  /** For tests: called at the end of each step of the leader loop. */
  readonly onStep?: (step: LeaderLoopStep) => void;
}

const REGISTRY_INTERVAL_MS = 2_000;
/** Before the first leader initialises the deployment, it listens for other masters for this many report intervals. */
const LISTEN_INTERVALS = 3;
const FAULT_INTERVAL_MS = 500;

/** One running master: its replica of shard 0, its failure detector and its leader loop. */
export class Master {
  readonly options: MasterOptions;
  readonly store: MasterStore;
  /**
   * Runs long computations in short time slices, so that they do not block the event loop. The slicer is shared with
   * the replica of shard 0, whose election timeout bounds the length of a slice.
   */
  readonly slicer: TimeSlicer;
  readonly detector: FailureDetector;
  readonly reports: ReportStore;
  readonly loop: LeaderLoop;
  readonly scrubber: Scrubber;
  readonly backups: BackupRunner;
  readonly ancestry: AncestryKeeper;
  readonly peers: MasterPeers;
  readonly certificates: MasterCertificateMonitor;
  readonly silentHosts: SilentHostProber;
  readonly spares: DeadMasterReplacer;
  readonly emptyMasters: EmptyMasterReplacer;
  readonly requestedReplacement: RequestedMasterReplacer;
  readonly unverified: UnverifiedSenders;
  readonly clock: DeploymentClock;
  readonly #kept: DivergedReplicas;
  readonly #watch: ConnectivityMonitor;
  readonly #apiTransfers: TransferFallback;
  readonly #ingest: BusReceiver;
  readonly #versionLog: OutdatedHostLogger;
  readonly #startedMs: number;
  #probes: BusSubscription | undefined;
  #faultTimer: TimerHandle | undefined;
  #registryTimer: TimerHandle | undefined;
  readonly #registry = new RegistryUpdateBuilder();
  #publishedRevision = -1;
  #closing: Promise<void> | undefined;

  /**
   * Opens and starts a master. Rejects with DL_ERR_INVALID_CONFIG for an invalid `timing`, and with the errors of
   * NodeHost.open.
   */
  static async open(options: MasterOptions): Promise<Master> {
    const [problem] = detectorTimingProblems(options.timing);
    if (problem !== undefined) throw new OpError("DL_ERR_INVALID_CONFIG", problem);
    const { env, deploymentId, raftAddress, members, known, dataDir, rttMs, listenAddress, logger, onFatal } = options;
    const late: { loop: LeaderLoop | undefined } = { loop: undefined };
    const store = await MasterStore.open({
      raftAddress,
      dataDir,
      deploymentId,
      members,
      known: known ?? (async () => undefined),
      onChange: () => late.loop?.poke(),
      assumeNew: options.assumeNew,
      ...(rttMs === undefined ? {} : { rttMs }),
      ...(options.dataCheckIntervalMs === undefined ? {} : { dataCheckIntervalMs: options.dataCheckIntervalMs }),
      ...(listenAddress === undefined ? {} : { listenAddress }),
      ...(options.mutualTls === undefined ? {} : { mutualTls: options.mutualTls }),
      ...(logger === undefined ? {} : { logger }),
      ...(onFatal === undefined ? {} : { onFatal }),
      ...(env === undefined ? {} : { env }),
      ...options.host,
    });
    const master = new Master(options, store);
    late.loop = master.loop;
    master.#start();
    return master;
  }

  private constructor(options: MasterOptions, store: MasterStore) {
    const { env, deploymentId, timing, mutualTls, isAlone, controlSignatures: signatures } = options;
    const { replicaId } = store;
    this.unverified = new UnverifiedSenders({ env, deploymentId, reportIntervalMs: timing.reportIntervalMs });
    const onRefused = (message: BusMessage): string => this.unverified.onRefused(message);
    const bus = withMessageSigning(options.bus, { mutualTls, signatures, env, onRefused });
    this.options = { ...options, bus };
    this.store = store;
    this.slicer = store.host.slicer;
    this.#startedMs = env.now();
    this.#versionLog = new OutdatedHostLogger(env.logger);
    this.detector = new FailureDetector(timing, env.now());
    this.reports = new ReportStore(timing.reportIntervalMs, (shardId) => store.shard(shardId));
    const limits = new LimitDistributor(() => store.view(), this.reports);
    const dispatcher = new RequestDispatcher(bus, env, deploymentId, (request) => limits.complete(request));
    const { detector, reports, slicer } = this;
    const config = { ...derivePlanConfig(timing), removeDownMs: options.removeDownMs ?? 0, ...options.tuning };
    const cycleMs = Math.max(50, Math.min(1_000, timing.reportIntervalMs / 2));
    const onCycle = (): void => this.#afterCycle();
    const listenMs = isAlone ? 0 : LISTEN_INTERVALS * timing.reportIntervalMs;
    const bootstrapGuard = new SplitBrainGuard({ env, bus, reports, deploymentId, listenMs, move: options.move });
    this.ancestry = ancestryKeeperOf(this, () => bootstrapGuard.callRoll());
    const outages = new OutageEvidence(reports, timing.reportIntervalMs);
    const parts = { env, slicer, store, detector, reports, outages, dispatcher, bootstrapGuard };
    const replacing = { env, store, deadMs: timing.downMs };
    const wanted = options.wanted ?? options.members.length;
    this.spares = new DeadMasterReplacer({ ...replacing, spares: options.spares ?? [], wanted });
    this.emptyMasters = new EmptyMasterReplacer(replacing);
    this.requestedReplacement = new RequestedMasterReplacer(replacing);
    const ofMasters = {
      promoteMasters: () => this.#changeMasters(),
      raiseFeatureLevel: (hostsLevel: number) => this.#raiseFeatureLevel(hostsLevel),
      clockStepMs: () => this.clock.heldMs,
      isBackingUp: () => this.backups.running !== undefined,
    };
    const onStep = options.onStep ?? (() => {});
    this.loop = new LeaderLoop({ ...parts, ...ofMasters, config, deploymentId, cycleMs, onCycle, onStep });
    const access = { tls: options.mutualTls };
    this.peers = new MasterPeers(() => this.members().filter((member) => member.replicaId !== replicaId), access);
    this.certificates = new MasterCertificateMonitor(env, mutualTls, this.peers);
    this.clock = deploymentClockOf(store, options);
    const view = () => this.loop.view();
    this.backups = new BackupRunner({ env, store, access, peers: this.peers, clock: this.clock, view });
    const ask = options.askHost ?? createApiHostProbe(access);
    const poke = (): void => this.loop.poke();
    this.silentHosts = new SilentHostProber({ env, detector, ask, onChange: poke });
    this.#apiTransfers = new TransferFallback(env, options.transferLeaders ?? createApiLeaderTransferSender(access));
    const { dataDir, raftAddress } = options;
    const files = createRealFiles();
    this.#kept = new DivergedReplicas({ env, store, access, view, dataDir, raftAddress, files });
    const commit = (command: MasterCommand): Promise<number> =>
      command.kind === "quarantine" ? this.#kept.quarantine(command) : store.commit(command);
    this.scrubber = new Scrubber({ env, view, commit, source: options.states ?? grpcScrubHostCalls(access) });
    this.#watch = selfMonitorOf(this.options, detector, replicaId, poke);
    this.#ingest = new BusReceiver({
      ...parts,
      clock: this.clock,
      downAfterMs: timing.downMs,
      snapshotRate: () => store.view().snapshotRate,
      limits,
      ancestry: this.ancestry,
      featureLevel: () => store.view().featureLevel,
      bus,
      deploymentId,
      leading: () => {
        const { fence } = this.loop;
        return fence === undefined || store.view().deploymentId === 0 ? undefined : fence;
      },
      registry: (wanted) => answerRegistryRequest(this.#registrySource(), wanted),
      onReport: poke,
      apiAddresses: () => this.members().map((member) => member.apiAddress),
      onUnverified: (hostId, reason) => this.unverified.onHost(hostId, reason),
      membersOn: (hostId) => store.view().placedCounts.get(hostId) ?? 0,
    });
  }

  get replicaId(): number {
    return this.store.replicaId;
  }

  uptimeMs(): number {
    return this.options.env.now() - this.#startedMs;
  }

  /** Returns all masters, as this master sees them. */
  members(): MasterMemberStatus[] {
    return listMasterStatuses(this.store, this.options.members);
  }

  /**
   * Makes a backup and waits for its end. Only one backup runs at a time. Rejects with DL_ERR_NOT_LEADER,
   * DL_ERR_SYSTEM_BUSY or DL_ERR_INVALID_ARGUMENT.
   */
  async backup(backupOptions: BackupOptions): Promise<BackupResult> {
    return await this.beginBackup(backupOptions).ended;
  }

  /** Like `backup`, but returns immediately. */
  beginBackup(backupOptions: BackupOptions): BackupRun {
    return this.backups.beginInDirectory(backupOptions);
  }

  /** Allows balancing only until this wall-clock time. If this method is never called, balancing is always allowed. */
  setBalanceWindow(untilMs: number): void {
    this.loop.setBalanceWindow(untilMs);
  }

  #registrySource(): RegistrySource {
    return {
      db: this.store.view(),
      current: new CurrentReports({ detector: this.detector.view(), reports: this.reports }),
    };
  }

  /** Stops listening, hands over the leadership, and closes the replica of shard 0. The caller closes the bus. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    this.#faultTimer?.cancel();
    this.#registryTimer?.cancel();
    this.#probes?.close();
    this.#watch.stop();
    this.#ingest.stop();
    this.backups.close();
    this.certificates.close();
    this.peers.close();
    this.silentHosts.close();
    this.#kept.close();
    await this.scrubber.stop();
    await this.loop.stop();
    await this.store.stepDown();
    await this.store.close();
  }

  #start(): void {
    const { bus, deploymentId, mutualTls } = this.options;
    if (mutualTls !== undefined) {
      this.#probes = bus.subscribe(
        masterSelfProbeSubjectPattern(deploymentId),
        (message) => void this.unverified.onProbe(message),
      );
    }
    this.#watch.start();
    this.#ingest.start();
    this.loop.start();
    const { env, timing } = this.options;
    const cutOffMaster = new CutOffHandover({ env, store: this.store, detector: this.detector, timing });
    this.#faultTimer = env.timers.every(FAULT_INTERVAL_MS, () => {
      cutOffMaster.poll();
      this.#checkForFault();
    });
    this.#registryTimer = env.timers.every(REGISTRY_INTERVAL_MS, () => {
      if (this.loop.fence === undefined) return;
      // Publish no shards while the first reports are being read, because most shards' leaders are not known yet.
      this.#publish(this.#registry.turn(this.#registrySource(), !this.loop.isReadingReports));
    });
  }

  #checkForFault(): void {
    const fault = this.store.fault();
    if (fault === undefined) return;
    this.#faultTimer?.cancel();
    this.options.env.logger.error({ error: fault.message }, "this master cannot take part");
    this.options.onFatal?.(fault);
  }

  async #changeMasters(): Promise<void> {
    await this.requestedReplacement.advance();
    // A joint configuration allows no other change of voters, and only the requested replacement begins and ends one.
    if (this.store.membership()?.joint !== undefined) return;
    await this.emptyMasters.advance();
    await this.spares.advance();
  }

  #raiseFeatureLevel(hostsLevel: number): Promise<void> {
    const { env, timing } = this.options;
    const level = Math.min(hostsLevel, this.#ingest.levelOfUnreportedHosts(timing.suspectMs));
    return raiseFeatureLevel(this.store, this.members(), level, env.wallClockMs());
  }

  #afterCycle(): void {
    this.#publishNews();
    this.ancestry.poll();
    this.backups.settle();
    void this.certificates.refresh();
    const view = this.loop.view();
    this.#versionLog.write(view);
    this.silentHosts.poll(view);
    this.#apiTransfers.send(view, this.loop.lastPlan);
  }

  #publishNews(): void {
    const { revision } = this.store.view();
    if (revision === this.#publishedRevision) return;
    this.#publishedRevision = revision;
    const news = this.#registry.news(this.#registrySource());
    if (news !== undefined) this.#publish(news);
  }

  #publish(view: RegistryView): void {
    const { bus, env, deploymentId } = this.options;
    try {
      bus.publish(registrySubject(deploymentId), encodeRegistryView(view));
    } catch (error) {
      env.logger.debug({ error: errorText(error) }, "could not publish the registry; retrying");
    }
  }
}

function ancestryKeeperOf({ options, store, detector }: Master, callRoll: () => void): AncestryKeeper {
  const { env, deploymentId, backupDir } = options;
  const liveHosts = () => [...detector.view().hosts].flatMap(([hostId, { fresh }]) => (fresh ? hostId : []));
  return new AncestryKeeper({ env, store, deploymentId, backupDir, callRoll, liveHosts });
}

function deploymentClockOf(store: MasterStore, { env, isAlone }: MasterOptions): DeploymentClock {
  const members = (): HostRecord[] => {
    const { hosts, placedCounts } = store.view();
    return [...hosts.values()].filter(({ hostId, removed }) => !removed && placedCounts.has(hostId));
  };
  return new DeploymentClock({ members, isAlone, onStep: (step) => reportClockStep(store, env, step) });
}

function selfMonitorOf(
  { env, bus, deploymentId, timing }: MasterOptions,
  detector: FailureDetector,
  replicaId: number,
  onDown: () => void,
): ConnectivityMonitor {
  const tickMs = Math.max(20, Math.min(250, timing.reportIntervalMs / 4));
  const { loopLagMs } = timing;
  const masterId = `${replicaId}-${env.random.hex(4)}`;
  return new ConnectivityMonitor({ env, bus, detector, deploymentId, masterId, tickMs, loopLagMs, onDown });
}

/** Tells the operator, in the log and as an event, what the masters do about a jump ("step") of the hosts' clocks. */
function reportClockStep(store: Pick<MasterStore, "commit">, env: Env, { kind, stepMs }: ClockJumpEvent): void {
  const step = `${Math.round(Math.abs(stepMs) / 1000)} s ${stepMs > 0 ? "forward" : "back"}`;
  const minutes = CLOCK_JUMP_ACCEPT_AFTER_MS / 60_000;
  const text = {
    held: `the clocks of the hosts stepped ${step}; objects follow in ${pluralize(minutes, "minute")} unless they return`,
    followed: `the time of objects followed the clocks of the hosts ${step}`,
    returned: `the clocks of the hosts returned from their step of ${step}`,
  }[kind];
  const severity = kind === "returned" ? "info" : "warning";
  env.logger[kind === "returned" ? "info" : "warn"]({ stepMs: Math.round(stepMs) }, text);
  store
    .commit({ kind: "appendEvent", severity, event: `clocks.${kind}`, subject: "", text, atMs: env.wallClockMs() })
    .catch((error: unknown) => env.logger.debug({ error: errorText(error) }, "event not recorded"));
}
