/**
 * The state of one planning pass, which is one run of the planner. It holds the input view, the memory of earlier
 * passes, and the decisions so far, so that each decision takes the earlier ones into account. Every pass creates a new
 * context.
 */

import type { HostLoad } from "../../../shared/types/host-report.js";
import type { DataSetId, HostId, ReplicaId, ShardId } from "../../../shared/types/ids.js";
import { type HostRecord, type Operation, type ShardRecord, type ShardSpec, stepTargetOf } from "../../db/index.js";
import { CurrentReports, type DetectorHostView, type LeaderClaim } from "../../detect/index.js";
import { CapacityTracker } from "../costs/capacity-tracker.js";
import { PlacementCosts } from "../costs/placement-costs.js";
import { isReservedForOthers, type PlacementRules, parsePlacementRules } from "../costs/placement-rules.js";
import { isNotApplyingOrServing } from "./member-condition.js";
import { PlanMemoryBuilder } from "./memory.js";
import { findMissedHosts } from "./missed-hosts.js";
import { ReplicaAdditions } from "./replica-additions.js";
import { countRetiredShardsByHost, type RetiredShardCounts } from "./retired-counts.js";
import { findSlowHosts, type SlowHosts } from "./slow-hosts.js";
import { LARGE_SNAPSHOT_TRANSFER_BYTES, shardRepairWeight } from "./transfer-weight.js";
import type { PlanView } from "./types.js";
import { lazy, type TextWait, type WaitReason } from "./waits.js";

/**
 * A repair may wait for a better target host that is still busy with other snapshot transfers, until those transfers
 * appear stalled (`areSnapshotTransfersStalled`). That takes at least this long, even if `downAfter` is shorter.
 */
const BUSY_WAIT_MS_MIN = 60_000;

/** The inputs of one planning pass, and the decisions that the pass has made so far. */
export class PlanContext {
  readonly view: PlanView;
  readonly current: CurrentReports;
  readonly capacity: CapacityTracker;
  /**
   * The current time on the failure detector's effective clock, which advances only while this master can receive
   * reports (master/detect/listening-clock.ts).
   */
  readonly nowMs: number;
  readonly seed: number;
  readonly memory: PlanMemoryBuilder;
  /** Number of replicas that this pass assigns to each host, in addition to the committed ones. */
  readonly #planned = new Map<HostId, number>();
  /**
   * Total weight of the open operations that add a replica to each host. The weight is how much an operation counts
   * towards the limits: 1, or a fraction for a small shard (transfer-weight.ts).
   */
  readonly #incoming = new Map<HostId, number>();
  /**
   * For each host, the sum of the ids of the open operations that add a replica to it. The sum changes whenever such an
   * operation begins or ends, and a change shows that the host makes progress.
   */
  readonly #incomingIds = new Map<HostId, number>();
  /** The number of open repairs that bring a large shard to each host. */
  readonly #incomingLarge = new Map<HostId, number>();
  readonly #changing = new Set<ShardId>();
  readonly #requests = new Map<HostId, number>();
  readonly #restarts = new Map<HostId, number>();
  readonly #steady = new Map<HostId, DataSetId | undefined>();
  readonly #transfers = new Map<HostId, number>();
  readonly #leadersGiven = new Map<HostId, number>();
  #transfersTaken = 0;
  readonly #rules = new WeakMap<ShardSpec, PlacementRules>();
  readonly #costs = new WeakMap<ShardSpec, PlacementCosts>();
  readonly #outgoing = new Map<HostId, number>();
  readonly #moving = new Map<HostId, number>();
  #moves = 0;
  #hosts: readonly HostRecord[] | undefined;
  #reservedHosts: ReadonlyMap<HostId, HostRecord> | undefined;
  #fullHosts: ReadonlyMap<HostId, HostLoad> | undefined;
  #missed: ReadonlySet<HostId> | undefined;
  #additions: ReplicaAdditions | undefined;
  #retired: RetiredShardCounts | undefined;
  #restraints: readonly WaitReason[] | undefined;
  /** The number of repairs in flight. */
  repairsOpen = 0;
  /** The total weight of the repairs in flight: how much they count against the limits (transfer-weight.ts). */
  repairsWeight = 0;
  /** The hosts that are slow, and should not lead shards as long as faster hosts can. */
  readonly slow: SlowHosts;

  constructor(view: PlanView, nowMs = view.detector.effectiveMs, seed = 0) {
    this.view = view;
    this.current = new CurrentReports(view);
    this.capacity = new CapacityTracker(view.reports);
    this.nowMs = nowMs;
    this.seed = seed;
    this.memory = new PlanMemoryBuilder(view.memory, nowMs, view.config.coolMs);
    for (const operation of view.db.operations.values()) this.#count(operation);
    // The result is not needed here. The call is made because it updates each host's stall timer, which must also run
    // while no repair is waiting for the host.
    for (const hostId of this.#incoming.keys()) this.areSnapshotTransfersStalled(hostId);
    this.slow = findSlowHosts(this);
  }

  #count(operation: Operation): void {
    this.noteSteps(operation);
    if (operation.kind === "create" || operation.kind === "recover" || operation.kind === "split") return;
    if (this.#isParked(operation)) return;
    const joins = stepTargetOf(operation, "join");
    if (joins !== undefined) bump(this.#incoming, joins.hostId, shardRepairWeight(this.view, operation.shardId));
    if (joins !== undefined) bump(this.#incomingIds, joins.hostId, operation.operationId);
    if (operation.kind !== "move") {
      this.noteRepair(operation.shardId);
      // After the catch-up only membership changes remain. The repair then no longer counts as a snapshot transfer to
      // its host, so that the next transfer may begin.
      const isCopying = operation.step <= operation.steps.findIndex(({ kind }) => kind === "catchUp");
      if (joins !== undefined && isCopying) this.countSnapshotTransfer(operation, joins.hostId);
      return;
    }
    const leaves = stepTargetOf(operation, "remove");
    if (leaves !== undefined && joins !== undefined) this.#noteMove(leaves.hostId, joins.hostId, operation.shardId);
  }

  /**
   * True if the operation has been stuck at one step for `downMs` without transferring data, for example because its
   * shard has lost its quorum. Such an operation no longer counts towards the limits on concurrent repairs and moves.
   * If it still counted, a few stuck shards would block all repairs.
   */
  #isParked({ operationId, shardId, step, steps }: Operation): boolean {
    const { db, config } = this.view;
    const [shard, leader] = [db.shards.get(shardId), this.current.leaderOf(shardId)];
    const isLed = leader !== undefined && !isNotApplyingOrServing(leader.info);
    const isCopy = steps[step]?.kind === "catchUp" || steps[step]?.kind === "join";
    if (steps[step]?.kind === "goOnAlone" || (isCopy && isLed && shard && !this.holdOf(shard))) return false;
    return this.memory.shard(shardId).hasLasted("parked", config.timing.downMs, `${operationId}.${step}`);
  }

  /** Parsed placement rules of a spec. Rules that cannot be parsed are ignored. */
  rules(spec: ShardSpec): PlacementRules {
    let rules = this.#rules.get(spec);
    if (rules === undefined) {
      rules = parsePlacementRules(spec.placement).rules;
      this.#rules.set(spec, rules);
    }
    return rules;
  }

  /** True if the host is reserved for a label that the spec's rules do not name. */
  isReservedAgainst(hostId: HostId, spec: ShardSpec): boolean {
    const host = this.reservedHosts.get(hostId);
    return host !== undefined && isReservedForOthers(host, this.rules(spec));
  }

  /** The hosts that shard 0 records as reserved. Every member of every shard is looked up here, so the map is cached. */
  get reservedHosts(): ReadonlyMap<HostId, HostRecord> {
    this.#reservedHosts ??= new Map(this.hosts.filter((h) => h.reserved !== undefined).map((h) => [h.hostId, h]));
    return this.#reservedHosts;
  }

  /** The costs of placements for the shards of a spec. */
  costs(spec: ShardSpec): PlacementCosts {
    let costs = this.#costs.get(spec);
    if (costs === undefined) {
      costs = new PlacementCosts(spec, this.rules(spec), (hostId) => this.view.db.hosts.get(hostId));
      this.#costs.set(spec, costs);
    }
    return costs;
  }

  /** Records that a replica on the host has been stalled, slow or behind for so long that it must be replaced. */
  markUnhealthyReplica(hostId: HostId): void {
    const { failCoolMaxMs } = this.view.config.timing;
    this.memory.startCooldown(["unhealthyReplica", hostId, this.host(hostId)?.incarnation?.counter], failCoolMaxMs);
  }

  /**
   * True if `markUnhealthyReplica` was called for the host within the last `failCoolMaxMs`, and the host's process has
   * not restarted since.
   */
  hadUnhealthyReplica(hostId: HostId): boolean {
    return this.memory.isCooling(["unhealthyReplica", hostId, this.host(hostId)?.incarnation?.counter]);
  }

  /**
   * True if new replicas should avoid this host where possible. That is the case if the host has recently failed,
   * adding a replica to it has recently failed, or it has recently had an unhealthy replica. Such a host is the last
   * choice for a repair, and balancing must not bring back the replicas that have just left it.
   */
  isAvoided(hostId: HostId): boolean {
    const host = this.host(hostId);
    if (host?.state === "Failing" || (host?.isUnsteady === true && this.view.detector.failingAlike === undefined))
      return true;
    return this.hadUnhealthyReplica(hostId) || this.additions.badTargets.has(hostId);
  }

  get additions(): ReplicaAdditions {
    this.#additions ??= new ReplicaAdditions(this.view, this.current);
    return this.#additions;
  }

  /** All registered hosts, in the deterministic iteration order of their table. */
  get hosts(): readonly HostRecord[] {
    this.#hosts ??= [...this.view.db.hosts.values()];
    return this.#hosts;
  }

  host(hostId: HostId): DetectorHostView | undefined {
    return this.view.detector.hosts.get(hostId);
  }

  /** True if the host's peers have lost it since its last report, although that report may still count as current. */
  isMissed(hostId: HostId): boolean {
    this.#missed ??= findMissedHosts(this.view.detector, this.current);
    return this.#missed.has(hostId);
  }

  /** Returns why other hosts cannot reach this host although the masters hear it. Empty if they can reach it. */
  whyIsolated(hostId: HostId): string {
    const host = this.host(hostId);
    return host?.state === "Isolated" ? host.reason : "";
  }

  /**
   * Returns the host's data set if the host reports, runs on its registered data set, and is not being evacuated (see
   * `evacuationReason`). Otherwise returns undefined. The result is cached for the pass.
   */
  steadyDataSet(hostId: HostId): DataSetId | undefined {
    if (this.#steady.has(hostId)) return this.#steady.get(hostId);
    const record = this.view.db.hosts.get(hostId);
    const stays = record !== undefined && this.evacuationReason(hostId) === undefined && this.current.has(hostId);
    const dataSetId = stays ? record.dataSetId : undefined;
    this.#steady.set(hostId, dataSetId);
    return dataSetId;
  }

  /**
   * True if the planner may make changes: this master has finished its warm-up, there is no large outage, and planning
   * is not paused. Otherwise the planner only restarts replicas in place.
   */
  get mayPlan(): boolean {
    return this.view.detector.mayPlan && !this.view.db.scheduler.paused && this.view.observeOnly === "";
  }

  /** Why changes are stopped or limited at the moment. */
  get restraints(): readonly WaitReason[] {
    const { db, detector, observeOnly } = this.view;
    const { paused, reason } = db.scheduler;
    this.#restraints ??= [
      ...detector.reasons,
      ...(observeOnly === "" ? [] : [{ kind: "observeOnly", text: observeOnly } as const]),
      ...(paused ? [{ kind: "paused", text: `paused: ${reason}` } as const] : []),
    ];
    return this.#restraints;
  }

  /**
   * Returns why leaders must leave this host although it may be alive: it is being taken out of use, or it keeps
   * failing. Undefined if they may stay.
   */
  evacuationReason(hostId: HostId): "removed" | "draining" | "in maintenance" | "stopping" | "failing" | undefined {
    const record = this.view.db.hosts.get(hostId);
    if (record === undefined) return undefined;
    if (record.removed) return "removed";
    if (record.draining) return "draining";
    if (record.maintenanceUntilMs > this.view.wallClockMs) return "in maintenance";
    const host = this.host(hostId);
    return host?.state === "Stopping" ? "stopping" : host?.fails === true ? "failing" : undefined;
  }

  /**
   * True while the host's process is so new that V8 has not optimized its code yet. eligibility.ts says what that means
   * for leader transfers.
   */
  isCold(hostId: HostId): boolean {
    return (this.view.reports.of(hostId)?.uptimeMs ?? Number.POSITIVE_INFINITY) < this.view.config.coldMs;
  }

  /** True while the host reports that it gets more calls than it can serve. */
  isOverloaded(hostId: HostId): boolean {
    return this.current.of(hostId)?.load.overload !== undefined;
  }

  /** The current loads of the hosts whose disk or heap is full. */
  get fullHosts(): ReadonlyMap<HostId, HostLoad> {
    if (this.#fullHosts === undefined) {
      const full = [...this.view.reports.all()].filter(({ load }) => load.diskFull || load.heapFull);
      this.#fullHosts = new Map(full.filter(({ hostId }) => this.current.has(hostId)).map((r) => [r.hostId, r.load]));
    }
    return this.#fullHosts;
  }

  /** True while the host's disk is full. Its replicas do not take over as leaders during that time. */
  isDiskFull(hostId: HostId): boolean {
    return this.fullHosts.get(hostId)?.diskFull === true;
  }

  /** Returns the operator's hold on the shard, or undefined if the shard is not on hold. */
  holdOf(shard: ShardRecord): TextWait | undefined {
    return shard.holdUntilMs > this.view.wallClockMs
      ? { kind: "held", text: lazy`held by an operator: ${shard.holdReason}` }
      : undefined;
  }

  /** Returns why balancing must skip the shard: a hold, or a `balance` placement rule. Undefined if neither applies. */
  heldBack(shard: ShardRecord): TextWait | { readonly kind: "balanceRule"; readonly balance: string } | undefined {
    const balance = shard.spec.placement.length === 0 ? "on" : this.rules(shard.spec).balance;
    return balance === "on" ? this.holdOf(shard) : { kind: "balanceRule", balance };
  }

  /**
   * True if the replica's state differs from the majority's. Such a replica must not serve, and nothing may be copied
   * from it.
   */
  isQuarantined(shardId: ShardId, replicaId: ReplicaId): boolean {
    return this.view.db.quarantines.get(shardId)?.replicaIds.includes(replicaId) === true;
  }

  /**
   * Returns the number of shards that the host leads, plus those that this pass transfers to it. Shards that a split
   * has retired do not count.
   */
  leaderCount(hostId: HostId): number {
    const reported = this.view.reports.of(hostId)?.load.leaders ?? 0;
    return reported - (this.#retiredCounts.leaders.get(hostId) ?? 0) + (this.#leadersGiven.get(hostId) ?? 0);
  }

  get #retiredCounts(): RetiredShardCounts {
    this.#retired ??= countRetiredShardsByHost(this.view.db, this.current);
    return this.#retired;
  }

  /**
   * Records that an operator has chosen the shard's leader. Neither balancing nor the operator's custom planner module
   * moves that leadership for `coolMs`. For balancing, a restart of the leader's host ends that time early (see
   * `isLeaderChosen`).
   */
  noteLeaderChosen(shardId: ShardId, replicaId: ReplicaId): void {
    this.memory.startCooldown(["leaderChosen", shardId]);
    this.memory.startCooldown(["chosenToLead", shardId, replicaId]);
  }

  /**
   * True if an operator's request to transfer the shard's leadership is in progress, or if an operator has recently
   * chosen this leader and its host has not restarted since.
   */
  isLeaderChosen({ hostId, info: { shardId, replicaId } }: LeaderClaim): boolean {
    if (this.view.requestedLeaders?.has(shardId) === true) return true;
    const sinceReturnMs = this.nowMs - (this.host(hostId)?.returnedMs ?? Number.NEGATIVE_INFINITY);
    return this.memory.isCooling(["chosenToLead", shardId, replicaId], sinceReturnMs);
  }

  /** True if another leadership transfer is within the total limit, and within the limit of the host `from`. */
  mayTransfer(from: HostId): boolean {
    const { transfersMax, transfersPerHostMax } = this.view.config;
    return this.#transfersTaken < transfersMax && (this.#transfers.get(from) ?? 0) < transfersPerHostMax;
  }

  /** Reserves a leadership transfer. Returns false if the limit is reached. */
  takeTransfer(from: HostId, to: HostId): boolean {
    if (!this.mayTransfer(from)) return false;
    bump(this.#transfers, from);
    this.#transfersTaken += 1;
    bump(this.#leadersGiven, to);
    return true;
  }

  /** Number of replicas that are placed on the host, including those that this pass has planned for it. */
  replicaCount(hostId: HostId): number {
    return (this.view.db.placedCounts.get(hostId) ?? 0) + (this.#planned.get(hostId) ?? 0);
  }

  incoming(hostId: HostId): number {
    return this.#incoming.get(hostId) ?? 0;
  }

  /**
   * True if the snapshot transfers to the host appear stalled, because none has begun or ended for a long time. A
   * repair that has been waiting for this busy host, because it would be the better target, then stops waiting for it.
   */
  areSnapshotTransfersStalled(hostId: HostId): boolean {
    const timeoutMs = Math.max(BUSY_WAIT_MS_MIN, this.view.config.timing.downMs);
    return this.memory.host(hostId).hasLasted("sameCopies", timeoutMs, this.#incomingIds.get(hostId));
  }

  incomingLarge(hostId: HostId): number {
    return this.#incomingLarge.get(hostId) ?? 0;
  }

  /** True if the shard has at least `LARGE_SNAPSHOT_TRANSFER_BYTES`; false if no leader has reported a size. */
  isLarge(shardId: ShardId): boolean {
    return (this.view.reports.lastLeaderOf(shardId)?.info.load?.sizeBytes ?? 0) >= LARGE_SNAPSHOT_TRANSFER_BYTES;
  }

  /** If the repair transfers a large shard, adds one to the `incomingLarge` count of the target host `to`. */
  countSnapshotTransfer({ shardId, kind }: Pick<Operation, "shardId" | "kind">, to: HostId): void {
    if (kind !== "addWitness" && this.isLarge(shardId)) bump(this.#incomingLarge, to);
  }

  /**
   * Marks the shard as changing, and reserves capacity for the replicas that its open or planned operation creates. A
   * split needs capacity on the host of every member, because each of them stores the shard's data twice.
   */
  noteSteps({ shardId, kind, steps }: Pick<Operation, "shardId" | "kind" | "steps">): void {
    this.#changing.add(shardId);
    const members = kind === "split" ? this.view.reports.replicasOf(shardId) : [];
    const added = steps.find((step) => step.kind === "addNonVoting")?.targets ?? [];
    for (const { hostId } of [...members, ...added]) this.capacity.countSnapshotTransfer(hostId, shardId);
  }

  /** True if the shard has an operation, or gets one in this pass. */
  isChanging(shardId: ShardId): boolean {
    return this.#changing.has(shardId);
  }

  notePlaced(hostId: HostId): void {
    bump(this.#planned, hostId);
  }

  noteRepair(shardId: ShardId): void {
    this.repairsOpen += 1;
    this.repairsWeight += shardRepairWeight(this.view, shardId);
  }

  noteIncoming(hostId: HostId, shardId: ShardId): void {
    this.notePlaced(hostId);
    bump(this.#incoming, hostId, shardRepairWeight(this.view, shardId));
  }

  /** Reserves a request to the host. Returns false if the limit is reached. */
  takeRequest(hostId: HostId): boolean {
    return take(this.#requests, hostId, this.view.db.limits.requestsPerHostMax);
  }

  takeRestart(hostId: HostId): boolean {
    return take(this.#restarts, hostId, this.view.db.limits.restartsPerHostMax);
  }

  /** Number of replicas that the host will have when all open moves are done. */
  replicaCountAfterMoves(hostId: HostId): number {
    return this.replicaCount(hostId) - (this.#outgoing.get(hostId) ?? 0);
  }

  /**
   * Returns the host's number of replicas for balancing: like `replicaCountAfterMoves`, but without the replicas of
   * shards that a split has retired.
   */
  weightOf(hostId: HostId): number {
    return this.replicaCountAfterMoves(hostId) - (this.#retiredCounts.replicas.get(hostId) ?? 0);
  }

  /** True if another move between these hosts is within the limits. */
  mayMove(from: HostId, to: HostId): boolean {
    const { repairsMax, repairsPerHostMax } = this.view.db.limits;
    const movesMax = Math.min(this.view.config.movesMax, repairsMax);
    const movesPerHostMax = Math.min(this.view.config.movesPerHostMax, repairsPerHostMax);
    const at = (hostId: HostId): number => this.#moving.get(hostId) ?? 0;
    return this.#moves < movesMax && at(from) < movesPerHostMax && at(to) < movesPerHostMax;
  }

  /** Counts a move that this pass starts. */
  noteNewMove(from: HostId, to: HostId, shardId: ShardId): void {
    this.noteIncoming(to, shardId);
    this.#noteMove(from, to, shardId);
  }

  #noteMove(from: HostId, to: HostId, shardId: ShardId): void {
    const weight = shardRepairWeight(this.view, shardId);
    this.#moves += weight;
    bump(this.#outgoing, from);
    bump(this.#moving, from, weight);
    bump(this.#moving, to, weight);
  }

  /**
   * Returns a pseudo-random integer in [0, bound) that depends only on the seed, the shard and `which`. Vary `which` to
   * draw several numbers for the same shard.
   */
  pick(shardId: ShardId, bound: number, which = 0): number {
    let x = (this.seed ^ Math.imul(shardId, 0x9e3779b1) ^ Math.imul(which, 0x27d4eb2f)) >>> 0;
    x = Math.imul(x ^ (x >>> 16), 0x85ebca6b);
    x = Math.imul(x ^ (x >>> 13), 0xc2b2ae35);
    return ((x ^ (x >>> 16)) >>> 0) % bound;
  }
}

function bump(counts: Map<HostId, number>, hostId: HostId, by = 1): void {
  counts.set(hostId, (counts.get(hostId) ?? 0) + by);
}

function take(counts: Map<HostId, number>, hostId: HostId, max: number): boolean {
  const used = counts.get(hostId) ?? 0;
  if (used >= max) return false;
  counts.set(hostId, used + 1);
  return true;
}
