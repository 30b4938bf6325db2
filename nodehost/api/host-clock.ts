/**
 * The time of a host in milliseconds since 1970. Masters tell all hosts the same time (master/detect), so hosts agree
 * even if the clocks of their machines do not. Without masters it is the clock of the machine at the start of the host,
 * continued by its steady clock: later steps of the machine's clock do not matter.
 */
import type { Env } from "../../shared/env/env.js";
import { LogRateLimit } from "../../shared/env/log-rate-limit.js";

/** Number of replies that are kept. The one with the shortest round trip sets the time, as it is the most exact. */
const SAMPLES = 8;
/** A warning is logged if the machine's clock differs from the agreed time by more than this. */
const DIFFERENCE_MS = 1_000;
/** A host with masters waits this long for their time before it trusts its own clock. */
const WAIT_MAX_MS = 5_000;

interface Sample {
  readonly offsetMs: number;
  readonly roundTripMs: number;
}

export class HostClock {
  readonly #env: Pick<Env, "now" | "wallClockMs" | "logger">;
  readonly #warnings: LogRateLimit;
  #samples: readonly Sample[] = [];
  #offsetMs: number;
  readonly #settlesMs: number;

  constructor(env: Pick<Env, "now" | "wallClockMs" | "logger">, hasMasters = false) {
    this.#settlesMs = env.now() + (hasMasters ? WAIT_MAX_MS : 0);
    this.#env = env;
    this.#warnings = new LogRateLimit(env.now);
    this.#offsetMs = env.wallClockMs() - env.now();
  }

  /** Wall clock of the machine, without the masters' correction. */
  get machineMs(): number {
    return Math.max(0, Math.floor(this.#env.wallClockMs()));
  }

  /** The time, if it is that of the masters; otherwise 0. */
  get learnedMs(): number {
    return this.#samples.length > 0 ? Math.max(0, this.now()) : 0;
  }

  /** False in the first moments of a host, while the masters may still correct its time. */
  get isSettled(): boolean {
    return this.#samples.length > 0 || this.#env.now() >= this.#settlesMs;
  }

  /** Milliseconds since 1970, corrected by the masters' replies. It can go back after a correction. */
  now(): number {
    return Math.floor(this.#env.now() + this.#offsetMs);
  }

  /** Adds a sample: a master replied with `timeMs` to a request sent at `askedMs` of this host's monotonic clock. */
  learn(timeMs: number, askedMs: number): void {
    const nowMs = this.#env.now();
    const roundTripMs = nowMs - askedMs;
    const sample = { offsetMs: timeMs + roundTripMs / 2 - nowMs, roundTripMs };
    this.#samples = [...this.#samples, sample].slice(-SAMPLES);
    this.#offsetMs = this.#samples.reduce((a, b) => (b.roundTripMs <= a.roundTripMs ? b : a)).offsetMs;
    const differenceMs = this.machineMs - this.now();
    if (Math.abs(differenceMs) <= DIFFERENCE_MS || !this.#warnings.due("clock")) return;
    this.#env.logger.warn({ differenceMs }, "the clock of this machine differs from the time of the deployment");
  }
}
