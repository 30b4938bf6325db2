/**
 * Runs jobs in order, as many at a time as their costs together stay within a budget. An expensive job waits for budget
 * and blocks the jobs behind it. A job's share of the budget is released when the job ends or fails. The share is also
 * released when the job takes too long, because the job may never end.
 */
import { LIMITS } from "../../../shared/limits.js";
import type { TimeMs } from "../../../shared/types/ids.js";

interface Job {
  readonly run: () => Promise<void>;
  readonly cost: number;
}

/**
 * Runs asynchronous jobs in order. Each job has a cost, and jobs run concurrently as long as their total cost fits into
 * a budget.
 */
export class JobQueue {
  readonly #budget: number;
  readonly #now: () => TimeMs;
  readonly #waiting: Job[] = [];
  /** Jobs that use budget, with their start times, oldest first. */
  readonly #running = new Map<Job, TimeMs>();
  #spent = 0;

  constructor(budget: number, now: () => TimeMs) {
    this.#budget = budget;
    this.#now = now;
  }

  /** Queues a job. `cost` must not exceed the budget. */
  run(run: () => Promise<void>, cost: number): void {
    this.#waiting.push({ run, cost });
    this.#next();
  }

  /** Called on the host's tick. */
  check(): void {
    for (const [job, beganMs] of this.#running) {
      if (this.#now() - beganMs < LIMITS.snapshotSavePatienceMs) return;
      this.#release(job);
    }
  }

  #next(): void {
    for (;;) {
      const next = this.#waiting[0];
      if (next === undefined || this.#spent + next.cost > this.#budget) return;
      this.#waiting.shift();
      this.#spent += next.cost;
      this.#running.set(next, this.#now());
      const ended = (): void => this.#release(next);
      next.run().then(ended, ended);
    }
  }

  #release(job: Job): void {
    if (!this.#running.delete(job)) return;
    this.#spent -= job.cost;
    this.#next();
  }
}
