/**
 * Hands due alarms and messages to the executor, on the replica that runs commands. One slice is applied before the
 * next begins, so messages keep their order and callers get their turn.
 */
import type { Executor } from "./executor.js";
import { type ReplicaPort, shardTime } from "./replica-port.js";
import type { RunnerRole } from "./runner-role.js";
import type { Task } from "./tasks.js";
import { WorkerLoop } from "./worker-loop.js";

const SLICE_TASKS = 512;
/** The host's time may be corrected while the scheduler waits. */
const SLEEP_MAX_MS = 1_000;

export class Scheduler {
  readonly #replica: ReplicaPort;
  readonly #role: RunnerRole;
  readonly #executor: Executor;
  readonly loop: WorkerLoop;
  /** Only the runner has one. It may hold tasks that are gone. */
  #heap: TaskHeap | undefined;

  constructor(replica: ReplicaPort, role: RunnerRole, executor: Executor) {
    this.#replica = replica;
    this.#role = role;
    this.#executor = executor;
    this.loop = new WorkerLoop(replica, "alarms and messages of objects cannot run", () => this.#step());
  }

  onTask(task: Task): void {
    if (this.#heap === undefined) return;
    this.#heap.push(task);
    if (this.#heap.first === task) this.loop.wake();
  }

  /** Reads all tasks from the machine again at the next step. */
  reset(): void {
    this.#heap = undefined;
  }

  async #step(): Promise<number | undefined> {
    if (!this.#role.isRunner) return void this.reset();
    this.#replica.checkReadable();
    const { all } = this.#replica.machine.tasks;
    if (this.#heap === undefined || this.#heap.size > 2 * all.size + SLICE_TASKS)
      this.#heap = new TaskHeap(all.values());
    const heap = this.#heap;
    const now = shardTime(this.#replica);
    const due: Task[] = [];
    for (
      let task = heap.first;
      task !== undefined && task.dueMs <= now && due.length < SLICE_TASKS;
      task = heap.first
    ) {
      heap.pop();
      if (all.has(task.id)) due.push(task);
    }
    if (due.length === 0) return heap.first && Math.min(heap.first.dueMs - now, SLEEP_MAX_MS);
    try {
      await this.#executor.runTasks(due);
    } finally {
      for (const task of due) if (all.has(task.id)) heap.push(task);
    }
    return 0;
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
