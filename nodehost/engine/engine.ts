/**
 * Runs all replicas of one host: starts and stops them, drives them in turns (batched passes over the replicas that
 * have something to do, see turn.ts), and connects them to the log, the transport and the snapshot store. The engine
 * knows the log, the transport and the snapshot store only through interfaces, and reads time only from its Env.
 */

import { pause, type TimerHandle } from "../../shared/env/env.js";
import { OpError } from "../../shared/errors.js";
import { LIMITS } from "../../shared/limits.js";
import { BlockBuilder } from "../../shared/raft/block.js";
import type { WireMessage } from "../../shared/raft/message.js";
import type { HostPulse } from "../../shared/raft/pulse.js";
import { SlowCallLogger } from "../../shared/scheduling/slow-calls.js";
import { TimeSlicer } from "../../shared/scheduling/time-slicer.js";
import { UncommittedChangeBudget } from "../../shared/types/change-budget.js";
import type { ReplicaId, ShardId, Target } from "../../shared/types/ids.js";
import { membersOf, roleOf } from "../../shared/types/membership.js";
import { OLD_LINEAGE_FAULT } from "../../shared/types/report-rows.js";
import type { LogUpdate, ReplicaKey } from "../logdb/port.js";
import type { Hello, SnapshotChunks, SnapshotHeader } from "../transport/port.js";
import { CapacityGuard } from "./capacity/capacity-guard.js";
import type { CapacityGuardDeps, CapacityGuardReplica } from "./capacity/ports.js";
import { createLatencyMeters } from "./diagnostics/latency-sampler.js";
import { LeaderlessShards } from "./diagnostics/leaderless-shards.js";
import type { NewMemberHostProbe } from "./identity/host-probes.js";
import { LeaderGaps } from "./leader-gaps.js";
import { ApplyMonitor } from "./leadership/apply-monitor.js";
import { LeadershipDrain } from "./leadership/drain.js";
import { SlowDiskMonitor } from "./leadership/slow-disk-monitor.js";
import { AbandonedMachines } from "./lifecycle/abandoned-machines.js";
import { JobQueue } from "./lifecycle/job-queue.js";
import { type ReloadableConfig, reloadReplicaConfig } from "./lifecycle/reload.js";
import { ReplicaPacker } from "./lifecycle/replica-packer.js";
import { ShardLocks } from "./lifecycle/shard-locks.js";
import {
  appendDurably,
  describePermanentStartFailure,
  type ReplicaStartSpec,
  startReplica,
} from "./lifecycle/start.js";
import { HostLimits } from "./limits/host-limits.js";
import { PeerReachability } from "./peer-reachability.js";
import { PeerVerifier } from "./peer-verifier.js";
import { DEFAULT_ELECTION_TICKS } from "./ports/config.js";
import { type DirectoryRefusal, formatDirectoryRefusal } from "./ports/peer-memory.js";
import type {
  EngineOptions,
  EngineStats,
  ReplicaDeps,
  StoppedShardStorage,
  UnstartableReplica,
} from "./ports/ports.js";
import { RequestSequences } from "./ports/request-sequences.js";
import { QuiescenceHostWatch } from "./quiesce/host-watch.js";
import { Handovers } from "./replica/handovers.js";
import type { Replica, ReplicaEngineDeps } from "./replica/replica.js";
import { Successions } from "./replica/successions.js";
import { LogQueryLimiter } from "./requests/log-query.js";
import { type RequestState, timeOutOverdueRequests } from "./requests/requests.js";
import { receiveIncomingSnapshot } from "./snapshot-intake.js";
import { ClientDelay } from "./snapshot-limits/client-delay.js";
import { SnapshotRateLimiter } from "./snapshot-limits/rate-limiter.js";
import { SendSlots } from "./snapshot-limits/send-slots.js";
import { computeHeartbeatGapMaxMs, StallDetector } from "./stall-detector.js";
import type { EngineTurnContext } from "./turn.js";
import { EngineTurnLoop } from "./turn-loop.js";
import { WalQueue } from "./wal/wal-queue.js";

const TURN_BUDGET_MS = 10;
const RELEASE_AFTER_FATAL_MS = 1_000;

interface Restart {
  readonly replicaId: ReplicaId;
  /** The error code with which calls fail until the replica runs again. */
  readonly code: "DL_ERR_DISK_FULL" | "DL_ERR_SHARD_NOT_READY";
}

/** Runs all replicas of one host, and connects them to its log, transport and snapshot store. */
export class Engine {
  readonly #options: EngineOptions;
  readonly #replicas = new Map<ShardId, Replica>();
  /** Starts, stops and removals in progress. `close` waits for them. */
  readonly #locks = new ShardLocks();
  /** Replicas whose data cannot be used. They are reported, so that a master can replace them. */
  readonly #broken = new Map<ShardId, UnstartableReplica>();
  /**
   * Replicas that the host has stopped in order to start them again. If a caller stops such a replica in the meantime,
   * `stopReplica` removes it from this map, which cancels the restart.
   */
  readonly restarts = new Map<ShardId, Restart>();
  readonly capacity: CapacityGuard;
  readonly limits: HostLimits;
  readonly slicer: TimeSlicer;
  /**
   * Called for each replica that has started. For replicas that start while the host opens, the call is deferred until
   * the host has opened.
   */
  onStarted: ((replica: Replica) => void) | undefined;
  readonly #wal: WalQueue;
  readonly #deps: ReplicaEngineDeps;
  readonly #slowDisk: SlowDiskMonitor;
  readonly #applying: ApplyMonitor;
  readonly #abandoned: AbandonedMachines;
  readonly #receiveRate: SnapshotRateLimiter;
  readonly #turns: EngineTurnLoop;
  readonly #peers: PeerVerifier;
  #refusal: DirectoryRefusal | undefined;
  #ticker: TimerHandle | undefined;
  readonly #saves: JobQueue;
  readonly #watched = new Set<RequestState>();
  readonly hosts: QuiescenceHostWatch;
  readonly reachability: PeerReachability;
  readonly #leaderless: LeaderlessShards;
  readonly gaps: LeaderGaps;
  readonly #packing = new ReplicaPacker();
  readonly logQueries: LogQueryLimiter;
  readonly drain: LeadershipDrain;
  readonly slowCalls: SlowCallLogger;
  #closed = false;
  #closing: Promise<void> | undefined;

  constructor(options: EngineOptions) {
    const { env, logDb, transport, snapshots, snapshotRates, incarnation, rttMs } = options;
    const clients = new ClientDelay(env.now);
    this.#receiveRate = new SnapshotRateLimiter(env, snapshotRates.receiveBytesPerSecond, clients);
    this.#options = options;
    const replicas = this.#replicas;
    this.slicer = new TimeSlicer(env, computeHeartbeatGapMaxMs(DEFAULT_ELECTION_TICKS, rttMs));
    this.#saves = new JobQueue(LIMITS.snapshotSavesBudget, env.now);
    this.logQueries = new LogQueryLimiter(logDb);
    const appended = (hasWaiting: boolean): void => this.#onAppended(hasWaiting);
    this.#wal = new WalQueue(logDb, (error) => this.fatal(error), appended, env.now);
    const stall = new StallDetector(rttMs, env.now());
    const ready = (replica: Replica): void => this.#turns.add(replica);
    this.hosts = new QuiescenceHostWatch(transport, (target, evidence) => successions.onHostFailed(target, evidence));
    const successions: Successions = new Successions({ env, hosts: this.hosts, replicas: this.#replicas });
    this.#leaderless = new LeaderlessShards({ ...options, hosts: this.hosts });
    this.gaps = new LeaderGaps({ now: env.now, tickMs: rttMs, replicas, stored: logDb.list().present });
    this.reachability = new PeerReachability({ ...options, hosts: this.hosts });
    this.drain = new LeadershipDrain(replicas, { now: env.now, ready, hosts: this.hosts, watch: (r) => this.watch(r) });
    const slowCalls = new SlowCallLogger(env.logger);
    this.slowCalls = slowCalls;
    const budgets = { applyBudgetMs: LIMITS.applyBudgetMs, turnBudgetMs: TURN_BUDGET_MS };
    const context: EngineTurnContext = { ...budgets, now: env.now, wal: this.#wal, transport, slowCalls };
    this.#turns = new EngineTurnLoop({ env, tickMs: rttMs, context, hosts: this.hosts, stall });
    const handovers = new Handovers(env.logger, env.now);
    const giveUp: CapacityGuardDeps["giveUp"] = (replica, error) => void this.#giveUp(replica, error);
    this.capacity = new CapacityGuard({ env, logDb, wal: this.#wal, transport, handovers, replicas, giveUp });
    this.#deps = {
      env,
      logger: env.logger,
      logDb,
      wal: this.#wal,
      snapshots,
      machines: options.machines,
      transport,
      incarnation,
      rttMs,
      beats: this.#turns.beats,
      handovers,
      successions,
      capacity: this.capacity,
      hosts: this.hosts,
      leaderless: this.#leaderless,
      slicer: this.slicer,
      diskChanges: new UncommittedChangeBudget(),
      diskShared: {},
      sendRate: new SnapshotRateLimiter(env, snapshotRates.sendBytesPerSecond, clients),
      sendSlots: new SendSlots(env.timers),
      restoreRate: new SnapshotRateLimiter(env, 0, clients),
      featureLevelOf: options.featureLevelOf,
      peers: options.peers,
      builder: new BlockBuilder(),
      sequences: new RequestSequences(),
      events: this.gaps.observing(options.events),
      notifyCommit: options.notifyCommit,
      latency: createLatencyMeters(env.metrics, clients),
      draw: () => env.random.next(),
      lostMs: () => stall.lostMs,
      wait: (forMs) => this.pause(forMs),
      ready,
      send: (target, message, mayWait) => transport.send(target, message, mayWait),
      membersChanged: (replica, added) => this.#peers.membersChanged(replica, added),
      snapshotJob: (job, cost) => this.#saves.run(job, cost),
    };
    this.#applying = new ApplyMonitor(this.#deps, this.#replicas);
    this.#abandoned = new AbandonedMachines(env);
    this.limits = new HostLimits({ env, transport, replicas });
    this.#peers = new PeerVerifier({ deps: this.#deps, replicas: this.#replicas, applying: this.#applying });
    const isHoldingBack = (): boolean => this.capacity.writes.hasWaiting && this.#wal.window.isSlow;
    const appendAgeMs = (): number => logDb.appendAgeMs();
    this.#slowDisk = new SlowDiskMonitor({ rttMs, logger: env.logger, appendAgeMs, isHoldingBack });
  }

  #onAppended(hasWaiting: boolean): void {
    if (hasWaiting) this.capacity.writes.wake();
    this.#turns.appended();
  }

  /** Starts the host's periodic tick. */
  start(): void {
    if (this.#options.refusal !== undefined) this.refuseDirectory(this.#options.refusal);
    this.capacity.heap.start();
    this.#ticker = this.#options.env.timers.every(this.#options.rttMs, () => this.#tick());
  }

  /**
   * Runs `start`, which starts the replicas before the host's API opens. Meanwhile these replicas leave leadership to
   * other hosts, because no client can reach them yet.
   */
  async whileOpening<T>(start: () => Promise<T>): Promise<T> {
    this.#applying.isOpening = true;
    try {
      return await start();
    } finally {
      this.#applying.isOpening = false;
      for (const replica of this.#replicas.values()) this.onStarted?.(replica);
    }
  }

  replica(shardId: ShardId): Replica | undefined {
    return this.#replicas.get(shardId);
  }

  /** Overrides the configured rates for sending and receiving snapshots. 0 restores the configured rates. */
  setSnapshotRate(bytesPerSecond: number): void {
    this.#deps.sendRate.override(bytesPerSecond);
    this.#receiveRate.override(bytesPerSecond);
  }

  replicas(): IterableIterator<Replica> {
    return this.#replicas.values();
  }

  /** Replicas with data on this host that cannot or must not start. */
  broken(): Iterable<UnstartableReplica> {
    return this.#broken.values();
  }

  /** True as soon as `close` or `fatal` was called. */
  get closed(): boolean {
    return this.#closed;
  }

  /**
   * Starts a replica: as an initial member, as a joining member, or from its existing data (start.ts). Resolves when it
   * has restored its snapshot and runs.
   */
  async startReplica(spec: ReplicaStartSpec): Promise<Replica> {
    const { shardId } = spec.config;
    this.#checkTakesPart();
    if (this.#replicas.has(shardId) || this.#locks.has(shardId)) {
      throw new OpError("DL_ERR_SHARD_ALREADY_EXISTS", `shard ${shardId}`);
    }
    this.#abandoned.checkClosed(spec.config);
    const heapFull = this.capacity.heap.signalOf(shardId, spec.config.replicaId);
    const signal = heapFull && spec.signal ? AbortSignal.any([heapFull, spec.signal]) : (heapFull ?? spec.signal);
    return this.#locks.run(shardId, async () => {
      try {
        const { replica, found, isFirst } = await startReplica({ ...spec, signal }, this.#deps, this.#options.machines);
        const over = this.#closed || this.#refusal !== undefined || signal?.aborted === true;
        if (over) await replica.rsm.close();
        signal?.throwIfAborted();
        this.#checkTakesPart();
        this.limits.attach(replica);
        this.#replicas.set(shardId, replica);
        this.#broken.delete(shardId);
        this.slicer.fitInto(computeHeartbeatGapMaxMs(replica.config.electionTicks, this.#options.rttMs));
        this.#slowDisk.expect(replica);
        this.#applying.started();
        this.drain.started(replica);
        this.capacity.heap.started(replica);
        this.#peers.started(replica, found, isFirst);
        this.#turns.add(replica);
        if (!this.#applying.isOpening) this.onStarted?.(replica);
        this.#deps.events({ type: "replicaReady", shardId, replicaId: replica.replicaId });
        return replica;
      } catch (error) {
        const cause: unknown = heapFull?.aborted === true ? heapFull.reason : error;
        this.capacity.heap.ended(shardId);
        this.#noteDamage(spec, cause);
        throw cause;
      }
    });
  }

  #noteDamage({ app, config: { shardId, replicaId } }: ReplicaStartSpec, error: unknown): void {
    const fault = this.#options.logDb.state({ shardId, replicaId })?.fence ?? describePermanentStartFailure(error);
    if (fault !== "") this.#broken.set(shardId, { shardId, replicaId, app, fault });
  }

  /**
   * Stops a new replica whose data does not fit on this host. The replica is stopped immediately, because that frees
   * its heap or ends its snapshot transfer. The masters learn of the fault, and remove the member and its data.
   */
  async #giveUp({ shardId, replicaId, app }: CapacityGuardReplica, error: OpError): Promise<void> {
    this.#broken.set(shardId, { shardId, replicaId, app, fault: error.message });
    // Ignore the error: the replica is stopped even if its state machine fails to close.
    await this.stopReplica(shardId, replicaId).catch(() => {});
  }

  /** Returns the counters accumulated since the engine was created, and the number of quiesced replicas. */
  stats(): EngineStats {
    let packed = 0;
    for (const replica of this.#replicas.values()) if (replica.packed) packed += 1;
    return { ...this.#turns.counts, replicas: this.#replicas.size, resting: this.hosts.quiescedCount, packed };
  }

  /** Stops a replica. Its open requests end as `terminated`. Resolves when no part of the replica runs any more. */
  async stopReplica(shardId: ShardId, replicaId?: ReplicaId): Promise<void> {
    const restart = this.restarts.get(shardId);
    if (restart !== undefined && (replicaId ?? restart.replicaId) === restart.replicaId) {
      this.restarts.delete(shardId);
      await this.whenFree(shardId);
      if (!this.#replicas.has(shardId)) return;
    }
    const replica = this.#replicas.get(shardId);
    if (replica === undefined || (replicaId !== undefined && replica.replicaId !== replicaId)) {
      const name = `shard ${shardId}${replicaId === undefined ? "" : ` replica ${replicaId}`}`;
      throw new OpError(this.#closed ? "DL_ERR_CLOSED" : "DL_ERR_SHARD_NOT_FOUND", name, { outcome: "rejected" });
    }
    await this.#locks.run(shardId, async () => {
      const onClosed = this.capacity.heap.closing(shardId);
      this.#replicas.delete(shardId);
      this.capacity.heap.ended(shardId);
      this.#peers.ended(replica);
      replica.stop(new OpError("DL_ERR_SHARD_CLOSED", `shard ${shardId}`));
      this.#deps.sequences.ended(replica, replica.requestCounts.nextSequence);
      this.hosts.track(replica);
      await this.#wal.whenIdle();
      await this.#unload(replica, onClosed);
      this.#wal.discard(replica);
      this.#deps.events({ type: "replicaUnloaded", shardId, replicaId: replica.replicaId });
    });
  }

  /**
   * Stops a running replica if its lineage is below `lineage`, and resolves to true if it did. The replica is not
   * fenced, because it may become the shard's last copy. It stays in the reports, with the end of its log.
   */
  async stopSuperseded({ shardId, replicaId }: ReplicaKey, lineage: number): Promise<boolean> {
    const replica = this.#replicas.get(shardId);
    if (replica?.replicaId !== replicaId || replica.fault !== "") return false;
    const { membership } = replica.raft;
    if (membership.lineage >= lineage) return false;
    try {
      await this.stopReplica(shardId, replicaId);
    } finally {
      const { logDb } = this.#options;
      const stored = logDb.state({ shardId, replicaId });
      if (stored !== undefined && stored.fence === undefined) {
        const { last, hardState, bootstrap } = stored;
        const role = bootstrap.kind === "witness" ? "witness" : (roleOf(membership, replicaId) ?? "nonVoting");
        const logEnd = last === 0 ? undefined : { index: last, term: logDb.term(stored, last) ?? 0 };
        const superseded = { lineage: membership.lineage, role, commit: hardState.commit, logEnd };
        this.#broken.set(shardId, { shardId, replicaId, app: replica.app, fault: OLD_LINEAGE_FAULT, superseded });
      }
    }
    return true;
  }

  /** True if `stopSuperseded` has stopped the shard's replica. */
  isSuperseded(shardId: ShardId): boolean {
    return this.#broken.get(shardId)?.superseded !== undefined;
  }

  /**
   * Closes the replica's state machine and waits for the removal of its old snapshots. Afterwards the replica changes
   * no file, so its directory may be removed, copied or opened again.
   */
  async #unload(replica: Replica, onClosed?: () => void): Promise<void> {
    try {
      await this.#abandoned.close(replica, onClosed);
    } finally {
      await replica.snapshotter.pruning;
    }
  }

  /** Whether a start, stop or removal of the shard is in progress. */
  isBusy(shardId: ShardId): boolean {
    return this.#locks.has(shardId);
  }

  /** Resolves when no start, stop or removal of the shard is in progress. */
  whenFree(shardId: ShardId): Promise<void> {
    return this.#locks.whenFree(shardId);
  }

  /**
   * Runs `work` while the shard cannot be started, stopped or removed. Rejects with DL_ERR_SYSTEM_BUSY if a start, stop
   * or removal is in progress.
   */
  async exclusively<T>(shardId: ShardId, work: (deps: ReplicaDeps) => Promise<T>): Promise<T> {
    this.#checkOpen();
    if (this.#locks.has(shardId)) throw new OpError("DL_ERR_SYSTEM_BUSY", `shard ${shardId} is starting or stopping`);
    return this.#locks.run(shardId, () => work(this.#deps));
  }

  /**
   * Deletes the log, state, snapshots and state machine directory of a stopped replica. The replica's id can never be
   * used again on this host.
   */
  async removeData(shardId: ShardId, replicaId: ReplicaId): Promise<void> {
    this.#checkOpen();
    const running = this.#replicas.get(shardId);
    if (running?.replicaId === replicaId || this.#locks.has(shardId)) {
      throw new OpError("DL_ERR_SHARD_NOT_STOPPED", `shard ${shardId} replica ${replicaId}`);
    }
    this.#broken.delete(shardId);
    await this.#locks.run(shardId, () => this.#remove({ shardId, replicaId }));
  }

  async #remove(key: ReplicaKey): Promise<void> {
    const { shardId, replicaId } = key;
    await appendDurably(this.#deps, { ...key, remove: true });
    await this.#deps.peers.setUnproven(shardId, replicaId, false);
    await this.#options.snapshots.removeAll(shardId, replicaId);
    await this.#options.machines.remove(key);
    this.#deps.sequences.forget(key);
    this.#abandoned.forget(key);
    this.#deps.events({ ...key, type: "replicaDeleted" });
  }

  /**
   * Runs `work` on the data of a stopped shard. The shard cannot start while `work` runs. Rejects with
   * DL_ERR_SHARD_NOT_STOPPED if the shard runs.
   */
  async whileStopped<T>(shardId: ShardId, work: (shard: StoppedShardStorage) => Promise<T>): Promise<T> {
    this.#checkTakesPart();
    if (this.#replicas.has(shardId) || this.#locks.has(shardId)) throw new OpError("DL_ERR_SHARD_NOT_STOPPED");
    const { logDb, snapshots } = this.#deps;
    const append = (update: LogUpdate): Promise<void> => appendDurably(this.#deps, update);
    const remove = (replicaId: ReplicaId): Promise<void> => this.#remove({ shardId, replicaId });
    return this.#locks.run(shardId, () => work({ logDb, snapshots, append, remove }));
  }

  /** Keeps track of a request that no replica tracks, so that it times out at its deadline or fails at shutdown. */
  watch(request: RequestState): void {
    this.#watched.add(request);
    request.onSettled(() => this.#watched.delete(request));
  }

  /** Checks whether the host of a future member is running, and reports the result to `probe.done`. */
  probe(probe: NewMemberHostProbe): void {
    this.#peers.probes.begin(probe);
  }

  /** Changes settings of a running replica; see reload.ts. */
  reload(replica: Replica, changes: ReloadableConfig): void {
    this.hosts.inform(replica);
    reloadReplicaConfig(replica, changes, this.#deps);
    this.slicer.fitInto(computeHeartbeatGapMaxMs(replica.config.electionTicks, this.#options.rttMs));
  }

  // From the transport.

  /** The transport accepted a connection; `from` names the host and its incarnation. */
  onHello(from: Hello): void {
    this.hosts.heard(from, this.#options.env.now());
    this.#turns.hostsChanged();
  }

  onPulse(from: Hello, pulse: HostPulse): void {
    if (pulse.kind === "heap") this.capacity.heap.onPulse(from, pulse);
    else if (pulse.kind === "calls") this.limits.onPulse(from, pulse);
    else this.hosts.pulse(from, pulse, this.#options.env.now());
    this.#turns.hostsChanged();
  }

  onMessages(from: Hello, messages: readonly WireMessage[]): void {
    const nowMs = this.#options.env.now();
    this.hosts.heard(from, nowMs);
    this.reachability.onMessages(from.hostId);
    this.#peers.onMessages(from, this.capacity.admit(messages), nowMs);
    this.#turns.hostsChanged();
  }

  onConnected(target: Target, peer: Hello): void {
    this.#deps.events({ type: "connectionEstablished", target, hostId: peer.hostId, why: "" });
    this.#peers.onConnected(target);
  }

  onUnreachable(target: Target, error?: OpError): void {
    this.#deps.events({ type: "connectionFailed", target, hostId: "", why: error?.message ?? "" });
    this.reachability.onUnreachable(target, error);
    this.#peers.onUnreachable(target);
    for (const replica of this.#replicas.values()) {
      if (replica.raft.quiesced || replica.raft.role !== "leader") continue;
      for (const [id, at] of membersOf(replica.raft.membership)) if (at === target) replica.raft.unreachable(id);
    }
  }

  onEnded(target: Target): void {
    this.hosts.ended(target);
  }

  /** Stores an incoming snapshot for a running replica, then passes it to the replica's Raft core. */
  async onSnapshot(from: Hello, header: SnapshotHeader, chunks: SnapshotChunks): Promise<void> {
    const replica = this.#replicas.get(header.shardId);
    await this.#peers.admitStream(from, header);
    await receiveIncomingSnapshot(replica, { from, header, chunks }, this.#deps, {
      rate: this.#receiveRate,
      space: this.capacity.copies,
      onNeeded: (needing) => this.#applying.needsSnapshot(needing),
    });
  }

  /** Set if peers or masters refuse this data directory. */
  get refusal(): DirectoryRefusal | undefined {
    return this.#refusal;
  }

  /**
   * Stops every replica of the host and reports it as faulty. Call this when the data directory is outdated or a copy,
   * which means that nothing in it may take part in a shard.
   */
  refuseDirectory(refusal: DirectoryRefusal): void {
    if (this.#refusal !== undefined) return;
    this.#refusal = refusal;
    const { logger, metrics } = this.#options.env;
    logger.error({ ...refusal }, "this directory must not be used: no replica of this host runs");
    metrics.gauge("drumline_directory_refused", "1 if peers or masters refuse this directory as old or copied").set(1);
    for (const replica of this.#replicas.values()) {
      replica.fence(refusal.detail, refusal.code);
      this.#peers.ended(replica);
    }
    const { logDb, events } = this.#deps;
    for (const key of logDb.list().present) {
      const { shardId, replicaId } = key;
      if (this.#replicas.has(shardId)) continue;
      const app = logDb.state(key)?.bootstrap.app ?? "";
      this.#broken.set(shardId, { shardId, replicaId, app, fault: formatDirectoryRefusal(refusal) });
    }
    events({ ...refusal, type: "directoryRefused" });
  }

  /**
   * Resolves when every restarted replica has asked its peers about this data directory, or could not reach them. A
   * peer refuses the directory if it knows that the directory is an old copy, and refuses a replica that it knows on
   * another directory. The host waits for this promise before its first report to the masters, which must mention such
   * a refusal.
   */
  whenAsked(): Promise<void> {
    return this.#peers.whenAsked();
  }

  #checkTakesPart(): void {
    this.#checkOpen();
    if (this.#refusal !== undefined) throw new OpError(this.#refusal.code, this.#refusal.detail);
  }

  // Shutdown.

  /**
   * Shuts the engine down because the log has failed, so that durability can no longer be guaranteed. Closes the
   * sockets first, so that the peers elect new leaders; open requests end with an unknown outcome.
   */
  fatal(error: unknown): void {
    if (this.#closed) return;
    this.#options.transport.close().catch(() => {});
    this.#shutDown(new OpError("DL_ERR_STORAGE_FAILED", undefined, { cause: error }));
    this.#options.onFatal(error);
  }

  /** Stops every replica and waits for the current append. The caller closes log, transport and files. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    if (this.#closed) {
      // After a storage failure, operations that wait for the disk may never finish.
      await Promise.race([this.#release(), this.pause(RELEASE_AFTER_FATAL_MS)]);
      return;
    }
    this.#shutDown(new OpError("DL_ERR_CLOSED"));
    await this.#wal.whenIdle();
    await this.#release();
  }

  async #release(): Promise<void> {
    await this.#locks.whenAllFree();
    const replicas = [...this.#replicas.values()];
    this.#replicas.clear();
    const closed = await Promise.allSettled(replicas.map((replica) => this.#unload(replica)));
    await this.#abandoned.whenClosed();
    for (const { shardId, replicaId } of replicas) this.#deps.events({ type: "replicaUnloaded", shardId, replicaId });
    for (const result of closed) if (result.status === "rejected") throw result.reason;
  }

  /** Resolves after `delayMs` on the host's clock. */
  pause(delayMs: number): Promise<void> {
    return pause(this.#options.env.timers, delayMs);
  }

  #shutDown(error: OpError): void {
    this.#closed = true;
    this.#ticker?.cancel();
    this.capacity.heap.stop();
    this.slicer.stop();
    this.#turns.stop();
    for (const replica of this.#replicas.values()) replica.stop(error);
    for (const request of [...this.#watched]) request.fail("terminated", error);
  }

  #checkOpen(): void {
    if (this.#closed) throw new OpError("DL_ERR_CLOSED", undefined, { outcome: "rejected" });
  }

  #tick(): void {
    const nowMs = this.#options.env.now();
    this.gaps.tick();
    this.#wal.retry();
    this.capacity.tick(nowMs);
    this.limits.tick(nowMs);
    this.#deps.handovers.check();
    this.#saves.check();
    this.#peers.tick(nowMs);
    this.#leaderless.tick(nowMs, this.#replicas.values(), this.hosts.quiescedCount === this.#replicas.size);
    this.#packing.tick(nowMs, this.#replicas.values(), this.#turns.counts.steps);
    timeOutOverdueRequests(this.#watched, nowMs);
    this.#turns.tick(nowMs);
    this.#applying.tick(nowMs, this.#turns.counts.steps);
    const handedOver = this.#slowDisk.check(this.#replicas.values(), this.#options.env.now());
    for (const replica of handedOver) this.#turns.add(replica);
  }
}
