/**
 * Hands due alarms and messages to the executor, on the replica that runs commands. One slice is applied before the
 * next begins, so messages keep their order and callers get their turn.
 */
import type { WaitList } from "./backlog.js";
import type { Crashes } from "./crashes.js";
import type { Executor } from "./executor.js";
import { isPaused, PAUSE_POLL_MS } from "./pause.js";
import { type ReplicaPort, shardTime } from "./replica-port.js";
import type { RunnerRole } from "./runner-role.js";
import type { Task } from "./tasks.js";
import { WorkerLoop } from "./worker-loop.js";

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
  readonly role: RunnerRole;
  readonly executor: Executor;
  readonly crashes: Crashes;
  readonly waiting: WaitList;
}

export class Scheduler {
  readonly #replica: ReplicaPort;
  readonly #parts: SchedulerParts;
  readonly loop: WorkerLoop;
  /** Only the runner has one. It may hold tasks that are gone. */
  #heap: TaskHeap | undefined;
  #pausedUntilMs = 0;
  #nextPollMs = 0;
  /** Id of the newest suspect, and the number of tasks that still run one by one because of it. */
  #suspect = 0;
  #singleRuns = 0;

  constructor(replica: ReplicaPort, parts: SchedulerParts) {
    this.#replica = replica;
    this.#parts = parts;
    this.loop = new WorkerLoop(replica, "alarms and messages of objects cannot run", () => this.#step());
  }

  /** Time of the task that runs next. Undefined if there is none, or if another replica runs the tasks. */
  get nextDueMs(): number | undefined {
    return this.#heap?.first?.dueMs;
  }

  onTask(task: Task): void {
    if (this.#heap === undefined) return;
    this.#heap.push(this.#scheduled(task));
    if (this.#heap.first?.id === task.id) this.loop.wake();
  }

  /** Reads all tasks from the machine again at the next step. */
  reset(): void {
    this.#heap = undefined;
    this.#parts.waiting.clear();
  }

  #scheduled(task: Task): Task {
    return this.#parts.crashes.isCorrected(task) ? { ...task, dueMs: shardTime(this.#replica) } : task;
  }

  async #step(): Promise<number | undefined> {
    const { role, crashes, waiting } = this.#parts;
    if (!role.isRunner) return void this.reset();
    if (crashes.isReporting) return undefined;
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
    const due = this.#takeDue(heap, now);
    if (due.length > 0) {
      await this.#run(due, heap);
      return 0;
    }
    const sleepMs = heap.first && Math.min(heap.first.dueMs - now, SLEEP_MAX_MS);
    return waiting.isEmpty ? sleepMs : Math.min(sleepMs ?? ROOM_POLL_MS, ROOM_POLL_MS);
  }

  #currentHeap(now: number): TaskHeap {
    const { all } = this.#replica.machine.tasks;
    if (this.#heap !== undefined && this.#heap.size <= 2 * all.size + SLICE_TASKS) return this.#heap;
    const takesOver = this.#heap === undefined;
    this.reset();
    const heap = new TaskHeap(Array.from(all.values(), (task) => this.#scheduled(task)));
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
    const { executor, crashes, waiting } = this.#parts;
    const { all } = this.#replica.machine.tasks;
    try {
      const obstacles = await executor.runTasks(due);
      if (heap !== this.#heap) return;
      for (const task of due) {
        const obstacle = obstacles.get(task);
        if (obstacle !== undefined) waiting.add(task, obstacle);
        else if (all.has(task.id)) heap.push(task);
      }
    } catch (error) {
      for (const task of due) if (all.has(task.id)) heap.push(task);
      throw error;
    } finally {
      crashes.end();
    }
  }
}

/** A binary heap by time, then id. */
class TaskHeap {
  readonly #tasks: Task[] = [];

  constructor(tasks: Iterable<Task>) {
    for (const task of tasks) this.push(task);
  }

  get size(): number {
    return this.#tasks.length;
  }

  get first(): Task | undefined {
    return this.#tasks[0];
  }

  push(task: Task): void {
    const tasks = this.#tasks;
    let at = tasks.length;
    while (at > 0) {
      const parent = tasks[(at - 1) >> 1] ?? task;
      if (!isBefore(task, parent)) break;
      tasks[at] = parent;
      at = (at - 1) >> 1;
    }
    tasks[at] = task;
  }

  pop(): void {
    const tasks = this.#tasks;
    const last = tasks.pop();
    if (last === undefined || tasks.length === 0) return;
    let at = 0;
    for (;;) {
      const [left = last, right = last] = [tasks[2 * at + 1], tasks[2 * at + 2]];
      const child = isBefore(right, left) ? right : left;
      if (!isBefore(child, last)) break;
      tasks[at] = child;
      at = 2 * at + (child === left ? 1 : 2);
    }
    tasks[at] = last;
  }
}

function isBefore(a: Task, b: Task): boolean {
  return a.dueMs === b.dueMs ? a.id < b.id : a.dueMs < b.dueMs;
}
