/** An Env for the tests of logs, with manual time. */
import * as zlib from "node:zlib";
import { generator } from "../../../nodehost/testkit/logdb/support.js";
import { type Env, noMetrics, silentLogger } from "../../../shared/env/env.js";

/** Time advances only by `advance`, which runs the due timers. */
export class ManualEnv {
  #nowMs = 0;
  #timers: { atMs: number; call: () => void }[] = [];
  readonly env: Env;
  /** Timers fire this much too early, as those of Node may by up to a millisecond. */
  earlyMs = 0;

  constructor(seed = 1) {
    const next = generator(seed);
    const after = (delayMs: number, call: () => void) => {
      // Node waits at least one millisecond.
      const waitMs = this.earlyMs === 0 ? delayMs : Math.max(1, delayMs) - this.earlyMs;
      const timer = { atMs: this.#nowMs + waitMs, call };
      this.#timers.push(timer);
      return {
        cancel: () => {
          this.#timers = this.#timers.filter((t) => t !== timer);
        },
      };
    };
    this.env = {
      now: () => this.#nowMs,
      wallClockMs: () => this.#nowMs,
      timers: { after, every: (ms, call) => after(ms, call), soon: (call) => after(0, call) },
      random: { next, int: (bound) => Math.floor(next() * bound), hex: () => "00", uuid: () => "uuid" },
      logger: silentLogger,
      metrics: noMetrics,
      crc32: (bytes, start = 0) => zlib.crc32(bytes, start),
    };
  }

  get pending(): number {
    return this.#timers.length;
  }

  advance(byMs: number): void {
    const untilMs = this.#nowMs + byMs;
    for (;;) {
      this.#timers.sort((a, b) => a.atMs - b.atMs);
      const due = this.#timers[0];
      if (due === undefined || due.atMs > untilMs) break;
      this.#timers.shift();
      this.#nowMs = due.atMs;
      due.call();
    }
    this.#nowMs = untilMs;
  }

  /** Simulates a suspended process: all timers that become due meanwhile fire together at the end. */
  stall(forMs: number): void {
    this.#nowMs += forMs;
    const late = this.#timers.filter(({ atMs }) => atMs <= this.#nowMs);
    this.#timers = this.#timers.filter(({ atMs }) => atMs > this.#nowMs);
    for (const { call } of late) call();
  }
}
