/**
 * Limits how much event loop time application code may use. The limit applies to the code that callers wait for:
 * commands, tasks, queries, `authorize` and watches. A *round* is one iteration of the event loop, and a *slice* is a
 * time slice in which one queue runs its jobs. Unlike background work (time-slicer.ts), a call runs immediately while the
 * current round has budget left. Other calls wait in the queues of their shard (shard-queue.ts) for a later round, so
 * that Raft and the other shards run in between.
 *
 * Invariants:
 * - A queue starts no job once it has used its budget for the round. Nor does it start a job once all queues together
 *   have used the host's budget.
 * - The queue that has had the least time runs first (start-time fair queuing), so a quiet shard overtakes busy shards.
 */

import type { Env } from "../env/env.js";
import { ADMITS_ALL } from "../retries/overload-thresholds.js";
import type { ShardId, TimeMs } from "../types/ids.js";
import { OverloadMeter } from "./overload-meter.js";

/**
 * The base time budget of one queue per event loop iteration. For example, if one busy shard uses its whole budget,
 * each iteration takes about 5 ms. A write to another shard needs about five iterations, so its latency is then about
 * 25 ms.
 */
const QUEUE_MS = 5;
/** The base time budget of all the host's queues together, per event loop iteration. */
const HOST_MS = 20;
/**
 * The time budget for all queues together grows to at least this multiple of the time that the host spent on other
 * work, meaning anything but calls and background time slices. For example, if the other work took 4 ms in the last
 * event loop iteration, all queues together get 32 ms. `SILENCE_SHARE` sets an upper limit.
 *
 * The budget grows because each iteration has a fixed cost for the log write and the messages. With a small budget, a
 * host with many busy shards would pay that cost more often, which would lower its throughput.
 */
const HOST_GROWTH = 8;
/**
 * In one event loop iteration, calls get at most this fraction of `silenceMaxMs`, the longest time that the host may go
 * without sending heartbeats.
 */
const SILENCE_SHARE = 1 / 4;
/**
 * While new connections are being accepted, queued calls pause. The pause lasts at most this multiple of the host's
 * time budget. For example, with a budget of 20 ms, calls pause for up to 80 ms and then run for 20 ms, so they still
 * get a fifth of the time.
 */
const ACCEPT_BUDGETS = 4;
/**
 * The `rank` of a queue grows with the time that it has used, and the queue with the lowest rank runs first. One call
 * or time slice adds at most this duration to the rank. Without this limit, a very slow call would put its shard behind
 * all other shards for minutes.
 */
const RANK_STEP_MAX_MS = 200;

/** A job queue that gets its time slices from `CallScheduler`. Only `CallScheduler` changes `spentMs` and `rank`. */
export interface TimeSlicedJobQueue {
  readonly shardId: ShardId;
  /** Time that the queue has used in the current event loop iteration. */
  spentMs: number;
  rank: number;
  /** Runs the waiting jobs for one time slice. */
  resume(): void;
}

/** Shares a host's event loop time among the shards' queues of calls, with a time budget for each iteration. */
export class CallScheduler {
  readonly now: () => TimeMs;
  readonly meter: OverloadMeter;
  readonly #timers: Env["timers"];
  readonly #silenceMaxMs: () => number;
  readonly #waiting = new Set<TimeSlicedJobQueue>();
  #charged: TimeSlicedJobQueue[] = [];
  /**
   * Time that all queues have used since the budgets were last reset. It can add up over several event loop iterations,
   * because a reset is scheduled only when a budget runs out or a queue has to wait. This saves a timer in every
   * iteration in which neither happens.
   */
  #spentMs = 0;
  #hostMs = HOST_MS;
  #queueMs = QUEUE_MS;
  #rank = 0;
  #isInSlice = false;
  /**
   * The time at which `#runRound` was scheduled, moved forward by all time passed to `exclude` since then: calls,
   * time slices, and the pause for new connections. So `now()` minus this value is the time that the host spent on
   * other work. Undefined if `#runRound` is not scheduled.
   */
  #scheduledMs: TimeMs | undefined;
  #hasAccepted = false;
  /**
   * The time at which queued calls began their current pause. The pause lets the host accept new connections (see
   * `onAccepted`).
   */
  #skippingSinceMs: TimeMs | undefined;

  constructor(env: Pick<Env, "now" | "timers">, silenceMaxMs: () => number = () => Number.POSITIVE_INFINITY) {
    this.now = env.now;
    this.meter = new OverloadMeter(env.now, ADMITS_ALL in env);
    this.#timers = env.timers;
    this.#silenceMaxMs = silenceMaxMs;
  }

  hasTime(queue: TimeSlicedJobQueue): boolean {
    return !this.#isInSlice && queue.spentMs < this.#queueMs && this.#spentMs < this.#hostMs;
  }

  /** True if jobs of this shard are waiting for a later event loop iteration. */
  hasWaiting(shardId: ShardId): boolean {
    for (const queue of this.#waiting) if (queue.shardId === shardId) return true;
    return false;
  }

  /**
   * Call this when a server has accepted a connection. The event loop accepts only one connection per iteration. For
   * example, if queued calls make each iteration take 20 ms, only 50 callers per second get in. The other callers wait
   * in the kernel, where nobody can reject them. To keep iterations short, queued calls therefore pause until an
   * iteration accepts no connection, but for no longer than `ACCEPT_BUDGETS` allows.
   */
  onAccepted(): void {
    this.#hasAccepted = this.#scheduledMs !== undefined;
  }

  /**
   * Begins a time slice, and returns the time at which it must end. A slice always has its full length, even if less
   * budget is left, so that batches stay large.
   */
  begin(startMs: TimeMs): TimeMs {
    this.#isInSlice = true;
    return startMs + this.#queueMs;
  }

  end(queue: TimeSlicedJobQueue, startMs: TimeMs): void {
    this.#isInSlice = false;
    this.charge(queue, this.now() - startMs);
  }

  /**
   * Deducts the time that application code has run from the budgets of the queue and the host. Does nothing during a
   * time slice, because `end` charges the whole slice.
   */
  charge(queue: TimeSlicedJobQueue, tookMs: number): void {
    if (this.#isInSlice || tookMs <= 0) return;
    if (queue.spentMs === 0) this.#charged.push(queue);
    queue.spentMs += tookMs;
    this.#spentMs += tookMs;
    this.#rank = Math.max(this.#rank, queue.rank);
    queue.rank = this.#rank + Math.min(tookMs, RANK_STEP_MAX_MS);
    this.exclude(tookMs);
    if (!this.hasTime(queue)) this.#schedule();
  }

  /**
   * Keeps a time slice from counting as the host's other work, from which `#resetBudgets` computes the next budgets.
   * Otherwise a long background slice would raise the budgets of calls, the longer event loop iterations would lengthen
   * the next background slice, and so on.
   */
  exclude(sliceMs: number): void {
    if (this.#scheduledMs !== undefined) this.#scheduledMs += sliceMs;
  }

  /** Schedules one call of `queue.resume()` for a later event loop iteration. */
  wait(queue: TimeSlicedJobQueue): void {
    this.#waiting.add(queue);
    this.#schedule();
  }

  #schedule(): void {
    if (this.#scheduledMs !== undefined) return;
    this.#scheduledMs = this.now();
    this.#timers.soon(this.#runRound);
  }

  readonly #runRound = (): void => {
    if (this.#skipsRound()) return void this.#timers.soon(this.#runRound);
    this.#resetBudgets();
    if (this.#waiting.size === 0) return;
    try {
      for (const queue of [...this.#waiting].sort((a, b) => a.rank - b.rank)) {
        if (this.#spentMs >= this.#hostMs) break;
        this.#waiting.delete(queue);
        queue.resume();
      }
    } finally {
      if (this.#waiting.size > 0) this.#schedule();
    }
  };

  #skipsRound(): boolean {
    if (!this.#hasAccepted && this.#skippingSinceMs === undefined) return false;
    this.#skippingSinceMs ??= this.now();
    const skippedMs = this.now() - this.#skippingSinceMs;
    const skips = this.#hasAccepted && skippedMs < ACCEPT_BUDGETS * this.#hostMs;
    this.#hasAccepted = false;
    if (skips) return true;
    this.#skippingSinceMs = undefined;
    // Exclude the pause, or it would count as one long event loop iteration, and lengthen the next time slices.
    this.exclude(skippedMs);
    return false;
  }

  /**
   * Renews the time budgets for a new event loop iteration. They grow with the time that the host spends on anything
   * other than calls and background time slices, so that calls keep their share when iterations are long.
   */
  #resetBudgets(): void {
    const nowMs = this.now();
    const otherWorkMs = nowMs - (this.#scheduledMs ?? nowMs);
    this.#scheduledMs = undefined;
    const maxMs = Math.max(QUEUE_MS, SILENCE_SHARE * this.#silenceMaxMs());
    this.#hostMs = Math.min(maxMs, Math.max(HOST_MS, HOST_GROWTH * otherWorkMs));
    this.#queueMs = Math.max(QUEUE_MS, Math.min(maxMs, otherWorkMs) / 2);
    for (const queue of this.#charged) {
      this.meter.addBusy(queue.shardId, queue.spentMs);
      queue.spentMs = 0;
    }
    this.#charged = [];
    this.#spentMs = 0;
  }
}
