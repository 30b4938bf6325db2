/**
 * Limits how many watches a client opens at the same time. Each watch is a gRPC stream, and opening one costs about as
 * much as ten queries. If thousands were opened together, as when a web server restarts, they would all advance at the
 * same pace, time out together, and be retried together. The client's other calls would wait behind them.
 *
 * Invariants:
 * - A shard that does not answer delays no watch of another shard.
 * - Waiting in the queue counts against a watch's timeout only since its shard last answered a watch. So a burst causes
 *   no timeouts, and a watch of an unavailable shard still fails on time.
 */

import type { TimerHandle } from "../../env/env.js";
import type { ClientEnv } from "../../env/plain-env.js";
import { isOpError, OpError } from "../../errors.js";
import type { ShardId } from "../../types/ids.js";
import type { ClientCallOptions } from "./call-sender.js";
import { ANSWER_GRACE_MS, DEFAULT_TIMEOUT_MS, HOST_SILENCE_TIMEOUT_MS } from "./timing.js";

/** The shards whose watches are being opened share this many places equally. Each shard gets at least one. */
export const OPENING_WATCHES_MAX = 64;

/** The watches of one shard that have no first value yet. */
interface Lane {
  /** The functions that start the waiting watches, oldest first. */
  readonly waiting: Set<() => void>;
  /** The number of places in use. */
  opening: number;
  /** The number of watches that wait or are being opened, with or without a place. */
  size: number;
  answeredMs: number;
  /** Why a watch has got no answer, if that has happened since `answeredMs`. */
  error: OpError | undefined;
}

/** Opens the watches of one client, a limited number at a time. */
export class WatchQueue {
  readonly #env: Pick<ClientEnv, "now" | "timers">;
  readonly #isUnavailable: (error: OpError) => boolean;
  readonly #lanes = new Map<ShardId, Lane>();

  /** `isUnavailable` is true for an error that concerns the whole shard, and false for an answer to one watch. */
  constructor(env: Pick<ClientEnv, "now" | "timers">, isUnavailable: (error: OpError) => boolean) {
    this.#env = env;
    this.#isUnavailable = isUnavailable;
  }

  /** Calls `open` with the remaining timeout when it is the watch's turn. `open` resolves at the first value. */
  async run<T>(
    shardId: ShardId,
    { timeoutMs = DEFAULT_TIMEOUT_MS, signal }: ClientCallOptions = {},
    open: (timeoutMs: number) => Promise<T>,
  ): Promise<T> {
    const lane = this.#lanes.get(shardId) ?? {
      waiting: new Set(),
      opening: 0,
      size: 0,
      answeredMs: 0,
      error: undefined,
    };
    this.#lanes.set(shardId, lane);
    lane.size += 1;
    try {
      const isFree = lane.waiting.size === 0 && this.#hasPlace(lane);
      if (isFree) lane.opening += 1;
      const leftMs = isFree ? timeoutMs : await this.#wait(lane, timeoutMs, signal);
      return await this.#open(lane, signal, () => open(leftMs));
    } finally {
      lane.size -= 1;
      if (lane.size === 0) this.#lanes.delete(shardId);
    }
  }

  #hasPlace({ opening }: Lane): boolean {
    return opening < OPENING_WATCHES_MAX / this.#lanes.size;
  }

  /** Takes a place as soon as one is free, and resolves to the remaining timeout. */
  #wait(lane: Lane, timeoutMs: number, signal: AbortSignal | undefined): Promise<number> {
    const { now, timers } = this.#env;
    const queuedMs = now();
    const leftMs = (): number => Math.ceil(Math.max(queuedMs, lane.answeredMs) + timeoutMs - now());
    return new Promise((resolve, reject) => {
      let timer: TimerHandle | undefined;
      const leave = (error?: OpError): void => {
        lane.waiting.delete(start);
        timer?.cancel();
        signal?.removeEventListener("abort", abort);
        if (error !== undefined) reject(error);
      };
      const abort = (): void => leave(new OpError("DL_ERR_ABORTED"));
      const start = (): void => {
        const ms = leftMs();
        const isLate = ms <= (lane.error === undefined ? 0 : ANSWER_GRACE_MS);
        leave(isLate ? (lane.error ?? timeoutError()) : undefined);
        if (isLate) return;
        lane.opening += 1;
        resolve(ms);
      };
      // The watches ahead fail slightly after their timeout. Wait for that, because their error tells the cause.
      const check = (): void => {
        const ms = leftMs() + 2 * ANSWER_GRACE_MS;
        if (ms > 0) timer = timers.after(Math.min(ms, DEFAULT_TIMEOUT_MS), check);
        else leave(lane.error ?? timeoutError());
      };
      if (signal?.aborted === true) return abort();
      signal?.addEventListener("abort", abort);
      lane.waiting.add(start);
      check();
    });
  }

  /** Opens a watch that has taken a place. */
  async #open<T>(lane: Lane, signal: AbortSignal | undefined, open: () => Promise<T>): Promise<T> {
    let hasPlace = true;
    const release = (): void => {
      if (hasPlace) lane.opening -= 1;
      hasPlace = false;
      for (const start of lane.waiting) {
        if (!this.#hasPlace(lane)) return;
        start();
      }
    };
    // A watch may wait for its own reasons, such as an expired object, and must not hold up the others for long.
    const timer = this.#env.timers.after(HOST_SILENCE_TIMEOUT_MS, release);
    let unavailable: OpError | undefined;
    try {
      return await open();
    } catch (error) {
      if (isOpError(error) && this.#isUnavailable(error)) unavailable = error;
      throw error;
    } finally {
      // A watch whose reader has left says nothing about its shard.
      if (signal?.aborted !== true) {
        lane.error = unavailable;
        if (unavailable === undefined) lane.answeredMs = this.#env.now();
      }
      timer.cancel();
      release();
    }
  }
}

function timeoutError(): OpError {
  const what = "the watch has waited behind other watches, which its shard does not answer: check drumline status";
  return new OpError("DL_ERR_TIMEOUT", what, { outcome: "rejected" });
}
