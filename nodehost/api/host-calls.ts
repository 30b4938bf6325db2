/**
 * Implements the methods of an open NodeHost by delegating to the engine, the log and other components. `HostCalls`
 * holds no state of shards. It is separate from its subclass NodeHost to avoid a dependency cycle: NodeHost depends on
 * the host's services, and those services call these methods.
 */

import { EXPORT_READ_MS } from "../../shared/client/hosts/unconfirmed-export.js";
import type { MetricFamily } from "../../shared/env/env.js";
import { OpError } from "../../shared/errors.js";
import type { BytesInput } from "../../shared/input/input-bytes.js";
import {
  ANY,
  BOOLEAN,
  internal,
  NUMBER,
  nested,
  OBJECT,
  OptionTable,
  STRING,
} from "../../shared/input/option-table.js";
import type { CallBatch, ObjectCalls } from "../../shared/objects/port.js";
import type { JobDeadline, QueryMemoryLimiter } from "../../shared/scheduling/shard-queue.js";
import {
  type HostId,
  type Index,
  MASTER_SHARD_ID,
  type ReplicaId,
  type ShardId,
  type Target,
} from "../../shared/types/ids.js";
import type { Membership } from "../../shared/types/membership.js";
import type { KeyspaceReport } from "../../shared/types/object-reports.js";
import { isQuorum } from "../../shared/types/quorum.js";
import type { RegistryHost } from "../../shared/types/registry.js";
import { AUTO_PROMOTE, REPLICA_CONFIG } from "../../shared/types/replica-options.js";
import type { ClusterInfo } from "../../shared/types/replica-report.js";
import type { CallLimiter } from "../../shared/types/shard-limits.js";
import type { WatchedValue } from "../../shared/types/watched-value.js";
import type { DataCheckResult } from "../background/data-verifier.js";
import type { HostClock } from "../background/host-clock.js";
import type { RegistryFeed } from "../background/registry-feed.js";
import type { HostIdentity } from "../datadir/host-dir.js";
import {
  type AutoPromote,
  type DrainResult,
  type Engine,
  type EngineStats,
  type ExpectedLog,
  forceSoleMember,
  type LeaderUpdate,
  type LogQueryResult,
  type ReloadableConfig,
  type ReplicaConfig,
  type RequestState,
  requestErrorOf,
  type SnapshotOptions,
} from "../engine/index.js";
import type { HostLevel } from "../peers/host-level.js";
import type {
  App,
  ConcurrentStateMachineFactory,
  OnDiskStateMachineFactory,
  Result,
  StateAt,
  StateMachineFactory,
} from "../rsm/index.js";
import { copyIfBytes, encodeSplitStep, type SplitStep } from "../rsm/index.js";
import type { EventObserver, EventStats, ObserveOptions } from "./events/event-hub.js";
import {
  collectNodeHostState,
  collectReplicaInfo,
  findSilentPeers,
  type HostInfoOptions,
  type NodeHostState,
  type ShardInfoOptions,
} from "./observing/info.js";
import { MetricsRenderer } from "./observing/metrics-renderer.js";
import { collectShardStats, type ShardStats } from "./observing/stats.js";
import type { CallOptions, ProposalOptions, ReadOptions } from "./options/call-options.js";
import { HOST_CALL_OPTIONS, PROPOSAL_OPTIONS, READ_OPTIONS } from "./options/call-options.js";
import { type NodeHostOptions, resolveCallTimeoutMs } from "./options/options.js";
import type { Parts } from "./parts/parts.js";
import {
  checkReplicaStartArgs,
  type ReplicaStartArgs,
  readStoredStartSpec,
  startReplica,
  toAppStateMachineSpec,
  toConcurrentStateMachineSpec,
  toMemoryStateMachineSpec,
  toOnDiskStateMachineSpec,
  WITNESS_STATE_MACHINE_SPEC,
} from "./replicas/starts.js";
import { waitUntilReplicaReady } from "./replicas/wait-ready.js";
import { LogReader } from "./requests/log-reader.js";
import { NodeUser } from "./requests/node-user.js";
import { noOpSession, Session } from "./requests/session.js";
import {
  awaitRequestCompletion,
  type MembershipChangeArgs,
  queryDeadlineOptions,
  ShardCalls,
} from "./requests/shard-calls.js";
import { StateWatches, type WatchOptions } from "./requests/state-watches.js";
import { awaitWithinTimeout, runCancellable } from "./requests/waiting.js";
import {
  createSnapshotExporter,
  type ExportPart,
  type PinnedReplicaState,
  pinReplicaStateForExport,
  streamCurrentExport,
} from "./transfers/exporter.js";
import {
  executeImportPlan,
  IMPORTED_REPLICA,
  type ImportedReplica,
  type ImportReport,
  planImport,
} from "./transfers/import-replica.js";
import { SnapshotUploads } from "./transfers/snapshot-uploads.js";
import {
  type CreateChildReplicasRequest,
  type LocalSplit,
  machineSplitOf,
  type ObjectShardSplitter,
  storeChildReplicas,
} from "./transfers/split-children.js";

const NON_VOTING_OPTIONS = new OptionTable({
  ...HOST_CALL_OPTIONS.rules,
  autoPromote: nested<AutoPromote>(AUTO_PROMOTE.rules),
});
const SNAPSHOT_OPTIONS = new OptionTable<SnapshotOptions>({
  compactionOverhead: NUMBER,
  exportPath: STRING,
  stale: BOOLEAN,
  dropsOlder: internal(BOOLEAN),
});
const EXPECTED_LOG = new OptionTable<ExpectedLog>({ lineage: NUMBER, logEnd: OBJECT, target: STRING });
const WATCH_OPTIONS = new OptionTable<WatchOptions>({
  ...HOST_CALL_OPTIONS.rules,
  after: NUMBER,
  trigger: internal(ANY),
  isExempt: internal(BOOLEAN),
});
const SHARD_INFO_OPTIONS = new OptionTable<ShardInfoOptions>({ skipStateHash: BOOLEAN });
const HOST_INFO_OPTIONS = new OptionTable<HostInfoOptions>({ ...SHARD_INFO_OPTIONS.rules, skipLogInfo: BOOLEAN });

/** The interface through which a host drives its replicated objects. @internal */
export interface HostObjectRuntime extends ObjectCalls {
  readonly splits?: ObjectShardSplitter;
  /**
   * Runs each call of the batch as `call` would, but does the work that the calls have in common only once. Throws an
   * OpError if the batch fails before any call has begun.
   */
  callAll(batch: CallBatch): void;
  /** Returns the keyspace statistics for the host's next report to the masters. */
  reports?(): readonly KeyspaceReport[];
  metrics?(): readonly MetricFamily[];
  /** Reloads the object definitions. Call it after the definitions of an app have been replaced in their map. */
  redefine?(): void;
  /**
   * Prevents new effects from starting, and resolves when the running effects have ended. Returns undefined if no
   * effect is running.
   */
  finishEffects?(timeoutMs: number): Promise<void> | undefined;
  /**
   * Aborts the effects that a replica is running, and reports the abort to the shard, so that the effects can be run
   * again. Call it before the replica stops. Returns undefined if there is nothing to wait for.
   */
  requeueEffects?(shardId: ShardId, replicaId: ReplicaId | undefined, timeoutMs: number): Promise<void> | undefined;
  /**
   * Lets a newer version of the objects' code take over in the shards where this host has the last replica with the old
   * version. In those shards the newer version is waiting only for this host, so this method withdraws the old version.
   * Call it when the host is closing. Returns undefined if there is no such shard, or too little time to withdraw.
   */
  withdrawVersions?(timeoutMs: number, effects: Promise<void> | undefined): Promise<unknown> | undefined;
}

/** Everything that a NodeHost can do between `open` and `close`. */
export abstract class HostCalls {
  #objects: HostObjectRuntime | undefined;
  /**
   * The registry of shards and hosts that the masters have published. Undefined on a host without masters. @internal
   */
  registry: Pick<RegistryFeed, "keyspaceOf" | "apiAddresses"> | undefined;
  /** @internal */
  protected readonly parts: Parts;
  readonly #options: NodeHostOptions;
  /** @internal */
  protected readonly calls: ShardCalls;
  readonly #health: MetricsRenderer;
  readonly #watches: StateWatches;
  /** @internal */
  readonly clock: HostClock;
  /** @internal */
  readonly uploads: SnapshotUploads;

  protected constructor(parts: Parts, options: NodeHostOptions) {
    this.parts = parts;
    this.#options = options;
    this.#health = new MetricsRenderer(parts);
    this.uploads = new SnapshotUploads(parts.files, options.dataDir, () => parts.env.now());
    this.clock = parts.clock;
    this.calls = new ShardCalls(parts.engine, parts.env, createSnapshotExporter(parts));
    this.#watches = new StateWatches(this.calls, parts.env, parts.engine.slicer);
    parts.leaderRuns.watches = this.#watches;
  }

  /**
   * The time in milliseconds since 1970. All hosts with the same masters agree on it, whatever the clocks of their
   * machines show. Until the masters have sent their time, it is the clock of this machine. When a wrong clock is
   * corrected, this time may jump backwards by that clock's error.
   */
  time(): number {
    return this.clock.now();
  }
  /** The UUID of this host. It is stored in the data directory and never changes. */
  get hostId(): HostId {
    return this.parts.identity.hostId;
  }
  /** The ids of the host, its deployment and its data. */
  get identity(): HostIdentity {
    return this.parts.identity;
  }
  /** Address of the Raft port, with the port that is actually bound. */
  get raftAddress(): string {
    return this.parts.raftAddress;
  }
  /** The options that the host was opened with. */
  get options(): NodeHostOptions {
    return this.#options;
  }

  // Replicas of this host.

  /**
   * Starts a replica with an in-memory state machine. There are three forms:
   * - For the first start of a new shard, pass all initial members and `join` false.
   * - For the first start of a member that was added later, pass no members and `join` true.
   * - For a restart, pass no members and `join` false.
   *
   * Resolves when the latest snapshot is restored. A witness (`isWitness`) has no factory, and either joins or
   * restarts.
   *
   * Rejects with DL_ERR_SHARD_ALREADY_EXISTS, DL_ERR_SHARD_NOT_BOOTSTRAPPED, DL_ERR_BOOTSTRAP_MISMATCH,
   * DL_ERR_REPLICA_REMOVED, DL_ERR_LOGDB_CORRUPT, or DL_ERR_INVALID_CONFIG (a witness has a factory, or a replica that
   * is not a witness has no factory). There is no time limit without `timeoutMs`. After a timeout or cancellation
   * (outcome `rejected`) the replica does not run.
   */
  startReplica(
    initialMembers: ReadonlyMap<ReplicaId, Target>,
    join: boolean,
    factory: StateMachineFactory | undefined,
    config: ReplicaConfig,
    options?: CallOptions,
  ): Promise<void> {
    const machine = factory === undefined ? WITNESS_STATE_MACHINE_SPEC : toMemoryStateMachineSpec(factory, config);
    return this.#startGiven({ initialMembers, join, config, ...machine }, options);
  }

  /** Like `startReplica`, for a state machine that saves snapshots while updates continue. */
  startConcurrentReplica(
    initialMembers: ReadonlyMap<ReplicaId, Target>,
    join: boolean,
    factory: ConcurrentStateMachineFactory,
    config: ReplicaConfig,
    options?: CallOptions,
  ): Promise<void> {
    return this.#startGiven(
      { initialMembers, join, config, ...toConcurrentStateMachineSpec(factory, config) },
      options,
    );
  }

  /**
   * Like `startReplica`, for a state machine that keeps its state on disk. Rejects with DL_ERR_MACHINE_AHEAD or
   * DL_ERR_MACHINE_BEHIND if the state and the local log do not belong together. The replica then does not run, and is
   * reported as damaged.
   */
  startOnDiskReplica(
    initialMembers: ReadonlyMap<ReplicaId, Target>,
    join: boolean,
    factory: OnDiskStateMachineFactory,
    config: ReplicaConfig,
    options?: CallOptions,
  ): Promise<void> {
    return this.#startGiven({ initialMembers, join, config, ...toOnDiskStateMachineSpec(factory, config) }, options);
  }

  /** Like `startReplica`, for the state machine of an app. The name of the app is stored with the replica. */
  startApp(
    initialMembers: ReadonlyMap<ReplicaId, Target>,
    join: boolean,
    app: App,
    config: ReplicaConfig,
    options?: CallOptions,
  ): Promise<void> {
    this.prepareApp(app);
    return this.#startGiven({ initialMembers, join, config, ...toAppStateMachineSpec(app, config) }, options);
  }

  /** Restarts a replica from its data on disk. `apps` must contain its app, unless the replica is a witness. */
  async restartReplica(
    shardId: ShardId,
    replicaId: ReplicaId,
    apps: ReadonlyMap<string, App>,
    options?: CallOptions,
  ): Promise<void> {
    HOST_CALL_OPTIONS.check("restartReplica", options);
    const recorded = readStoredStartSpec(this.parts.logDb, { shardId, replicaId }, apps);
    this.prepareApp(apps.get(recorded.app));
    await this.#start({ initialMembers: new Map(), join: false, ...recorded }, options);
  }

  /** Called before the app creates a state machine. @internal */
  protected abstract prepareApp(app: App | undefined): void;

  /**
   * Stops a replica. Resolves when nothing of it runs any more; its open requests settle as `terminated`. Rejects with
   * DL_ERR_SHARD_NOT_FOUND. After a timeout or cancellation (outcome `unknown`) the replica continues to stop.
   */
  async stopReplica(shardId: ShardId, replicaId: ReplicaId, options?: CallOptions): Promise<void> {
    await this.#stop(shardId, replicaId, options);
  }
  /** Like `stopReplica`, for the replica of the shard that runs on this host. */
  async stopShard(shardId: ShardId, options?: CallOptions): Promise<void> {
    await this.#stop(shardId, undefined, options);
  }

  /**
   * Deletes the log, state, snapshots and state machine directory of a stopped replica. The replica id can never be
   * used on this host again. If the replica is still a member, the shard loses a replica: remove it from the membership
   * first. Rejects with DL_ERR_SHARD_NOT_STOPPED while the replica runs, starts or stops.
   */
  removeData(shardId: ShardId, replicaId: ReplicaId, options?: CallOptions): Promise<void> {
    const { env } = this.parts;
    return awaitWithinTimeout(env, options, "removal of data", () => this.#engine().removeData(shardId, replicaId));
  }

  /**
   * Like `removeData`, but first waits if the replica is stopping. Rejects with DL_ERR_SHARD_NOT_STOPPED while the
   * replica runs.
   */
  syncRemoveData(shardId: ShardId, replicaId: ReplicaId, options?: CallOptions): Promise<void> {
    const { env } = this.parts;
    return awaitWithinTimeout(env, options, "removal of data", async () => {
      await this.#engine().whenFree(shardId);
      await this.#engine().removeData(shardId, replicaId);
    });
  }

  /**
   * Creates a replica from an exported snapshot (`exportPath` of `requestSnapshot`) while this host runs. This restores
   * a shard from a backup, or replaces its current state by that of a backup. First stop the shard on all its hosts.
   * Then import on each host with the same `members`, and start the new replicas. The replica ids in `members` must be
   * ids that the shard has never used. Former members are refused from then on. Writes after the export are lost.
   *
   * Rejects with DL_ERR_SHARD_NOT_STOPPED, DL_ERR_SHARD_ALREADY_EXISTS (the shard has data here; see `replace`),
   * DL_ERR_INVALID_ARGUMENT or DL_ERR_HOST_MISMATCH.
   */
  async importReplica(replica: ImportedReplica, options?: CallOptions): Promise<ImportReport> {
    IMPORTED_REPLICA.require("importReplica", replica);
    const { env, files, identity } = this.parts;
    return await awaitWithinTimeout(env, options, `import from ${replica.from}`, async () => {
      const plan = await planImport(files, env.crc32, replica);
      return this.#engine().whileStopped(plan.description.shardId, (shard) =>
        executeImportPlan({ ...shard, files, hostId: identity.hostId }, replica, plan),
      );
    });
  }

  /**
   * Recovers a shard after a loss of quorum: makes the stopped local replica the only voter, so that the shard
   * continues without all other members when the replica is restarted. Writes may be lost; see
   * nodehost/tools/shrink.ts. Resolves to the new membership. Rejects with DL_ERR_FENCED if the end of the log differs
   * from `expected`, and with DL_ERR_SHARD_NOT_STOPPED, DL_ERR_SHARD_NOT_FOUND, DL_ERR_LOGDB_CORRUPT or DL_ERR_REJECTED
   * (a witness, or already the only voter).
   */
  makeSoleMember(shardId: ShardId, replicaId: ReplicaId, expected: ExpectedLog): Promise<Membership> {
    const error = EXPECTED_LOG.errorOf("makeSoleMember", expected);
    if (error !== undefined) return Promise.reject(error);
    const engine = this.#engine();
    return engine.exclusively(shardId, (ports) => {
      if (engine.replica(shardId) === undefined) return forceSoleMember(ports, { shardId, replicaId }, expected);
      throw new OpError("DL_ERR_SHARD_NOT_STOPPED", `shard ${shardId} replica ${replicaId}`);
    });
  }

  /** Stops a replica whose lineage is below `lineage`, and keeps it available for another recovery. @internal */
  async stopSuperseded(shardId: ShardId, replicaId: ReplicaId, lineage: number): Promise<void> {
    if (await this.#engine().stopSuperseded({ shardId, replicaId }, lineage)) this.parts.leaders.forget(shardId);
  }

  /** True if the replica was started on this host before and its data was not removed. */
  hasNodeInfo(shardId: ShardId, replicaId: ReplicaId): boolean {
    return this.parts.logDb.state({ shardId, replicaId }) !== undefined;
  }

  /** True if this host has had the replica, and its data was removed. @internal */
  wasRemoved(shardId: ShardId, replicaId: ReplicaId): boolean {
    return this.parts.logDb.isRemoved({ shardId, replicaId });
  }

  /**
   * Removes log entries that the newest snapshot covers, except the last `compactionOverhead`. Every snapshot does this
   * automatically unless `disableAutoCompaction` is set. Also works for a stopped replica. Completes with the index of
   * the last removed entry. The disk space of the removed entries is reused. Rejected with DL_ERR_REJECTED (nothing to
   * remove), DL_ERR_SHARD_NOT_FOUND or DL_ERR_SYSTEM_BUSY.
   */
  requestCompaction(shardId: ShardId, replicaId: ReplicaId, options?: CallOptions): RequestState {
    HOST_CALL_OPTIONS.check("requestCompaction", options);
    return this.calls.compaction(shardId, replicaId, options);
  }
  /** Like `requestCompaction`, but resolves to the index. */
  async syncRequestCompaction(shardId: ShardId, replicaId: ReplicaId, options?: CallOptions): Promise<number> {
    return (await awaitRequestCompletion(this.requestCompaction(shardId, replicaId, options))).index;
  }

  /**
   * Changes the configuration of a running replica. The changes last until the replica stops. If a value is invalid or
   * a setting cannot be changed, nothing is applied, and the method throws DL_ERR_INVALID_CONFIG, which names that
   * value or setting.
   */
  reloadConfig(shardId: ShardId, changes: ReloadableConfig): void {
    REPLICA_CONFIG.require("reloadConfig", changes);
    this.#engine().reload(this.calls.running(shardId), changes);
  }

  // Members and leader of a shard.
  //
  // `configChangeIndex`: the change is rejected unless this is the current config change index. 0 disables the check.

  /**
   * Adds a voter, or promotes a non-voting member. A promotion fails with DL_ERR_NOT_CAUGHT_UP while the member does
   * not respond or lags by more than `promotionMaxLagEntries`.
   *
   * With `strictReconfig` (the default), a new voter that has not responded yet is not added directly if the new quorum
   * would depend on it. It joins as a non-voting member, and the leader promotes it when it has caught up.
   */
  requestAddReplica(
    shardId: ShardId,
    replicaId: ReplicaId,
    target: Target,
    configChangeIndex: number,
    options?: CallOptions,
  ): RequestState {
    HOST_CALL_OPTIONS.check("requestAddReplica", options);
    return this.calls.change("addVoter", { shardId, replicaId, target, configChangeIndex }, options);
  }
  /**
   * Adds a non-voting member. With `autoPromote`, which only works on the leader, the host calls `requestPromotion`
   * once the member is added. `stats` and the host's log messages show the progress of that promotion.
   */
  requestAddNonVoting(
    shardId: ShardId,
    replicaId: ReplicaId,
    target: Target,
    configChangeIndex: number,
    options?: CallOptions & { readonly autoPromote?: AutoPromote },
  ): RequestState {
    NON_VOTING_OPTIONS.check("requestAddNonVoting", options);
    const { autoPromote, ...callOptions } = options ?? {};
    if (autoPromote !== undefined) this.calls.checkPromotion(shardId, autoPromote);
    const step = { shardId, replicaId, target, configChangeIndex };
    const request = this.calls.change("addNonVoting", step, callOptions);
    if (autoPromote === undefined) return request;
    request.onSettled(({ code }) => {
      if (code === "completed") this.requestPromotion(shardId, replicaId, autoPromote);
    });
    return request;
  }
  /**
   * Removes a member of any kind. Its replica id can never be used again. Removing the last voter fails with
   * DL_ERR_REJECTED.
   */
  requestDeleteReplica(
    shardId: ShardId,
    replicaId: ReplicaId,
    configChangeIndex: number,
    options?: CallOptions,
  ): RequestState {
    HOST_CALL_OPTIONS.check("requestDeleteReplica", options);
    return this.calls.change("remove", { shardId, replicaId, target: "", configChangeIndex }, options);
  }
  /**
   * Promotes a non-voting member to voter when it has caught up. Must be called on the leader. Cancellation or timeout
   * of the call does not stop the promotion. The request can end in these ways:
   * - It completes with the index of the membership change.
   * - It is rejected with DL_ERR_NOT_LEADER, DL_ERR_INVALID_TARGET, DL_ERR_SYSTEM_BUSY (the promotion was already
   *   requested) or DL_ERR_INVALID_OPERATION (a master manages the shard).
   * - It is aborted with DL_ERR_NOT_CAUGHT_UP after `policy.timeoutMs`, or with DL_ERR_NOT_LEADER (outcome `unknown` if
   *   the change was appended).
   */
  requestPromotion(
    shardId: ShardId,
    replicaId: ReplicaId,
    policy: AutoPromote = {},
    options?: CallOptions,
  ): RequestState {
    AUTO_PROMOTE.check("requestPromotion", policy);
    HOST_CALL_OPTIONS.check("requestPromotion", options);
    return this.calls.promote(shardId, replicaId, policy, options);
  }
  /**
   * Adds a witness, which votes but stores no data. Start it on its host with `isWitness` and `join`.
   *
   * With `strictReconfig` (the default), fails with DL_ERR_UNSAFE unless the members that respond would still be a
   * quorum after the change, not counting the new witness. A shard with one voter and no witness can never meet that
   * condition. For such a shard it is enough that the new witness's host answers, and the shard then pauses until the
   * witness runs.
   *
   * A witness cannot become another kind of member, and no other member can become a witness: both changes fail with
   * DL_ERR_REJECTED.
   */
  requestAddWitness(
    shardId: ShardId,
    replicaId: ReplicaId,
    target: Target,
    configChangeIndex: number,
    options?: CallOptions,
  ): RequestState {
    HOST_CALL_OPTIONS.check("requestAddWitness", options);
    return this.calls.change("addWitness", { shardId, replicaId, target, configChangeIndex }, options);
  }
  /**
   * Transfers leadership from the local replica to another voter. During the transfer, proposals and reads on any
   * replica wait, within their timeouts. The request can end in these ways:
   * - It completes when another replica leads. The result's field `leader` has that replica's id and term.
   * - It is rejected with DL_ERR_NOT_LEADER, DL_ERR_INVALID_TARGET (the target is not another voter) or
   *   DL_ERR_SYSTEM_BUSY (a transfer is in progress).
   * - It is aborted with DL_ERR_TIMEOUT after an election timeout. The outcome is `rejected` if the target did not
   *   catch up, and `unknown` if the target was already asked to campaign.
   */
  requestLeaderTransfer(shardId: ShardId, targetReplicaId: ReplicaId, options?: CallOptions): RequestState {
    HOST_CALL_OPTIONS.check("requestLeaderTransfer", options);
    return this.calls.transfer(shardId, targetReplicaId, options);
  }

  /**
   * Begins a joint configuration, in which a promoted member or a new witness replaces `step.replaces`. The caller must
   * have checked the feature level (`jointConsensus`). Resolves when the change is applied here. @internal
   */
  async beginJointConsensus(
    kind: "addVoter" | "addWitness",
    step: MembershipChangeArgs & { readonly replaces: ReplicaId },
    options?: CallOptions,
  ): Promise<void> {
    await awaitRequestCompletion(this.calls.change(kind, step, options));
  }

  /** Like `requestAddReplica`; resolves when the change is applied here. */
  async syncRequestAddReplica(...args: Parameters<HostCalls["requestAddReplica"]>): Promise<void> {
    await awaitRequestCompletion(this.requestAddReplica(...args));
  }
  /** Like `requestAddNonVoting`; resolves when the change is applied here. */
  async syncRequestAddNonVoting(...args: Parameters<HostCalls["requestAddNonVoting"]>): Promise<void> {
    await awaitRequestCompletion(this.requestAddNonVoting(...args));
  }
  /** Like `requestAddWitness`; resolves when the change is applied here. */
  async syncRequestAddWitness(...args: Parameters<HostCalls["requestAddWitness"]>): Promise<void> {
    await awaitRequestCompletion(this.requestAddWitness(...args));
  }
  /** Like `requestDeleteReplica`; resolves when the change is applied here. */
  async syncRequestDeleteReplica(...args: Parameters<HostCalls["requestDeleteReplica"]>): Promise<void> {
    await awaitRequestCompletion(this.requestDeleteReplica(...args));
  }

  /** Like `requestLeaderTransfer`; resolves to the new leader: the target, or another voter that won the election. */
  async syncRequestLeaderTransfer(
    ...args: Parameters<HostCalls["requestLeaderTransfer"]>
  ): Promise<{ readonly leaderId: ReplicaId; readonly term: number }> {
    const outcome = await this.requestLeaderTransfer(...args).completed;
    if (outcome.leader === undefined) throw requestErrorOf(outcome);
    return outcome.leader;
  }

  // Proposals.

  /**
   * Returns the session for proposals without deduplication. A proposal that is retried after an unknown outcome may be
   * applied twice.
   */
  getNoOPSession(shardId: ShardId): Session {
    return noOpSession(shardId);
  }

  /**
   * Creates a session that the shard does not know yet. `proposeSession` opens it; `syncGetSession` both creates and
   * opens a session.
   */
  newSession(shardId: ShardId): Session {
    return Session.prepared(shardId, this.parts.env.random.hex(8));
  }

  /**
   * Opens a session; see `Session` for its use. After an unknown outcome, simply call this method again. If the first
   * call has opened a session after all, that does no harm, because the shard evicts unused sessions.
   */
  async syncGetSession(shardId: ShardId, options?: CallOptions): Promise<Session> {
    const session = this.newSession(shardId);
    await awaitRequestCompletion(this.proposeSession(session, options));
    return session;
  }

  /** Closes a session. Rejects with DL_ERR_SESSION_NOT_FOUND if it is already closed or evicted. */
  async syncCloseSession(session: Session, options?: CallOptions): Promise<void> {
    HOST_CALL_OPTIONS.check("syncCloseSession", options);
    if (!session.isClosing) session.prepareForUnregister();
    await awaitRequestCompletion(this.proposeSession(session, options));
  }

  /**
   * Opens a session that `newSession` has created, or closes a session on which `prepareForUnregister` was called.
   * Throws DL_ERR_INVALID_SESSION for a session in any other state.
   */
  proposeSession(session: Session, options?: CallOptions): RequestState {
    HOST_CALL_OPTIONS.check("proposeSession", options);
    return this.calls.proposeSession(session, options);
  }

  /**
   * Proposes one command: bytes, or a string, which is encoded as UTF-8. The returned request settles once, as
   * completed, rejected, dropped, timeout, terminated or aborted.
   *
   * A session allows one proposal at a time. While the outcome of that proposal is unknown, the same command may be
   * proposed again. Session errors arrive in two ways:
   * - If the session is misused, for example for two proposals at once, this method throws DL_ERR_INVALID_SESSION.
   * - DL_ERR_SESSION_NOT_FOUND and DL_ERR_SESSION_STALE are not thrown. The returned request is rejected with them.
   */
  propose(session: Session, command: BytesInput, options?: ProposalOptions): RequestState {
    PROPOSAL_OPTIONS.check("propose", options);
    return this.calls.propose(session, command, options);
  }

  /**
   * Proposes commands in order as one request. A batch cannot use a session, so `session` must be a no-op session, for
   * example from `getNoOPSession`. On outcome `unknown`, any prefix of the commands may be applied.
   */
  proposeBatch(session: Session, commands: readonly BytesInput[], options?: ProposalOptions): RequestState {
    PROPOSAL_OPTIONS.check("proposeBatch", options);
    return this.calls.proposeBatch(session, commands, options);
  }

  /** Resolves to the result of the state machine when the command is applied. Rejects with an OpError. */
  async syncPropose(session: Session, command: BytesInput, options?: CallOptions): Promise<Result> {
    const outcome = await this.propose(session, command, options).completed;
    if (outcome.result === undefined) throw requestErrorOf(outcome);
    return outcome.result;
  }

  // Reads.

  /**
   * Requests a read index. After the request completes, `readLocalNode` sees all writes that were acknowledged before
   * the call. With `maxAgeMs`, `readLocalNode` may miss the writes of the last `maxAgeMs` milliseconds.
   */
  readIndex(shardId: ShardId, options?: ReadOptions): RequestState {
    READ_OPTIONS.check("readIndex", options);
    return this.calls.read(shardId, options);
  }

  /** Like `readIndex`, but fails immediately if the shard's limits would reject `query`. @internal */
  readIndexFor(shardId: ShardId, query: unknown, options?: ReadOptions): RequestState {
    READ_OPTIONS.check("readIndex", options);
    return this.calls.readFor(shardId, query, options);
  }

  /** Undefined if the shard has no limits, or no replica here. @internal */
  limiterOf(shardId: ShardId): CallLimiter | undefined {
    return this.parts.engine.replica(shardId)?.limiter;
  }

  /** Queries the local state machine after a completed `readIndex`. */
  readLocalNode(state: RequestState, query: unknown): unknown {
    return this.calls.readLocal(state, query);
  }

  /**
   * Linearizable read from the replica on this host, which may be a leader, a follower or a non-voting member. With
   * `maxAgeMs` the answer may lack the latest writes. Without `timeoutMs`, an accepted read does not time out while it
   * is queued behind the `lookup` calls of earlier reads.
   */
  async syncRead(shardId: ShardId, query: unknown, options?: ReadOptions): Promise<unknown> {
    query = copyIfBytes(query);
    const cold = this.prefetchQuery(shardId, query);
    if (cold !== undefined) await cold;
    const request = this.readIndexFor(shardId, query, options);
    await awaitRequestCompletion(request);
    return this.calls.lookupInTurn(shardId, query, queryDeadlineOptions(request, options));
  }

  /** See `ShardCalls.lookupInTurn`. @internal */
  lookupInTurn(shardId: ShardId, query: unknown, limit: JobDeadline, gate?: QueryMemoryLimiter): unknown {
    return this.calls.lookupInTurn(shardId, query, limit, gate);
  }

  /** True if a query of the shard may run immediately, instead of waiting in the replica's query queue. @internal */
  mayLookUpNow(shardId: ShardId): boolean {
    return this.calls.running(shardId).lookups.isFree;
  }

  /** See `ShardCalls.prefetch`. @internal */
  prefetchQuery(shardId: ShardId, query: unknown): Promise<unknown> | undefined {
    return this.calls.prefetch(shardId, query);
  }

  /** Queries the local state machine without a read index. The result may be arbitrarily old. */
  staleRead(shardId: ShardId, query: unknown): unknown {
    return this.calls.lookup(shardId, query);
  }

  /**
   * Queries the state machine now and whenever the state changes. Works with every kind of state machine. Read the
   * answers with `for await`, and leave the loop with `break` or `signal`.
   *
   * The first answer is a linearizable read. Another answer follows whenever the query's result changes; a slow reader
   * only gets the newest answer. An answer that is bytes, a string or a number is skipped if it equals the previous
   * one.
   *
   * The loop ends with an error if the replica stops, or has not heard from a leader for an election timeout. Then
   * watch again, here or on another host, and pass the `index` of your last answer as the option `after`.
   */
  watch(shardId: ShardId, query: unknown, options?: WatchOptions): AsyncIterable<WatchedValue<unknown>> {
    WATCH_OPTIONS.check("watch", options);
    return this.#watches.open(shardId, copyIfBytes(query), options);
  }

  /**
   * Reads the committed and durable entries [firstIndex, lastIndex) of the local log: as many as fit into `maxBytes` of
   * commands, but at least one. The result is `outOfRange` if the replica does not have all of them, because they are
   * compacted or not committed yet. That result names the available range. Rejects with DL_ERR_INVALID_ARGUMENT,
   * DL_ERR_WITNESS, DL_ERR_SYSTEM_BUSY or DL_ERR_LOGDB_CORRUPT.
   */
  queryRaftLog(
    shardId: ShardId,
    firstIndex: Index,
    lastIndex: Index,
    maxBytes: number,
    options?: CallOptions,
  ): Promise<LogQueryResult> {
    const error = HOST_CALL_OPTIONS.errorOf("queryRaftLog", options);
    if (error !== undefined) return Promise.reject(error);
    return this.calls.queryLog(shardId, { firstIndex, lastIndex, maxBytes }, options);
  }

  /**
   * Returns a reader of the local replica's log. The reader provides the log's range, terms and entries, and a stream
   * of the entries. Throws DL_ERR_SHARD_NOT_FOUND or DL_ERR_REPLICA_FENCED.
   */
  getLogReader(shardId: ShardId): LogReader {
    const { logDb, env } = this.parts;
    return new LogReader({ calls: this.calls, logDb, env, rttMs: this.options.rttMs }, shardId);
  }

  /**
   * Resolves when the local replica can serve linearizable reads: it is a member, knows a leader, and has applied
   * everything that was acknowledged before the call. A witness only has to be a member and know a leader. Rejects with
   * DL_ERR_TIMEOUT, outcome `rejected`.
   */
  waitReady(shardId: ShardId, options?: CallOptions): Promise<void> {
    const error = HOST_CALL_OPTIONS.errorOf("waitReady", options);
    if (error !== undefined) return Promise.reject(error);
    return waitUntilReplicaReady(
      { calls: this.calls, env: this.parts.env, rttMs: this.options.rttMs },
      shardId,
      options,
    );
  }

  /**
   * Returns an object for proposals and reads on the local replica only. Throws DL_ERR_SHARD_NOT_FOUND or
   * DL_ERR_REPLICA_FENCED.
   */
  getNodeUser(shardId: ShardId): NodeUser {
    return new NodeUser(this.calls, shardId);
  }

  // Snapshots.

  /**
   * Saves a snapshot of the applied state and completes with its index. A replica saves one snapshot at a time.
   * `exportPath` also exports the snapshot to that directory on this host; if the directory exists, the request fails
   * with DL_ERR_INVALID_ARGUMENT. An export has every write that was acknowledged before the call. Without a quorum it
   * fails with DL_ERR_SHARD_NOT_READY, unless `stale` is set.
   */
  requestSnapshot(shardId: ShardId, snapshot: SnapshotOptions = {}, options?: CallOptions): RequestState {
    SNAPSHOT_OPTIONS.check("requestSnapshot", snapshot);
    HOST_CALL_OPTIONS.check("requestSnapshot", options);
    return this.calls.snapshot(shardId, snapshot, options);
  }
  /**
   * Like `requestSnapshot`, but resolves to the index of the snapshot. Rejects with DL_ERR_NO_SNAPSHOT if nothing was
   * applied since the last one.
   */
  async syncRequestSnapshot(shardId: ShardId, snapshot?: SnapshotOptions, options?: CallOptions): Promise<number> {
    return (await awaitRequestCompletion(this.requestSnapshot(shardId, snapshot, options))).index;
  }

  /** Captures a state that includes every write acknowledged before the call, for a later export. @internal */
  async pinState(shardId: ShardId, options?: CallOptions): Promise<PinnedReplicaState> {
    await awaitRequestCompletion(this.readIndex(shardId, { ...options, readsSealed: true }));
    return await pinReplicaStateForExport(this.parts, this.calls.running(shardId));
  }

  /**
   * Saves a snapshot with everything acknowledged before the call, and yields the export of that snapshot instead of
   * writing it to a directory. Rejects with DL_ERR_SHARD_NOT_READY without a quorum. With `stale`, the replica exports
   * whatever it has, because that data may be all that is left of its shard.
   * @internal
   */
  async *streamExport(shardId: ShardId, stale = false): AsyncGenerator<ExportPart> {
    const replica = this.calls.running(shardId);
    if (!replica.working) throw new OpError("DL_ERR_SHARD_NOT_READY", `the replica of shard ${shardId} does not work`);
    yield* streamCurrentExport(this.parts, replica, async () => {
      if (!stale) await this.calls.catchUpForExport(replica, { timeoutMs: EXPORT_READ_MS });
    });
  }

  // Information.

  /** Linearizable read of the shard's membership. */
  async syncGetShardMembership(shardId: ShardId, options?: CallOptions): Promise<Membership> {
    READ_OPTIONS.check("syncGetShardMembership", options);
    await awaitRequestCompletion(this.calls.read(shardId, { ...options, readsSealed: true }));
    return this.calls.running(shardId).rsm.membership;
  }

  /** The leader as far as the local replica knows; undefined if it knows none. */
  getLeaderId(shardId: ShardId): { readonly leaderId: ReplicaId; readonly term: number } | undefined {
    const { raft } = this.calls.running(shardId);
    return raft.leaderId === 0 ? undefined : { leaderId: raft.leaderId, term: raft.term };
  }

  /** True while the shard's calls wait for the successor of a failed leader. @internal */
  awaitsSuccessor(shardId: ShardId): boolean {
    return this.#engine().replica(shardId)?.awaitsSuccessor === true;
  }

  /**
   * Confirms that the local replica is the leader, by contacting a quorum or by its lease. Resolves to the term in
   * which it led during the whole call. Rejects with DL_ERR_NOT_LEADER.
   */
  verifyLeader(shardId: ShardId, options?: CallOptions): Promise<number> {
    const error = HOST_CALL_OPTIONS.errorOf("verifyLeader", options);
    if (error !== undefined) return Promise.reject(error);
    return this.calls.verifyLeader(shardId, options);
  }

  /**
   * Appends an empty entry and resolves to its index when it is applied here. Then everything acknowledged anywhere
   * before the call, and everything this host proposed before the call, is applied here, too. A linearizable read
   * guarantees less: it does not wait for proposals that are still open.
   */
  async barrier(shardId: ShardId, options?: CallOptions): Promise<number> {
    HOST_CALL_OPTIONS.check("barrier", options);
    return (await awaitRequestCompletion(this.calls.barrier(shardId, options))).index;
  }

  /**
   * Appends an entry at which every replica of the shard hashes its state. Resolves to the entry's index when it is
   * applied here. Each state machine runs `getHash` once for the entry, between two updates.
   */
  async markState(shardId: ShardId, options?: CallOptions): Promise<Index> {
    HOST_CALL_OPTIONS.check("markState", options);
    return (await awaitRequestCompletion(this.calls.mark(shardId, options))).index;
  }

  /**
   * Seals the shard permanently, or ends its standby (rsm/seal.ts). Resolves when the entry is applied here. @internal
   */
  async changeSeal(shardId: ShardId, change: "seal" | "activate", options?: CallOptions): Promise<Index> {
    if (shardId === MASTER_SHARD_ID) throw new OpError("DL_ERR_INVALID_ARGUMENT", "shard 0 cannot be sealed");
    this.calls.running(shardId);
    return (await awaitRequestCompletion(this.calls.changeSeal(shardId, change, options))).index;
  }

  /**
   * Returns the hash of the local replica's state at the `index` of a recent `markState`. If the replicas of a shard
   * return different hashes, one of them has diverged.
   */
  stateAt(shardId: ShardId, index: Index): StateAt {
    return this.calls.running(shardId).rsm.stateAt(index);
  }

  /**
   * Starts a check of the local replica's stored data, once per `markState` index, and returns the verdict so far. A
   * scrub polls this method. @internal
   */
  readDataAt(shardId: ShardId, index: Index): DataCheckResult {
    return this.parts.reader.poll(this.calls.found(shardId), index);
  }

  /** Current statistics of the local replica. */
  stats(shardId: ShardId): ShardStats {
    const replica = this.calls.found(shardId);
    const machineKind = this.parts.logDb.state(replica)?.bootstrap.kind ?? "memory";
    return collectShardStats(replica, machineKind, this.parts.env.now());
  }

  /** Counters of the engine, and its numbers of replicas and of quiesced replicas. Cheap to call. */
  engineStats(): EngineStats {
    return this.#engine().stats();
  }

  /**
   * Returns the host's metrics in the Prometheus text format, with current gauges. With `shardMetrics`, the text
   * includes metrics for each replica, labeled `shardid` and `replicaid`.
   */
  writeHealthMetrics(): string {
    for (const family of this.#objects?.metrics?.() ?? []) this.parts.env.metrics.family?.(family);
    return this.#health.text(this.options.shardMetrics ?? false);
  }

  /** Leadership of one shard, or of all shards on this host: the current state first, then every change. */
  leaderUpdates(shardId?: ShardId): AsyncIterable<LeaderUpdate> {
    return this.parts.leaders.subscribe(shardId);
  }

  /**
   * Subscribes to events of this host. Read them with `for await`. Events before the call are not included. Throws
   * DL_ERR_INVALID_ARGUMENT.
   */
  observe(options?: ObserveOptions): EventObserver {
    return this.parts.events.observe(options);
  }

  /** Statistics about the delivery of events to `listeners`. */
  eventStats(): EventStats {
    return this.parts.events.stats();
  }

  /**
   * Information about the local replica of the shard, as in reports to masters. Also works for a faulted replica.
   * Throws DL_ERR_SHARD_NOT_FOUND.
   */
  getShardInfo(shardId: ShardId, options?: ShardInfoOptions): ClusterInfo {
    SHARD_INFO_OPTIONS.check("getShardInfo", options);
    return collectReplicaInfo(this.calls.found(shardId), this.parts.env.now(), options);
  }

  /** Lets each replica that is the only voter of its shard campaign now, not after an election timeout. @internal */
  campaignAlone(): void {
    for (const replica of this.parts.engine.replicas()) {
      const { raft } = replica;
      const isAlone = isQuorum(raft.membership, (id) => id === replica.replicaId);
      if (!replica.serving || raft.role !== "follower" || !isAlone) continue;
      raft.campaign(this.parts.env.now());
      replica.ready();
    }
  }

  /** Makes the shard's local replica start an election now, unless it is already a candidate. @internal */
  campaign(shardId: ShardId): void {
    const replica = this.calls.running(shardId);
    if (!replica.serving || replica.raft.role === "candidate") return;
    replica.raft.campaign(this.parts.env.now());
    replica.ready();
  }

  /** Called when the masters wait for a change that no request of theirs ends with. @internal */
  onReportDue: (() => void) | undefined;

  /** The local replica's phase in a split. Undefined if none runs here, or if it cannot be split. @internal */
  splitOf(shardId: ShardId): LocalSplit | undefined {
    const replica = this.parts.engine.replica(shardId);
    return (
      replica && (this.#objects?.splits?.splitOf(shardId) ?? machineSplitOf(replica, this.featureLevelOf(shardId)))
    );
  }

  /** Appends a step of a split to the shard of a custom or key-value state machine. @internal */
  async stepSplit(shardId: ShardId, step: SplitStep, options: CallOptions): Promise<void> {
    await awaitRequestCompletion(this.calls.barrier(shardId, options, encodeSplitStep(step)));
  }

  /** Stores the local replicas of the new shards of a split, without starting them. @internal */
  storeChildren(request: CreateChildReplicasRequest): Promise<void> {
    return storeChildReplicas(this.parts, this, request);
  }

  /** @internal Returns the applied index of the local replica. Throws DL_ERR_SHARD_NOT_FOUND. */
  appliedIndex(shardId: ShardId): Index {
    return this.calls.found(shardId).rsm.applied;
  }

  /** The replicated objects of this host. Undefined until `attachObjects` is called. @internal */
  get objects(): HostObjectRuntime | undefined {
    return this.#objects;
  }

  /** Attaches the host's replicated objects. The gRPC service passes object calls to them. @internal */
  attachObjects(objects: HostObjectRuntime): void {
    this.#objects = objects;
  }

  /** The state machine of the local replica, if there is one. It may be restoring a snapshot. @internal */
  machineOf(shardId: ShardId): object | undefined {
    return this.parts.engine.replica(shardId)?.rsm.machine;
  }

  /** @internal */
  get slicer(): Parts["engine"]["slicer"] {
    return this.parts.engine.slicer;
  }

  /** @internal */
  get capacity(): Parts["engine"]["capacity"] {
    return this.parts.engine.capacity;
  }

  /** @internal */
  get level(): HostLevel {
    return this.parts.level;
  }

  /** The feature level that all replicas of the shard are known to support. Cheap to call. @internal */
  featureLevelOf(shardId: ShardId): number {
    const replica = this.parts.engine.replica(shardId);
    return this.parts.level.of(replica && { replicaId: replica.replicaId, membership: replica.raft.membership });
  }

  /** Identity of the host, its running replicas, and every replica that has data here. */
  getNodeHostInfo(options: HostInfoOptions = {}): NodeHostState {
    HOST_INFO_OPTIONS.check("getNodeHostInfo", options);
    return collectNodeHostState(this.parts, options);
  }

  /** Hosts that have not answered the leaders on this host for more than `overMs` milliseconds. */
  silentPeers(overMs: number): { readonly target: Target; readonly silentMs: number }[] {
    return findSilentPeers(this.#engine(), this.parts.env.now(), overMs);
  }

  /**
   * Records the address of another host. If several addresses are reported for a host, the one with the highest
   * incarnation wins. You need this method if members are identified by host id and all their hosts change their
   * addresses at the same time, because then no host can reach another to tell it the new address.
   */
  learnAddress(hostId: HostId, raftAddress: string, incarnation: number): void {
    this.parts.addressBook.learn(hostId, raftAddress, incarnation);
  }

  /** @internal Records the addresses of other hosts, and resolves when they are durable. */
  async storeAddresses(hosts: readonly RegistryHost[]): Promise<void> {
    for (const { hostId, raftAddress, incarnation } of hosts) this.learnAddress(hostId, raftAddress, incarnation);
    await this.parts.addressBook.sync?.();
  }

  /**
   * Prepares a planned stop: moves every leadership on this host to a caught-up voter elsewhere. A leader that could
   * not be moved within `timeoutMs` steps down. A failure for one shard does not reject the call. Until `undrain`,
   * replicas here (also those started later) lead only if no other replica can. Cancellation ends the drain, but does
   * not move leaderships back.
   */
  drain(options?: CallOptions): Promise<DrainResult> {
    const error = HOST_CALL_OPTIONS.errorOf("drain", options);
    if (error !== undefined) return Promise.reject(error);
    const endMs = this.parts.env.now() + resolveCallTimeoutMs(options);
    return this.#engine().drain.begin(endMs, options?.signal);
  }
  /** Ends `drain`: replicas here may be elected again. Leaderships do not move back automatically. */
  undrain(): void {
    this.#engine().drain.end();
  }
  /** True between `drain` and `undrain`. */
  get drained(): boolean {
    return this.#engine().drain.on;
  }

  /** Starts a replica with the caller's configuration. A stored one is not checked, because it has internal fields. */
  #startGiven(start: ReplicaStartArgs, options: CallOptions | undefined): Promise<void> {
    const error = REPLICA_CONFIG.errorOf("config", start.config);
    return error === undefined ? this.#start(start, options) : Promise.reject(error);
  }

  async #start(start: ReplicaStartArgs, options: CallOptions | undefined): Promise<void> {
    const { env } = this.parts;
    checkReplicaStartArgs(start);
    await runCancellable(env, options, `start of shard ${start.config.shardId}`, (signal) =>
      startReplica(this.parts, { ...start, signal }),
    );
  }

  async #stop(shardId: ShardId, replicaId: ReplicaId | undefined, options: CallOptions | undefined): Promise<void> {
    const { env, leaders } = this.parts;
    await awaitWithinTimeout(env, options, `stop of shard ${shardId}`, async () => {
      const requeued = this.#objects?.requeueEffects?.(shardId, replicaId, resolveCallTimeoutMs(options));
      if (requeued !== undefined) await requeued;
      await this.#engine().stopReplica(shardId, replicaId);
      leaders.forget(shardId);
    });
  }

  #engine(): Engine {
    return this.parts.engine;
  }
}
