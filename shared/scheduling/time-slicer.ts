/**
 * Shares the event loop of a host or master between calls and long computations, such as snapshots, hashes and plans.
 * These computations run in small steps, and together they get at most one time slice per *round*, which is one
 * iteration of the event loop:
 *
 * slice, round, slice, round, …
 *
 * A round runs the timers and handles the input that has arrived, so its length tells how busy the process is. Slices
 * grow with the rounds, and an idle process gives the slices nearly all its time.
 *
 * Application code that callers wait for runs as part of the rounds, and has a separate budget in each round (see
 * `TimeSlicer.calls`).
 *
 * Invariants:
 * - Waiting computations get their share of the time (`SHARES`), however long the rounds are, so that a repair
 *   finishes.
 * - Raft takes priority over the shares. No heartbeat is sent or answered during a slice, so a slice and a round
 *   together stay within `silenceMaxMs`, which follows from the shortest election timeout.
 */

import { defined } from "../assert.js";
import type { Counter, Env, TimerHandle } from "../env/env.js";
import { CallScheduler } from "./call-scheduler.js";
import type { SteppedComputation } from "./sliced.js";

/**
 * The priority of a long computation. A computation is `urgent` if callers wait for it, or if a shard lacks a replica
 * until the computation ends.
 */
export type ComputationPriority = "urgent" | "background";

const SHARES: Readonly<Record<ComputationPriority, number>> = { urgent: 0.5, background: 0.2 };
/** The shortest time slice, which is also the shortest delay of a timer. */
const SLICE_MIN_MS = 1;
/**
 * A time slice may always take this fraction of `silenceMaxMs`, the longest time that the process may go without
 * sending heartbeats. The slice gets this time even if the rest of the event loop iteration already uses up
 * `silenceMaxMs`, so long computations always make progress.
 */
const GUARANTEED_SHARE = 1 / 32;
/**
 * How the durations of event loop iterations are smoothed. `weight` is the weight of the newest iteration in the moving
 * average. The longest duration seen is multiplied by `kept` after each time slice, so that it decays.
 */
const ROUNDS = { weight: 0.25, kept: 0.95 };
/** After this idle time, the measured event loop durations are discarded: they say nothing about the current load. */
const FORGET_MS = 1_000;
/**
 * A pause between background time slices lasts at most this many times as long as the last event loop iteration. A
 * nearly idle process has short iterations, and so pauses only briefly.
 */
const PAUSE_ROUNDS = 8;
/** One time slice resumes up to this many waiting jobs, provided that the jobs end quickly. */
const JOBS_MAX = 32;
/**
 * In a simulation the clock does not advance during a time slice. The slice then ends after this many steps, so that
 * other events interleave.
 */
const SIMULATED_STEPS = 6;

/** Runs long computations in short time slices, so that they share the event loop with calls and with Raft. */
export class TimeSlicer {
  readonly calls: CallScheduler;
  readonly #env: Pick<Env, "now" | "timers">;
  readonly #seconds: Counter;
  readonly #waiting: Record<ComputationPriority, (() => void)[]> = { urgent: [], background: [] };
  #silenceMaxMs: number;
  #state: "idle" | "active" | "stopped" = "idle";
  #pause: TimerHandle | undefined;
  #slice:
    | { readonly priority: ComputationPriority; readonly beganMs: number; readonly endMs: number; steps: number }
    | undefined;
  /** The duration of the last time slice, kept until the event loop iteration after it has been measured. */
  #lastMs: number | undefined;
  #endedMs = 0;
  #meanRoundMs = 0;
  #longestRoundMs = 0;
  /**
   * Decides which priority gets the next time slice while jobs of both priorities are waiting. Urgent slices raise this
   * value, and background slices lower it. Above 0, the urgent jobs are ahead of their share of the time, so the
   * background jobs run next.
   */
  #urgentLeadMs = 0;

  constructor(env: Pick<Env, "now" | "timers" | "metrics">, silenceMaxMs: number) {
    this.#env = env;
    this.#silenceMaxMs = silenceMaxMs;
    this.calls = new CallScheduler(env, () => this.#silenceMaxMs);
    this.#seconds = env.metrics.counter(
      "drumline_background_seconds_total",
      "Event loop time spent on snapshots, splits, backups, exports, hashes, index builds and planning",
    );
  }

  /**
   * Lowers `silenceMaxMs`, the longest time that the process may go without sending heartbeats. Called for a replica
   * with a shorter election timeout.
   */
  fitInto(silenceMaxMs: number): void {
    this.#silenceMaxMs = Math.min(this.#silenceMaxMs, silenceMaxMs);
  }

  /**
   * Await this before each step of a long computation. Returns undefined if the current time slice has time left or
   * the slicer is stopped, and otherwise a promise that resolves in a later slice.
   */
  nextStep(priority: ComputationPriority): Promise<void> | undefined {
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
  async run<T>(work: SteppedComputation<T>, priority: ComputationPriority): Promise<T> {
    for (;;) {
      const step = work.next();
      if (step.done === true) return step.value;
      const wait = this.nextStep(priority);
      if (wait !== undefined) await wait;
    }
  }

  /** Splits `chunks` into pieces of at most `pieceBytes`, and awaits `nextStep` before it yields each piece. */
  async *inPieces(
    chunks: AsyncIterable<Uint8Array>,
    pieceBytes: number,
    priority: ComputationPriority,
  ): AsyncIterable<Uint8Array> {
    for await (const chunk of chunks) {
      for (let at = 0; at < chunk.length; at += pieceBytes) {
        await this.nextStep(priority);
        yield chunk.subarray(at, at + pieceBytes);
      }
    }
  }

  /**
   * Stops time slicing: from now on, all computations run without pauses. A closing host needs this, because it waits
   * for its computations to finish. A paused computation waits on a timer that does not keep the process alive, so the
   * process could exit before the computation finishes.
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

  /**
   * Schedules the next time slice as a series of `soon` callbacks, which begin the slice, resume the waiting jobs and
   * end the slice. A job runs in the microtasks after its callback, so it has yielded before the next callback runs.
   */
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

  /**
   * Begins a time slice. Returns false if none is due, because no job is waiting, background jobs must pause, or the
   * slicer is stopped.
   */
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
   * Measures the event loop iteration that followed the last time slice. Returns how long the background jobs must
   * pause, or undefined if they may have the next slice.
   *
   * They must skip that slice and pause if they have had far more than their share of the time. That happens if the
   * iterations between the slices are short, or if one step ran for long.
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
    // Count at least `SLICE_MIN_MS`, so that the priorities also alternate in a simulation, where slices take no time.
    this.#urgentLeadMs += ((priority === "urgent" ? 1 : -1) * Math.max(SLICE_MIN_MS, this.#lastMs)) / SHARES[priority];
    this.#schedule();
  }
}
