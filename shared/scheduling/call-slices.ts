/**
 * The slicer's budget for application code that callers wait for: commands, tasks, queries, `authorize` and watches.
 * Unlike background work, it runs immediately while the current round of the event loop has time left. The rest waits in
 * the queues of its shard (shard-queue.ts) for a later round, so that Raft and the other shards run in between.
 *
 * Invariants:
 * - A queue starts no work once it has used its budget for the round, or all queues together have used the host's.
 * - The queue that has had the least time runs first (start-time fair queuing), so a quiet shard overtakes hot ones.
 */

import type { Env } from "../env/env.js";
import type { ShardId, TimeMs } from "../types/ids.js";
import { OverloadMeter } from "./overload-meter.js";

/** The time budgets of one round. A write takes about five rounds, so its latency is about 25 ms next to one hot shard. */
const QUEUE_MS = 5;
const HOST_MS = 20;
/**
 * The host's budget is at least this many times its other work. Each round has a fixed cost for the log write and the
 * messages, so short rounds would lower the throughput of a host on which many shards are busy.
 */
const HOST_GROWTH = 8;
/** Calls get at most this fraction of `silenceMaxMs`, the longest time that the host may go without sending heartbeats. */
const SILENCE_SHARE = 1 / 4;
/** Slices pause for new connections for at most this many host budgets, so calls still get a fifth of the time. */
const ACCEPT_BUDGETS = 4;
/** One very slow call must not put its shard behind all others for minutes. */
const RANK_STEP_MAX_MS = 200;

/** A queue as the scheduler sees it. Only the scheduler changes `spentMs` and `rank`. */
export interface SlicedQueue {
  readonly shardId: ShardId;
  /** Time used in the current round. */
  spentMs: number;
  rank: number;
  /** Runs waiting work for one slice. */
  resume(): void;
}

export class CallSlices {
  readonly now: () => TimeMs;
  readonly meter: OverloadMeter;
  readonly #timers: Env["timers"];
  readonly #silenceMaxMs: () => number;
  readonly #waiting = new Set<SlicedQueue>();
  #charged: SlicedQueue[] = [];
  /** Not reset after rounds that stay within the budgets, which saves a timer in each of them. */
  #spentMs = 0;
  #hostMs = HOST_MS;
  #queueMs = QUEUE_MS;
  #rank = 0;
  #isInSlice = false;
  /** When the next round was scheduled, moved forward by all slices since. Undefined if none is scheduled. */
  #scheduledMs: TimeMs | undefined;
  #hasAccepted = false;
  /** When the current series of skipped rounds began. */
  #skippingSinceMs: TimeMs | undefined;

  constructor(env: Pick<Env, "now" | "timers">, silenceMaxMs: () => number = () => Number.POSITIVE_INFINITY) {
    this.now = env.now;
    this.meter = new OverloadMeter(env.now);
    this.#timers = env.timers;
    this.#silenceMaxMs = silenceMaxMs;
  }

  hasTime(queue: SlicedQueue): boolean {
    return !this.#isInSlice && queue.spentMs < this.#queueMs && this.#spentMs < this.#hostMs;
  }

  /** True if work of this shard waits for a later round. */
  hasWaiting(shardId: ShardId): boolean {
    for (const queue of this.#waiting) if (queue.shardId === shardId) return true;
    return false;
  }

  /**
   * Call it when a server has accepted a connection. The event loop accepts only one connection per round, so rounds of
   * 20 ms would admit 50 callers per second. The others would wait in the kernel, where nobody can reject them. So the
   * slices pause until a round accepts no connection, but for no longer than `ACCEPT_BUDGETS`.
   */
  onAccepted(): void {
    this.#hasAccepted = this.#scheduledMs !== undefined;
  }

  /** Begins a slice, and returns the time at which it must end. It always has the full length, so batches stay large. */
  begin(startMs: TimeMs): TimeMs {
    this.#isInSlice = true;
    return startMs + this.#queueMs;
  }

  end(queue: SlicedQueue, startMs: TimeMs): void {
    this.#isInSlice = false;
    this.charge(queue, this.now() - startMs);
  }

  /** Counts application code that ran outside of a slice. */
  charge(queue: SlicedQueue, tookMs: number): void {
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
   * Excludes a slice from the measured duration of the round. Otherwise calls and background work would lengthen each other's
   * slices.
   */
  exclude(sliceMs: number): void {
    if (this.#scheduledMs !== undefined) this.#scheduledMs += sliceMs;
  }

  /** Resumes the queue once, in a later round. */
  wait(queue: SlicedQueue): void {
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
    // Otherwise the pause would count as one long round, and lengthen the next slices.
    this.exclude(skippedMs);
    return false;
  }

  /** The budgets grow with the host's other work, so that calls keep their share when rounds are long. */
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
