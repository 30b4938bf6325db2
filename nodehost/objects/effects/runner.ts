/**
 * Runs the effects of one shard. The replica that runs commands (the runner) claims each attempt in the log, begins it
 * when the claim is applied, and reports how it ended. One log entry is in flight at a time. It carries all claims and
 * reports since the previous entry.
 *
 * When another replica becomes the runner, running attempts continue where they are. Their replica repeats its claims
 * as a heartbeat, and still reports. If an attempt's heartbeat is missing for the length of a lease
 * (effect-limiter.ts), the new runner gives up the attempt. A replica that cannot repeat its claims for that long
 * aborts its attempts. Safety depends on neither replica's clock: two attempts of an effect may run concurrently, and
 * apply-tasks.ts accepts only one result.
 *
 * A replica that is shut down gracefully requeues its attempts. A replica that was removed from the shard cannot write
 * to its log any more, so the runner requeues that replica's attempts instead.
 *
 * During a split, attempts continue, and their reports wait. A retired shard forwards claims and reports to its
 * children.
 */

import type { TimerHandle } from "../../../shared/env/env.js";
import type { EffectDefinition } from "../../../shared/objects/definition.js";
import type { CallScheduler } from "../../../shared/scheduling/call-scheduler.js";
import { ShardQueue } from "../../../shared/scheduling/shard-queue.js";
import { truncateText } from "../../../shared/text/thrown.js";
import { BackgroundJob } from "../admission/background-job.js";
import { activityVerdictOf, DELETED_KEYSPACE_POLL_MS, isKeyspaceDeleted, taskTooNewReason } from "../admission/gate.js";
import { failedAnswer } from "../commands/app-invoker.js";
import type { CrashGuard } from "../crashes/crash-guard.js";
import { parseStoredTaskError } from "../method-runs/failure-recorder.js";
import type { MethodCounters } from "../method-runs/method-counters.js";
import {
  commitEntry,
  INTERNAL_REQUEST_OPTIONS,
  type ReplicaPort,
  shardFrozenError,
  shardTime,
} from "../ports/replica-port.js";
import type { RunnerElection } from "../releases/runner-election.js";
import { type Answer, AnswerKind } from "../state/formats/outcome.js";
import { isInheritedReplicaId } from "../state/formats/split.js";
import {
  createUnknownEffectResult,
  type EffectOrAskResult,
  EffectOrAskResultKind,
  effectNameOfTask,
  TaskKind,
} from "../state/formats/task.js";
import {
  type EffectAttemptClaim,
  type EffectAttemptReport,
  encodeEffectAttemptsEntry,
} from "../state/formats/task-changes.js";
import {
  AWAITS_TYPE_VERSION_DUE_MS,
  type EffectTask,
  qualifiedEffectName,
  qualifiedMethodName,
} from "../state/stores/task-store.js";
import { effectBackoffOf, jitteredRetryDelayMs, retryAfterDueMs } from "../tasks/retry-delays.js";
import type { EffectLimiter } from "./effect-limiter.js";
import { EFFECT_LEASE_MS, EFFECT_LEASE_SPLIT_EXTRA_MS } from "./effect-limiter.js";
import { sendAttemptsToChildShards } from "./inherited-attempts.js";
import type { InterruptedAttempt, InterruptedAttempts } from "./interrupted-attempts.js";
import { EffectQueue, type EffectStarter } from "./queue.js";
import { type EffectAttemptDeps, giveUpEffect, RunningAttempt, reportFailedAttempt } from "./running-attempt.js";
import { EffectStallDetector } from "./stall-detector.js";

const BEAT_MS = 500;
/** The longest sleep until the next effect is due. It is short, because the host's time may be corrected meanwhile. */
const SLEEP_MAX_MS = 1_000;
/**
 * The size at which a log entry is full: any further reports (of how attempts have ended) wait for the next entry. A
 * report's size is estimated as `REPORT_BYTES` plus the size of the effect's result or error.
 */
const ENTRY_BYTES = 512 * 1024;
const REPORT_BYTES = 100;
/**
 * No effect is taken from the queue while this many reports (of how attempts have ended) wait to be committed. The
 * concurrency limits do not bound the reports, because effects that cannot run are reported without being started.
 */
const REPORTS_MAX = 4_096;
/** While the heap is short, a failing effect stores only this much of its error, because the text stays in the heap. */
const SHORT_ERROR_CHARS = 100;
const STALE_TASKS = 1_024;
/**
 * How long a planned stop waits to commit its last reports. It is short, because the shard may have lost its quorum.
 */
const REQUEUE_MS = 1_500;
/** The retry interval for sending reports to a child shard while that child is frozen. */
const CHILD_POLL_MS = 100;
const LOST_CONTACT = "this host has lost contact with the shard";
const ENDED = "the effect was canceled or has ended otherwise, or its object was removed";
const STOPS = "the host or the replica stops";

interface StoppedAttempt {
  readonly attempt: number;
  readonly runner: number;
  readonly hasBegun: boolean;
}

interface UncommittedReport extends EffectAttemptReport {
  /** True if `run` has returned. `completion` cannot tell this, because it is omitted if the effect has no `done`. */
  readonly hasReturned?: boolean;
}

/** The components of a replica that an `EffectRunner` uses. */
export interface EffectRunnerDeps extends Pick<EffectAttemptDeps, "application" | "limiter" | "inside"> {
  readonly slices: CallScheduler;
  readonly election: Pick<RunnerElection, "isRunner">;
  readonly crashGuard: CrashGuard;
  readonly counters: Pick<MethodCounters, "count">;
  /**
   * Returns the due effects that must start before all others. They belong to expired objects that are being called.
   * Those calls wait for the object's removal, which in turn waits for these effects (tasks/expirer.ts).
   */
  called(): Iterable<EffectTask>;
}

function claimOf({ task, number }: RunningAttempt): EffectAttemptClaim {
  return { id: task.id, attempt: number };
}

/** Runs the effects of one replica: claims each attempt in the shard's log, runs it, and reports how it ended. */
export class EffectRunner {
  readonly job: BackgroundJob;
  readonly stalls: EffectStallDetector;
  /**
   * Spreads the starts of effects over time slices. Their synchronous part is application code, and hundreds may be due
   * together.
   */
  readonly #starts: ShardQueue;
  readonly #replica: ReplicaPort;
  readonly #deps: EffectRunnerDeps;
  readonly #host: EffectLimiter;
  readonly #attemptParts: EffectAttemptDeps;
  /**
   * This replica's attempts by task id. An attempt is kept from the moment that the replica claims it, until the report
   * of how it ended is applied.
   */
  readonly #attempts = new Map<number, RunningAttempt>();
  /** The attempts that occupy a concurrency slot. */
  readonly #holding = new Set<RunningAttempt>();
  /** The number of attempts in `#holding` for each object (identified by its incarnation) and effect name. */
  readonly #slots = new Map<string, number>();
  #unclaimed: RunningAttempt[] = [];
  readonly #reports: UncommittedReport[] = [];
  /** The waiting effects. Used only on the runner. */
  #queue: EffectQueue | undefined;
  /** The time of the last heartbeat of each attempt that runs on another replica. Used only on the runner. */
  readonly #heardMs = new Map<number, number>();
  /**
   * The time at which this replica last renewed its lease. Until that lease ends, no other replica treats this
   * replica's attempts as lost.
   */
  #renewedMs = Number.NEGATIVE_INFINITY;
  /** The `concurrency` limit of each effect that defines a limit, by object type and effect name. */
  readonly #concurrency = new Map<string, number>();
  #marked: TimerHandle | undefined;
  /** Resolves the promise of `requeueEffects`. Set only while that promise is pending. */
  #onRequeued: (() => void) | undefined;
  #requeuing: Promise<void> | undefined;
  #isStopping = false;
  #hasSentEarlier = false;

  constructor(replica: ReplicaPort, deps: EffectRunnerDeps) {
    this.#replica = replica;
    this.#starts = new ShardQueue(deps.slices, replica.shardId);
    this.#deps = deps;
    this.#host = deps.limiter;
    this.stalls = new EffectStallDetector(replica, deps, this.#holding, () => this.job.wake());
    this.#attemptParts = {
      keyspace: () => replica.keyspace?.(),
      ...deps,
      machine: replica.machine,
      timers: replica.env.timers,
      now: () => replica.env.now(),
      mark: this.#mark,
      onBlocks: (attempt) => this.stalls.blame(attempt),
      onEnded: this.#onEnded,
    };
    this.redefine();
    this.job = new BackgroundJob(replica, "effects of objects cannot begin, or their results wait", () => this.#step());
  }

  /** Number of attempts that run here. */
  get running(): number {
    return this.#holding.size;
  }

  /**
   * The due time of the effect that has waited longest to start, or infinity if no due effect waits on this replica. A
   * due effect may wait for a concurrency slot, for example, or because too many results of earlier effects are still
   * unprocessed.
   */
  get oldestDueMs(): number {
    return this.#queue?.oldestDueMs ?? Number.POSITIVE_INFINITY;
  }

  /** True if the shard's children now own its effects, so that claims and reports go to them. */
  get #isForwarding(): boolean {
    return activityVerdictOf("effect", this.#replica.machine) === "forwarded";
  }

  onTask(task: EffectTask): void {
    const attempt = this.#attempts.get(task.id);
    if (attempt !== undefined) this.#check(attempt);
    if (this.#queue === undefined) return;
    this.#enter(task, this.#queue);
    if (!this.#attempts.has(task.id)) this.job.wake();
  }

  onGone({ id }: Pick<EffectTask, "id">): void {
    const attempt = this.#attempts.get(id);
    if (attempt !== undefined) this.#check(attempt);
    this.#heardMs.delete(id);
    // An effect's result is stored as a task until it is processed, and effects are held back while too many results
    // are unprocessed. If the task that is gone was such a result, waiting effects may be able to start now.
    if (this.#queue?.isWaiting === true) this.job.wake();
  }

  /**
   * Reloads the concurrency limits after the object definitions were replaced. Running attempts keep their old code.
   */
  redefine(): void {
    this.#concurrency.clear();
    for (const [type, { effects = {} }] of this.#replica.machine.definitions) {
      for (const [name, { concurrency }] of Object.entries(effects))
        if (concurrency !== undefined) this.#concurrency.set(`${type} ${name}`, concurrency);
    }
  }

  /** Discards the queue, so that the next step reads all effects from the state machine again. */
  reset(): void {
    this.#resign();
    for (const attempt of this.#attempts.values()) this.#check(attempt);
  }

  /**
   * Must be called when a split has frozen, thawed or retired the shard, or when the shard was resumed after a restore.
   * While a shard is frozen or paused, no replica can renew its claims on effects. So all leases start again here,
   * instead of counting as expired.
   */
  onShardState(): void {
    this.#resign();
    this.#renewedMs = this.#replica.env.now();
    this.job.wake();
  }

  /**
   * Aborts the running attempts, and begins no new ones. Call it before a planned stop. Resolves when the shard knows
   * how all attempts have ended, or after `timeoutMs` at the latest. Returns undefined if there is nothing to wait for.
   */
  requeueEffects(timeoutMs: number): Promise<void> | undefined {
    this.#isStopping = true;
    for (const attempt of [...this.#holding]) this.#stop(attempt);
    if (this.#reports.length === 0) return undefined;
    this.#requeuing ??= new Promise((resolve) => {
      const timer = this.#replica.env.timers.after(Math.min(timeoutMs, REQUEUE_MS), () => this.#onRequeued?.());
      this.#onRequeued = () => {
        this.#onRequeued = undefined;
        timer.cancel();
        this.#keepUnsent();
        resolve();
      };
    });
    return this.#requeuing;
  }

  close(): void {
    this.job.stop();
    this.stalls.stop();
    this.#onRequeued?.();
    this.#resign();
    for (const attempt of this.#attempts.values()) this.#drop(attempt, STOPS);
  }

  /**
   * Saves the requeues that could not be committed, so that the next start sends them. A requeue is a report that a
   * planned stop has interrupted an attempt.
   *
   * Other uncommitted reports are handled as follows:
   * - A result may be too large to save, so a requeue is saved for a success, unless the effect has `attempts: 1`.
   * - A failure is not saved, because the attempt counts as failed whether or not it is reported.
   */
  #keepUnsent(): void {
    const { shardId, machine } = this.#replica;
    const items = this.#reports.flatMap(({ id, attempt, hasReturned = false, requeuedBy }): InterruptedAttempt[] => {
      const task = this.#isForwarding ? this.#attempts.get(id)?.task : this.#stored(id);
      if (task === undefined) return [];
      const mayRepeat = requeuedBy !== undefined || (hasReturned && this.#effectOf(task)?.attempts !== 1);
      return mayRepeat ? [[shardId, requeuedBy ?? machine.replicaId, id, attempt, task.label]] : [];
    });
    this.#host.options.unsent?.add(items);
  }

  /**
   * Reports the attempts that an earlier shutdown has interrupted, but could not requeue through the log. These reports
   * must be sent first, or this replica would count the attempts as failed.
   */
  async #sendEarlier(unsent: InterruptedAttempts): Promise<void> {
    const { shardId, machine } = this.#replica;
    const items = await unsent.of(shardId);
    if (items.length > 0) {
      await this.#replica.readPoint(INTERNAL_REQUEST_OPTIONS);
      // The task id alone is not enough: a shard that was restored from a backup may have given that id to another
      // effect. So also compare `label`, which holds the effect's own id.
      const reports = items
        .filter(([, , id, , label]) => this.#isForwarding || this.#stored(id)?.label === label)
        .map(([, requeuedBy, id, attempt]) => ({ id, attempt, requeuedBy }));
      const batch = { replicaId: machine.replicaId, claims: [], reports };
      if (this.#isForwarding) {
        if (!(await sendAttemptsToChildShards(this.#replica, batch)).isApplied) throw shardFrozenError();
      } else if (reports.length > 0) await commitEntry(this.#replica, encodeEffectAttemptsEntry(batch));
      unsent.forget(items);
    }
    this.#hasSentEarlier = true;
  }

  #resign(): void {
    this.#queue = undefined;
    this.#heardMs.clear();
    this.#host.setWaiting(this.job, false);
  }

  async #step(): Promise<number | undefined> {
    const { env, machine } = this.#replica;
    const { unsent } = this.#host.options;
    if (unsent !== undefined && !this.#hasSentEarlier) return await this.#sendEarlier(unsent).then(() => 0);
    if (this.#isForwarding) return await this.#stepForwarding();
    if (activityVerdictOf("effect", machine) === "waits") return void this.#stepWaiting();
    const { isRunner } = this.#deps.election;
    this.stalls.check();
    const startMs = env.now();
    let sleepMs: number | undefined;
    if (isRunner) {
      this.#renewedMs = startMs;
      // Attempts that have begun still end, and their results are stored.
      if (isKeyspaceDeleted(this.#replica)) {
        this.#resign();
        sleepMs = DELETED_KEYSPACE_POLL_MS;
      } else sleepMs = this.#serve();
    } else {
      this.#resign();
      if (this.#isSilent(this.#renewedMs)) this.#abandonAll();
    }
    const beats = !isRunner && startMs >= this.#renewedMs + BEAT_MS;
    const claimed = beats ? [...this.#holding] : this.#unclaimed.filter((attempt) => this.#holding.has(attempt));
    const reports = this.#nextReports();
    const stall = this.stalls.unannounced;
    if (claimed.length + reports.length === 0 && stall === undefined)
      return this.#holding.size > 0 ? Math.min(sleepMs ?? BEAT_MS, BEAT_MS) : sleepMs;
    const claims = claimed.map(claimOf);
    await commitEntry(
      this.#replica,
      encodeEffectAttemptsEntry({ replicaId: machine.replicaId, claims, reports, stall }),
    );
    if (beats) this.#renewedMs = startMs;
    if (this.stalls.unannounced === stall) this.stalls.unannounced = undefined;
    this.#reports.splice(0, reports.length);
    if (this.#reports.length === 0) this.#onRequeued?.();
    for (const attempt of this.#unclaimed.splice(0)) this.#starts.run(() => this.#begin(attempt));
    return 0;
  }

  #begin(attempt: RunningAttempt): void {
    if (!this.#holding.has(attempt)) return;
    if (this.#host.isFinishing) this.#stop(attempt);
    else attempt.begin();
  }

  #abandonAll(): void {
    for (const attempt of [...this.#holding]) {
      // This replica has lost contact with its shard. If this host is stopping, the other hosts may have been stopped
      // together with it. The lost contact is then part of a planned stop, so requeue the attempt instead of dropping
      // it.
      if (this.#host.isFinishing) this.#stop(attempt);
      else this.#drop(attempt, LOST_CONTACT);
    }
  }

  /**
   * Runs instead of `#step` while the shard is paused, or frozen for a split. An attempt to run an effect must first be
   * claimed in the log, and a claim that was not applied before the freeze is refused. So an attempt begins only if its
   * claim is already in the state machine.
   */
  #stepWaiting(): void {
    this.#resign();
    this.#replica.checkReadable();
    for (const attempt of this.#unclaimed.splice(0)) {
      if (this.#hasClaim(attempt)) this.#begin(attempt);
      else if (this.#holding.has(attempt)) this.#drop(attempt, "the shard is being split");
    }
  }

  /**
   * Replaces `#step` after a split. Every replica of the retired parent sends its heartbeats and reports to the child
   * shards, until it has no attempt left.
   */
  async #stepForwarding(): Promise<number | undefined> {
    const { env, machine } = this.#replica;
    this.stalls.check();
    for (const attempt of this.#unclaimed.splice(0)) if (this.#holding.has(attempt)) this.#stop(attempt);
    if (this.#isSilent(this.#renewedMs + EFFECT_LEASE_SPLIT_EXTRA_MS)) this.#abandonAll();
    const [startMs, claimed, reports] = [env.now(), [...this.#holding], this.#nextReports()];
    if (claimed.length + reports.length === 0) return undefined;
    const claims = claimed.map(claimOf);
    const answer = await sendAttemptsToChildShards(this.#replica, { replicaId: machine.replicaId, claims, reports });
    this.#renewedMs = startMs;
    const running = new Set(answer.running);
    for (const attempt of claimed) if (!running.has(attempt.task.id)) this.#drop(attempt, ENDED);
    if (!answer.isApplied) return CHILD_POLL_MS;
    for (const { id } of this.#reports.splice(0, reports.length)) {
      const attempt = this.#attempts.get(id);
      if (attempt?.state === "ended") this.#drop(attempt, ENDED);
    }
    if (this.#reports.length > 0) return 0;
    this.#onRequeued?.();
    return BEAT_MS;
  }

  /**
   * Claims the due effects that get a concurrency slot, and gives up the attempts whose replica has stopped sending
   * heartbeats for them. Returns the delay until the next step is needed.
   */
  #serve(): number | undefined {
    if (this.#deps.crashGuard.isReporting) return undefined;
    this.#replica.checkReadable();
    const queue = this.#currentQueue();
    this.#endSilentAttempts();
    const now = shardTime(this.#replica);
    // Start effects only if all uncommitted reports (of how earlier attempts have ended) fit into one entry. These
    // reports hold the effects' results, and the memory budget for effects counts a result only once it is in the log.
    // Without this check, results could pile up in `#reports` unnoticed by that budget.
    if (this.#nextReports().length === this.#reports.length) {
      const turns = this.#turns;
      for (const task of this.#deps.called()) {
        const effect = qualifiedEffectName(task);
        if (turns.hasCapacity(effect) && turns.objectHasCapacity(effect, task.incarnation)) turns.begin(task);
      }
      queue.serve(now, turns);
    }
    this.#host.setWaiting(this.job, queue.isWaiting);
    const sleepMs = queue.nextDueMs === undefined ? undefined : Math.min(queue.nextDueMs - now, SLEEP_MAX_MS);
    return this.#heardMs.size > 0 ? Math.min(sleepMs ?? BEAT_MS, BEAT_MS) : sleepMs;
  }

  /**
   * True if the lease that began at `heardMs` has ended. A lease is the time for which an attempt counts as running
   * after its replica's last heartbeat.
   */
  #isSilent(heardMs: number): boolean {
    const { env } = this.#replica;
    const extraMs = this.#host.lease.extraMs(env.now());
    return !(env.now() < heardMs + EFFECT_LEASE_MS + extraMs || env.now() < this.stalls.graceEndMs);
  }

  #endSilentAttempts(): void {
    const { machine } = this.#replica;
    const isStopping = this.#isStopping || this.#host.isFinishing;
    const removed = new Map<number, boolean>();
    for (const [id, heardMs] of this.#heardMs) {
      const task = this.#stored(id);
      // While this replica stops, skip its own attempts, because `#stop` has already dealt with them. Such an attempt
      // can still appear in `#heardMs` if its claim is applied before the report that requeues it.
      if (task === undefined || (isStopping && task.runner === machine.replicaId)) continue;
      // If the attempt's replica was removed from the shard, it was moved on purpose, so requeue the attempt instead of
      // failing it. The masters also remove the replicas of a dead host, but only long after the lease has ended. By
      // then the dead host's attempts have already failed, so they never get here.
      const wasRemoved = removed.getOrInsertComputed(task.runner, () => this.#replica.wasRemoved(task.runner));
      if (
        !wasRemoved &&
        !this.#isSilent(heardMs + (isInheritedReplicaId(task.runner) ? EFFECT_LEASE_SPLIT_EXTRA_MS : 0))
      )
        continue;
      this.#heardMs.delete(id);
      const text = `the host of attempt ${task.attempts} of ${qualifiedMethodName(task)} has stopped or lost contact`;
      if (wasRemoved) this.#stopped(task, { attempt: task.attempts, runner: task.runner, hasBegun: true });
      else this.#failed(task, task.attempts, failedAnswer(text));
    }
  }

  /** Ends an attempt to run an effect on this replica, because the host or the replica is being stopped on purpose. */
  #stop(attempt: RunningAttempt): void {
    const { replicaId: runner } = this.#replica.machine;
    const hasBegun = attempt.state === "running";
    this.#stopped(attempt.task, { attempt: attempt.number, runner, hasBegun });
    if (!hasBegun) this.#drop(attempt, STOPS);
    else {
      this.#release(attempt);
      attempt.abort(STOPS);
    }
  }

  /**
   * Requeues an attempt after a planned stop. If the effect has `attempts: 1` and the attempt has begun, the attempt
   * fails instead, because the application relies on `run` never beginning twice.
   */
  #stopped(task: EffectTask, { attempt, runner, hasBegun }: StoppedAttempt): void {
    const isOnly = hasBegun && this.#effectOf(task)?.attempts === 1;
    if (!isOnly) this.#reports.push({ id: task.id, attempt, requeuedBy: runner });
    else
      this.#failed(
        task,
        attempt,
        failedAnswer(`the host or the replica was stopped during ${qualifiedMethodName(task)}`),
      );
  }

  #currentQueue(): EffectQueue {
    const { tasks } = this.#replica.machine;
    if (this.#queue !== undefined && this.#queue.size <= 2 * tasks.effects + STALE_TASKS) return this.#queue;
    const queue = new EffectQueue();
    for (const task of tasks.effects === 0 ? [] : tasks.all.values()) {
      if (task.kind === TaskKind.Effect && !this.#heardMs.has(task.id)) this.#enter(task, queue);
    }
    this.#queue = queue;
    return queue;
  }

  #enter(task: EffectTask, queue: EffectQueue): void {
    const { env, machine } = this.#replica;
    if (this.#attempts.has(task.id)) return;
    const { runner } = task;
    // If `runner` is not 0, that replica has claimed an attempt, and this process is not running the attempt. If the
    // claim names this replica, the attempt died with an earlier process, so treat its lease as expired.
    if (runner !== 0) this.#heardMs.set(task.id, runner === machine.replicaId ? Number.NEGATIVE_INFINITY : env.now());
    else {
      this.#heardMs.delete(task.id);
      queue.add(this.#deps.crashGuard.scheduled(task));
    }
  }

  readonly #turns: EffectStarter = {
    hasCapacity: (effect) =>
      !this.#isStopping &&
      this.#reports.length < REPORTS_MAX &&
      this.#host.hasSlot(effect, this.#concurrency.get(effect)) &&
      !this.#replica.machine.tasks.effectBudget.isCongested(effect),
    objectHasCapacity: (effect, incarnation) =>
      (this.#slots.get(`${incarnation} ${effect}`) ?? 0) < this.#host.objectMax &&
      !this.#replica.machine.tasks.effectBudget.isCongested(incarnation),
    begin: ({ id, attempts, failures }) => {
      const task = this.#stored(id);
      const isCurrent = task?.attempts === attempts && task.failures === failures;
      if (isCurrent && !this.#attempts.has(id)) this.#claim(task);
    },
  };

  #stored(id: number): EffectTask | undefined {
    const task = this.#replica.machine.tasks.all.get(id);
    return task?.kind === TaskKind.Effect ? task : undefined;
  }

  #claim(task: EffectTask): void {
    const effect = this.#effectOf(task);
    const { attempts, uncounted = 0 } = task;
    const newer = taskTooNewReason(this.#replica.machine, task, undefined);
    if (newer !== undefined) {
      const error = this.#deps.application.failures.textOfTask(failedAnswer(newer), shardTime(this.#replica));
      this.#reports.push({ id: task.id, attempt: attempts, retry: { dueMs: AWAITS_TYPE_VERSION_DUE_MS, error } });
      this.#warn(task, failedAnswer(newer), "an effect waits for a newer version");
      return;
    }
    const reason = effect
      ? this.#deps.crashGuard.blockReason(task)
      : `the module has no effect ${task.type}.${effectNameOfTask(task)}`;
    const isUsedUp = attempts - uncounted >= (effect?.attempts ?? Number.POSITIVE_INFINITY);
    if (effect === undefined || reason !== undefined || isUsedUp) {
      this.#failed(task, attempts, failedAnswer(reason ?? parseStoredTaskError(task.error).error));
      return;
    }
    const attempt = new RunningAttempt(task, effect, this.#replica.env.now(), this.#attemptParts);
    this.#attempts.set(task.id, attempt);
    this.#holding.add(attempt);
    this.#unclaimed.push(attempt);
    this.#countSlot(task, 1);
    this.#host.take(qualifiedEffectName(task), this.job, effect.concurrency);
    this.stalls.start();
  }

  #effectOf(task: EffectTask): EffectDefinition | undefined {
    const { effects = {} } = this.#replica.machine.definitions.get(task.type) ?? {};
    return Object.hasOwn(effects, effectNameOfTask(task)) ? effects[effectNameOfTask(task)] : undefined;
  }

  #countSlot(task: EffectTask, change: 1 | -1): void {
    const name = `${task.incarnation} ${qualifiedEffectName(task)}`;
    const count = (this.#slots.get(name) ?? 0) + change;
    if (count === 0) this.#slots.delete(name);
    else this.#slots.set(name, count);
  }

  #release(attempt: RunningAttempt): void {
    this.stalls.check();
    if (!this.#holding.delete(attempt)) return;
    this.#countSlot(attempt.task, -1);
    this.#host.release(qualifiedEffectName(attempt.task));
    this.job.wake();
  }

  /** Drops the attempt unless the state machine still has its claim, or could still accept that claim. */
  #check(attempt: RunningAttempt): void {
    // After a split, the child shards have the tasks of this retired shard, and they decide which claims are still
    // valid.
    if (this.#isForwarding) return;
    const task = this.#stored(attempt.task.id);
    const isFree = attempt.state === "claimed" && task?.attempts === attempt.number - 1 && task.runner === 0;
    if (task === undefined) this.#drop(attempt, ENDED);
    else if (!this.#hasClaim(attempt) && !isFree) this.#drop(attempt, "another host has taken the effect over");
  }

  #hasClaim({ task, number }: RunningAttempt): boolean {
    const stored = this.#stored(task.id);
    return stored?.attempts === number && stored.runner === this.#replica.machine.replicaId;
  }

  /**
   * Abandons the attempt. This may be called while an entry is being applied. So the attempt's signal is aborted in a
   * microtask, because aborting runs the application's listeners.
   */
  #drop(attempt: RunningAttempt, reason: string): void {
    this.#attempts.delete(attempt.task.id);
    if (attempt.state === "running") queueMicrotask(() => attempt.abort(reason));
    attempt.state = "ended";
    this.#release(attempt);
    this.#host.close();
  }

  readonly #onEnded = (attempt: RunningAttempt, answer: Answer, completion?: EffectOrAskResult): void => {
    const { task, number, claimedMs } = attempt;
    const kind = answer.kind === AnswerKind.WrongArguments ? AnswerKind.Failed : answer.kind;
    this.#deps.counters.count(task, task.key, kind, this.#replica.env.now() - claimedMs);
    if (completion === undefined) this.#failed(task, number, answer, attempt.retryAfterMs);
    else this.#conclude(task, number, completion, answer);
    this.#release(attempt);
  };

  #failed(task: EffectTask, attempt: number, answer: Answer, retryAfterMs = 0): void {
    // If the effect waits for a newer version of its object type, do not apply the attempt limit of this host's
    // version. The newer version may have a different limit.
    const effect =
      taskTooNewReason(this.#replica.machine, task, undefined) === undefined ? this.#effectOf(task) : undefined;
    const { attempts = Number.POSITIVE_INFINITY } = effect ?? {};
    const counted = attempt - (task.uncounted ?? 0);
    if (counted >= attempts) {
      const text = `attempt ${counted} of ${attempts} has failed: ${answer.thrown?.text ?? answer.code}`;
      this.#conclude(task, attempt, createUnknownEffectResult("attempts", text), answer);
      return;
    }
    const now = shardTime(this.#replica);
    const error = this.#isShortOfHeap(task)
      ? truncateText(answer.code, SHORT_ERROR_CHARS)
      : this.#deps.application.failures.textOfTask(answer, now);
    const { random } = this.#deps.application;
    const dueMs =
      retryAfterMs > 0
        ? retryAfterDueMs(now, retryAfterMs, random)
        : now + jitteredRetryDelayMs(effectBackoffOf(effect), task.failures, random);
    this.#reports.push({ id: task.id, attempt, retry: { dueMs, error } });
    reportFailedAttempt(this.#deps.application.failures, { task, attempt, answer }, false);
    this.#warn(task, answer, "an effect failed, and runs again later");
  }

  /**
   * True if this effect's stored errors must be shortened to save heap. When an external service goes down, all effects
   * that call it fail, and their full errors can take more memory than the effects themselves.
   */
  #isShortOfHeap(task: EffectTask): boolean {
    const { budgets, machine } = this.#replica;
    return budgets.hostFullness("effects") > 1 && machine.tasks.effectBudget.isLarge(qualifiedEffectName(task));
  }

  #conclude(task: EffectTask, attempt: number, completion: EffectOrAskResult, answer: Answer): void {
    const hasReturned = completion.kind === EffectOrAskResultKind.Returned;
    const isWanted = this.#effectOf(task)?.[hasReturned ? "done" : "failed"] !== undefined;
    const { failures } = this.#deps.application;
    const failed = { task, attempt, answer };
    const givenUp = hasReturned || isWanted ? undefined : giveUpEffect(this.#replica, failures, answer, completion);
    this.#reports.push({ id: task.id, attempt, completion: isWanted ? completion : undefined, givenUp, hasReturned });
    // Pass the attempt to the application's `onError` if its outcome is unknown, or if it ended with a refusal and the
    // effect has no `failed` handler. A refusal that `failed` handles is an answer, not an error.
    if (completion.kind === EffectOrAskResultKind.Unknown || !(hasReturned || isWanted))
      reportFailedAttempt(failures, failed, true);
    if (completion.kind === EffectOrAskResultKind.Unknown)
      this.#warn(task, answer, "an effect is not retried, and may or may not have happened");
    else if (!hasReturned && !isWanted)
      this.#warn(task, answer, "an effect was refused, and its definition has no `failed`");
  }

  /**
   * Logs a rate-limited warning about an effect. The exception is logged as a short string, because an HTTP client's
   * exception may contain whole requests and responses.
   */
  #warn(task: EffectTask, { code, thrown }: Answer, message: string): void {
    const { env } = this.#replica;
    const leftOut = this.#host.takeLogLine(qualifiedMethodName(task), env.now());
    if (leftOut === undefined) return;
    const fields = { method: qualifiedMethodName(task), key: task.key, id: task.label, reason: code, ...thrown };
    env.logger.warn({ ...fields, ...(leftOut > 0 && { leftOut }) }, message);
  }

  #nextReports(): EffectAttemptReport[] {
    let bytes = 0;
    const end = this.#reports.findIndex(({ completion, retry, givenUp }) => {
      const isFull = bytes >= ENTRY_BYTES;
      bytes +=
        REPORT_BYTES +
        (completion?.value.length ?? 0) +
        3 * ((retry ?? givenUp)?.error.length ?? completion?.code.length ?? 0);
      return isFull;
    });
    return this.#reports.slice(0, end < 0 ? undefined : end);
  }

  /**
   * Names the effect in the crash marker, a file that tells the next process which task was running. The marker is
   * cleared at the end of this event loop iteration: if the process is killed while the effect merely waits, the effect
   * must not be suspected of the crash.
   */
  readonly #mark = (task: EffectTask): void => {
    this.#deps.crashGuard.begin(task);
    this.#marked ??= this.#replica.env.timers.soon(() => {
      this.#marked = undefined;
      this.#deps.crashGuard.end();
    });
  };
}
