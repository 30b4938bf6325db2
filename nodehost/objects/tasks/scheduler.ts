/**
 * Hands due alarms, messages, timers and results of effects to the executor, on the replica that runs commands. One
 * slice is applied before the next begins, so messages keep their order and callers get their turn.
 */

import { BackgroundJob } from "../run/background-job.js";
import type { WaitList } from "../run/backpressure.js";
import type { CrashGuard } from "../run/crash-guard.js";
import type { Executor } from "../run/executor.js";
import { commit, type ReplicaPort, shardTime } from "../run/replica-port.js";
import type { RunnerElection } from "../run/runner-election.js";
import { isPaused, PAUSE_POLL_MS } from "../state/pause.js";
import { TaskKind } from "../state/task.js";
import { fireEntry } from "../state/task-changes.js";
import type { Task } from "../state/task-store.js";
import { TaskHeap } from "./task-heap.js";

const SLICE_TASKS = 512;
/** The host's time may be corrected while the scheduler waits. */
const SLEEP_MAX_MS = 1_000;
/** Interval at which waiting tasks are checked for room. */
const ROOM_POLL_MS = 100;
/**
 * A task that is this late when a replica takes over, or that is a suspect, may have ended other hosts. The scheduler
 * then pauses, so that these hosts can report it after their restart.
 */
const OVERDUE_MS = 3_000;
const REPORT_MS = 1_500;

export interface SchedulerParts {
  readonly election: RunnerElection;
  readonly executor: Executor;
  readonly crashGuard: CrashGuard;
  readonly waiting: WaitList;
}

export class Scheduler {
  readonly #replica: ReplicaPort;
  readonly #parts: SchedulerParts;
  readonly job: BackgroundJob;
  /** Only the runner has one. It may hold tasks that are gone. */
  #heap: TaskHeap | undefined;
  /** No timer in the table is due before this time. */
  #timerMs = 0;
  #pausedUntilMs = 0;
  #nextPollMs = 0;
  /** Id of the newest suspect, and the number of tasks that still run one by one because of it. */
  #suspect = 0;
  #singleRuns = 0;

  constructor(replica: ReplicaPort, parts: SchedulerParts) {
    this.#replica = replica;
    this.#parts = parts;
    this.job = new BackgroundJob(replica, "alarms and messages of objects cannot run", () => this.#step());
  }

  /** Time of the task that runs next. Undefined if there is none, or if another replica runs the tasks. */
  get nextDueMs(): number | undefined {
    if (this.#heap === undefined) return undefined;
    const dueMs = Math.min(this.#heap.first?.dueMs ?? Number.POSITIVE_INFINITY, this.#timerMs);
    return Number.isFinite(dueMs) ? dueMs : undefined;
  }

  onTimer(dueMs: number): void {
    if (dueMs >= this.#timerMs) return;
    this.#timerMs = dueMs;
    if (this.#heap !== undefined) this.job.wake();
  }

  onTask(task: Task): void {
    if (this.#heap === undefined) return;
    this.#heap.push(this.#parts.crashGuard.scheduled(task));
    if (this.#heap.first?.id === task.id) this.job.wake();
  }

  /** Reads all tasks from the machine again at the next step. */
  reset(): void {
    this.#heap = undefined;
    this.#parts.waiting.clear();
  }

  async #step(): Promise<number | undefined> {
    const { election, crashGuard, waiting } = this.#parts;
    if (!election.isRunner) return void this.reset();
    if (crashGuard.isReporting) return undefined;
    this.#replica.checkReadable();
    const { machine, env } = this.#replica;
    if (isPaused(machine)) return PAUSE_POLL_MS;
    const now = shardTime(this.#replica);
    const heap = this.#currentHeap(now);
    this.#noticeSuspects();
    if (env.now() < this.#pausedUntilMs) return this.#pausedUntilMs - env.now();
    if (!waiting.isEmpty && env.now() >= this.#nextPollMs) {
      for (const task of waiting.takeReady(machine.tasks.all)) heap.push(task);
      this.#nextPollMs = env.now() + ROOM_POLL_MS;
    }
    // Timers become tasks only when it is their turn, so those that are due together never fill the memory.
    if (this.#timerMs <= now && this.#timerMs < (heap.first?.dueMs ?? Number.POSITIVE_INFINITY)) {
      if (machine.data.timers.firstDueMs <= now) await commit(this.#replica, fireEntry(now));
      this.#timerMs = machine.data.timers.firstDueMs;
      return 0;
    }
    const due = this.#takeDue(heap, Math.min(now, this.#timerMs));
    if (due.length > 0) {
      await this.#run(due, heap);
      return 0;
    }
    const { nextDueMs } = this;
    const sleepMs = nextDueMs === undefined ? undefined : Math.max(0, Math.min(nextDueMs - now, SLEEP_MAX_MS));
    return waiting.isEmpty ? sleepMs : Math.min(sleepMs ?? ROOM_POLL_MS, ROOM_POLL_MS);
  }

  #currentHeap(now: number): TaskHeap {
    const { all } = this.#replica.machine.tasks;
    if (this.#heap !== undefined && this.#heap.size <= 2 * all.size + SLICE_TASKS) return this.#heap;
    const takesOver = this.#heap === undefined;
    this.reset();
    const own = [...all.values()].filter(({ kind }) => kind !== TaskKind.Effect);
    const heap = new TaskHeap(own.map((task) => this.#parts.crashGuard.scheduled(task)));
    this.#timerMs = this.#replica.machine.data.timers.firstDueMs;
    if (takesOver && (heap.first?.dueMs ?? now) < now - OVERDUE_MS) this.#pause();
    this.#heap = heap;
    return heap;
  }

  /** A process may end some time after the task that caused it. Run one by one, the right task is noted. */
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

  #takeDue(heap: TaskHeap, now: number): Task[] {
    const { all } = this.#replica.machine.tasks;
    const count = this.#singleRuns > 0 ? 1 : SLICE_TASKS;
    const due: Task[] = [];
    for (let task = heap.first; task !== undefined && task.dueMs <= now && due.length < count; task = heap.first) {
      heap.pop();
      if (all.has(task.id) && !this.#parts.waiting.joins(task)) due.push(task);
    }
    this.#singleRuns = Math.max(0, this.#singleRuns - due.length);
    return due;
  }

  async #run(due: readonly Task[], heap: TaskHeap): Promise<void> {
    const { executor, crashGuard, waiting } = this.#parts;
    const { all } = this.#replica.machine.tasks;
    try {
      const blocked = await executor.runTasks(due);
      if (heap !== this.#heap) return;
      for (const task of due) {
        const backpressure = blocked.get(task);
        if (backpressure !== undefined) waiting.add(task, backpressure);
        else if (all.has(task.id)) heap.push(task);
      }
    } catch (error) {
      for (const task of due) if (all.has(task.id)) heap.push(task);
      throw error;
    } finally {
      crashGuard.end();
    }
  }
}
