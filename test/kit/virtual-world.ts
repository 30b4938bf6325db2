/**
 * Many hosts in one process on virtual time: a clock that advances only when a test says so, and an Env per host. After
 * each timer all promises that can settle do so before the next timer fires, so a seed always gives the same history.
 *
 * An Env can be killed: the timers of a crashed host never fire again.
 */
import * as zlib from "node:zlib";
import { seededRandom } from "../../nodehost/testkit/seeded-random.js";
import { type Env, type Logger, noMetrics, type Random, type TimerHandle } from "../../shared/env/env.js";
import { Instant } from "./instant.js";

/**
 * Shortest delay of a timer. Code that waits for a remaining time would loop forever if rounding swallowed a tiny delay and
 * the clock did not advance. Real timers take at least a millisecond.
 */
const LEAST_DELAY_MS = 0.001;

interface Timer {
  readonly atMs: number;
  readonly order: number;
  readonly call: () => void;
  canceled: boolean;
}

/** A process on a simulated machine. */
export interface HostEnv {
  readonly env: Env;
  kill(): void;
  stall(forMs: number): void;
  /** A stall that the process causes itself with synchronous code: its clock jumps to the end of the stall immediately. */
  block(forMs: number): void;
  /** Delivers an external event: immediately, after a stall, or never if the process is dead. */
  enter(call: () => void): void;
}

/** Resolves when everything that is ready to run has run. */
export function settled(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

export class VirtualWorld {
  readonly random: Random;
  /** Running checksum of the history; two runs with the same history have the same value. */
  #trace = 0;
  #events = 0;
  #fired = 0;
  #nowMs = 0;
  #skippedMs = 0;
  #order = 0;
  readonly #heap: Timer[] = [];
  readonly #instant = new Instant();

  constructor(seed: number) {
    this.random = seededRandom(seed);
  }

  get nowMs(): number {
    return this.#nowMs;
  }

  /** The time of day of all hosts. */
  get wallClockMs(): number {
    return Math.floor(this.#nowMs) + this.#skippedMs;
  }

  /** Advances only the time of day. While no host runs, that is the same as waiting, and costs nothing. */
  skip(forMs: number): void {
    this.#skippedMs += forMs;
  }

  /** Number of events and checksum of the history so far. */
  get trace(): string {
    return `${this.#events}:${this.#trace.toString(16)}`;
  }

  /** Adds an event to the history. */
  note(text: string, bytes?: Uint8Array): void {
    this.#events += 1;
    this.#trace = zlib.crc32(`${this.#nowMs}|${text}`, this.#trace);
    if (bytes !== undefined) this.#trace = zlib.crc32(bytes, this.#trace);
  }

  /** An Env whose timers stop firing after `kill`, and fire late after `stall`, which freezes the process. */
  hostEnv(logger: Logger): HostEnv {
    let dead = false;
    let stalledUntilMs = 0;
    let blockedUntilMs = 0;
    const after = (delayMs: number, call: () => void): TimerHandle => {
      const fire = (): void => {
        if (dead) return;
        if (this.#nowMs >= stalledUntilMs) call();
        else timer = this.#add(stalledUntilMs - this.#nowMs, fire);
      };
      // The delay counts from the clock of the process, which is ahead while the process is blocked.
      const aheadMs = delayMs > 0 ? Math.max(0, blockedUntilMs - this.#nowMs) : 0;
      let timer = this.#add(aheadMs + delayMs, fire);
      return {
        cancel: () => {
          timer.canceled = true;
        },
      };
    };
    const every = (intervalMs: number, call: () => void): TimerHandle => {
      let handle = after(intervalMs, again);
      function again(): void {
        handle = after(intervalMs, again);
        call();
      }
      return { cancel: () => handle.cancel() };
    };
    const env: Env = {
      now: () => Math.max(this.#nowMs, blockedUntilMs),
      wallClockMs: () => this.wallClockMs,
      timers: { after, every, soon: (call) => after(0, call) },
      random: this.random,
      logger,
      metrics: noMetrics,
      crc32: (bytes, start = 0) => zlib.crc32(bytes, start),
    };
    const kill = (): void => {
      dead = true;
    };
    const stall = (forMs: number): void => {
      stalledUntilMs = this.#nowMs + forMs;
    };
    const block = (forMs: number): void => {
      blockedUntilMs = env.now() + forMs;
      stalledUntilMs = Math.max(stalledUntilMs, blockedUntilMs);
    };
    const enter = (call: () => void): void => {
      if (dead) return;
      if (this.#nowMs >= stalledUntilMs) call();
      else after(0, call);
    };
    return { env, kill, stall, block, enter };
  }

  /** Number of timers that have fired so far. */
  get fired(): number {
    return this.#fired;
  }

  /** Advances time until `until` timers have fired in total. */
  async runEvents(until: number): Promise<void> {
    await settled();
    while (this.#fired < until) {
      const timer = this.#take(Number.POSITIVE_INFINITY);
      if (timer === undefined) return;
      await this.#fire(timer);
    }
  }

  /** Advances time by `forMs`. */
  async run(forMs: number): Promise<void> {
    const endMs = this.#nowMs + forMs;
    await settled();
    for (let timer = this.#take(endMs); timer !== undefined; timer = this.#take(endMs)) await this.#fire(timer);
    this.#nowMs = endMs;
  }

  /** Advances time until the promise settles. Throws if that takes longer than `limitMs`. */
  async until<T>(promise: Promise<T>, limitMs = 60_000): Promise<T> {
    const endMs = this.#nowMs + limitMs;
    const state = { done: false };
    const done = (): void => {
      state.done = true;
    };
    promise.then(done, done);
    await settled();
    while (!state.done) {
      const timer = this.#take(endMs);
      if (timer === undefined) throw new Error(`not settled within ${limitMs} virtual milliseconds`);
      await this.#fire(timer);
    }
    return promise;
  }

  /** Advances time until the condition holds. Throws if that takes longer than `limitMs`. */
  async when(what: string, holds: () => boolean, limitMs = 60_000): Promise<void> {
    const endMs = this.#nowMs + limitMs;
    await settled();
    while (!holds()) {
      const timer = this.#take(endMs);
      if (timer === undefined) throw new Error(`did not happen within ${limitMs} virtual milliseconds: ${what}`);
      await this.#fire(timer);
    }
  }

  /** Number of timers that have not fired yet, for leak tests. */
  get pendingTimers(): number {
    return this.#heap.filter((timer) => !timer.canceled).length;
  }

  async #fire(timer: Timer): Promise<void> {
    this.#nowMs = Math.max(this.#nowMs, timer.atMs);
    this.#instant.count(this.#nowMs);
    this.#fired += 1;
    timer.call();
    await settled();
  }

  #add(delayMs: number, call: () => void): Timer {
    this.#order += 1;
    const atMs = this.#nowMs + (delayMs > 0 ? Math.max(delayMs, LEAST_DELAY_MS) : 0);
    const timer = { atMs, order: this.#order, call, canceled: false };
    const heap = this.#heap;
    let at = heap.push(timer) - 1;
    while (at > 0) {
      const parent = (at - 1) >> 1;
      const above = heap[parent];
      if (above === undefined || !before(timer, above)) break;
      heap[at] = above;
      at = parent;
    }
    heap[at] = timer;
    return timer;
  }

  /** Removes and returns the next timer that is due by `endMs`. */
  #take(endMs: number): Timer | undefined {
    for (;;) {
      const top = this.#heap[0];
      if (top === undefined || (top.atMs > endMs && !top.canceled)) return undefined;
      this.#pop();
      if (!top.canceled) return top;
    }
  }

  #pop(): void {
    const heap = this.#heap;
    const last = heap.pop();
    if (last === undefined || heap.length === 0) return;
    let at = 0;
    for (;;) {
      const left = 2 * at + 1;
      const a = heap[left];
      const b = heap[left + 1];
      if (a === undefined) break;
      const [child, from] = b !== undefined && before(b, a) ? [b, left + 1] : [a, left];
      if (!before(child, last)) break;
      heap[at] = child;
      at = from;
    }
    heap[at] = last;
  }
}

function before(a: Timer, b: Timer): boolean {
  return a.atMs < b.atMs || (a.atMs === b.atMs && a.order < b.order);
}
