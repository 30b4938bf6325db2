/**
 * Shares the event loop of a host or master between calls and long work, such as snapshots, hashes and plans. That work
 * is done in small steps, and all of it together runs in slices:
 *
 *   slice, round of the event loop, slice, round, …
 *
 * A round runs the timers and handles the input that has arrived, so its length tells how busy the process is. Slices
 * grow with the rounds, and an idle process gives them nearly all its time.
 *
 * Application code that callers wait for is part of the rounds, and has its own budget in each (`calls`).
 *
 * Invariants:
 * - Waiting work gets its share of the time (`SHARES`), however long the rounds are, so that a repair finishes.
 * - Raft takes priority over the shares. No heartbeat is sent or answered during a slice, so a slice and a round together
 *   stay within `silenceMaxMs`, which follows from the shortest election timeout.
 */

import { defined } from "../assert.js";
import type { Counter, Env, TimerHandle } from "../env/env.js";
import { CallSlices } from "./call-slices.js";
import type { Sliced } from "./sliced.js";

/** `urgent`: callers wait for the work, or a shard lacks a replica until it ends. */
export type Priority = "urgent" | "background";

const SHARES: Readonly<Record<Priority, number>> = { urgent: 0.5, background: 0.2 };
/** The shortest slice, and the shortest time that timers can wait. */
const SLICE_MIN_MS = 1;
/**
 * The fraction of `silenceMaxMs` that a slice may take even if the rounds leave no time, so that the work makes
 * progress.
 */
const GUARANTEED_SHARE = 1 / 32;
/** `weight` is the weight of a new round in the mean. `kept` is the factor by which the longest round decays after each slice. */
const ROUNDS = { weight: 0.25, kept: 0.95 };
/** Older rounds say nothing about the current load. */
const FORGET_MS = 1_000;
/** A pause lasts at most this many rounds, so a nearly idle process pauses only briefly. */
const PAUSE_ROUNDS = 8;
/** The number of waiting jobs that one slice can resume, if they end quickly. */
const JOBS_MAX = 32;
/**
 * Simulated time does not advance during a slice. It then ends after this many steps, so that other events interleave.
 */
const SIMULATED_STEPS = 6;

export class Slicer {
  readonly calls: CallSlices;
  readonly #env: Pick<Env, "now" | "timers">;
  readonly #seconds: Counter;
  readonly #waiting: Record<Priority, (() => void)[]> = { urgent: [], background: [] };
  #silenceMaxMs: number;
  #state: "idle" | "active" | "stopped" = "idle";
  #pause: TimerHandle | undefined;
  #slice: { readonly priority: Priority; readonly beganMs: number; readonly endMs: number; steps: number } | undefined;
  /** The duration of the last slice, kept until the round after it is measured. */
  #lastMs: number | undefined;
  #endedMs = 0;
  #meanRoundMs = 0;
  #longestRoundMs = 0;
  /** While work of both priorities waits: how far urgent work is ahead of its share. */
  #urgentLeadMs = 0;

  constructor(env: Pick<Env, "now" | "timers" | "metrics">, silenceMaxMs: number) {
    this.#env = env;
    this.#silenceMaxMs = silenceMaxMs;
    this.calls = new CallSlices(env, () => this.#silenceMaxMs);
    this.#seconds = env.metrics.counter(
      "drumline_background_seconds_total",
      "Event loop time spent on snapshots, splits, backups, exports, hashes, index builds and planning",
    );
  }

  /** Lowers the limit, for a replica with a shorter election timeout. */
  fitInto(silenceMaxMs: number): void {
    this.#silenceMaxMs = Math.min(this.#silenceMaxMs, silenceMaxMs);
  }

  /** Await it before each step. Undefined if the current slice has time left. */
  nextStep(priority: Priority): Promise<void> | undefined {
    if (this.#state === "stopped" || this.#hasTime()) return undefined;
    if (this.#state === "idle" && this.#env.now() - this.#endedMs > FORGET_MS) {
      this.#meanRoundMs = 0;
      this.#longestRoundMs = 0;
    }
    return new Promise((resolve) => {
      this.#waiting[priority].push(resolve);
      if (this.#state === "idle" || (priority === "urgent" && this.#pause !== undefined)) this.#schedule();
    });
  }

  /** Runs a computation to its end. Its first step runs immediately, so that it sees the state that its caller sees. */
  async run<T>(work: Sliced<T>, priority: Priority): Promise<T> {
    for (;;) {
      const step = work.next();
      if (step.done === true) return step.value;
      const wait = this.nextStep(priority);
      if (wait !== undefined) await wait;
    }
  }

  /** Yields the same bytes, one piece per step. */
  async *inPieces(
    chunks: AsyncIterable<Uint8Array>,
    pieceBytes: number,
    priority: Priority,
  ): AsyncIterable<Uint8Array> {
    for await (const chunk of chunks) {
      for (let at = 0; at < chunk.length; at += pieceBytes) {
        await this.nextStep(priority);
        yield chunk.subarray(at, at + pieceBytes);
      }
    }
  }

  /**
   * Lets all work run without pauses. A closing host waits for that work, and the timer of a pause would not keep the
   * process alive.
   */
  stop(): void {
    this.#state = "stopped";
    this.#pause?.cancel();
    for (const jobs of Object.values(this.#waiting)) for (const resume of jobs.splice(0)) resume();
  }

  #hasTime(): boolean {
    const slice = this.#slice;
    if (slice === undefined) return false;
    const nowMs = this.#env.now();
    return nowMs > slice.beganMs ? nowMs < slice.endMs : ++slice.steps < SIMULATED_STEPS;
  }

  /** A job runs in the microtasks after its `soon` callback, so it has yielded before the next `soon` callback runs. */
  #schedule(): void {
    if (this.#state === "stopped") return;
    const { timers } = this.#env;
    const { urgent, background } = this.#waiting;
    this.#state = "active";
    this.#pause?.cancel();
    this.#pause = undefined;
    timers.soon(() => (this.#begin() ? this.#resume() : end.cancel()));
    for (let jobs = Math.min(JOBS_MAX, Math.max(urgent.length, background.length)); jobs > 1; jobs--) {
      timers.soon(() => this.#hasTime() && this.#resume());
    }
    const end = timers.soon(() => this.#end());
  }

  #resume(): void {
    if (this.#slice !== undefined) this.#waiting[this.#slice.priority].shift()?.();
  }

  /** Returns false if no slice is due. */
  #begin(): boolean {
    if (this.#state === "stopped") return false;
    const { now, timers } = this.#env;
    const [isUrgent, isBackground] = [this.#waiting.urgent.length > 0, this.#waiting.background.length > 0];
    const pauseMs = this.#measureRound();
    if (!isUrgent && !isBackground) this.#state = "idle";
    else if (!isUrgent && pauseMs !== undefined) {
      if (pauseMs < SLICE_MIN_MS) this.#schedule();
      else this.#pause = timers.after(pauseMs, () => this.#schedule());
    } else {
      if (!isUrgent || !isBackground) this.#urgentLeadMs = 0;
      const priority = isUrgent && this.#urgentLeadMs <= 0 ? "urgent" : "background";
      const share = (isUrgent ? SHARES.urgent : 0) + (isBackground ? SHARES.background : 0);
      const beganMs = now();
      this.#slice = { priority, beganMs, endMs: beganMs + this.#lengthOf(share), steps: 0 };
    }
    return this.#slice !== undefined;
  }

  #lengthOf(share: number): number {
    const safeMs = Math.max(GUARANTEED_SHARE * this.#silenceMaxMs, this.#silenceMaxMs - this.#longestRoundMs);
    return Math.max(SLICE_MIN_MS, Math.min(safeMs, (this.#meanRoundMs * share) / (1 - share)));
  }

  /**
   * Short rounds, or a long step, can leave background work far above its share. That work then skips this slice, and this
   * method returns the time to wait before the next round.
   */
  #measureRound(): number | undefined {
    const lastMs = this.#lastMs;
    if (lastMs === undefined) return undefined;
    this.#lastMs = undefined;
    const roundMs = this.#env.now() - this.#endedMs;
    this.#meanRoundMs += ROUNDS.weight * (roundMs - this.#meanRoundMs);
    this.#longestRoundMs = Math.max(roundMs, ROUNDS.kept * this.#longestRoundMs);
    const owedMs = lastMs / SHARES.background - lastMs - this.#meanRoundMs;
    const pauseMs = Math.min(owedMs, PAUSE_ROUNDS * roundMs);
    return pauseMs < Math.max(SLICE_MIN_MS, this.#meanRoundMs / 2) ? undefined : pauseMs - roundMs;
  }

  #end(): void {
    const { priority, beganMs } = defined(this.#slice, "the slice that ends");
    this.#slice = undefined;
    this.#endedMs = this.#env.now();
    this.#lastMs = this.#endedMs - beganMs;
    this.calls.exclude(this.#lastMs);
    this.#seconds.add(this.#lastMs / 1_000);
    // At least `SLICE_MIN_MS`, so that the priorities also take turns in simulated time.
    this.#urgentLeadMs += ((priority === "urgent" ? 1 : -1) * Math.max(SLICE_MIN_MS, this.#lastMs)) / SHARES[priority];
    this.#schedule();
  }
}
