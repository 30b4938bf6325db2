/**
 * The task scheduler, which works on the runner: it hands due alarms, messages, timers and effect results to the
 * executor in batches (called "slices" in the code). Each batch is applied before the next begins, so messages keep
 * their order and calls are not starved.
 *
 * Each batch is filled from two queues, so that a backlog in one queue does not hold up the other. One queue has the
 * timers and alarms, and the other has the messages, replies and effect results.
 *
 * When an object has expired, the `ObjectExpirer` takes over its tasks, and messages to that object wait.
 */

import type { Delay } from "../../../shared/objects/operations.js";
import { BackgroundJob } from "../admission/background-job.js";
import {
  activityOfTask,
  canRunInShardState,
  conditionBlocks,
  DELETED_KEYSPACE_POLL_MS,
  expiredObjectWaitReason,
  isKeyspaceDeleted,
} from "../admission/gate.js";
import type { CrashGuard } from "../crashes/crash-guard.js";
import { commitEntry, type ReplicaPort, shardTime } from "../ports/replica-port.js";
import type { RunnerElection } from "../releases/runner-election.js";
import { mayHaveDueTimers } from "../state/expiry.js";
import { isEffect, TaskKind } from "../state/formats/task.js";
import { encodeFireTimersEntry } from "../state/formats/task-changes.js";
import { isMessageAskOrReply, type Task } from "../state/stores/task-store.js";
import type { BackpressureCheck, BackpressuredTasks } from "./backpressure.js";
import type { ObjectExpirer } from "./expirer.js";
import { compareTasks, TaskHeap } from "./task-heap.js";

const SLICE_TASKS = 512;
/** The scheduler sleeps at most this long, because the host's time may be corrected while it waits. */
const SLEEP_MAX_MS = 1_000;
/** Interval at which waiting tasks are checked for free capacity. */
const CAPACITY_POLL_MS = 100;
/**
 * A task may have crashed other hosts in two cases: it is `OVERDUE_MS` late when a replica becomes the runner, or it is
 * already suspected of a crash. In both cases the task scheduler pauses for `REPORT_MS`. That gives these hosts time to
 * restart, and to report which task they were running when they crashed.
 */
const OVERDUE_MS = 3_000;
const REPORT_MS = 1_500;

export interface TaskSchedulerDeps {
  readonly election: RunnerElection;
  readonly executor: { runTasks(tasks: readonly Task[]): Promise<ReadonlyMap<Task, BackpressureCheck>> };
  readonly crashGuard: CrashGuard;
  readonly waiting: BackpressuredTasks;
  readonly expirer: ObjectExpirer;
}

/** The priority queues of pending tasks, ordered by due time. Both may contain tasks that no longer exist. */
interface Heaps {
  /** Timers, alarms and expiries. */
  readonly timed: TaskHeap;
  /** Messages, replies and results. */
  readonly arrived: TaskHeap;
}

/** The task scheduler of one replica. On the runner, it hands the shard's due tasks to the executor. */
export class TaskScheduler {
  readonly #replica: ReplicaPort;
  readonly #deps: TaskSchedulerDeps;
  readonly job: BackgroundJob;
  /** The queues of pending tasks. Undefined unless this replica is the runner. */
  #heaps: Heaps | undefined;
  /** A lower bound for the due times of the timers that are stored as rows, and so are not tasks yet. */
  #timerMs = 0;
  #pausedUntilMs = 0;
  #nextPollMs = 0;
  /** The id of the latest task that is suspected of a crash. */
  #suspect = 0;
  /** The number of tasks that must still run one at a time because of `#suspect`. */
  #singleRuns = 0;

  constructor(replica: ReplicaPort, deps: TaskSchedulerDeps) {
    this.#replica = replica;
    this.#deps = deps;
    this.job = new BackgroundJob(replica, "alarms and messages of objects cannot run", () => this.#step());
  }

  /** The earliest due time of any pending task. Undefined if there is none, or if this replica is not the runner. */
  get nextDueMs(): number | undefined {
    if (this.#heaps === undefined) return undefined;
    const dueMs = Math.min(firstDueMs(this.#heaps.timed), firstDueMs(this.#heaps.arrived), this.#timerMs);
    return Number.isFinite(dueMs) ? dueMs : undefined;
  }

  /** The objects whose messages wait for capacity, or for the end of an expiry. */
  *delays(): Iterable<Delay> {
    for (const { tasks, backpressure } of this.#deps.waiting.objects) {
      const [first] = tasks;
      const what = `for ${first?.type} ${JSON.stringify(first?.key)}`;
      const messages = tasks.filter(isMessageAskOrReply).length;
      if (first !== undefined && this.#deps.expirer.has(first))
        yield { what, messages, reason: expiredObjectWaitReason(first) };
      else yield { what, messages, reason: `it cannot send: ${backpressure() ?? "there was no room"}` };
    }
  }

  onTimer(dueMs: number): void {
    if (dueMs >= this.#timerMs) return;
    this.#timerMs = dueMs;
    if (this.#heaps !== undefined) this.job.wake();
  }

  onTask(task: Task): void {
    if (this.#heaps === undefined) return;
    const heap = heapOf(this.#heaps, task);
    heap.push(this.#deps.crashGuard.scheduled(task));
    if (heap.first?.id === task.id) this.job.wake();
    // Notify the `ObjectExpirer`, which runs the effect results of expired objects ahead of the queue.
    if (task.kind === TaskKind.Result) this.#deps.expirer.onChanged(task);
  }

  /**
   * Takes an object's tasks back from the `ObjectExpirer`, after the object was removed or has postponed its expiry.
   * The object's messages can run now.
   */
  onExpiryEnded(tasks: readonly Task[]): void {
    if (this.#heaps !== undefined) this.#putBack(tasks, this.#heaps);
    this.#nextPollMs = 0;
    this.job.wake();
  }

  /** Discards the queues, so that the next step reads all tasks from the state machine again. */
  reset(): void {
    this.#heaps = undefined;
    this.#deps.waiting.clear();
    this.#deps.expirer.reset();
  }

  async #step(): Promise<number | undefined> {
    const { election, crashGuard, waiting, expirer } = this.#deps;
    const { machine, env } = this.#replica;
    // The shard's state is checked only for "message", but the result applies to all kinds of tasks. They share these
    // queues, so a paused, frozen or retired shard stops them together.
    if (!election.isRunner || !canRunInShardState("message", machine)) return void this.reset();
    if (isKeyspaceDeleted(this.#replica)) {
      this.reset();
      return DELETED_KEYSPACE_POLL_MS;
    }
    if (crashGuard.isReporting) return undefined;
    this.#replica.checkReadable();
    const now = shardTime(this.#replica);
    const heaps = this.#currentHeaps(now);
    this.#noticeSuspects();
    if (env.now() < this.#pausedUntilMs) return this.#pausedUntilMs - env.now();
    const firing = this.#fire(heaps, now);
    if (firing !== undefined) {
      await firing;
      if (heaps !== this.#heaps) return 0;
      this.#replica.checkReadable();
      this.#timerMs = machine.data.timers.firstDueMs;
    }
    if (!waiting.isEmpty && env.now() >= this.#nextPollMs) {
      this.#putBack(waiting.takeReady(machine.tasks.all), heaps);
      this.#nextPollMs = env.now() + CAPACITY_POLL_MS;
    }
    const count = this.#singleRuns > 0 ? 1 : SLICE_TASKS;
    const ofExpired = expirer.take({ now, timerMs: this.#timerMs }, count);
    const due = count === 1 && ofExpired.length > 0 ? [] : this.#takeDue(heaps, now, count);
    this.#singleRuns = Math.max(0, this.#singleRuns - due.length - ofExpired.length);
    if (due.length + ofExpired.length > 0) {
      await this.#run({ due, ofExpired, now }, heaps);
      return 0;
    }
    if (expirer.backlog > 0) return 0;
    const { nextDueMs } = this;
    const sleepMs = nextDueMs === undefined ? undefined : Math.max(0, Math.min(nextDueMs - now, SLEEP_MAX_MS));
    return waiting.isEmpty && !expirer.isPolling ? sleepMs : Math.min(sleepMs ?? CAPACITY_POLL_MS, CAPACITY_POLL_MS);
  }

  /**
   * Fires due timers. A timer is stored as a row, and firing turns it into a task in memory. Timers are fired only when
   * they are due before every timer, alarm and expiry that is already queued. Each `Fire` entry fires only the
   * earliest timers. So even if many timers are due together, they never fill the memory: the later timers remain rows
   * until the earlier tasks have left the queue.
   */
  #fire({ timed }: Heaps, now: number): Promise<unknown> | undefined {
    const named = this.#deps.expirer.fire(now);
    if (this.#timerMs > now || this.#timerMs >= firstDueMs(timed)) return named;
    const isDue = this.#replica.machine.data.timers.hasDue(now);
    return Promise.all([named, isDue && commitEntry(this.#replica, encodeFireTimersEntry(now))]);
  }

  #currentHeaps(now: number): Heaps {
    const { crashGuard, waiting, expirer } = this.#deps;
    const { tasks, data } = this.#replica.machine;
    const old = this.#heaps;
    if (old !== undefined && old.timed.size + old.arrived.size <= 2 * tasks.all.size + SLICE_TASKS) return old;
    waiting.clear();
    expirer.readAgain();
    const heaps = { timed: new TaskHeap([]), arrived: new TaskHeap([]) };
    const own = [...tasks.all.values()].filter((task) => !isEffect(task));
    for (const task of own) heapOf(heaps, task).push(crashGuard.scheduled(task));
    this.#timerMs = data.timers.firstDueMs;
    // An overdue task may have crashed the previous runner, so the scheduler pauses (see `OVERDUE_MS`). An overdue
    // expiry is no sign of a crash: it may have waited for effects, and it runs no application code.
    const isOverdue = ({ kind, dueMs }: Task): boolean => kind !== TaskKind.Expiry && dueMs < now - OVERDUE_MS;
    if (old === undefined && own.some(isOverdue)) this.#pause();
    this.#heaps = heaps;
    return heaps;
  }

  /**
   * Switches to running tasks one at a time when a task is newly suspected of a crash. A process may crash some time
   * after the task that caused it, so in a batch the wrong task could be blamed.
   */
  #noticeSuspects(): void {
    const newest = [...this.#replica.machine.tasks.suspects.keys()].at(-1) ?? this.#suspect;
    if (newest === this.#suspect) return;
    this.#suspect = newest;
    this.#singleRuns = SLICE_TASKS;
    this.#pause();
  }

  #pause(): void {
    this.#pausedUntilMs = this.#replica.env.now() + REPORT_MS;
  }

  /**
   * Takes up to `count` due tasks in time order, but reserves half of the batch for each of the two queues, provided
   * that the queue has enough due tasks.
   */
  #takeDue({ timed, arrived }: Heaps, now: number, count: number): Task[] {
    const { all } = this.#replica.machine.tasks;
    // The `timed` queue holds the expiries, which go to the `ObjectExpirer`. Take nothing from that queue while the
    // expirer has a large backlog, so that it gets newly expired objects only as fast as it processes them.
    const timedMs = this.#deps.expirer.backlog > SLICE_TASKS ? -1 : Math.min(now, this.#timerMs);
    const due: Task[] = [];
    for (let ofTimed = 0, ofArrived = 0; ofTimed + ofArrived < count;) {
      const timer = firstDueMs(timed) <= timedMs ? timed.first : undefined;
      const other = firstDueMs(arrived) <= now ? arrived.first : undefined;
      const isTimersTurn =
        timer !== undefined &&
        (other === undefined || (2 * ofTimed < count && (2 * ofArrived >= count || compareTasks(timer, other) < 0)));
      const task = isTimersTurn ? timer : other;
      if (task === undefined) break;
      (isTimersTurn ? timed : arrived).pop();
      if (!all.has(task.id)) continue;
      if (isTimersTurn) ofTimed += 1;
      else ofArrived += 1;
      if (!this.#setAside(task, now)) due.push(task);
    }
    return due;
  }

  /**
   * True if the task must not run now. That is the case if an import has suspended the task, if
   * `ObjectExpirer.isSuspended` applies to it, or if its object has expired. It is also the case if the object's tasks
   * are waiting for capacity, either to send messages or to store data.
   */
  #setAside(task: Task, now: number): boolean {
    const { expirer, waiting } = this.#deps;
    const { machine } = this.#replica;
    // Drop an alarm that an import has suspended. When the import releases the alarm, a new task is created for it.
    if (machine.data.imports.held(task)?.alarmId === task.id) return true;
    const stored = mayHaveDueTimers(machine, now) ? machine.find(task.type, task.key) : undefined;
    // If a newer version of the application has written the object, drop its due expiry and the timers that are due
    // after that expiry. They leave only the queue, and are not lost: the queues are rebuilt from the state machine
    // when another version runs.
    if (expirer.isSuspended(task, stored, now)) return true;
    if (!expirer.has(task) && !expirer.hasExpired(stored, now)) return waiting.joins(task);
    if (conditionBlocks("expired", activityOfTask(task))) {
      expirer.hurry(task);
      waiting.add(task, () => (expirer.has(task) ? expiredObjectWaitReason(task) : undefined));
    } else expirer.park(task);
    return true;
  }

  async #run({ due, ofExpired, now }: Slice, heaps: Heaps): Promise<void> {
    const { executor, crashGuard, waiting, expirer } = this.#deps;
    const tasks = [...ofExpired, ...due];
    try {
      expirer.beginSlice(tasks, now);
      const blocked = await executor.runTasks(tasks);
      if (heaps !== this.#heaps) return;
      for (const [task, backpressure] of blocked) {
        if (ofExpired.includes(task)) expirer.pause(task, () => backpressure() !== undefined);
      }
      for (const task of due) {
        const backpressure = blocked.get(task);
        if (backpressure !== undefined) waiting.add(task, backpressure);
        else if (this.#replica.machine.tasks.all.has(task.id)) heapOf(heaps, task).push(task);
      }
    } catch (error) {
      this.#putBack(due, heaps);
      throw error;
    } finally {
      expirer.endSlice();
      crashGuard.end();
    }
  }

  #putBack(tasks: Iterable<Task>, heaps: Heaps): void {
    const { all } = this.#replica.machine.tasks;
    for (const task of tasks) if (all.has(task.id)) heapOf(heaps, task).push(task);
  }
}

interface Slice {
  /** The due tasks that were taken from the queues. */
  readonly due: readonly Task[];
  /**
   * The tasks that `ObjectExpirer.take` has chosen for this batch, all of which belong to expired objects. Unlike the
   * tasks in `due`, they were not removed from their place: each is still in a queue, or parked in the `ObjectExpirer`.
   */
  readonly ofExpired: readonly Task[];
  readonly now: number;
}

function heapOf({ timed, arrived }: Heaps, task: Task): TaskHeap {
  return isMessageAskOrReply(task) || task.kind === TaskKind.Result ? arrived : timed;
}

function firstDueMs({ first }: TaskHeap): number {
  return first?.dueMs ?? Number.POSITIVE_INFINITY;
}
