/** Virtual time for the tests of one component. Simulations of whole hosts use virtual-world.ts. */
import * as zlib from "node:zlib";
import { seededRandom } from "../../nodehost/testkit/seeded-random.js";
import { type Env, noMetrics, silentLogger, type TimerHandle } from "../../shared/env/env.js";

interface Timer {
  readonly atMs: number;
  readonly call: () => void;
}

/** An Env with seeded random numbers, whose time passes only when the test says so. */
export class ManualClock {
  readonly env: Env;
  /** Timers fire this much too early, as those of Node may by up to a millisecond. */
  earlyMs = 0;
  #nowMs = 0;
  /** Sorted by time. Timers with the same time are in the order of their creation. */
  #timers: Timer[] = [];
  #isAutomatic = false;
  #isStepScheduled = false;

  constructor(seed = 1) {
    this.env = {
      now: () => this.#nowMs,
      wallClockMs: () => this.#nowMs,
      timers: {
        after: (delayMs, call) => this.#after(delayMs, call),
        every: (intervalMs, call) => this.#every(intervalMs, call),
        soon: (call) => this.#after(0, call),
      },
      random: seededRandom(seed),
      logger: silentLogger,
      metrics: noMetrics,
      crc32: (bytes, start = 0) => zlib.crc32(bytes, start),
    };
  }

  /** Returns an Env whose time jumps to the next timer whenever the event loop is idle. */
  static automaticEnv(seed: number): Env {
    const clock = new ManualClock(seed);
    clock.#isAutomatic = true;
    return clock.env;
  }

  /** The number of timers that have not fired yet. */
  get pending(): number {
    return this.#timers.length;
  }

  /** Advances the time, and fires each timer at its own time. */
  advance(byMs: number): void {
    const untilMs = this.#nowMs + byMs;
    while (this.#fireNext(untilMs));
    this.#nowMs = untilMs;
  }

  /** Like `advance`, but promises can continue between two timers. */
  async run(forMs: number): Promise<void> {
    const untilMs = this.#nowMs + forMs;
    while (this.#fireNext(untilMs)) await Promise.resolve();
    this.#nowMs = untilMs;
  }

  /** Simulates a suspended process: all timers that become due meanwhile fire together at the end. */
  stall(forMs: number): void {
    this.#nowMs += forMs;
    for (const timer of this.#timers.filter(({ atMs }) => atMs <= this.#nowMs)) {
      // An earlier timer may have canceled this one.
      if (this.#timers[0] === timer) this.#fireNext(this.#nowMs);
    }
  }

  #fireNext(untilMs: number): boolean {
    const [timer] = this.#timers;
    if (timer === undefined || timer.atMs > untilMs) return false;
    this.#timers.shift();
    this.#nowMs = Math.max(this.#nowMs, timer.atMs);
    timer.call();
    return true;
  }

  #after(delayMs: number, call: () => void): TimerHandle {
    // Node waits at least one millisecond.
    const waitMs = this.earlyMs === 0 ? delayMs : Math.max(1, delayMs) - this.earlyMs;
    const timer = { atMs: this.#nowMs + waitMs, call };
    this.#timers.splice(this.#timers.findLastIndex(({ atMs }) => atMs <= timer.atMs) + 1, 0, timer);
    if (this.#isAutomatic) this.#scheduleStep();
    return {
      cancel: () => {
        this.#timers = this.#timers.filter((other) => other !== timer);
      },
    };
  }

  #every(intervalMs: number, call: () => void): TimerHandle {
    const repeat = (): void => {
      handle = this.#after(intervalMs, repeat);
      call();
    };
    let handle = this.#after(intervalMs, repeat);
    return { cancel: () => handle.cancel() };
  }

  #scheduleStep(): void {
    if (this.#isStepScheduled) return;
    this.#isStepScheduled = true;
    setImmediate(() => {
      this.#isStepScheduled = false;
      if (this.#fireNext(Number.POSITIVE_INFINITY) && this.pending > 0) this.#scheduleStep();
    });
  }
}
