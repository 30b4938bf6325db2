/**
 * Measures the objects and pending tasks of a shard on its leader. It reads only totals, and never scans all objects or
 * tasks.
 */

import { sumOf } from "../../../shared/collections/sum.js";
import { isOpError } from "../../../shared/errors.js";
import { LIMITS } from "../../../shared/limits.js";
import type { FailingCounts, MethodName, ShardBudgetName } from "../../../shared/types/object-reports.js";
import { isKeyspaceDeleted } from "../admission/gate.js";
import { shardClockAheadOfHostMs } from "../background-jobs/shard-clock.js";
import type { EffectRunner } from "../effects/runner.js";
import { type ReplicaPort, shardTime } from "../ports/replica-port.js";
import { taskDisplayName } from "../state/formats/task.js";
import { indexStatusOf } from "../state/index-status.js";
import { isPausedAfterRestore } from "../state/shard-state.js";
import { sentAtMs } from "../state/stores/outbox.js";
import type { BackpressuredTasks } from "../tasks/backpressure.js";
import type { OutboxSender } from "../tasks/outbox-sender.js";
import type { TaskScheduler } from "../tasks/scheduler.js";

/** The metrics of one object shard, as its leader measures them. */
export interface ObjectShardStats {
  /** Number of objects, by type. */
  readonly objects: ReadonlyMap<string, number>;
  readonly rows: number;
  /** The number of objects that an index build has not reached yet. */
  readonly unfilled: number;
  /** The number of objects whose index value could not be computed. */
  readonly leftOut: number;
  /** Objects that are refused because a newer version wrote them. */
  readonly newer: number;
  /** Objects whose timers, alarm and expiry wait for the end of an import. */
  readonly held: number;
  readonly alarms: number;
  readonly messages: number;
  readonly timers: number;
  /** The number of effects that have not finished. */
  readonly effects: number;
  /** The number of effect attempts that run on this host. */
  readonly runningEffects: number;
  readonly failing: readonly (MethodName & FailingCounts)[];
  /**
   * One item for each effect and each refused task in the shard's list of given-up work (given-up-effects.ts).
   */
  readonly givenUp: readonly (MethodName & { readonly count: number })[];
  /** The number of items that this list has discarded because it was full. */
  readonly givenUpOverflow: number;
  /** How far back the shard remembers every idempotency key. */
  readonly keyPeriodMs: number;
  /** How long the oldest task has been overdue. A failing task is not due until its next retry. */
  readonly waitingMs: number;
  /**
   * How far the shard's time is ahead of the hosts' time. That happens after wrong clocks are corrected, because a
   * shard's time cannot go back (shard-clock.ts).
   */
  readonly aheadMs: number;
  /** How long a split has kept the shard from taking calls; undefined if the shard takes calls. */
  readonly frozenMs: number | undefined;
  /** The size of the change log, and how far it reaches back; undefined while the change log is off. */
  readonly changeLog?: { readonly bytes: number; readonly reachMs: number } | undefined;
  /**
   * The used share of each memory budget, such as the budget for stored answers. At 1 the shard begins to refuse work.
   */
  readonly budgets: Readonly<Record<ShardBudgetName, number>>;
}

interface Workers {
  readonly scheduler: Pick<TaskScheduler, "nextDueMs">;
  readonly courier: Pick<OutboxSender, "fullness">;
  readonly effects: Pick<EffectRunner, "running" | "oldestDueMs">;
  readonly waiting: Pick<BackpressuredTasks, "objects" | "bytes">;
  readonly splitCalls: Pick<ObjectShardStats, "frozenMs">;
}

/** A task that has been due for less than this is only queueing, and does not count as overdue. */
const OVERDUE_MS = 1_000;

/** Measures the objects and pending tasks of one shard, if this replica is its leader. */
export class ObjectShardMeter {
  readonly #replica: ReplicaPort;
  readonly #workers: Workers;
  /** Since this time, every measurement has found overdue tasks. The time is from the host's monotonic clock. */
  #overdueSinceMs: number | undefined;

  constructor(replica: ReplicaPort, workers: Workers) {
    this.#replica = replica;
    this.#workers = workers;
  }

  /**
   * Returns the shard's metrics, or undefined if this replica is not the leader. That way, the sum over all hosts
   * counts each shard once.
   */
  measure(): ObjectShardStats | undefined {
    if (!this.#leads()) {
      this.#overdueSinceMs = undefined;
      return undefined;
    }
    const { machine } = this.#replica;
    const { tasks, outbox, changeLog: log } = machine;
    const objects = machine.counts();
    let unfilled = 0;
    let leftOut = 0;
    for (const { type, isReady, filled, failed } of indexStatusOf(machine)) {
      if (!isReady) unfilled += Math.max(1, (objects.get(type) ?? 0) - filled);
      leftOut += failed;
    }
    return {
      objects,
      rows: machine.data.rowCounts().rows,
      unfilled,
      leftOut,
      newer: sumOf(machine.newerObjects(), ([, count]) => count),
      held: machine.data.imports.heldCount,
      alarms: tasks.alarms,
      messages: tasks.messages + outbox.all.size,
      timers: machine.data.timers.count + tasks.timers,
      effects: tasks.effects,
      runningEffects: this.#workers.effects.running,
      // Omit the failed tasks of a shard that runs none, because they would raise an alert that nobody can clear.
      failing: Array.from(runsNoTasks(this.#replica) ? [] : tasks.failing.values(), ({ type, name, all, stopped }) => {
        return { type, method: taskDisplayName(name), count: all.size, stopped };
      }),
      givenUp: Array.from(
        runsNoTasks(this.#replica) ? [] : machine.givenUp.countsAt(this.#replica.time()),
        ({ type, name, count }) => {
          return { type, method: taskDisplayName(name), count };
        },
      ),
      givenUpOverflow: sumOf(runsNoTasks(this.#replica) ? [] : machine.data.overflow.all, ({ count }) => count),
      keyPeriodMs: machine.data.keys.shortenedPeriodMs(shardTime(this.#replica)) ?? LIMITS.objectKeyMs,
      waitingMs: this.#waitingMs(),
      aheadMs: shardClockAheadOfHostMs(this.#replica),
      frozenMs: this.#workers.splitCalls.frozenMs,
      changeLog: log && { bytes: log.end - log.start, reachMs: Math.max(0, shardTime(this.#replica) - log.sinceMs) },
      budgets: this.#budgets(),
    };
  }

  #budgets(): ObjectShardStats["budgets"] {
    const { machine, budgets } = this.#replica;
    const { tasks, answers } = machine;
    const { courier, waiting } = this.#workers;
    const fuller = (kind: ShardBudgetName, ofShard: number): number => Math.max(ofShard, budgets.hostFullness(kind));
    const inboxBytes = Math.max(tasks.messageBytes - waiting.bytes, waiting.bytes);
    return {
      answers: fuller("answers", answers.bytes / LIMITS.objectAnswersBytesMax),
      inbox: fuller("inbox", inboxBytes / LIMITS.objectMessagesBytesMax),
      outbox: fuller("outbox", courier.fullness),
      failed: fuller("failed", machine.failedBytes / LIMITS.objectParkedBytesMax),
      effects: fuller("effects", tasks.effectBudget.bytes / LIMITS.shardEffectsBytesMax),
    };
  }

  #leads(): boolean {
    try {
      return this.#replica.leader()?.leaderId === this.#replica.machine.replicaId;
    } catch (error) {
      if (isOpError(error)) return false;
      throw error;
    }
  }

  /**
   * Returns how long the oldest task has been overdue. The task's due time alone would exaggerate the delay, because a
   * task can be overdue as soon as it is created: an alarm may be set in the past, and a message gets the time of its
   * shard's last command, which may be long ago. So the result is capped at how long this replica has been seeing
   * overdue tasks.
   */
  #waitingMs(): number {
    const { machine, env } = this.#replica;
    const now = shardTime(this.#replica);
    const [sent] = machine.outbox.all.values();
    let oldestMs = Math.min(this.#workers.scheduler.nextDueMs ?? now, sent === undefined ? now : sentAtMs(sent));
    oldestMs = Math.min(oldestMs, this.#workers.effects.oldestDueMs);
    for (const { tasks } of this.#workers.waiting.objects) oldestMs = Math.min(oldestMs, tasks[0]?.dueMs ?? now);
    if (now - oldestMs < OVERDUE_MS || runsNoTasks(this.#replica)) {
      this.#overdueSinceMs = undefined;
      return 0;
    }
    this.#overdueSinceMs ??= env.now();
    return Math.round(Math.min(now - oldestMs, env.now() - this.#overdueSinceMs));
  }
}

/** True for a restored shard that is still paused, for a sealed shard, and for a shard of a deleted keyspace. */
function runsNoTasks(replica: ReplicaPort): boolean {
  return replica.machine.isSealed || isPausedAfterRestore(replica.machine) || isKeyspaceDeleted(replica);
}
