/**
 * Limits how fast a host sends, receives or restores snapshots, so that a replica that catches up does not take disk,
 * network and CPU time from the shards that serve requests. Invariant: over any period that begins idle, the bytes that
 * pass exceed the rate by at most one chunk.
 */
import { type Env, pause } from "../../../shared/env/env.js";
import { LIMITS } from "../../../shared/limits.js";
import type { ClientDelay } from "./client-delay.js";

/** The pause after a full-size chunk, as a multiple of the extra latency that clients see. */
const DELAY_REST = 4;
/** Delayed clients slow a transfer down by this factor at most, because a shard that lacks a replica is at risk. */
const SLOWDOWN_MAX = 8;

/**
 * All streams of one direction share the limit. It is a fixed rate, and the more the clients of the host are delayed, the
 * longer the next chunk waits. That protects disk and network; the `Slicer` protects the event loop.
 */
export class RateLimit {
  readonly #env: Pick<Env, "now" | "timers">;
  readonly #clients: Pick<ClientDelay, "copied">;
  readonly #configured: number;
  #bytesPerSecond: number;
  /** Time at which the bytes that have passed are within the rate again. */
  #freeAtMs = 0;

  /** `bytesPerSecond` 0: only the delay of clients limits the speed. */
  constructor(env: Pick<Env, "now" | "timers">, bytesPerSecond: number, clients: Pick<ClientDelay, "copied">) {
    this.#env = env;
    this.#clients = clients;
    this.#configured = bytesPerSecond;
    this.#bytesPerSecond = bytesPerSecond;
  }

  /** Replaces the configured rate from the next chunk on; 0 returns to it. */
  override(bytesPerSecond: number): void {
    this.#bytesPerSecond = bytesPerSecond > 0 ? bytesPerSecond : this.#configured;
  }

  /** Resolves when `bytes` more may pass, in the order of the calls; undefined if they may pass immediately. */
  take(bytes: number): Promise<void> | undefined {
    const nowMs = this.#env.now();
    const startMs = Math.max(nowMs, this.#freeAtMs);
    this.#freeAtMs = startMs + (this.#bytesPerSecond === 0 ? 0 : (bytes * 1000) / this.#bytesPerSecond);
    if (startMs <= nowMs) return undefined;
    return pause(this.#env.timers, startMs - nowMs);
  }

  /** Yields the same chunks, as fast as the limit allows. */
  async *paced(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    for await (const chunk of chunks) {
      await this.take(chunk.length);
      this.#freeAtMs = Math.max(this.#freeAtMs, this.#env.now()) + this.#pauseForClients(chunk.length);
      yield chunk;
    }
  }

  #pauseForClients(bytes: number): number {
    const wantedMs = (DELAY_REST * this.#clients.copied() * bytes) / LIMITS.snapshotChunkBytes;
    const chunkMs = (1000 * bytes) / (this.#bytesPerSecond || LIMITS.snapshotBytesPerSecond);
    return Math.min(wantedMs, (SLOWDOWN_MAX - 1) * chunkMs);
  }
}
