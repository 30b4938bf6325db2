/**
 * The object runtime of one replica. This file only creates the components, in dependency order, and connects them to
 * the events of the state machine. The runtime lives as long as that state machine.
 */

import type { ErrorCode } from "../../shared/errors.js";
import { CallScheduler } from "../../shared/scheduling/call-scheduler.js";
import type { ShardId } from "../../shared/types/ids.js";
import { canRunInShardState } from "./admission/gate.js";
import { FeedComparer } from "./background-jobs/feed-comparer.js";
import { IndexBuilder } from "./background-jobs/index-builder.js";
import { IndexComparer } from "./background-jobs/index-comparer.js";
import { KeyEvictor } from "./background-jobs/key-evictor.js";
import { MaintenanceJob } from "./background-jobs/maintenance-job.js";
import { ShardClock } from "./background-jobs/shard-clock.js";
import { CallAdmission } from "./calls/admission.js";
import { ObjectCallDispatcher } from "./calls/call-dispatcher.js";
import { ObjectReads } from "./calls/reads.js";
import type { MethodNamesByType } from "./calls/rollout-detector.js";
import type { AppInvoker } from "./commands/app-invoker.js";
import { CommandExecutor } from "./commands/command-executor.js";
import { MadeUpStore } from "./commands/made-up-store.js";
import { publicMethodNames } from "./commands/method.js";
import { CrashGuard } from "./crashes/crash-guard.js";
import type { CrashMarker } from "./crashes/crash-marker.js";
import { EffectCalls } from "./effects/effect-calls.js";
import type { EffectLimiter } from "./effects/effect-limiter.js";
import { EffectRunner } from "./effects/runner.js";
import { MethodCounters, type MethodRunCounts } from "./method-runs/method-counters.js";
import { ObjectShardMeter, type ObjectShardStats } from "./metrics/shard-meter.js";
import type { ReplicaPort } from "./ports/replica-port.js";
import { RunnerElection } from "./releases/runner-election.js";
import { SplitCalls } from "./splits/split-calls.js";
import { isEffect } from "./state/formats/task.js";
import { BackpressuredTasks } from "./tasks/backpressure.js";
import { ObjectExpirer } from "./tasks/expirer.js";
import { ExpiryWaits } from "./tasks/expiry-waits.js";
import { Inbox } from "./tasks/inbox.js";
import { OutboxSender } from "./tasks/outbox-sender.js";
import { TaskScheduler } from "./tasks/scheduler.js";

/** The components that all replicas of a host share. */
export interface SharedObjectParts {
  readonly application: AppInvoker;
  readonly limiter: EffectLimiter;
  readonly marker?: CrashMarker | undefined;
}

function partsOf(replica: ReplicaPort, { application, limiter, marker }: SharedObjectParts) {
  // The election decides whether this replica is the runner. The clock gives the time for the work that the runner
  // commits: commands, tasks and effects.
  const election = new RunnerElection(replica, application.random);
  const clock = new ShardClock(replica, election);
  const running = { ...replica, time: () => clock.now() };
  const crashGuard = new CrashGuard(replica, marker, () => election.wakeJobs());
  const counters = new MethodCounters(application.countsKeys);
  const slices = replica.slices ?? new CallScheduler(replica.env);

  // Messages between shards.
  const waiting = new BackpressuredTasks();
  const inbox = new Inbox(replica, waiting);
  const courier = new OutboxSender(replica, election, inbox);

  // Commands and tasks.
  const expirer = new ObjectExpirer(running, limiter);
  const expiry = new ExpiryWaits(replica, election, expirer);
  const executor = new CommandExecutor(running, {
    election,
    application,
    courier,
    crashGuard,
    counters,
    expiry,
    slices,
  });
  const scheduler = new TaskScheduler(running, { election, executor, crashGuard, waiting, expirer });
  const indexes = new IndexComparer(replica.machine, application, election);
  const madeUp = new MadeUpStore(replica, election, executor);
  const feedComparer = new FeedComparer(replica, application);
  const builder = new IndexBuilder(replica, application, indexes, madeUp);
  const maintenance = new MaintenanceJob(replica, election, builder, feedComparer);
  const keys = new KeyEvictor(replica, election);

  // Calls and operations.
  const splitCalls = new SplitCalls(replica);
  const admission = new CallAdmission(replica, application, counters);
  const ofReads = { application, admission, counters, expiry, splitCalls, slices, indexes, madeUp };
  const reads = new ObjectReads(replica, ofReads);
  const delays = () => [...courier.delays(), ...scheduler.delays()];
  const operated = { replica, application, election, inbox, expiry, reads, delays, madeUp, feedComparer };
  const calls = new ObjectCallDispatcher(replica, {
    admission,
    election,
    executor,
    reads,
    expiry,
    splitCalls,
    operated,
    slices,
  });

  // Effects, which can themselves call objects.
  const inside = new EffectCalls(running, (call, options) => calls.call(call, options));
  const called = () => expirer.calledEffects();
  const effects = new EffectRunner(running, {
    election,
    application,
    limiter,
    crashGuard,
    inside,
    counters,
    called,
    slices,
  });

  const gauge = new ObjectShardMeter(replica, { scheduler, courier, effects, waiting, splitCalls });
  election.drive([scheduler.job, courier.job, clock.job, maintenance.job, effects.job, keys.job]);
  const ofTasks = { courier, expirer, expiry, executor, scheduler, maintenance, effects, keys };
  return { election, crashGuard, counters, gauge, splitCalls, admission, reads, calls, ...ofTasks };
}

/** The object runtime of one replica: the components that serve its calls and run its tasks. */
export class ObjectReplica {
  readonly shardId: ShardId;
  readonly calls: ObjectCallDispatcher;
  readonly reads: ObjectReads;
  readonly admission: CallAdmission;
  readonly port: ReplicaPort;
  readonly #parts: ReturnType<typeof partsOf>;

  constructor(replica: ReplicaPort, shared: SharedObjectParts, onClosed: () => void) {
    this.shardId = replica.shardId;
    this.port = replica;
    this.#parts = partsOf(replica, shared);
    this.calls = this.#parts.calls;
    this.reads = this.#parts.reads;
    this.admission = this.#parts.admission;
    this.#listen(onClosed);
    this.#reviewState();
    if (replica.machine.isSealed) this.#stopWork("DL_ERR_SHARD_SEALED");
  }

  #listen(onClosed: () => void): void {
    const replica = this.port;
    const { courier, expirer, expiry, scheduler, maintenance, effects, keys } = this.#parts;
    expirer.listener = {
      onWork: () => scheduler.job.wake(),
      onEnded: (object, tasks) => {
        scheduler.onExpiryEnded(tasks);
        expiry.release(object);
      },
    };
    replica.machine.listener = {
      onTask: (task) => {
        if (!isEffect(task)) return scheduler.onTask(task);
        effects.onTask(task);
        expirer.onEffect(task);
      },
      onEffectGone: (task) => {
        effects.onGone(task);
        expirer.onEffectGone(task);
      },
      onStall: (stall) => effects.stalls.onAnnounced(stall),
      onTimer: (dueMs) => scheduler.onTimer(dueMs),
      onSent: (message) => courier.onSent(message),
      onMaintenanceDue: () => {
        maintenance.job.wake();
        keys.job.wake();
      },
      onVersions: () => this.review(),
      onShardState: () => {
        effects.onShardState();
        scheduler.job.wake();
        this.#reviewState();
        this.port.report?.();
      },
      onRestored: () => this.#readAgain(),
      // Commands in flight need no help: the seal refuses their outcomes, so their callers learn that they had no effect.
      onSealed: () => this.#stopWork("DL_ERR_SHARD_SEALED"),
      onClosed: () => {
        this.close("DL_ERR_SHARD_CLOSED");
        onClosed();
      },
    };
  }

  #reviewState(): void {
    this.#parts.splitCalls.review();
    this.review();
  }

  #readAgain(): void {
    const { scheduler, courier, effects } = this.#parts;
    scheduler.reset();
    courier.reset();
    effects.reset();
    effects.job.wake();
    this.#reviewState();
  }

  /** Must be called after the object definitions were replaced. Tasks that were waiting for new code run now. */
  redefine(): void {
    this.#parts.election.redefine();
    this.#parts.crashGuard.redefine();
    this.#parts.effects.redefine();
    this.#readAgain();
  }

  /** Decides again whether this replica is the runner. Must be called after each leader change. */
  review(): void {
    this.#parts.election.review();
  }

  /**
   * False while a split blocks calls: in the parent shard once it is frozen, and in a child shard until it is thawed.
   */
  get takesCalls(): boolean {
    return canRunInShardState("command", this.port.machine);
  }

  /**
   * Checks whether the outbox would drain soon if the shard were frozen for a split. Returns undefined if so, and
   * otherwise the reason why not. See `OutboxSender.backlog`.
   */
  backlog(): string | undefined {
    return this.#parts.courier.backlog();
  }

  /**
   * Returns the counts of the methods that have run on this replica since the last `takeRuns`, and resets the counts.
   */
  takeRuns(): MethodRunCounts {
    return this.#parts.counters.take();
  }

  /** Returns the shard's metrics, or undefined if this replica is not the leader. */
  figures(): ObjectShardStats | undefined {
    return this.#parts.gauge.measure();
  }

  methodNames(): MethodNamesByType {
    const all = [...this.port.machine.definitions.values()];
    return new Map(all.map((definition) => [definition.name, new Set(publicMethodNames(definition))]));
  }

  /**
   * Call this before a planned stop. If this is the last replica with the old versions of the object types, it
   * withdraws its announcement of those versions, so that the new versions take over. See `RunnerElection.withdraw`.
   */
  withdraw(effects: Promise<void> | undefined): Promise<void> | undefined {
    return this.#parts.election.withdraw(effects);
  }

  /** Requeues this replica's running effects before a planned stop. See `EffectRunner.requeueEffects`. */
  requeueEffects(timeoutMs: number): Promise<void> | undefined {
    return this.port.machine.isSealed ? undefined : this.#parts.effects.requeueEffects(timeoutMs);
  }

  /** Stops all background work, and fails open calls with this code. */
  close(code: ErrorCode): void {
    this.#stopWork(code);
    this.#parts.executor.close(code);
  }

  /** Permanently stops timers, messages and effects, and fails the calls that wait for them. */
  #stopWork(code: ErrorCode): void {
    const { election, crashGuard, courier, effects, expirer, expiry, splitCalls } = this.#parts;
    election.stop();
    crashGuard.job.stop();
    courier.reset();
    effects.close();
    expirer.reset();
    expiry.close(code);
    splitCalls.close(code);
  }
}
