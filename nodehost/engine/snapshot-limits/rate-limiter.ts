/**
 * Limits how fast a host sends, receives or restores snapshots, so that a replica that catches up does not take disk,
 * network and CPU time from the shards that serve requests.
 *
 * Invariant: counted from any moment at which the limiter is idle, the bytes that pass are at most the rate times the
 * elapsed time, plus one chunk.
 */
import { type Env, pause } from "../../../shared/env/env.js";
import { LIMITS } from "../../../shared/limits.js";
import type { TransferLimit } from "../../../shared/types/replica-report.js";
import type { ClientDelay } from "./client-delay.js";

/**
 * When a snapshot transfer delays clients, it pauses after each chunk. The pause is this many times the amount by which
 * the clients' latency exceeds the tolerated latency (client-delay.ts): an excess of 5 ms causes a pause of 20 ms. This
 * factor applies to a full-size chunk; the pause after a smaller chunk is proportionally shorter.
 */
const PAUSE_FACTOR = 4;
/**
 * Pausing for the sake of clients slows a snapshot transfer down by this factor at most, because a shard that lacks a
 * replica is at risk.
 */
const SLOWDOWN_MAX = 8;
/** However high its limit is, a transfer can yield down to this rate. So a higher limit costs delayed clients nothing. */
const FLOOR_BYTES_PER_SECOND_MAX = 6_250_000;

/**
 * Throttles all snapshot streams of one direction together. It enforces a fixed rate. In addition, it pauses between
 * chunks while the host's clients are delayed: the greater their delay, the longer the pause. This throttling protects
 * disk and network; the `TimeSlicer` protects the event loop.
 */
export class SnapshotRateLimiter {
  readonly #env: Pick<Env, "now" | "timers">;
  readonly #clients: Pick<ClientDelay, "copied" | "pause">;
  readonly #configured: number;
  #bytesPerSecond: number;
  /** The earliest time at which the next chunk may pass without exceeding the rate. */
  #freeAtMs = 0;
  /** The share of the last chunk's time that was a pause for clients. */
  #clientShare = 0;

  /** If `bytesPerSecond` is 0 there is no fixed rate, and transfers slow down only when they delay clients. */
  constructor(
    env: Pick<Env, "now" | "timers">,
    bytesPerSecond: number,
    clients: Pick<ClientDelay, "copied" | "pause">,
  ) {
    this.#env = env;
    this.#clients = clients;
    this.#configured = bytesPerSecond;
    this.#bytesPerSecond = bytesPerSecond;
  }

  /** Overrides the configured rate from the next chunk on. 0 restores the configured rate. */
  override(bytesPerSecond: number): void {
    this.#bytesPerSecond = bytesPerSecond > 0 ? bytesPerSecond : this.#configured;
  }

  /**
   * Returns a promise that resolves when another `bytes` bytes may pass, or undefined if they may pass immediately.
   * Callers are served in the order of their calls.
   */
  take(bytes: number): Promise<void> | undefined {
    const nowMs = this.#env.now();
    const startMs = Math.max(nowMs, this.#freeAtMs);
    this.#freeAtMs = startMs + (this.#bytesPerSecond === 0 ? 0 : (bytes * 1000) / this.#bytesPerSecond);
    if (startMs <= nowMs) return undefined;
    return pause(this.#env.timers, startMs - nowMs);
  }

  /** Yields the same chunks, as fast as the limit allows. Adds the time that it waits to `waitedMs`, by cause. */
  async *paced(
    chunks: AsyncIterable<Uint8Array>,
    waitedMs?: Record<TransferLimit, number>,
  ): AsyncGenerator<Uint8Array> {
    const { now } = this.#env;
    let askedMs = now();
    for await (const chunk of chunks) {
      const [readMs, clientShare] = [now(), this.#clientShare];
      await this.take(chunk.length);
      const passedMs = now();
      const pauseMs = this.#pauseForClients(chunk.length);
      this.#clientShare = pauseMs === 0 ? 0 : pauseMs / (pauseMs + Math.max(0, this.#freeAtMs - passedMs));
      this.#freeAtMs = Math.max(this.#freeAtMs, passedMs) + pauseMs;
      yield chunk;
      if (waitedMs === undefined) continue;
      waitedMs.source += readMs - askedMs;
      waitedMs.clients += (passedMs - readMs) * clientShare;
      waitedMs.bandwidth += (passedMs - readMs) * (1 - clientShare);
      askedMs = now();
      waitedMs.target += askedMs - passedMs;
    }
  }

  #pauseForClients(bytes: number): number {
    const wantedMs = PAUSE_FACTOR * this.#clients.copied(bytes / LIMITS.snapshotChunkBytes);
    const rate = this.#bytesPerSecond || Number.POSITIVE_INFINITY;
    const floor = Math.min(rate / SLOWDOWN_MAX, FLOOR_BYTES_PER_SECOND_MAX);
    const pauseMs = Math.min(wantedMs, 1000 * (bytes / floor - bytes / rate));
    // Streams that share this limiter must not each add the whole of a stop.
    const owedMs = Math.max(0, this.#freeAtMs - this.#env.now());
    return Math.max(pauseMs, this.#clients.pause(pauseMs) - owedMs);
  }
}
