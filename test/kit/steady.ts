/**
 * A clock for tests that run several hosts or masters in one process. It follows the real clock, but advances at most
 * STEP_MAX_MS per iteration of the event loop, so it pauses while this process waits for the CPU. On a busy machine a test
 * takes longer, but no election, lease or silence timeout expires before the work that it waits for is done.
 */
import type { Env, TimerHandle, Timers } from "../../shared/env/env.js";
import { createRealEnv } from "../../shared/env/real-env.js";

const TICK_MS = 3;
/** A message may take several steps; their sum must stay below the shortest election timeout in tests (100 ms). */
const STEP_MAX_MS = 20;

interface Timer {
  dueMs: number;
  /** Undefined: the timer fires once. */
  readonly intervalMs: number | undefined;
  readonly call: () => void;
}

class SteadyClock implements Timers {
  /** Time of the last tick by the real clock and by this one. */
  #realMs = performance.now();
  #tickMs = this.#realMs;
  readonly #timers = new Set<Timer>();
  readonly #real = createRealEnv().timers;

  constructor() {
    this.#real.every(TICK_MS, () => this.#fire());
  }

  now(): number {
    return this.#tickMs + Math.min(performance.now() - this.#realMs, STEP_MAX_MS);
  }

  after(delayMs: number, call: () => void): TimerHandle {
    return this.#add({ dueMs: this.now() + delayMs, intervalMs: undefined, call });
  }

  every(intervalMs: number, call: () => void): TimerHandle {
    return this.#add({ dueMs: this.now() + intervalMs, intervalMs, call });
  }

  soon(call: () => void): TimerHandle {
    return this.#real.soon(call);
  }

  #add(timer: Timer): TimerHandle {
    this.#timers.add(timer);
    return { cancel: () => void this.#timers.delete(timer) };
  }

  #fire(): void {
    const nowMs = this.now();
    this.#tickMs = nowMs;
    this.#realMs = performance.now();
    const due = [...this.#timers].filter((timer) => timer.dueMs <= nowMs).sort((a, b) => a.dueMs - b.dueMs);
    for (const timer of due) {
      // A timer that fired before may have canceled this one.
      if (!this.#timers.has(timer)) continue;
      if (timer.intervalMs === undefined) this.#timers.delete(timer);
      else timer.dueMs = Math.max(timer.dueMs + timer.intervalMs, nowMs);
      timer.call();
    }
  }
}

const clock = new SteadyClock();

/** Milliseconds of the steady clock. */
export function steadyNow(): number {
  return clock.now();
}

export function createSteadyEnv(options: Parameters<typeof createRealEnv>[0] = {}): Env {
  return { ...createRealEnv(options), now: () => clock.now(), timers: clock };
}
