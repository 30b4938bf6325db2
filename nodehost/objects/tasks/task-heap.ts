/** Orders tasks for the scheduler and for effects. */
import type { Task } from "../state/stores/task-store.js";

/** A binary heap by time, then id. */
export class TaskHeap<Item extends Task = Task> {
  readonly #tasks: Item[] = [];

  constructor(tasks: Iterable<Item>) {
    for (const task of tasks) this.push(task);
  }

  get size(): number {
    return this.#tasks.length;
  }

  get first(): Item | undefined {
    return this.#tasks[0];
  }

  push(task: Item): void {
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
      const left: Item = tasks[2 * at + 1] ?? last;
      const right: Item = tasks[2 * at + 2] ?? last;
      const child = isBefore(right, left) ? right : left;
      if (!isBefore(child, last)) break;
      tasks[at] = child;
      at = 2 * at + (child === left ? 1 : 2);
    }
    tasks[at] = last;
  }
}

export function compareTasks(a: Task, b: Task): number {
  return a.dueMs - b.dueMs || a.id - b.id;
}

function isBefore(a: Task, b: Task): boolean {
  return compareTasks(a, b) < 0;
}
