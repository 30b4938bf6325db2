/**
 * Executes tasks in slices, strictly in their order: a large report must be read before a small one that follows it,
 * but must not block the event loop. A turn runs slices for a few milliseconds. With only one slice per turn, each
 * would wait for a slice of the planner, and the reports would pile up.
 */
import type { Env, TimerHandle } from "../../shared/env/env.js";
import { LIMITS } from "../../shared/limits.js";

const TURN_MS = 4;

export class Lane {
  readonly #env: Pick<Env, "now" | "timers">;
  readonly #waiting: Iterator<void>[] = [];
  #next: TimerHandle | undefined;

  constructor(env: Pick<Env, "now" | "timers">) {
    this.#env = env;
  }

  /**
   * Queues a task. It starts in a later turn of the event loop, because hundreds may arrive in one turn. Returns false
   * if the queue is full. `work` must not throw.
   */
  add(work: Iterator<void>): boolean {
    if (this.#waiting.length >= LIMITS.reportsWaitingMax) return false;
    this.#waiting.push(work);
    if (this.#waiting.length === 1) this.#next = this.#env.timers.soon(() => this.#turn());
    return true;
  }

  /** Number of unfinished tasks. */
  get length(): number {
    return this.#waiting.length;
  }

  stop(): void {
    this.#waiting.length = 0;
    this.#next?.cancel();
  }

  #turn(): void {
    const env = this.#env;
    const endMs = env.now() + TURN_MS;
    while (this.#waiting.length > 0 && env.now() < endMs) {
      if (this.#waiting[0]?.next().done === true) this.#waiting.shift();
    }
    if (this.#waiting.length > 0) this.#next = env.timers.soon(() => this.#turn());
  }
}
