/**
 * Test helper: a small deployment on virtual time, with the data plane of planner-data-plane.ts and masters that
 * observe and plan.
 */

import {
  applyEncodedMasterCommand,
  encodeMasterCommand,
  type MasterCommand,
  type MasterCommandResult,
  type ShardSpec,
} from "../../../master/db/index.js";
import { type DetectorTiming, FailureDetector, ReportStore, registeredHosts } from "../../../master/detect/index.js";
import {
  DirtyShards,
  EMPTY_PLAN_MEMORY,
  newShardPlacer,
  type Plan,
  type PlanConfig,
  type PlanMemory,
  type PlanView,
  runPlanningPass,
} from "../../../master/plan/index.js";
import { assert } from "../../../shared/assert.js";
import { FEATURE_LEVEL_MAX } from "../../../shared/types/features.js";
import type { HostRequest, HostResult } from "../../../shared/types/host-request.js";
import type { ReplicaId, ShardId } from "../../../shared/types/ids.js";
import type { ShardPlacement } from "../../../shared/types/placement.js";
import { CONFIG, DEPLOYMENT, specOf, WorldHost, WorldModel } from "./planner-data-plane.js";

export { specOf, TIMING } from "./planner-data-plane.js";
export const STEP_MS = 250;

export class WorldMaster {
  readonly detector: FailureDetector;
  reports: ReportStore;
  /** The rotation is off, because it would check every shard of a small world and hide missed changes. */
  dirtyShards = new DirtyShards(0);
  memory: PlanMemory = EMPTY_PLAN_MEMORY;
  readonly refusals = new Map<string, HostResult>();
  linked = true;

  constructor(timing: DetectorTiming, nowMs: number) {
    this.reports = new ReportStore(timing.reportIntervalMs);
    this.detector = new FailureDetector(timing, nowMs);
    this.detector.onLink(true, nowMs);
  }
}

export class World extends WorldModel {
  readonly masters: WorldMaster[];
  leading = 0;
  term = 1;
  balanceUntilMs = Number.POSITIVE_INFINITY;
  requestedLeaders: ReadonlyMap<ShardId, ReplicaId> = new Map();
  /** The answer of the planner module. */
  placements: readonly ShardPlacement[] = [];
  /** All commands, and all requests that reached a host, for assertions. */
  readonly commands: MasterCommand[] = [];
  readonly requests: HostRequest[] = [];
  readonly results: MasterCommandResult[] = [];
  /** Return true to drop a request or a commit. */
  lose: (what: "request" | "commit") => boolean = () => false;
  lastPlan: Plan | undefined;
  protected stepMs = STEP_MS;
  /** Makes each plan a second time, for all shards, and compares the two. */
  protected comparesPlans = true;

  constructor(
    hostCount: number,
    labels: (i: number) => Readonly<Record<string, string>> = () => ({}),
    config: PlanConfig = CONFIG,
  ) {
    super(config);
    this.masters = [1, 2, 3].map(() => new WorldMaster(config.timing, 0));
    this.commit({ kind: "initDeployment", deploymentId: DEPLOYMENT, atMs: 0 });
    for (let i = 1; i <= hostCount; i++) {
      const host = new WorldHost(`h${i}`);
      host.labels = labels(i);
      this.hosts.set(host.hostId, host);
    }
    this.masters[0]?.detector.onLeadership(true, 0);
  }

  host(i: number): WorldHost {
    const host = this.hosts.get(`h${i}`);
    if (host === undefined) throw new Error(`no host h${i}`);
    return host;
  }

  master(i = this.leading): WorldMaster {
    const master = this.masters[i];
    if (master === undefined) throw new Error(`no master ${i}`);
    return master;
  }

  /** Returns when all hosts are up and registered, and the shards are created. */
  static ready(
    hostCount: number,
    shards: readonly Partial<ShardSpec>[] = [],
    labels?: (i: number) => Record<string, string>,
    config: PlanConfig = CONFIG,
  ): World {
    const world = new World(hostCount, labels, config);
    world.run(config.timing.warmUpCapMs + 1_000);
    for (const spec of shards) world.createShard(spec);
    if (shards.length > 0) world.run(5_000);
    return world;
  }

  createShard(spec: Partial<ShardSpec> = {}, clientKey = ""): MasterCommandResult {
    const full = specOf(spec);
    const placement = newShardPlacer(this.view(), 1)(full);
    if (!("places" in placement)) throw new Error(placement.reason);
    return this.commit({ kind: "createShard", clientKey, spec: full, places: placement.places, atMs: this.nowMs });
  }

  commit(command: MasterCommand): MasterCommandResult {
    const result = applyEncodedMasterCommand(this.state, encodeMasterCommand(command));
    this.commands.push(command);
    this.results.push(result);
    return result;
  }

  /** The world has no master loop, which would raise the level by itself. */
  raiseFeatureLevel(): void {
    Object.assign(this.state, { featureLevel: FEATURE_LEVEL_MAX });
    this.commit({ kind: "setLimits", limits: this.state.limits });
  }

  kill(i: number): void {
    const host = this.host(i);
    host.up = false;
    host.diedMs = this.nowMs;
  }

  /** Starts a host again. Its replicas keep their data and wait for a restart. */
  start(i: number, wiped = false): void {
    const host = this.host(i);
    host.up = true;
    host.startedMs = this.nowMs;
    host.stopping = false;
    host.sequence = 0;
    host.done.clear();
    if (wiped) {
      host.dataSet += 1;
      host.incarnation = 1;
      host.replicas.clear();
    } else host.incarnation += 1;
    for (const r of this.replicasOn(host)) r.running = false;
  }

  failover(to: number): void {
    this.master().detector.onLeadership(false, this.nowMs);
    this.leading = to;
    this.term += 1;
    this.master().memory = EMPTY_PLAN_MEMORY;
    this.master().dirtyShards.clear();
    this.master().detector.onLeadership(true, this.nowMs);
  }

  /** Cuts or restores the connection of all masters to the bus. */
  linkMasters(linked: boolean): void {
    for (const master of this.masters) {
      master.linked = linked;
      master.detector.onLink(linked, this.nowMs);
    }
  }

  view(): PlanView {
    const master = this.master();
    return {
      db: this.state.view(),
      detector: master.detector.view(),
      reports: master.reports,
      config: this.config,
      masterLineage: 0,
      observeOnly: "",
      balanceUntilMs: this.balanceUntilMs,
      masterTerm: this.term,
      memory: master.memory,
      refusals: master.refusals,
      requestedLeaders: this.requestedLeaders,
      planner: { placements: this.placements, problem: "" },
      wallClockMs: this.nowMs,
    };
  }

  run(forMs: number): void {
    for (let passed = 0; passed < forMs; passed += this.stepMs) this.step();
  }

  /** Runs until `when` holds. Returns false if that takes longer than `forMs`. */
  runUntil(when: () => boolean, forMs: number): boolean {
    for (let passed = 0; passed < forMs; passed += this.stepMs) {
      if (when()) return true;
      this.step();
    }
    return when();
  }

  step(): Plan {
    this.nowMs += this.stepMs;
    for (const [shardId, shard] of this.shards) this.raft(shardId, shard);
    this.#report();
    for (const master of this.masters) {
      if (master.linked) master.detector.onProbe(this.nowMs);
      master.detector.setHosts(registeredHosts(this.state.view(), this.nowMs));
      master.detector.tick(this.nowMs);
    }
    return this.#plan();
  }

  #plan(): Plan {
    const master = this.master();
    const view = this.view();
    const shardsToCheck = master.dirtyShards.shardsToCheck(view, master.reports.takeChanged());
    const { waiting } = master.dirtyShards;
    const decided = runPlanningPass({ ...view, shardsToCheck, waiting }, view.detector.effectiveMs, 7);
    master.dirtyShards.settle(decided);
    // The live loop checks only changed shards, and must reach the same plan as a check of all. Only in a long backlog
    // may it notice a timeout a few passes later.
    if (this.comparesPlans && !waiting?.size) {
      const full = runPlanningPass(view, view.detector.effectiveMs, 7);
      assert(textOf(decided) === textOf(full), "a plan for some shards differs from one for all");
    }
    master.detector.onCoverage(decided.coverage.led, decided.coverage.shards);
    this.lastPlan = decided;
    master.memory = decided.memory;
    for (const action of decided.actions) {
      if (action.kind === "commit") {
        if (!this.lose("commit")) this.commit(action.command);
      } else if (!this.lose("request")) this.#deliver(master, action.request);
    }
    return decided;
  }

  #deliver(master: WorldMaster, request: HostRequest): void {
    const host = this.hosts.get(request.fence.hostId);
    if (host === undefined || !host.up || !host.linked || !master.linked) return;
    this.requests.push(request);
    const result = host.done.get(request.requestId) ?? this.execute(host, request);
    host.done.set(request.requestId, result);
    if (!result.ok) master.refusals.set(request.requestId, result);
  }

  protected isReportDue(_host: WorldHost): boolean {
    return true;
  }

  #report(): void {
    for (const host of this.hosts.values()) {
      if (!host.up || !host.linked || !this.isReportDue(host)) continue;
      const info = this.reportOf(host);
      for (const master of this.masters) {
        if (!master.linked) continue;
        if (master.detector.onReport(info, this.nowMs) === "accepted") master.reports.onReport(info);
      }
    }
  }
}

/** The plan without the list of checked shards. */
function textOf(decided: Plan): string {
  return JSON.stringify({ ...decided, open: [] }, (_key, value: unknown) => {
    return value instanceof Map ? [...value].map((entry) => JSON.stringify(entry)).sort() : value;
  });
}
