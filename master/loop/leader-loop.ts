/**
 * The loop of the leading master: observe → plan → send requests → record in shard 0. Each cycle evaluates the whole
 * state again (level-triggered), so anything that gets lost is repeated in a later cycle. Other masters only observe.
 *
 * Invariants: nothing is planned before this leader has applied all entries committed before its leadership. Requests
 * carry the (lineage, term) of the leadership under which they were planned.
 */
import type { Env, TimerHandle } from "../../shared/env/env.js";
import { errorText, isOpError } from "../../shared/errors.js";
import type { TimeSlicer } from "../../shared/scheduling/time-slicer.js";
import { FEATURE_LEVEL_MAX } from "../../shared/types/features.js";
import type { FencingToken } from "../../shared/types/fencing-token.js";
import type { HostId, ReplicaId, ShardId } from "../../shared/types/ids.js";
import type { MasterCommand } from "../db/index.js";
import { type FailureDetector, type ReportStore, registeredHosts } from "../detect/index.js";
import type { MasterStore } from "../members/index.js";
import { OutageEvents, type OutageEvidence } from "../outages/index.js";
import {
  DirtyShards,
  EMPTY_PLAN_MEMORY,
  maxFeatureLevelAllowedByHosts,
  type Plan,
  type PlanConfig,
  type PlanMemory,
  type PlannedAction,
  type PlannerModuleResult,
  type PlanView,
  planHostRecordUpdates,
  runPlanningPassInSteps,
  SpreadTracker,
} from "../plan/index.js";
import { EventLog } from "./event-log.js";
import { InitialReportPhase } from "./initial-report-phase.js";
import { LeaderEvents } from "./leader-events.js";
import { LeadershipVerifier } from "./leadership-verifier.js";
import type { RequestDispatcher } from "./request-dispatcher.js";
import { RequestedLeaders } from "./requested-leaders.js";
import type { SplitBrainGuard } from "./split-brain-guard.js";
import { StateEvents } from "./state-events.js";

export interface LeaderLoopOptions {
  readonly env: Env;
  readonly slicer: Pick<TimeSlicer, "run">;
  readonly store: Pick<
    MasterStore,
    "leadership" | "catchUp" | "lineage" | "liftToFloor" | "view" | "commit" | "propose"
  >;
  readonly detector: Pick<
    FailureDetector,
    "onLeadership" | "gapsUntil" | "isWarmingUp" | "setHosts" | "setMaintenances" | "tick" | "view" | "onCoverage"
  >;
  readonly reports: ReportStore;
  readonly outages: OutageEvidence;
  readonly dispatcher: Pick<RequestDispatcher, "set" | "refusals" | "clear">;
  readonly bootstrapGuard: Pick<
    SplitBrainGuard,
    "whyNotInitialised" | "whyObserveOnly" | "isListening" | "callRoll" | "stop"
  >;
  /** Makes voters of the new masters that have caught up (master-members.ts). */
  readonly promoteMasters: () => Promise<void>;
  /**
   * Raises the feature level when all masters support a higher one. The new level is at most `hostsLevel`, which is the
   * highest level that the hosts allow (feature-level.ts).
   */
  readonly raiseFeatureLevel: (hostsLevel: number) => Promise<void>;
  /** True while this master is making a backup; see `PlanView.isBackingUp`. Default: always false. */
  readonly isBackingUp?: () => boolean;
  readonly clockStepMs?: () => number;
  readonly config: PlanConfig;
  readonly deploymentId: number;
  /** Maximum time between two cycles. */
  readonly cycleMs: number;
  /** Called after each complete cycle of a leader. */
  readonly onCycle: () => void;
  /** Called at the end of each step of a cycle. */
  readonly onStep: (step: LeaderLoopStep) => void;
}

/**
 * The steps of the leader loop, which are reported when they end: `tookOver` (all earlier entries are applied, and this
 * master may act), `planned`, `dispatched` (requests sent), `proposed` (commands proposed to shard 0), `recorded`
 * (their results received).
 */
export const LEADER_LOOP_STEPS = ["tookOver", "planned", "dispatched", "proposed", "recorded"] as const;
export type LeaderLoopStep = (typeof LEADER_LOOP_STEPS)[number];

/** Minimum delay of a cycle, so that changes that arrive together are handled by one cycle. */
const GATHER_MS = 20;
/**
 * The minimum pause after a plan, as a multiple of the time that planning took. A leader of very many shards needs the
 * pauses to read reports.
 *
 * The pause is capped at `cycleMs` or at the planning time, whichever is longer. For example, with a `cycleMs` of 1 s,
 * plans that take 0.1 s, 0.5 s and 3 s are followed by pauses of at least 0.4 s, 1 s and 3 s.
 */
const REST = 4;
/**
 * Used instead of `REST` after a plan that has advanced operations. An operation needs about ten cycles, so the pauses
 * determine how fast the operation completes.
 */
const REST_WHILE_ADVANCING = 1;
/** Pause between cycles while the first leader of a new deployment checks for other masters (split-brain-guard.ts). */
const FOUNDING_MS = 100;
const COMMITS_AT_ONCE = 256;

/**
 * The control loop of the leading master. Each cycle observes, plans, sends requests to hosts, and records the changes
 * in shard 0.
 */
export class LeaderLoop {
  readonly #options: LeaderLoopOptions;
  readonly #leadershipProof: LeadershipVerifier;
  #timer: TimerHandle | undefined;
  #soon: TimerHandle | undefined;
  #cycling: Promise<void> | undefined;
  #again = false;
  #stopped = false;
  #memory: PlanMemory = EMPTY_PLAN_MEMORY;
  #plan: Plan | undefined;
  #registryRevision = -1;
  #maintenanceRevision = -1;
  #notInitialised = "";
  #balanceUntilMs = Number.POSITIVE_INFINITY;
  readonly #eventDetector = new StateEvents();
  readonly #leaderEvents = new LeaderEvents();
  readonly #outageEvents: OutageEvents;
  readonly #log: EventLog;
  readonly #dirtyShards = new DirtyShards();
  #spread = new SpreadTracker();
  #spreading: Promise<void> | undefined;
  readonly #intake = new InitialReportPhase();
  readonly #requestedLeaders: RequestedLeaders;
  readonly #givenUp = new Map<ShardId, ReadonlySet<HostId>>();
  #planner: PlannerModuleResult | undefined;
  #planMs = 0;
  #isAdvancing = false;
  /**
   * True if the next cycle starts after only `GATHER_MS`, because the last cycle committed commands. This never happens
   * twice in a row.
   */
  #plansAgainSoon = false;

  constructor(options: LeaderLoopOptions) {
    this.#options = options;
    this.#leadershipProof = new LeadershipVerifier(options);
    this.#outageEvents = new OutageEvents(options.outages);
    this.#log = new EventLog(options.env.logger);
    this.#requestedLeaders = new RequestedLeaders(options.env);
  }

  /**
   * The fencing token (term and lineage) of this master's leadership; undefined while it may not act as the leader. See
   * `LeadershipVerifier`.
   */
  get fence(): FencingToken | undefined {
    return this.#leadershipProof.fence;
  }

  /**
   * The latest plan that this master has made in its current term. It is used to explain what the masters are doing.
   */
  get lastPlan(): Plan | undefined {
    return this.#plan;
  }

  /** True while this leader reads the first reports of a large deployment, and plans nothing for shards yet. */
  get isReadingReports(): boolean {
    return this.#intake.isOn;
  }

  start(): void {
    this.#timer = this.#options.env.timers.every(this.#options.cycleMs, () => this.poke());
    this.#leadershipProof.start();
  }

  /** Allows balancing until this wall-clock time (`PlanView.balanceUntilMs`). */
  setBalanceWindow(untilMs: number): void {
    this.#balanceUntilMs = untilMs;
  }

  /** Transfers the leadership of the shard to this voter soon. */
  requestLeader(shardId: ShardId, replicaId: ReplicaId): void {
    this.#requestedLeaders.add(shardId, replicaId);
    this.poke();
  }

  /**
   * Sets the hosts whose replicas an operator has chosen to abandon. The next recovery of the shard may exclude these
   * replicas, even if they still run (`PlanView.givenUp`).
   */
  giveUp(shardId: ShardId, hostIds: ReadonlySet<HostId>): void {
    if (hostIds.size === 0) this.#givenUp.delete(shardId);
    else this.#givenUp.set(shardId, hostIds);
  }

  /**
   * Stores the answer of the operator's custom planner module, which chooses placements for shards. All later cycles
   * get the answer as `PlanView.planner`, until this master stops leading.
   */
  setPlannerAnswer(answer: PlannerModuleResult): void {
    this.#planner = answer;
  }

  /** Starts a cycle soon, because something changed. */
  poke(): void {
    if (this.#stopped) return;
    if (this.#cycling !== undefined) {
      this.#again = true;
      return;
    }
    this.#soon ??= this.#options.env.timers.after(this.#pauseMs(), () => {
      this.#soon = undefined;
      this.#begin();
    });
  }

  #pauseMs(): number {
    // Pause for the full `cycleMs` while a new leader reads the first reports. Each cycle sends every host a registry
    // update with the newly registered hosts, so fewer cycles mean fewer messages.
    if (this.#intake.isOn) return this.#options.cycleMs;
    if (this.#plansAgainSoon) return GATHER_MS;
    if (this.#isFounding()) return FOUNDING_MS;
    const mostMs = Math.max(this.#options.cycleMs, this.#planMs);
    const factor = this.#isAdvancing ? REST_WHILE_ADVANCING : REST;
    return Math.min(mostMs, Math.max(GATHER_MS, factor * this.#planMs));
  }

  /** True if the warm-up has ended with the plan that was just made, which has counted the shards that have a leader. */
  #hasWarmedUp(): boolean {
    const { detector, env } = this.#options;
    detector.tick(env.now());
    return !detector.isWarmingUp;
  }

  #isFounding(): boolean {
    return this.#notInitialised !== "" && this.#options.bootstrapGuard.isListening;
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    this.#timer?.cancel();
    this.#leadershipProof.stop();
    this.#soon?.cancel();
    await this.#cycling;
  }

  #begin(): void {
    if (this.#stopped || this.#cycling !== undefined) return;
    this.#cycling = this.#cycle()
      .catch((error: unknown) => {
        const level = isOpError(error) ? "debug" : "error";
        this.#options.env.logger[level](
          { error: errorText(error) },
          "planning cycle ended early; the next one starts over",
        );
      })
      .finally(() => {
        this.#cycling = undefined;
        if (!this.#again) return;
        this.#again = false;
        this.poke();
      });
  }

  async #cycle(): Promise<void> {
    const { store, detector, env, cycleMs } = this.#options;
    const { leading, term } = store.leadership();
    const isFollowUp = this.#plansAgainSoon;
    this.#plansAgainSoon = false;
    detector.onLeadership(leading, env.now());
    if (!leading) {
      this.#follow();
      this.#refreshMaintenances();
      return;
    }
    if (this.#leadershipProof.taken?.term !== term) await this.#takeOver(term);
    else if (this.fence === undefined) await this.#leadershipProof.prove();
    await this.#initialise();
    await store.liftToFloor();
    this.#refreshRegistry();
    await this.#promoteMasters();
    const view = this.view();
    if (view === undefined) return;
    const viewMs = env.now();
    this.#log.write(view.db, viewMs);
    await this.#raiseFeatureLevel(view);
    if (this.#intake.update(view, this.#options.reports.counts, this.#plan !== undefined)) {
      await this.#record(planHostRecordUpdates(view), []);
      this.#options.onCycle();
      return;
    }
    const startMs = env.now();
    const gaps = detector.gapsUntil(startMs);
    const plan = await this.#makePlan(view);
    detector.onCoverage(plan.coverage.led, plan.coverage.shards, view.detector.connected && view.observeOnly === "");
    const { dispatcher, config, onStep, onCycle } = this.#options;
    // Discard the plan if the process stalled during planning, and planning took longer than `memberSilentMs`. The
    // observations behind such a plan may be outdated.
    const hasStalled = detector.gapsUntil(env.now()) !== gaps;
    if (this.fence === undefined || (hasStalled && env.now() - startMs > config.memberSilentMs)) return;
    this.#plan = plan;
    this.#memory = plan.memory;
    this.#isAdvancing = view.db.operations.size > 0 && plan.actions.length > 0;
    onStep("planned");
    dispatcher.set(plan.actions);
    onStep("dispatched");
    const outages = this.#outageEvents.of(view, plan, viewMs);
    const news = [...this.#eventDetector.of(view, plan), ...outages, ...this.#leaderEvents.of(view, plan)];
    const recorded = await this.#record(plan.actions, news);
    this.#again ||= recorded > 0 || this.#isFounding() || (view.detector.mode === "warming" && this.#hasWarmedUp());
    this.#plansAgainSoon = recorded > 0 && !isFollowUp && this.#planMs <= cycleMs;
    onStep("recorded");
    this.#watchSpread(view);
    onCycle();
  }

  /** The planner's current input; undefined while this master does not lead. */
  view(): PlanView | undefined {
    const { store, detector, reports, config, dispatcher, bootstrapGuard, env } = this.#options;
    const { fence } = this;
    if (fence === undefined) return undefined;
    const db = store.view();
    const observeOnly = this.#notInitialised === "" ? bootstrapGuard.whyObserveOnly(db, fence) : this.#notInitialised;
    const detected = detector.view();
    return {
      db,
      detector: detected,
      reports,
      config,
      masterLineage: fence.lineage,
      masterTerm: fence.term,
      memory: this.#memory,
      observeOnly,
      balanceUntilMs: this.#balanceUntilMs,
      refusals: dispatcher.refusals,
      requestedLeaders: this.#requestedLeaders.open(reports),
      givenUp: this.#givenUp,
      planner: this.#planner,
      crowded: this.#spread.crowded,
      clockStepMs: this.#options.clockStepMs?.(),
      isBackingUp: this.#options.isBackingUp?.(),
      wallClockMs: env.wallClockMs(),
    };
  }

  /**
   * Checks how well the voters of each shard are spread over failure domains. The first check of all shards takes a
   * second in a large deployment, so it runs in the background and no plan waits for it.
   */
  #watchSpread({ db, detector }: PlanView): void {
    const { slicer, env } = this.#options;
    this.#spreading ??= slicer
      .run(this.#spread.update(db, detector), "background")
      .catch((error: unknown) =>
        env.logger.error({ error: errorText(error) }, "the spread of the shards was not checked"),
      )
      .finally(() => {
        this.#spreading = undefined;
      });
  }

  #follow(): void {
    if (this.#leadershipProof.taken === undefined) return;
    this.#leadershipProof.giveUp();
    this.#plan = undefined;
    this.#memory = EMPTY_PLAN_MEMORY;
    this.#dirtyShards.clear();
    this.#spread = new SpreadTracker();
    this.#intake.clear();
    this.#requestedLeaders.clear();
    this.#givenUp.clear();
    this.#planner = undefined;
    this.#eventDetector.clear();
    this.#outageEvents.clear();
    this.#leaderEvents.clear();
    this.#log.clear();
    this.#notInitialised = "";
    this.#options.bootstrapGuard.stop();
    this.#options.dispatcher.clear();
  }

  async #takeOver(term: number): Promise<void> {
    this.#follow();
    await this.#leadershipProof.takeOver(term);
    const { env, store, bootstrapGuard } = this.#options;
    env.logger.info({ term }, "this master leads");
    // The warm-up needs a report from each host. The next regular one may be a whole interval away, or may still wait for
    // the reply of the former leader.
    if (store.view().deploymentId !== 0) bootstrapGuard.callRoll();
    this.#options.onStep("tookOver");
  }

  /** The first leader initialises the deployment after it has made sure that the deployment has no other masters. */
  async #initialise(): Promise<void> {
    const { store, env, bootstrapGuard, deploymentId } = this.#options;
    if (store.view().deploymentId !== 0) {
      this.#notInitialised = "";
      return;
    }
    this.#notInitialised = bootstrapGuard.whyNotInitialised();
    if (this.#notInitialised !== "") return;
    await store.commit({ kind: "initDeployment", deploymentId, atMs: env.wallClockMs() });
    // The masters answer no reports before the deployment is initialised, so the hosts are still waiting for an answer.
    // Ask them to report again now.
    bootstrapGuard.callRoll();
  }

  async #promoteMasters(): Promise<void> {
    const { promoteMasters, env } = this.#options;
    try {
      await promoteMasters();
    } catch (error) {
      env.logger.debug({ error: errorText(error) }, "a new master is not a voter yet");
    }
  }

  /**
   * Raises the feature level if masters and hosts allow it. The level can never be lowered, so it is not raised while
   * the scheduler is paused. By pausing the scheduler, operators keep the option to roll back an upgrade.
   */
  async #raiseFeatureLevel(view: PlanView): Promise<void> {
    const { db, observeOnly } = view;
    if (observeOnly !== "" || db.scheduler.paused || db.featureLevel >= FEATURE_LEVEL_MAX) return;
    const { raiseFeatureLevel, env } = this.#options;
    try {
      await raiseFeatureLevel(maxFeatureLevelAllowedByHosts(view));
    } catch (error) {
      env.logger.debug({ error: errorText(error) }, "the feature level is not raised yet");
    }
  }

  #refreshRegistry(): void {
    const { store, detector, env } = this.#options;
    const db = store.view();
    if (db.revision !== this.#registryRevision) {
      this.#registryRevision = db.revision;
      detector.setHosts(registeredHosts(db, env.wallClockMs()));
    }
    detector.tick(env.now());
  }

  #refreshMaintenances(): void {
    const { store, detector, env } = this.#options;
    const db = store.view();
    if (db.revision === this.#maintenanceRevision) return;
    this.#maintenanceRevision = db.revision;
    detector.setMaintenances(registeredHosts(db, env.wallClockMs()));
  }

  async #makePlan(view: PlanView): Promise<Plan> {
    const { env, reports, slicer } = this.#options;
    const startMs = env.now();
    const shardsToCheck = this.#dirtyShards.shardsToCheck(view, reports.takeChanged());
    const seed = env.random.int(0x7fffffff);
    const { waiting } = this.#dirtyShards;
    const plan = await slicer.run(
      runPlanningPassInSteps({ ...view, shardsToCheck, waiting }, view.detector.effectiveMs, seed),
      "urgent",
    );
    this.#planMs = env.now() - startMs;
    this.#dirtyShards.settle(plan);
    return plan;
  }

  /**
   * Proposes the plan's commands and `news` to shard 0, and returns how many commands were proposed. `news` holds the
   * commands that record this cycle's events and lost hosts. If shard 0 rejects a command, the state of shard 0 has
   * changed since planning, and the next cycle takes that into account.
   */
  async #record(actions: readonly PlannedAction[], news: readonly MasterCommand[]): Promise<number> {
    const { store, env } = this.#options;
    const commands: MasterCommand[] = [...news];
    for (const action of actions) if (action.kind === "commit") commands.push(action.command);
    for (let at = 0; at < commands.length; at += COMMITS_AT_ONCE) {
      const batch = commands.slice(at, at + COMMITS_AT_ONCE);
      const proposed = batch.map((command) => store.propose(command));
      this.#options.onStep("proposed");
      const results = await Promise.all(proposed);
      for (const [i, { code, detail }] of results.entries()) {
        if (code !== "ok") env.logger.debug({ command: batch[i]?.kind, code, detail }, "command refused");
      }
    }
    return commands.length;
  }
}
