/** An Env whose virtual time advances by itself. */
import { seededRandom } from "../../../nodehost/testkit/seeded-random.js";
import { crc32 } from "../../../shared/codec/crc32.js";
import { type Env, noMetrics, silentLogger, type TimerHandle, type Timers } from "../../../shared/env/env.js";

interface Pending {
  readonly at: number;
  readonly order: number;
  readonly call: () => void;
}

/** Virtual time that advances to the next timer whenever the event loop is idle. */
class AutoClock implements Timers {
  #now = 0;
  #order = 0;
  #pending: Pending[] = [];
  #running = false;

  now(): number {
    return this.#now;
  }

  after(delayMs: number, call: () => void): TimerHandle {
    this.#order += 1;
    const item = { at: this.#now + delayMs, order: this.#order, call };
    this.#pending.push(item);
    this.#pending.sort((a, b) => a.at - b.at || a.order - b.order);
    this.#run();
    return {
      cancel: () => {
        this.#pending = this.#pending.filter((p) => p !== item);
      },
    };
  }

  every(intervalMs: number, call: () => void): TimerHandle {
    let handle = this.after(intervalMs, again.bind(this));
    function again(this: AutoClock): void {
      handle = this.after(intervalMs, again.bind(this));
      call();
    }
    return { cancel: () => handle.cancel() };
  }

  soon(call: () => void): TimerHandle {
    return this.after(0, call);
  }

  #run(): void {
    if (this.#running) return;
    this.#running = true;
    setImmediate(() => {
      this.#running = false;
      const next = this.#pending.shift();
      if (next === undefined) return;
      this.#now = Math.max(this.#now, next.at);
      next.call();
      if (this.#pending.length > 0) this.#run();
    });
  }
}

/** An Env with virtual time and a seeded random generator. */
export function virtualEnv(seed: number, timers: Timers & { now(): number } = new AutoClock()): Env {
  return {
    now: () => timers.now(),
    wallClockMs: () => 0,
    timers,
    random: seededRandom(seed),
    logger: silentLogger,
    metrics: noMetrics,
    crc32,
  };
}
